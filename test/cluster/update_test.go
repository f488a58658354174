package cluster

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"shardstream/metadata"
	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
)

// previousLevel is the feature level of the previous release. A cluster refuses that release only if
// the program under test has a higher level.
const previousLevel = metadata.FeatureCopies

// previousRelease returns the binary of the previous release, or skips the test.
func previousRelease(t *testing.T) string {
	t.Helper()
	binary := os.Getenv("SHARDSTREAM_BEFORE")
	if binary == "" {
		t.Skip("run `make test ONLY=upgrade`, or set SHARDSTREAM_BEFORE to the full path of a binary of the previous release")
	}
	return binary
}

// TestUpdateAndRollback updates a cluster by the steps of docs/upgrades.md without a pause, while
// writers put through a gateway of each release. It updates two of three brokers and rolls them back.
// Then it updates all three. After that, a broker that starts with the previous release must be refused,
// and must serve again with the new release. No client may get an error, and no other process may exit.
func TestUpdateAndRollback(t *testing.T) {
	before := previousRelease(t)
	t.Parallel()
	c := startClusterFrom(t, before, 3, nil, patientGateway...)
	newer, endpoint := c.startGateway(t, "newer-gateway", program, patientGateway...)
	newer.AwaitReady(t)
	var loads []load
	for i, through := range []*cluster{c, {endpoint: endpoint}} {
		name := fmt.Sprint(stream, i)
		c.createStream(t, name, shards)
		loads = append(loads, startLoad(t, through.client(), name, history.New(), writers))
	}
	update := func(binary string, nodes ...*broker) {
		t.Helper()
		for _, n := range nodes {
			began := time.Now()
			restart(t, n, binary)
			awaitHealthyCluster(t, n)
			t.Logf("%s runs %s after %s", n.Name, binary, time.Since(began).Round(time.Millisecond))
		}
	}
	for range proctest.Count(t, "SHARDSTREAM_ROUNDS", 1) {
		update(program, c.Brokers[:2]...)
		update(before, c.Brokers[:2]...)
	}
	update(program, c.Brokers...)

	last := c.Brokers[2]
	restart(t, last, before)
	if metadata.FeatureLevel > previousLevel {
		last.Wait(t) // its release is too old
		// The raft leader refuses the broker, or the broker first finds an entry of the new release.
		if why := last.LastLines(1); !strings.Contains(why, "an older release") && !strings.Contains(why, "fields that this program does not know") {
			t.Errorf("the log of %s does not say that the release is too old:\n%s", last.Name, last.LastLines(20))
		}
		last.Program = program
		last.Start(t)
	}
	awaitHealthyCluster(t, last)

	for _, l := range loads {
		l.NoErrors(t)
		c.verify(t, l)
	}
	for _, p := range []*process{c.gateway, newer, c.Brokers[0], c.Brokers[1], last} {
		p.Stop(t, syscall.SIGTERM)
	}
}

// restart stops a broker with SIGTERM and starts it with the given binary.
func restart(t *testing.T, b *broker, binary string) {
	t.Helper()
	b.Stop(t, syscall.SIGTERM)
	b.Program = binary
	b.Start(t)
}

// awaitHealthyCluster runs `cluster status` until it succeeds. It asks only this broker, like an
// operator who has just started the broker.
func awaitHealthyCluster(t *testing.T, b *broker) {
	t.Helper()
	proctest.Eventually(t, func() error {
		must(t, b.Err())
		if out, errs, code := proctest.Command(program, nil, "cluster", "status", "--broker", b.GRPC); code != 0 {
			return fmt.Errorf("cluster status: status %d\n%s%s", code, out, errs)
		}
		return nil
	})
}
