package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/admin"
	"shardstream/admin/health"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/test/harness/proctest"
)

const replaceOrders = "mirror create orders --replace --role " + proctest.SourceRole

// operate runs a command that connects to the site's broker.
func (s *mirrorSite) operate(line string) string {
	s.t.Helper()
	out, err := s.Operate(s.t.Context(), strings.Fields(line)...)
	if err != nil {
		return err.Error()
	}
	return out
}

// undoReplace undoes the replacement of a stream, and accepts the loss that the command names.
func (s *mirrorSite) undoReplace(name string) string {
	s.t.Helper()
	line := "stream undelete --undo-replace " + name
	out := s.operate(line)
	if _, names, refused := strings.Cut(out, "add --accept-loss "); refused {
		return s.operate(line + " --yes --accept-loss " + strings.Fields(names)[0])
	}
	return out
}

func (s *mirrorSite) scanLeases() string { return s.dynamo("Scan", `{"TableName":"app-orders"}`) }

// sitesWithOrders returns two sites with different streams of the same name. Each has 10 records, which an application has read.
func sitesWithOrders(t *testing.T, flags ...string) (a, b *failoverSite) {
	a, b = newFailoverSites(t, flags...)
	for _, s := range []*failoverSite{a, b} {
		s.run("stream create orders --shards 2")
		s.createLeaseTables("app-orders")
		s.tagTable("app-orders", "orders")
		s.put("orders", "early", 10)
		s.workOnLeases("orders")
	}
	return a, b
}

// replaceSlowly replaces the stream with a mirror that would need hours to catch up.
func (s *failoverSite) replaceSlowly(source *failoverSite) {
	for range 12 {
		_, err := source.k.PutRecord(s.t.Context(), &kinesis.PutRecordInput{StreamName: new("orders"), PartitionKey: new("k"), Data: make([]byte, 1_000_000)})
		must(s.t, err)
	}
	s.run("stream fence orders")
	s.insist(replaceOrders + " --rate 1KiB")
}

// TestUndoReplaceResumesEveryConsumer_M10 loses the source during the copy. The sites run with --keep-deleted 0.
func TestUndoReplaceResumesEveryConsumer_M10(t *testing.T) {
	t.Parallel()
	a, b := sitesWithOrders(t)
	a.createConsumers([]string{"orders", "orders"}, "")
	// Each record is handled once by the application, the mapping and the queue, and delivered once by the channel.
	consume := func(records int) {
		t.Helper()
		proctest.Eventually(t, func() error {
			a.workOnLeases("orders")
			a.workOnQueue("orders")
			for _, r := range a.awaitRecords("orders", records) {
				if handled, delivered := a.handled.count(r.Value), strings.Count(a.delivered(), r.Value); handled != 3 || delivered != 1 {
					return fmt.Errorf("%s was handled %d times, and delivered %d times", r.Value, handled, delivered)
				}
			}
			return nil
		})
	}
	consume(10)
	a.awaitOutput("mapping status charge", "10 handled")

	a.replaceSlowly(b)
	must(t, lacks(a.undoReplace("orders"), "lease table app-orders is back;"))
	must(t, lacks(a.operate("stream purge orders --yes --accept-loss uncopied"), "is purged")) // the mirror
	a.replaceSlowly(b)
	b.Kill(t)
	a.Kill(t)
	a.StartAndWait(t)
	must(t, lacks(a.operate("stream list --deleted"), "its mirror has not caught up"))
	must(t, lacks(a.operate("stream purge --all --yes"), "only copy", "add --accept-loss uncopied", "exit status 1"))
	must(t, lacks(a.operate("stream undelete orders"), "add --undo-replace"))
	must(t, lacks(a.undoReplace("orders"), "lease table app-orders is back;"))
	must(t, lacks(a.operate("stream list --deleted"), "orders", "!caught up"))

	a.run("stream unfence orders")
	a.put("orders", "late", 10)
	consume(20)
}

func TestUndoReplaceFindsItsStreamAmongOthersOfThatName(t *testing.T) {
	t.Parallel()
	a, _ := sitesWithOrders(t, "--keep-deleted", "1h")
	a.run("stream fence orders")
	for range 2 { // the first undo leaves a deleted mirror
		a.insist(replaceOrders)
		must(t, lacks(a.undoReplace("orders"), "stream orders is back"))
	}
}

func TestReplacedStreamOutlivesAnUnfinishedMirror_M10(t *testing.T) {
	t.Parallel()
	for name, steps := range map[string][]string{
		"deleted":  {"stream delete orders --yes"},
		"promoted": {"mirror promote orders --force --yes --accept-loss unfenced", "stream fence orders"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a, b := sitesWithOrders(t)
			leases := a.scanLeases()
			a.replaceSlowly(b)
			for _, step := range steps {
				a.run(step)
			}
			must(t, lacks(a.undoReplace("orders"), "stream orders is back"))
			a.awaitRecords("orders", 10)
			must(t, lacks(a.scanLeases(), leases))
		})
	}
}

// The command of release 1.4.0 proposes a purge without a check.
func TestBrokerRefusesToPurgeTheOnlyCopy_M10(t *testing.T) {
	t.Parallel()
	a, b := sitesWithOrders(t, "--keep-deleted", "1h")
	a.replaceSlowly(b)
	b.Kill(t)
	view, err := health.FetchView(t.Context(), nil, []string{a.GRPC})
	must(t, err)
	var replaced uint64
	for s := range view.Meta.All {
		if metadata.AwaitedMirror(s.Stream) != "" {
			replaced = s.Id
		}
	}

	purge := &pb.Command{Op: &pb.Command_PurgeStream{PurgeStream: &pb.PurgeStream{StreamId: replaced}}}
	_, err = admin.Propose(t.Context(), nil, []string{a.GRPC}, purge)
	must(t, lacks(fmt.Sprint(err), "only copy", "--accept-loss uncopied"))
	must(t, lacks(a.operate("stream list --deleted"), "its mirror has not caught up"))
	must(t, lacks(a.operate("stream purge orders --yes --accept-loss uncopied"), "is purged"))
}

func TestReplacedStreamIsPurgedOnceItsMirrorHasCaughtUp(t *testing.T) {
	t.Parallel()
	a, _ := sitesWithOrders(t)
	a.run("stream fence orders")
	a.insist(replaceOrders)
	proctest.Eventually(t, func() error { return lacks(a.operate("stream list --deleted"), "no deleted streams") })
	must(t, lacks(a.scanLeases(), "checkpoint"))
}

func TestReplacedStreamStaysForKeepDeleted_M10(t *testing.T) {
	t.Parallel()
	a, _ := sitesWithOrders(t, "--keep-deleted", "1h")
	leases := a.scanLeases()
	a.run("stream fence orders")
	a.insist(replaceOrders)
	proctest.Eventually(t, func() error { return lacks(a.operate("stream list --deleted"), "orders", "!caught up") })
	must(t, lacks(a.dynamo("ListTables", `{}`), `["app-orders"]`))

	_, table, _ := strings.Cut(a.operate("stream undelete orders --as old"), "lease table app-orders is back as ")
	table, _, _ = strings.Cut(table, ";")
	a.awaitRecords("old", 10)
	must(t, lacks(a.dynamo("Scan", `{"TableName":"`+table+`"}`), leases))
}

func TestSharedTableStaysWithEachReplacedStream_M10(t *testing.T) {
	t.Parallel()
	a, b := newFailoverSites(t, "--keep-deleted", "24h", "--stream", "one", "--stream", "two", "--stream", "three")
	for checkpoint, s := range map[string]*failoverSite{"LATEST": a, "TRIM_HORIZON": b} {
		s.createLeaseTables("app")
		s.putLease("app", shard0, checkpoint)
	}
	a.run("stream retention two --max-size 1MiB --yes")
	b.putLarge("two", "0", "large", 64)
	for _, name := range []string{"one", "two", "three"} {
		a.run("stream fence " + name)
		a.insist("mirror create " + name + " --replace --leases app --poll 200ms --role " + proctest.SourceRole)
	}
	a.catchUp("two")
	a.awaitFewer("two", "large", 40) // the mirror has inherited the limit

	a.operate("stream purge one --yes --accept-loss uncopied")
	a.run("stream delete one --yes")
	for _, name := range []string{"two", "three"} {
		must(t, lacks(a.undoReplace(name), "lease table app is back;"))
	}
	a.awaitItem("app", "LATEST")
}
