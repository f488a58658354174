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

	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/test/history"
	"shardstream/test/proctest"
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
	begin func(*testing.T, *broker)
	end   func(*testing.T, *broker)
}

var (
	killed = fault{"kill -9", func(t *testing.T, n *broker) { n.Kill(t) }, func(t *testing.T, n *broker) {
		n.start(t)
		n.awaitReady(t)
	}}
	paused = fault{"pause", func(t *testing.T, n *broker) { n.Signal(t, syscall.SIGSTOP) }, func(t *testing.T, n *broker) {
		time.Sleep(pauseFor)
		n.Signal(t, syscall.SIGCONT)
	}}
)

// TestClusterSurvivesKills kills each node with kill -9, and pauses each, while writers without
// retries put. No acknowledged record may be lost or stored twice, and each key must keep its
// order. The test prints how long shards accepted no writes. SHARDSTREAM_ROUNDS=20 runs 20
// rounds of each fault.
func TestClusterSurvivesKills(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	c.createStream(t, stream, shards)
	keys := c.hashKeys(t, stream)
	h := history.New()
	l := c.startLoad(t, stream, h, writers)
	found := make(samples)
	n := proctest.Count(t, "SHARDSTREAM_ROUNDS", len(c.nodes))
	for round := range n {
		for i, f := range []fault{killed, paused} {
			before := c.awaitHealthy(t)
			victim := c.nodes[(round+i)%len(c.nodes)]
			kind := f.name
			if before.Raft.Leader == victim.name {
				kind += ", the victim led the metadata"
			}
			since := time.Now()
			f.begin(t, victim)
			got := l.Writable(t, keys, fmt.Sprintf("%d%s", round, f.name), since)
			found[kind] = append(found[kind], got...)
			f.end(t, victim)
			t.Logf("round %d: %s of %s: %d shards, the last after %s", round+1, kind, victim.name, len(got), slices.Max(append(got, 0)).Round(time.Millisecond))
			if t.Failed() {
				return
			}
		}
	}
	c.awaitHealthy(t)
	l.Stop()
	t.Log(l.Phase())
	t.Logf("time until a shard takes writes again:%s", found)
	h.Verify(t, c.client(), stream)
	for _, p := range c.nodes {
		p.Stop(t, syscall.SIGTERM)
	}
}

// TestTwoOfThreeDown kills two of three nodes. The remaining node must acknowledge nothing. Clients
// must get an error that SDKs retry, and `cluster status` must name the nodes to start. When one
// node comes back, writes must continue without an operator.
func TestTwoOfThreeDown(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, "--request-timeout", "2s")
	c.createStream(t, stream, shards)
	keys := c.hashKeys(t, stream)
	h := history.New()
	l := c.startLoad(t, stream, h, 0) // no background writers
	l.Writable(t, keys, "before", time.Now())

	c.nodes[0].Kill(t)
	c.nodes[1].Kill(t)
	for shard, key := range keys {
		value := "into the dark " + shard
		err := l.Put(types.PutRecordsRequestEntry{PartitionKey: &value, ExplicitHashKey: &key, Data: []byte(value)})
		var api smithy.APIError
		switch {
		case err == nil:
			t.Errorf("%s: one node of three has acknowledged a record", shard)
		case !errors.As(err, &api) || api.ErrorFault() == smithy.FaultClient && api.ErrorCode() != "ProvisionedThroughputExceededException":
			t.Errorf("%s: SDKs do not retry this error: %v", shard, err)
		}
	}
	c.awaitFinding(t, "the metadata has no majority: 1 of 3 voters answer", "start 1 of: node-1, node-2")
	c.awaitFinding(t, "broker node-1 at "+c.nodes[0].grpc()+" does not answer", "start it")

	c.nodes[1].start(t)
	l.Writable(t, keys, "one is back", time.Now())
	c.nodes[0].start(t)
	c.awaitHealthy(t)
	h.Verify(t, c.client(), stream)
}

// TestFourthNodeJoinsAndMoves adds a node to a running cluster, and restarts it with other
// ports, as if it had a new address.
func TestFourthNodeJoinsAndMoves(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	n := c.add(t)
	n.args = c.args(n, 0)
	live := func() {
		t.Helper()
		n.start(t)
		n.awaitReady(t)
		proctest.Eventually(t, func() error {
			s, err := c.status(t)
			if err != nil {
				return err
			}
			for _, got := range s.Nodes {
				if got.Node == n.name && got.State == "live" && got.Reachable && got.GRPCAddress == n.grpc() && s.Healthy {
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
	n.first = freePorts(t, 4)
	n.ready = "http://" + hostPort(n.first+3) + "/readyz"
	n.args = c.args(n, 0)
	live()
}
