package cluster

import (
	"fmt"
	"os"
	"regexp"
	"syscall"
	"testing"
	"time"

	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
)

// previousRelease returns the binary of the previous release, or skips the test.
func previousRelease(t *testing.T) string {
	t.Helper()
	binary := os.Getenv("SHARDSTREAM_BEFORE")
	if binary == "" {
		t.Skip("run `make test ONLY=upgrade`, or set SHARDSTREAM_BEFORE to the full path of the release's binary")
	}
	return binary
}

// TestPreviousReleaseUpdatesAndRollsBack updates a cluster by the steps of docs/operate/upgrades.md without a pause, while
// writers put through a gateway of each release. It updates two of three brokers and rolls them back.
// Then it updates all three, and finishes the upgrade. After that, a broker that starts with the previous release must be refused,
// and must serve again with the new release. No client may get an error, and no other process may exit.
func TestPreviousReleaseUpdatesAndRollsBack(t *testing.T) {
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
	update(program, c.Brokers[:2]...)
	last := c.Brokers[2]
	update(program, last)
	loads[0].Stop()
	c.upgradeLastGateway(t)

	for n, signal := range map[*broker]syscall.Signal{c.Brokers[0]: syscall.SIGKILL, last: syscall.SIGTERM} {
		n.Signal(t, signal)
		n.Wait(t)
		n.Program = before
		n.Start(t)
		n.Wait(t) // its release is too old
		if !regexp.MustCompile("runs an older release|start the broker with a newer release|written by a newer shardstream").MatchString(n.LastLines(1)) {
			t.Errorf("the log of %s does not say that the release is too old:\n%s", n.Name, n.LastLines(20))
		}
		n.Program = program
		n.Start(t)
		awaitHealthyCluster(t, n)
	}

	for _, l := range loads {
		l.NoErrors(t)
		c.verify(t, l)
	}
	for _, p := range []*process{c.gateway, newer, c.Brokers[0], c.Brokers[1], last} {
		p.Stop(t, syscall.SIGTERM)
	}
}

// upgradeLastGateway requires that the level waits for the cluster's first gateway, and rises once that is upgraded.
func (c *cluster) upgradeLastGateway(t *testing.T) {
	t.Helper()
	c.awaitUpgrade(t, "it finishes when the older gateways are upgraded")
	restart(t, c.gateway, program)
	c.gateway.AwaitReady(t)
	c.awaitUpgrade(t, "update: none")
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
