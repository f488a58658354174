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
		t.Skip("run `make test-upgrade`, or set SHARDSTREAM_BEFORE to the full path of a binary of the previous release")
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
	newer.awaitReady(t)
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
			n.restart(t, binary)
			n.awaitHealthyCluster(t)
			t.Logf("%s runs %s after %s", n.name, binary, time.Since(began).Round(time.Millisecond))
		}
	}
	for range proctest.Count(t, "SHARDSTREAM_ROUNDS", 1) {
		update(program, c.nodes[:2]...)
		update(before, c.nodes[:2]...)
	}
	update(program, c.nodes...)

	last := c.nodes[2]
	last.restart(t, before)
	if metadata.FeatureLevel > previousLevel {
		last.Wait(t) // its release is too old
		// The raft leader refuses the broker, or the broker first finds an entry of the new release.
		if why := last.LastLines(1); !strings.Contains(why, "an older release") && !strings.Contains(why, "fields that this program does not know") {
			t.Errorf("the log of %s does not say that the release is too old:\n%s", last.name, last.LastLines(20))
		}
		last.program = program
		last.start(t)
	}
	last.awaitHealthyCluster(t)

	for _, l := range loads {
		l.NoErrors(t)
		c.verify(t, l)
	}
	for _, p := range []*process{c.gateway, newer, &c.nodes[0].process, &c.nodes[1].process, &last.process} {
		p.Stop(t, syscall.SIGTERM)
	}
}

// restart stops a broker with SIGTERM and starts it with the given binary.
func (b *broker) restart(t *testing.T, binary string) {
	t.Helper()
	b.Stop(t, syscall.SIGTERM)
	b.program = binary
	b.start(t)
}

// awaitHealthyCluster runs `cluster status` until it succeeds. It asks only this broker, like an
// operator who has just started the broker.
func (b *broker) awaitHealthyCluster(t *testing.T) {
	t.Helper()
	proctest.Eventually(t, func() error {
		if err := b.Err(); err != nil {
			t.Fatal(err)
		}
		if out, errs, code := proctest.Command(program, nil, "cluster", "status", "--broker", b.grpc()); code != 0 {
			return fmt.Errorf("cluster status: status %d\n%s%s", code, out, errs)
		}
		return nil
	})
}
