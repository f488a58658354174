package e2e

import (
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/test/harness/cluster"
	"shardstream/test/harness/proctest"
)

const (
	drillAll    = "mirror promote --all --dry-run"
	promoteAll  = "mirror promote --all --yes"
	failOverAll = "mirror promote --all --force --yes"
)

// expectExit requires an exit status of a command, and that lacks accepts its stdout and stderr together.
func (s *mirrorSite) expectExit(line string, want int, parts ...string) {
	s.t.Helper()
	stdout, stderr, status := proctest.Command(program, nil, strings.Fields(line+" --endpoint "+s.Endpoint())...)
	if err := lacks(fmt.Sprintf("status %d: %s%s", status, stdout, stderr), append(parts, fmt.Sprintf("status %d:", want))...); err != nil {
		s.t.Fatalf("%s: %v", line, err)
	}
}

func TestPromotionNeedsAFenceAndAllStreams(t *testing.T) {
	t.Parallel()
	a, b := newFailoverSites(t)
	a.run("stream create orders --shards 1")
	a.run("mapping create charge orders")
	b.run(mirrorAllSettings)
	b.awaitOutput("mirror status orders", "each stream of the role has a mirror", "has the source's position")

	a.run("stream create refunds --shards 1")
	b.expectExit(drillAll, 1, "without a mirror: refunds", "!not fenced")
	b.expectExit(promoteAll, 1, "without a mirror: refunds", "orders: the source responds and is not fenced", "--accept-loss unfenced,streams")
	b.expectExit(failOverAll, 1, "not fenced", "--accept-loss unfenced")
	a.run("stream fence --all")
	b.expectExit("mirror promote orders --force --yes", 1, "does not stop its consumers", "--accept-loss duplicates")
	must(t, lacks(b.run("mirror list"), "orders"))
}

func TestPromotionAcceptsAHealthyPair(t *testing.T) {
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
	b.expectExit(drillAll, 0, "oldest 5 records")

	a.checkpoint("billing", kept[94]) // a worker's last write
	a.run("stream fence --all --stop-consumers")
	b.expectExit(promoteAll, 0, "2 of 2", "note: orders: the promotion loses the source's oldest 5", "note: recent: the mirror begins", "!warning")
	b.expectExit("mirror promote orders", 0, "an earlier request")
}

func TestPromotionAndReleaseStopForARunningWorker(t *testing.T) {
	t.Parallel()
	a := startSite(t, "--stream", "orders:1")
	b := startMirrorSite(t, a.Endpoint())
	records := a.put("orders", "order", 500)
	a.createLeaseTables("billing")
	a.checkpoint("billing", records[0])
	b.mirror("orders", "--leases billing")
	a.run("stream fence --all --stop-consumers")
	lines := []string{"mirror promote orders --yes", "mirror release orders billing --yes"}
	results := make(chan error, len(lines))
	for _, line := range lines {
		go func() {
			_, err := b.try(line)
			results <- err
		}()
	}
	for i := 0; len(results) < len(lines); i++ {
		a.checkpoint("billing", records[i%len(records)])
		nextSecond()
	}
	for range lines {
		must(t, lacks(fmt.Sprint(<-results), "writes to the table billing", "--accept-loss duplicates"))
	}
	must(t, lacks(b.run("mirror status orders"), "!released"))
	b.run("mirror release orders billing --force --yes --accept-loss duplicates")
}

func TestGatewayRefusesAPromotionOfAnUnfencedSource_M13(t *testing.T) {
	t.Parallel()
	a := startSite(t, "--stream", "orders:1")
	b := startMirrorSite(t, a.Endpoint())
	b.mirror("orders")
	c := newCaller(t, b.Endpoint())
	const route = "POST streams/orders/mirror/promote"
	c.expect(route, `{"force":true}`, `"name":"unfenced"`)
	planned := fmt.Sprintf(`{"sinceMs":%d}`, b.catchUp("orders").NowMs)
	proctest.Eventually(t, func() error { return lacks(c.call(route, planned), "409 ", `"name":"unfenced"`) })
	c.expect("PutRecord", `{"StreamName":"orders","PartitionKey":"k","Data":"eA=="}`, "is a mirror")

	c.expect(route, `{"force":true,"acceptLoss":["unfenced"]}`, "200 ")
	must(t, lacks(b.run("mirror promote orders --json"), `"keptShards": true`))
}

func TestForcedPromotionWaitsForAFencedSource_M13(t *testing.T) {
	t.Parallel()
	a, b := newFailoverSites(t)
	for _, name := range []string{"quick", "slow"} {
		a.run("stream create " + name + " --shards 1")
	}
	b.mirror("quick", "--poll 2s")
	b.mirror("slow", "--rate 1KiB")
	for range 12 {
		_, err := a.k.PutRecord(t.Context(), &kinesis.PutRecordInput{StreamName: new("slow"), PartitionKey: new("k"), Data: make([]byte, 1_000_000)})
		must(t, err)
	}
	a.put("quick", "last", 5)
	a.run("stream fence --all --stop-consumers")

	b.expectExit(failOverAll, 1, "slow: ", "--accept-loss records", "!quick: ")
	must(t, lacks(b.run("mirror list"), "quick", "slow"))
	b.run("mirror promote quick --force --yes")
	b.awaitRecords("quick", 5)
}

// A gateway can outlive its brokers, and a frozen process still accepts connections.
func TestForcedPromotionNeedsNoOverrideInAnOutage_M13(t *testing.T) {
	t.Parallel()
	for name, fail := range map[string]func(t *testing.T, broker, gateway *cluster.Node){
		"killed gateway": func(t *testing.T, _, gateway *cluster.Node) { gateway.Kill(t) },
		"frozen gateway": func(t *testing.T, _, gateway *cluster.Node) { gateway.Signal(t, syscall.SIGSTOP) },
		"killed broker":  func(t *testing.T, broker, _ *cluster.Node) { broker.Kill(t) },
		"frozen broker":  func(t *testing.T, broker, _ *cluster.Node) { broker.Signal(t, syscall.SIGSTOP) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a := startSite(t, "--stream", "orders:2", "--stream", "clicks:1")
			gateway := a.Add(cluster.Gateway, "gateway")
			cluster.Serve(t, gateway)
			b := startMirrorSite(t, gateway.Endpoint())
			a.put("orders", "copied", 10)
			b.run(mirrorAll)
			b.awaitRecords("orders", 10)

			fail(t, a.Node, gateway)
			b.expectExit(failOverAll, 0, "2 of 2", "the source counts as lost")
			b.put("orders", "new", 1)
		})
	}
}

// A gateway that starts during the outage assumes AWS's quotas, so the calls of its mirrors wait for longer than a probe may.
func TestForcedPromotionOfManyMirrorsAfterARestart_M13(t *testing.T) {
	t.Parallel()
	var streams []string
	for i := range 60 {
		streams = append(streams, "--stream", fmt.Sprintf("orders-%d:1", i))
	}
	a := startSite(t, streams...)
	b := startMirrorSite(t, a.Endpoint())
	b.run(mirrorAll)
	b.runUntilItSucceeds(drillAll)

	b.Kill(t)
	a.Kill(t)
	cluster.Serve(t, b.Node)
	proctest.Eventually(t, func() error {
		out, err := b.try("mirror list")
		return lacks(fmt.Sprint(out, err), "cannot reach the source")
	})
	b.expectExit(failOverAll, 0, "60 of 60", "the source counts as lost")
}

func TestOneUnavailableStreamMakesItsSiteLost_M13(t *testing.T) {
	t.Parallel()
	a := startSite(t, "--stream", "orders:1", "--stream", "clicks:1")
	b := startMirrorSite(t, a.Endpoint())
	b.run(mirrorAll)
	a.run("fault internal-error orders --rate 1 --for 0")
	b.expectExit("mirror promote clicks --force --yes", 1, "--accept-loss unfenced")
	b.expectExit(failOverAll, 0, "2 of 2")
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
	for _, s := range []*mirrorSite{a, b} {
		s.run("stream retention orders --max-size 1MiB --yes")
	}
	proctest.Eventually(t, func() error { return lacks(fmt.Sprint(b.countByTag("orders")["reading"] < total), "true") })
	a.run("stream fence --all --stop-consumers")
	b.expectExit("mirror promote --all --dry-run", 1, "the source's oldest")

	loss := fmt.Sprintf("the promotion loses the source's oldest %d records", total-b.countByTag("orders")["reading"])
	b.expectExit(promoteAll, 1, loss, "--accept-loss records")
	b.expectExit("mirror promote orders --yes --accept-loss records", 0, "is promoted")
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
	for _, s := range []*mirrorSite{a, b} {
		s.run("stream retention orders --max-size 4MiB --yes")
	}
	b.awaitFewer("orders", "reading", total)
	b.expectExit("mirror promote --all --dry-run", 1, "the source's oldest")
}
