package controller

import (
	"slices"
	"testing"
	"time"

	"shardstream/metadata"
	"shardstream/placement"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// reportCores makes nodes report that they use some of their two cores, after a calm.
func (w *controlWorld) reportCores(cores float64, calm time.Duration, nodes ...string) {
	seconds := slices.Repeat([]*pb.LoadSample{{UsedCores: cores, FreeCores: 2 - cores}}, placement.LoadSeconds)
	for _, node := range nodes {
		w.nodes[node].load.Store(&pb.BrokerLoad{Seconds: seconds, CalmMs: calm.Milliseconds()})
	}
}

// leaders returns the brokers that lead shards of a stream.
func (w *controlWorld) leaders(id uint64) (nodes []string) {
	for _, shard := range w.nodes["a"].meta.State().Shards(id) {
		nodes = append(nodes, metadata.LeaderNode(shard))
	}
	slices.Sort(nodes)
	return slices.Compact(nodes)
}

func (w *controlWorld) awaitLeaders(id uint64, n int) time.Duration {
	w.t.Helper()
	return w.await("the number of leaders changes", func() bool { return len(w.leaders(id)) == n })
}

// inGatheredWorld runs f when one broker leads the six shards of a stream.
func inGatheredWorld(t *testing.T, f func(w *controlWorld, id uint64)) {
	inControlWorld(t, func(w *controlWorld) {
		w.reportCores(0, time.Hour, "a", "b", "c")
		pass(time.Second)
		id := w.createStream(&pb.CreateStream{Name: "s", ShardCount: 6})
		pass(2 * balanceEvery)
		w.awaitLeaders(id, 1)
		f(w, id)
	})
}

func TestANewRaftLeaderKeepsABusyGroupSpreadAndTheCalmRunning(t *testing.T) {
	inGatheredWorld(t, func(w *controlWorld, id uint64) {
		w.reportCores(2, 0, w.leaders(id)...)
		if took := w.awaitLeaders(id, 3); took > 2*lookAtLoadsEvery {
			t.Errorf("the leaders spread after %v", took)
		}
		moves := w.raft.times("MoveLeaders")
		w.reportCores(1, 0, "a", "b", "c")
		w.raft.appoint("b")
		pass(2 * balanceEvery)
		if s := w.nodes["b"].service.Leaders(); s.GetBusy() != 1 || w.nodes["a"].service.Leaders() != nil {
			t.Errorf("under load, the status is %v", s)
		}
		w.reportCores(0, 4*time.Minute, "a", "b", "c")
		w.raft.appoint("c")
		pass(2 * balanceEvery)
		if s := w.nodes["c"].service.Leaders(); s.GetCalming() != 1 || s.GathersInMs != 60_000 || w.raft.times("MoveLeaders") != moves {
			t.Errorf("after four calm minutes, the status is %v, and the leaders are %v", s, w.leaders(id))
		}
		w.reportCores(0, 5*time.Minute, "a", "b", "c")
		if took := w.awaitLeaders(id, 1); took > 2*lookAtLoadsEvery {
			t.Errorf("the leaders gathered after %v", took)
		}
	})
}

// TestLoadsAloneCauseNoPlan marks the controller's groups. A full plan would replace them.
func TestLoadsAloneCauseNoPlan(t *testing.T) {
	inGatheredWorld(t, func(w *controlWorld, id uint64) {
		pass(2 * balanceEvery)
		c := w.nodes["a"].service.current.Load()
		c.mu.Lock()
		c.groups = placement.LeaderGroups{"marker": {Nodes: []stream.NodeID{"a", "b"}, Leader: "a", Shards: 1}}
		c.mu.Unlock()
		for i := range 3 {
			w.reportCores(0.4*float64(i), 0, "a", "b", "c")
			pass(time.Second)
		}
		if groups, _ := c.leaderGroups(time.Now(), w.nodes["a"].meta.State()); groups["marker"].Shards != 1 {
			t.Errorf("a plan ran: %v", groups)
		}
	})
}
