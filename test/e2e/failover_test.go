package e2e

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/test/harness/cluster"
	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
)

// handled collects the data of the records that the consumers of one site have processed.
type handled struct {
	mu     sync.Mutex
	counts map[string]int
}

func (h *handled) add(data string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.counts[data]++
}

func (h *handled) count(data string) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.counts[data]
}

func (h *handled) size() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.counts)
}

// ServeHTTP is the function of the site's mappings.
func (h *handled) ServeHTTP(_ http.ResponseWriter, r *http.Request) {
	var event struct {
		Records []struct{ Kinesis struct{ Data []byte } }
	}
	_ = json.NewDecoder(r.Body).Decode(&event)
	for _, record := range event.Records {
		h.add(string(record.Kinesis.Data))
	}
}

// failoverSite is one of two sites that can mirror each other.
type failoverSite struct {
	*mirrorSite
	handled *handled
	lake    string // the folder of its bucket
}

// newFailoverSites returns two sites, each with a role for the other one.
func newFailoverSites(t *testing.T, flags ...string) (a, b *failoverSite) {
	var sites [2]*failoverSite
	for i := range sites {
		s := newMirrorSite(t)
		s.Flags = append([]string{"--transition-delay", "0s", "--queues-on-provisioned"}, flags...)
		sites[i] = &failoverSite{mirrorSite: s, handled: &handled{counts: map[string]int{}}, lake: filepath.Join(t.TempDir(), "lake")}
		must(t, os.Mkdir(sites[i].lake, 0o700))
	}
	for i, s := range sites {
		function := httptest.NewServer(s.handled)
		t.Cleanup(function.Close)
		lakeRole := fmt.Sprintf(`{arn: "arn:aws:iam::000000000000:role/lake", endpoint: "file://%s", buckets: [lake]}`, filepath.Dir(s.lake))
		s.Flags = append(s.Flags, "--function", "charge="+function.URL, "--delivery-roles", proctest.SourceRoles(t, sites[1-i].Endpoint(), lakeRole))
		cluster.Serve(t, s.Node)
	}
	return sites[0], sites[1]
}

// Each stream has one of these consumers. The first stream has a channel too.
const (
	byMapping = iota
	byQueue
	byLeases
	consumerKinds
)

func (s *failoverSite) createConsumers(streams []string, flags string) {
	for i, name := range streams {
		switch i % consumerKinds {
		case byMapping:
			s.run("mapping create charge " + name + " --from trim-horizon" + flags)
		case byQueue:
			s.run("queue create q-" + name + " " + name + " --from trim-horizon" + flags)
		}
	}
	s.run("channel create raw " + streams[0] + " --bucket lake --role lake --from trim-horizon --format string --freshness 1s" + flags)
}

// work lets the workers of queues and lease tables take one turn.
func (s *failoverSite) work(streams []string) {
	var workers sync.WaitGroup
	for i, name := range streams {
		switch i % consumerKinds {
		case byQueue:
			workers.Go(func() { s.workOnQueue(name) })
		case byLeases:
			workers.Go(func() { s.workOnLeases(name) })
		}
	}
	workers.Wait()
}

func (s *failoverSite) workOnQueue(stream string) {
	c := newCaller(s.t, s.Endpoint())
	var list struct {
		QueueSummaries []struct{ QueueName, QueueARN string }
	}
	must(s.t, json.Unmarshal([]byte(c.expect("ListQueues", `{}`, "200 ")[4:]), &list))
	i := slices.IndexFunc(list.QueueSummaries, func(q struct{ QueueName, QueueARN string }) bool { return q.QueueName == "q-"+stream })
	arn := list.QueueSummaries[i].QueueARN
	for range 50 {
		var received struct {
			QueueRecords []struct {
				ReceiptHandle string
				Data          []byte
			}
		}
		body := fmt.Sprintf(`{"QueueARN":%q,"Limit":10,"WaitTimeSeconds":1}`, arn)
		must(s.t, json.Unmarshal([]byte(c.expect("ReceiveQueueRecords", body, "200 ")[4:]), &received))
		if len(received.QueueRecords) == 0 {
			return
		}
		var entries []string
		for _, r := range received.QueueRecords {
			s.handled.add(string(r.Data))
			entries = append(entries, fmt.Sprintf(`{"ReceiptHandle":%q}`, r.ReceiptHandle))
		}
		c.expect("AcknowledgeQueueRecords", fmt.Sprintf(`{"QueueARN":%q,"Entries":[%s]}`, arn, strings.Join(entries, ",")), "200 ")
		if len(entries) < 10 {
			return
		}
	}
}

// workOnLeases is a program with fixed shard ids, which keeps its checkpoints as the KCL does.
func (s *failoverSite) workOnLeases(stream string) {
	for _, shard := range []string{shard0, "shardId-000000000001"} {
		key := `"leaseKey":{"S":"` + shard + `"}`
		var lease struct {
			Item struct{ Checkpoint struct{ S string } }
		}
		must(s.t, json.Unmarshal([]byte(s.dynamo("GetItem", `{"TableName":"app-`+stream+`","Key":{`+key+`}}`)[4:]), &lease))
		from := &kinesis.GetShardIteratorInput{StreamName: &stream, ShardId: &shard, ShardIteratorType: types.ShardIteratorTypeTrimHorizon}
		if checkpoint := lease.Item.Checkpoint.S; checkpoint != "" {
			from.ShardIteratorType, from.StartingSequenceNumber = types.ShardIteratorTypeAfterSequenceNumber, &checkpoint
		}
		reads, err := history.ReadShard(s.t.Context(), s.k, from)
		must(s.t, err)
		for _, r := range reads {
			s.handled.add(r.Value)
		}
		if len(reads) > 0 {
			item := key + `,"leaseOwner":{"S":"worker"},"checkpoint":{"S":"` + reads[len(reads)-1].SequenceNumber + `"}`
			must(s.t, lacks(s.dynamo("PutItem", `{"TableName":"app-`+stream+`","Item":{`+item+`}}`), "200 "))
		}
	}
}

func (s *failoverSite) tagTable(table, stream string) {
	arn := `"arn:aws:dynamodb:us-east-1:000000000000:table/` + table + `"`
	must(s.t, lacks(s.dynamo("TagResource", `{"ResourceArn":`+arn+`,"Tags":[{"Key":"shardstream:stream","Value":"`+stream+`"}]}`), "200 "))
}

// delivered returns the content of the objects of the site's channel.
func (s *failoverSite) delivered() string {
	var all strings.Builder
	_ = filepath.WalkDir(s.lake, func(path string, _ fs.DirEntry, _ error) error {
		data, _ := os.ReadFile(path) // a directory adds nothing
		all.Write(data)
		return nil
	})
	return all.String()
}

// startLoad puts a record into each stream, round after round, until it is stopped. The data is unique.
func (s *failoverSite) startLoad(streams []string, tag string) *history.Load {
	load := history.New().StartLoad(s.t, s.k, "", tag, 0)
	load.Every(50*time.Millisecond, func(n int) {
		for _, name := range streams {
			data := fmt.Sprintf("<%s-%s-%d>", tag, name, n)
			_, _ = s.k.PutRecord(s.t.Context(), &kinesis.PutRecordInput{StreamName: &name, PartitionKey: &data, Data: []byte(data)})
		}
	})
	return load
}

// putToEach puts records into both shards of each stream.
func (s *failoverSite) putToEach(streams []string, tag string) {
	for _, name := range streams {
		s.put(name, "<"+tag+"-"+name+">", 10)
	}
}

// awaitHandled waits until some site has processed each record of this site's streams. It returns how many both have.
func (s *failoverSite) awaitHandled(streams []string, other *failoverSite) (twice, total int) {
	var all []history.Read
	for _, name := range streams {
		all = append(all, history.MustReadAll(s.t, s.k, name)...)
	}
	first := history.MustReadAll(s.t, s.k, streams[0])
	proctest.Eventually(s.t, func() error {
		s.work(streams)
		twice = 0
		for _, r := range all {
			switch s.handled.count(r.Value) + other.handled.count(r.Value) {
			case 0:
				return fmt.Errorf("no consumer has processed %q", r.Value)
			case 1:
			default:
				twice++
			}
		}
		objects := s.delivered() + other.delivered()
		for _, r := range first {
			if !strings.Contains(objects, r.Value) {
				return fmt.Errorf("no channel has delivered %q", r.Value)
			}
		}
		return nil
	})
	return twice, len(all)
}

func (s *failoverSite) countRecords(streams []string) (n int) {
	for _, name := range streams {
		n += len(history.MustReadAll(s.t, s.k, name))
	}
	return n
}

// TestFailbackWithReleasedCommands follows the procedure of release 1.2.0. Package failback tests the current one.
func TestFailbackWithReleasedCommands(t *testing.T) {
	t.Parallel()
	a, b := newFailoverSites(t)
	var streams []string
	for i := range consumerKinds {
		name := fmt.Sprint("s", i)
		streams = append(streams, name)
		a.run("stream create " + name + " --shards 2")
		if i%consumerKinds == byLeases {
			a.createLeaseTables("app-" + name)
			a.tagTable("app-"+name, name)
		}
	}
	a.createConsumers(streams, "")
	a.putToEach(streams, "early")
	a.awaitHandled(streams, b)
	early := history.MustReadAll(t, a.k, streams[0])

	// Protect the first site.
	const createAll = "mirror create --all --poll 200ms --role " + proctest.SourceRole
	must(t, lacks(b.run(createAll), "created, with 1 lease table", "!exists"))
	must(t, lacks(b.run(createAll), "exists", "!created"))
	proctest.Eventually(t, func() error {
		out, _ := b.try("mirror promote --all --dry-run")
		return lacks(out, "mapping charge, which the mirror lacks", "queue q-s1", "channel raw")
	})
	b.createConsumers(streams, " --standby")
	load := a.startLoad(streams, "a")
	proctest.Eventually(t, func() error {
		a.work(streams)
		out, err := b.try("mirror promote --all --dry-run")
		if err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
	b.workOnQueue(streams[byQueue])
	if b.handled.size() > 0 || b.delivered() != "" {
		t.Fatalf("the second site has processed %d records and delivered %d bytes before its promotion", b.handled.size(), len(b.delivered()))
	}

	// Lose it.
	a.Kill(t)
	load.Stop()
	must(t, lacks(b.run("mirror promote --all --force --yes"), fmt.Sprintf("%d of %[1]d streams are promoted", len(streams))))
	copied := b.countRecords(streams)
	b.putToEach(streams, "at-b")
	twice, total := b.awaitHandled(streams, a)
	t.Logf("of %d records, %d were processed at both sites", total, twice)
	if b.handled.count(early[0].Value) > 0 || strings.Contains(b.delivered(), early[0].Value) {
		t.Error("the standby consumers have not begun at their counterparts' positions")
	}

	// The first site returns, and takes a few more puts before its fence.
	a.StartAndWait(t)
	a.put(streams[0], "<lost>", 7)
	arn := aws.String("arn:aws:kinesis:us-east-1:000000000000:stream/" + streams[0])
	policy := `{"Statement":[{"Effect":"Deny","Principal":{"AWS":"111122223333"},"Action":"kinesis:GetRecords","Resource":"` + *arn + `"}]}`
	_, err := a.k.PutResourcePolicy(t.Context(), &kinesis.PutResourcePolicyInput{ResourceARN: arn, Policy: &policy})
	must(t, err)
	a.run("stream tags " + streams[0] + " team=shop")
	a.fails(createAll+" --replace", "first run 'shardstream stream fence s0 ")
	a.run("stream fence " + strings.Join(streams, " "))
	newCaller(t, a.Endpoint()).expect("PutRecord", `{"StreamName":"s0","PartitionKey":"k","Data":""}`, "is fenced")
	diverged := a.countRecords(streams) - copied
	a.fails(createAll+" --replace --yes --accept-loss 6", fmt.Sprint("add --accept-loss ", diverged))
	a.run(fmt.Sprint(createAll+" --replace --yes --accept-loss ", diverged))
	_, err = b.k.PutResourcePolicy(t.Context(), &kinesis.PutResourcePolicyInput{ResourceARN: arn, Policy: &policy})
	must(t, err)

	// Fail back as planned.
	b.putToEach(streams, "late-at-b")
	b.awaitHandled(streams, a)
	b.run("stream fence --stop-consumers " + strings.Join(streams, " "))
	a.run("mirror promote --all --yes")
	for _, name := range streams {
		if here, there := history.MustReadAll(t, a.k, name), history.MustReadAll(t, b.k, name); !slices.Equal(here, there) {
			t.Fatalf("%s has %d records at the first site, and %d at the second", name, len(here), len(there))
		}
	}
	a.putToEach(streams, "back-at-a")
	if again, _ := a.awaitHandled(streams, b); again > twice {
		t.Logf("%d more records were processed at both sites", again-twice)
	}
	for _, r := range history.MustReadAll(t, a.k, streams[0]) {
		if strings.Contains(r.Value, "late-at-b") && a.handled.count(r.Value) > 0 {
			t.Fatalf("the first site has repeated %q after a planned failback", r.Value)
		}
	}
	kept, err := a.k.GetResourcePolicy(t.Context(), &kinesis.GetResourcePolicyInput{ResourceARN: arn})
	if must(t, err); *kept.Policy != policy || !strings.Contains(a.run("stream tags "+streams[0]), "shop") {
		t.Errorf("the failback has lost the tag, or the policy %q", *kept.Policy)
	}
	must(t, lacks(b.run(createAll+" --replace"), "replaced the stream", "discarding nothing", "!never got"))
}

// TestPromotedStreamSurvivesARestore_M6 restores a stream that has both copied and own records.
func TestPromotedStreamSurvivesARestore_M6(t *testing.T) {
	t.Parallel()
	source := startSite(t, "--stream", "orders:2")
	m := startMirrorSite(t, source.Endpoint())
	source.put("orders", "copied", 20)
	m.mirror("orders")
	m.awaitRecords("orders", 20)
	m.promote("orders", "--force --accept-loss unfenced")
	m.put("orders", "own", 20)
	want := history.MustReadAll(t, m.k, "orders")
	m.restore(m.backUp())
	if got := m.awaitRecords("orders", len(want)); !slices.Equal(got, want) {
		t.Fatalf("the restore has changed records or their numbers")
	}
	highest := slices.MaxFunc(want, func(a, b history.Read) int { return history.Compare(a.SequenceNumber, b.SequenceNumber) })
	for _, r := range m.put("orders", "after", 10) {
		if history.Compare(*r.SequenceNumber, highest.SequenceNumber) <= 0 {
			t.Fatalf("%s follows %s", *r.SequenceNumber, highest.SequenceNumber)
		}
	}
}

// TestReplacementTakesOnlyTheTablesOfItsStream replaces one stream, while a table of that name serves another stream.
func TestReplacementTakesOnlyTheTablesOfItsStream(t *testing.T) {
	t.Parallel()
	a, b := newFailoverSites(t)
	for _, s := range []*failoverSite{a, b} {
		s.run("stream create orders --shards 2")
		s.createLeaseTables("app-orders")
		s.tagTable("app-orders", "orders")
		s.put("orders", "r", 4)
		s.workOnLeases("orders")
	}
	a.run("stream create clicks --shards 2")
	a.run("stream fence orders")
	const replace = "mirror create orders --replace --yes --accept-loss 4,unrelated --role " + proctest.SourceRole

	must(t, lacks(a.dynamo("DeleteTable", `{"TableName":"app-orders"}`), "200 "))
	a.createLeaseTables("app-orders")
	a.tagTable("app-orders", "clicks")
	must(t, lacks(a.dynamo("PutItem", `{"TableName":"app-orders","Item":{"leaseKey":{"S":"`+shard0+`"},"checkpoint":{"S":"LATEST"}}}`), "200 "))
	a.fails(replace, "checkpoints of a stream that takes puts")

	a.tagTable("app-orders", "orders")
	must(t, lacks(a.run(replace), "with 1 lease table"))
}

// TestFailbackCountsTheRecordsOfAGap restores records at the first site that a trim had kept from the second.
func TestFailbackCountsTheRecordsOfAGap(t *testing.T) {
	t.Parallel()
	a, b := newFailoverSites(t)
	a.run("stream create orders --shards 1")
	a.put("orders", "copied", 4)
	b.mirror("orders")
	b.awaitRecords("orders", 4)
	b.Kill(t)
	a.put("orders", "gap", 5)
	trimTime := time.Now().Add(time.Second)
	proctest.Eventually(t, func() error { return lacks(fmt.Sprint(time.Since(trimTime) > time.Second), "true") })
	a.put("orders", "later", 3)
	backup := a.backUp()
	a.run("stream trim orders --yes --before " + trimTime.UTC().Format(time.RFC3339Nano))
	b.StartAndWait(t)
	b.awaitRecords("orders", 7)
	b.run("mirror promote orders --force --yes --accept-loss unfenced")

	a.restore(backup)
	a.awaitRecords("orders", 12)
	a.run("stream fence orders")
	a.fails("mirror create orders --replace --role "+proctest.SourceRole, "5 records in gaps of the source's copy", "add --accept-loss 5", "!warning")
}
