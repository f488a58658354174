package cluster

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/aws/smithy-go"

	harness "shardstream/test/harness/cluster"
	"shardstream/test/harness/proctest"
)

const (
	stream  = "orders"
	shards  = 6
	writers = 4
	// pauseFor is how long a node stays paused after writes have resumed without it.
	pauseFor = time.Second
)

// samples holds, by kind of fault, the times until a shard accepted writes again.
type samples map[string][]time.Duration

// String returns one line per kind: the number of samples, the median, p99 and the maximum.
func (s samples) String() string {
	var b strings.Builder
	for _, k := range slices.Sorted(maps.Keys(s)) {
		d := slices.Sorted(slices.Values(s[k]))
		at := func(q float64) time.Duration {
			return d[max(0, int(math.Ceil(q*float64(len(d))))-1)].Round(time.Millisecond)
		}
		fmt.Fprintf(&b, "\n  %-34s %4d samples   median %6s   p99 %6s   worst %6s", k, len(d), at(0.5), at(0.99), at(1))
	}
	return b.String()
}

// fault is a way in which a node fails and comes back.
type fault struct {
	name  string
	begin func(*broker, *testing.T)
	end   func(*broker, *testing.T)
}

var (
	killed = fault{"kill -9", (*broker).Kill, (*broker).StartAndWait}
	paused = fault{"pause", func(n *broker, t *testing.T) { n.Signal(t, syscall.SIGSTOP) }, func(n *broker, t *testing.T) {
		time.Sleep(pauseFor)
		n.Signal(t, syscall.SIGCONT)
	}}
)

// TestSmokeClusterSurvivesKills kills leaders and followers with kill -9, and pauses them, while writers without
// retries put. No acknowledged record may be lost or stored twice, and each key must keep its
// order. The test prints how long shards accepted no writes. SHARDSTREAM_ROUNDS=20 runs 20
// rounds of each fault.
func TestSmokeClusterSurvivesKills(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	l := c.createWithLoad(t, shards, writers)
	found := make(samples)
	n := proctest.Count(t, "SHARDSTREAM_ROUNDS", len(c.Brokers))
	for round := range n {
		for i, f := range []fault{killed, paused} {
			before := c.awaitHealthy(t)
			victim := c.victim(t, round, (round+i)%3 != 1)
			kind := f.name
			if before.Raft.Leader == victim.Name {
				kind += ", the victim led the metadata"
			}
			since := time.Now()
			f.begin(victim, t)
			var got []time.Duration
			for _, at := range l.writable(t, fmt.Sprintf("%d%s", round, f.name)) {
				got = append(got, at.Sub(since))
			}
			found[kind] = append(found[kind], got...)
			f.end(victim, t)
			t.Logf("round %d: %s of %s: %d shards, the last after %s", round+1, kind, victim.Name, len(got), slices.Max(got).Round(time.Millisecond))
			if t.Failed() {
				return
			}
		}
	}
	c.awaitHealthy(t)
	t.Logf("time until a shard takes writes again:%s", found)
	c.verify(t, l)
	for _, p := range c.Brokers {
		p.Stop(t, syscall.SIGTERM)
	}
}

// TestTwoOfThreeDown kills two of three nodes. The remaining node must acknowledge nothing. Clients
// must get an error that SDKs retry, and `cluster status` must name the nodes to start. When one
// node comes back, writes must continue without an operator.
func TestTwoOfThreeDown(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, "--request-timeout", "2s")
	l := c.createWithLoad(t, shards, 0) // no background writers
	l.writable(t, "before")

	c.Brokers[0].Kill(t)
	c.Brokers[1].Kill(t)
	for _, shard := range l.shards {
		err := l.putTo(shard, "without a majority "+*shard.ShardId)
		var api smithy.APIError
		switch {
		case err == nil:
			t.Errorf("%s: one node of three has acknowledged a record", *shard.ShardId)
		case !errors.As(err, &api) || api.ErrorFault() == smithy.FaultClient && api.ErrorCode() != "ProvisionedThroughputExceededException":
			t.Errorf("%s: SDKs do not retry this error: %v", *shard.ShardId, err)
		}
	}
	c.awaitFinding(t, "the metadata has no quorum: 1 of 3 voters respond", "start 1 of: node-1, node-2")
	c.awaitFinding(t, "broker node-1 at "+c.Brokers[0].GRPC+" does not respond", "start it")

	c.Brokers[1].Start(t)
	l.writable(t, "one is back")
	c.Brokers[0].Start(t)
	c.awaitHealthy(t)
	c.verify(t, l)
}

// TestFourthNodeJoinsAndMoves adds a node to a running cluster, and restarts it with other
// ports, as if it had a new address.
func TestFourthNodeJoinsAndMoves(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	n := c.add()
	live := func() {
		t.Helper()
		n.StartAndWait(t)
		c.awaitStatus(t, func(s status) error {
			for _, got := range s.Nodes {
				if got.Node == n.Name && got.State == "live" && got.Reachable && got.GRPCAddress == n.GRPC && s.Healthy {
					return nil
				}
			}
			return fmt.Errorf("%+v", s)
		})
	}
	live()
	if s, err := c.status(t); err != nil || len(s.Nodes) != 4 || s.Nodes[3].RaftRole != "nonvoter" {
		t.Errorf("%+v, %v; want node-4 as a nonvoter", s, err)
	}
	n.Kill(t)
	n.Listen("127.0.0.1", c.Ports(harness.PortsOfNode))
	n.Join(c.Brokers, 0)
	live()
}
