package health_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"shardstream/admin/health"
	"shardstream/admin/health/healthtest"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// withTwo returns a cluster in which the first n brokers run with --acknowledge two.
func withTwo(n int) *health.View {
	v := healthtest.ThreeNodes(3)
	for i, b := range v.Meta.Brokers {
		b.FeatureLevel = metadata.FeatureLevel
		v.Nodes[b.NodeId].Status.AcknowledgeTwo = i < n
	}
	return v
}

func TestFindingsOfAcknowledgeTwo(t *testing.T) {
	lose := func(v *health.View, nodes ...int) *health.View {
		for _, i := range nodes {
			v.Meta.Stream(1).Shards[0].Replicas[i-1].State = pb.ReplicaState_REPLICA_STATE_LOST
		}
		return v
	}
	slow, dead := withTwo(3), healthtest.LoneSurvivor()
	slow.Nodes["node-1"].Status.FsyncNs = int64(time.Second)
	healthtest.Silence(dead, 3)
	small := withTwo(3)
	small.Meta.Brokers[2].State = pb.BrokerState_BROKER_STATE_GONE
	for _, c := range []struct {
		view     *health.View
		severity health.Severity
		what, do string
	}{
		{withTwo(1), health.Note, "--acknowledge is two on node-1, and all on node-2, node-3", "the same --acknowledge"},
		{small, health.Note, "--acknowledge two has no effect with fewer than three brokers", "add"},
		{slow, health.Note, "node-1 is slow: an fsync takes 1s", "iostat"},
		{
			healthtest.LoneSurvivor(), health.Critical, "one copy alone may lack acknowledged records",
			"start 1 of: node-1, node-2; only if the disks are permanently lost, continue with the copy that is left: shardstream cluster recover --gone node-1 --gone node-2",
		},
		{dead, health.Critical, "one copy alone may lack", "start 2 of: node-1, node-2, node-3"},
		{lose(healthtest.LoneSurvivor(), 1), health.Critical, "one copy alone may lack", "start broker node-2; only if"},
		{lose(healthtest.LoneSurvivor(), 1, 2), health.Critical, "one copy alone may lack", "only broker node-3 has an intact copy; see what it has, and continue with it: shardstream cluster recover"},
	} {
		findings, found := health.Examine(c.view).Findings, false
		for _, f := range findings {
			found = found || f.Severity == c.severity && strings.Contains(f.What, c.what) && strings.Contains(f.Do, c.do)
			if strings.Contains(f.Do, "all of its records") {
				t.Errorf("wrong advice: %+v", f)
			}
		}
		if !found {
			t.Errorf("want %q and %q, got %+v", c.what, c.do, findings)
		}
	}
	for _, n := range []int{0, 3} {
		if findings := health.Examine(withTwo(n)).Findings; len(findings) > 0 {
			t.Errorf("with equal settings: %+v", findings)
		}
	}
}

func TestLossesOfAShardWithASpare(t *testing.T) {
	// add gives node-1 a copy of the shard that ends at an offset. The survivor has 80 records of epoch 3.
	add := func(v *health.View, id, end uint64, epochs ...*pb.EpochStart) {
		v.Meta.Brokers[0].State = pb.BrokerState_BROKER_STATE_LIVE
		epochs = append([]*pb.EpochStart{{Epoch: 3}}, epochs...)
		v.Nodes["node-1"] = &health.Node{Status: &pb.NodeStatusResponse{OnDisk: []*pb.ReplicaStatus{{
			Replica: &pb.ReplicaRef{StreamId: 1, ReplicaId: id}, DurableEnd: end, Epochs: epochs, LastEpoch: epochs[len(epochs)-1].Epoch,
		}}}}
	}
	refound := func(s *pb.Shard) {
		s.LastInSync, s.InSync = append(s.InSync, 9), []uint64{9}
		s.Replicas = []*pb.Replica{{Id: 9, NodeId: "node-3", State: pb.ReplicaState_REPLICA_STATE_LOST}}
	}
	const suspect = pb.ReplicaState_REPLICA_STATE_SUSPECT
	both := []string{"node-1", "node-2"}
	for name, c := range map[string]struct {
		gone   []string
		change func(*health.View, *pb.Shard)
		want   string
	}{
		"the others are down":     {nil, func(*health.View, *pb.Shard) {}, "waits for [node-1 node-2]"},
		"one other is gone":       {both[:1], func(*health.View, *pb.Shard) {}, "waits for [node-2]"},
		"the others are gone":     {both, func(*health.View, *pb.Shard) {}, "node-3 lacks 0, may lag"},
		"the survivor is down":    {both, func(v *health.View, _ *pb.Shard) { healthtest.Silence(v, 3) }, "waits for [node-3]"},
		"the shard is sealed":     {both, func(_ *health.View, s *pb.Shard) { s.Sealed, s.FinalOffset = true, 80 }, "node-3 lacks 0, end known"},
		"the survivor has damage": {both, func(_ *health.View, s *pb.Shard) { s.Replicas[2].State = suspect }, "node-3 lacks 0, may lag"},
		"a damaged member is longer": {both[1:], func(v *health.View, s *pb.Shard) {
			s.Replicas[0].State = suspect
			add(v, 1, 90)
		}, "node-1 lacks 0, end known"},
		"a removed copy continues the survivor's": {both, func(v *health.View, _ *pb.Shard) { add(v, 77, 90) }, "node-1 lacks 0, may lag"},
		"a deposed leader has other records of a newer epoch": {both, func(v *health.View, _ *pb.Shard) {
			add(v, 77, 75, &pb.EpochStart{Epoch: 4, First: 70})
		}, "node-3 lacks 0, may lag"},
		"one member after a lost majority": {both, func(_ *health.View, s *pb.Shard) { refound(s) }, "node-3 lacks 0, may lag"},
		"two members after a lost majority": {both[1:], func(v *health.View, s *pb.Shard) {
			refound(s)
			add(v, 1, 90)
		}, "node-1 lacks 0, complete"},
		"no spare after a lost majority": {both, func(_ *health.View, s *pb.Shard) {
			refound(s)
			s.Spare = 0
		}, "node-3 lacks 0, complete"},
	} {
		v := healthtest.LoneSurvivor()
		c.change(v, v.Meta.Stream(1).Shards[0])
		l := health.Losses(v, nil, c.gone)[0]
		got := fmt.Sprint("waits for ", l.Waits)
		if l.Recoverable() {
			got = fmt.Sprint(l.Copies[0].Node, " lacks ", l.Most)
			for word, holds := range map[string]bool{"may lag": l.MayLag, "end known": l.EndKnown, "complete": l.Complete()} {
				if holds {
					got += ", " + word
				}
			}
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
