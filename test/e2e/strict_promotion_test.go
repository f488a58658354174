package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/test/harness/proctest"
)

const (
	strictDrill     = "mirror promote --all --dry-run --strict"
	strictPromotion = "mirror promote --all --yes --strict"
)

// expectExit requires an exit status of a command, and that lacks accepts its stdout and stderr together.
func (s *site) expectExit(line string, want int, parts ...string) {
	s.t.Helper()
	stdout, stderr, status := proctest.Command(program, nil, strings.Fields(line+" --endpoint "+s.Endpoint())...)
	if err := lacks(fmt.Sprintf("status %d: %s%s", status, stdout, stderr), append(parts, fmt.Sprintf("status %d:", want))...); err != nil {
		s.t.Fatalf("%s: %v", line, err)
	}
}

func TestStrictPromotionNeedsAFenceAndAllStreams(t *testing.T) {
	t.Parallel()
	a, b := newFailoverSites(t)
	a.run("stream create orders --shards 1")
	a.run("mapping create charge orders")
	b.run(mirrorAllSettings)
	b.awaitOutput("mirror status orders", "each stream of the role has a mirror", "has the source's position")

	a.run("stream create refunds --shards 1")
	b.expectExit(strictDrill, 1, "without a mirror: refunds", "!not fenced")
	b.expectExit(strictPromotion, 1, "without a mirror: refunds", "orders: the source is not fenced", "nothing was promoted")
	b.expectExit("mirror promote orders", 1, "not fenced", "add --yes")
	a.run("stream fence --all")
	b.expectExit("mirror promote orders --force --yes --strict", 1, "does not stop its consumers", "nothing was promoted")
	must(t, lacks(b.run("mirror list"), "orders"))
}

func TestStrictPromotionAcceptsAHealthyPair(t *testing.T) {
	t.Parallel()
	a, b := newFailoverSites(t)
	a.run("stream create orders --shards 1")
	a.run("stream create recent --shards 1")
	a.put("recent", "omitted", 5)
	a.put("orders", "gone", 5)
	sourceCutoff := nextSecond()
	a.put("orders", "edge", 5)
	mirrorCutoff := nextSecond()
	kept := a.put("orders", "kept", 95)
	a.run("mapping create charge orders --from latest")
	a.createLeaseTables("billing")
	a.checkpoint("billing", kept[0])
	b.mirror("orders", "--leases billing")
	b.mirror("recent", "--from latest")
	b.run(mirrorAllSettings)
	b.catchUp("orders")
	a.trim("orders", sourceCutoff)
	b.trim("orders", mirrorCutoff)
	b.expectExit(strictDrill, 0, "oldest 5 records")

	a.checkpoint("billing", kept[94]) // a worker's last write
	a.run("stream fence --all --stop-consumers")
	b.expectExit(strictPromotion, 0, "2 of 2", "note: orders: the promotion loses the source's oldest 5", "note: recent: the mirror begins", "!warning")
	b.expectExit("mirror promote orders --strict", 0, "an earlier request")
}

func TestStrictPromotionStopsForARunningWorker(t *testing.T) {
	t.Parallel()
	a := startSite(t, "--stream", "orders:1")
	b := startMirrorSite(t, a.Endpoint())
	records := a.put("orders", "order", 500)
	a.createLeaseTables("billing")
	a.checkpoint("billing", records[0])
	b.mirror("orders", "--leases billing")
	a.run("stream fence --all --stop-consumers")
	result := make(chan error, 1)
	go func() {
		_, err := b.try("mirror promote orders --yes --strict")
		result <- err
	}()
	for i := 0; len(result) == 0; i++ {
		a.checkpoint("billing", records[i%len(records)])
		nextSecond()
	}
	must(t, lacks(fmt.Sprint(<-result), "writes to the table billing", "nothing was promoted"))
}

// Only the source compresses, so the same size limit keeps fewer records at the mirror.
func TestDrillAndPromotionCompareTheOldestRecords(t *testing.T) {
	t.Parallel()
	const total = 30
	a := startSite(t, "--stream", "orders:1")
	b := startMirrorSite(t, a.Endpoint(), "--compression=off")
	b.run(mirrorAll)
	for i := range total {
		if i == 5 {
			proctest.Split(t, a.k, "orders", shard0, middleHash)
		}
		data := []byte("reading-" + strings.Repeat("x", 100<<10))
		_, err := a.k.PutRecord(t.Context(), &kinesis.PutRecordInput{StreamName: new("orders"), PartitionKey: new(fmt.Sprint(i)), Data: data})
		must(t, err)
	}
	b.catchUp("orders")
	for _, s := range []*site{a, b} {
		s.run("stream retention orders --max-size 1MiB --yes")
	}
	proctest.Eventually(t, func() error { return lacks(fmt.Sprint(b.countByTag("orders")["reading"] < total), "true") })
	a.run("stream fence --all --stop-consumers")
	b.expectExit("mirror promote --all --dry-run", 1, "the source's oldest")

	loss := fmt.Sprintf("the promotion loses the source's oldest %d records", total-b.countByTag("orders")["reading"])
	b.expectExit(strictPromotion, 1, loss, "nothing was promoted")
	b.expectExit("mirror promote orders --yes --json", 0, "warning: orders: "+loss, `"`+loss)
}

func TestDrillToleratesNoLossToALimitThatTheSourceFits(t *testing.T) {
	t.Parallel()
	const total = 42
	a := startSite(t, "--stream", "orders:1")
	b := startMirrorSite(t, a.Endpoint(), "--compression=off")
	a.put("orders", "gone", 1)
	a.trim("orders", nextSecond())
	b.run(mirrorAll)
	for i := range total {
		data := []byte("reading-" + strings.Repeat("x", 100<<10))
		_, err := a.k.PutRecord(t.Context(), &kinesis.PutRecordInput{StreamName: new("orders"), PartitionKey: new("k"), Data: data})
		must(t, err)
		if i < 3 { // a limit trims whole batches
			b.awaitRecords("orders", i+1)
		}
	}
	b.catchUp("orders")
	for _, s := range []*site{a, b} {
		s.run("stream retention orders --max-size 4MiB --yes")
	}
	b.awaitFewer("orders", "reading", total)
	b.expectExit("mirror promote --all --dry-run", 1, "the source's oldest")
}
