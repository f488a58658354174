package cluster

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"shardstream/test/harness/form"
	"shardstream/test/harness/proctest"
)

// long reports whether the long forms of the tests should run.
// operate runs `shardstream cluster ...` and fails the test if the command fails.
func (c *cluster) operate(t *testing.T, args ...string) string {
	t.Helper()
	out, errs, code := proctest.Command(program, nil, append([]string{"cluster"}, append(args, "--broker", c.Addresses())...)...)
	if code != 0 || errs != "" {
		t.Fatalf("cluster %s: status %d\n%s%s", strings.Join(args, " "), code, out, errs)
	}
	return out
}

// grow starts another broker and waits until it has joined the cluster.
func (c *cluster) grow(t *testing.T, flags ...string) *broker {
	t.Helper()
	n := c.add(flags...)
	n.StartAndWait(t)
	return n
}

// awaitEven waits until all shards have all replicas, and until the numbers of replicas and of
// leaderships on the named brokers differ by at most one.
func (c *cluster) awaitEven(t *testing.T, nodes ...string) {
	t.Helper()
	c.awaitStatus(t, func(s status) error {
		if s.Shards.Offline+s.Shards.BelowMinInSync+s.Shards.UnderReplicated > 0 {
			return fmt.Errorf("replicas are missing: %+v", s.Shards)
		}
		var replicas, leads []int
		for _, n := range s.Nodes {
			if slices.Contains(nodes, n.Node) {
				replicas, leads = append(replicas, n.Replicas), append(leads, n.Leads)
			} else if n.Replicas+n.Leads > 0 {
				return fmt.Errorf("%s has %d replicas", n.Node, n.Replicas)
			}
		}
		if len(replicas) != len(nodes) || slices.Max(replicas)-slices.Min(replicas) > 1 || slices.Max(leads)-slices.Min(leads) > 1 {
			return fmt.Errorf("uneven: replicas %v, leaderships %v of %v", replicas, leads, nodes)
		}
		return nil
	})
}

// TestScaleOutAndIn adds two brokers to three and rebalances. Then it drains and removes a running
// broker and a lost one. Writers without retries put meanwhile. No client may get an error, and no
// record may be lost. Replicas and leaderships must be even after the rebalance and at the end.
func TestScaleOutAndIn(t *testing.T) {
	t.Parallel()
	c := startClusterOf(t, 3, []string{"--leaders", "spread"}, patientGateway...)
	n := 6
	if form.Long() {
		n = 40
	}
	l := c.createWithLoad(t, int32(n), writers)

	began := time.Now()
	c.grow(t)
	c.grow(t)
	t.Logf("two brokers joined after %s", time.Since(began).Round(time.Millisecond))
	out := c.operate(t, "rebalance", "--wait", "--interval", "200ms")
	if !strings.HasSuffix(out, "the rebalance has ended\n") {
		t.Errorf("rebalance --wait says:\n%s", out)
	}
	t.Logf("rebalanced after %s", time.Since(began).Round(time.Millisecond))
	c.awaitEven(t, "node-1", "node-2", "node-3", "node-4", "node-5")

	c.refused(t, `broker "node-1" is in use: drain it first`, "remove", "--yes", "node-1")
	c.Brokers[3].Kill(t)
	for _, node := range []string{"node-1", "node-4"} {
		out := c.operate(t, "drain", node, "--wait", "--interval", "200ms")
		if !strings.Contains(out, "broker "+node+" is drained") {
			t.Errorf("drain --wait says:\n%s", out)
		}
		t.Logf("%s is drained after %s:\n%s", node, time.Since(began).Round(time.Millisecond), out)
		c.operate(t, "remove", "--yes", node)
	}
	// The removed broker must exit by itself and print the reason.
	c.Brokers[0].Wait(t)
	if err := oneLine(c.Brokers[0].LastLines(1)+"\n", "node-1 was removed from the cluster"); err != nil {
		t.Errorf("%v: %s", err, c.Brokers[0].LastLines(3))
	}
	c.Brokers = []*broker{c.Brokers[1], c.Brokers[2], c.Brokers[4]}
	c.operate(t, "rebalance", "--wait", "--interval", "200ms")
	c.awaitEven(t, "node-2", "node-3", "node-5")
	l.NoErrors(t)
	c.verify(t, l)
}

// refused runs a command of `shardstream cluster` that must fail with status 1 and one line that
// contains want.
func (c *cluster) refused(t *testing.T, want string, args ...string) {
	t.Helper()
	out, errs, code := proctest.Command(program, nil, append([]string{"cluster"}, append(args, "--broker", c.Addresses())...)...)
	if err := oneLine(errs, want); code != 1 || out != "" || err != nil {
		t.Errorf("cluster %s: status %d, %v\n%s%s", strings.Join(args, " "), code, err, out, errs)
	}
}

func oneLine(text, want string) error {
	if strings.Count(text, "\n") != 1 || !strings.Contains(text, want) {
		return errors.New("want one line with " + want)
	}
	return nil
}

// TestOperatorMistakes runs commands that an operator may give by mistake. Each must fail with one
// clear line, and change nothing.
func TestOperatorMistakes(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	c.createStream(t, stream, shards)
	before := c.streamText(t)
	c.refused(t, `draining "node-2" would leave 2 brokers that are up, and there are shards that need 3: start or add a broker first`, "drain", "node-2")
	c.refused(t, `broker "node-2" is in use: drain it first`, "remove", "--yes", "node-2")
	c.refused(t, `there is no broker "node-9"`, "drain", "node-9")
	c.refused(t, `there is no broker "node-9"`, "remove", "--yes", "node-9")
	c.Brokers[1].Kill(t)
	c.awaitFinding(t, "broker node-2", "start it")
	proctest.Eventually(t, func() error {
		_, errs, _ := proctest.Command(program, nil, "cluster", "remove", "--yes", "node-2", "--broker", c.Addresses())
		return oneLine(errs, `broker "node-2" still holds replicas of 6 shards: wait until it is drained`)
	})
	c.Brokers[1].Start(t)
	c.awaitHealthy(t)

	// --broker names the gossip port instead of the gRPC port.
	_, errs, code := proctest.Command(program, nil, "cluster", "status", "--broker", c.Brokers[0].Gossip)
	if err := oneLine(errs, "not a broker's gRPC port"); code != 1 || err != nil {
		t.Errorf("status %d, %v: %s", code, err, errs)
	}

	// A second broker with a name that is in use.
	args := c.add("--node-id", "node-1").Args()
	c.Brokers = c.Brokers[:3]
	refusesToStart(t, "node-1", args)
	c.awaitHealthy(t)
	if after := c.streamText(t); after != before {
		t.Errorf("the stream is\n%s\nand was\n%s", after, before)
	}
}

// refusesToStart runs a broker that must exit with status 1. Apart from its log, the broker must
// print one line, which contains want.
func refusesToStart(t *testing.T, want string, args []string) {
	t.Helper()
	_, errs, code := proctest.Command(program, nil, args...)
	lines := slices.DeleteFunc(strings.SplitAfter(errs, "\n"), func(line string) bool { return strings.Contains(line, "level=") })
	if err := oneLine(strings.Join(lines, ""), want); code != 1 || err != nil {
		t.Errorf("status %d, %v: %s", code, err, errs)
	}
}

// streamText waits until the cluster is healthy, and returns each node's state and replica counts.
func (c *cluster) streamText(t *testing.T) string {
	t.Helper()
	s := c.awaitHealthy(t)
	var nodes []string
	for _, n := range s.Nodes {
		nodes = append(nodes, fmt.Sprint(n.Node, n.State, n.Replicas, n.InSync))
	}
	return strings.Join(nodes, " ")
}
