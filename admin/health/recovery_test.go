package health_test

import (
	"fmt"
	"strings"
	"testing"

	"shardstream/admin/health"
	"shardstream/admin/health/healthtest"
	pb "shardstream/proto/shardstream/v1"
)

func TestLossesUseWhatTheMetadataKnows(t *testing.T) {
	for name, c := range map[string]struct {
		view   func() *health.View
		change func(*health.View, *pb.Shard)
		want   string
	}{
		"a missing share": {healthtest.MissingShare, func(*health.View, *pb.Shard) {}, "50 to 50, end known, restore node-3"},
		"the share is back": {healthtest.MissingShare, func(v *health.View, _ *pb.Shard) {
			v.Nodes["node-3"].Status.OnDisk = []*pb.ReplicaStatus{{Replica: &pb.ReplicaRef{StreamId: 1, ReplicaId: 3}, LastEpoch: 1, HighWatermark: 50, DurableEnd: 50}}
		}, "0 to 0, end known"},
		"a share that went to the archive": {healthtest.MissingShare, func(_ *health.View, s *pb.Shard) {
			s.Archive = &pb.ShardArchive{Start: 10, Spans: []*pb.ArchiveSpan{{End: 50}}}
		}, "0 to 40, end known, restore node-3"},
		"the broker of the share is down": {healthtest.MissingShare, func(_ *health.View, s *pb.Shard) {
			s.Replicas[1].State = pb.ReplicaState_REPLICA_STATE_CREATED
		}, "50 to 50, end known"},
		"the broker of the share is gone": {healthtest.MissingShare, func(_ *health.View, s *pb.Shard) {
			s.Replicas[1].State, s.Replicas[1].NodeId = pb.ReplicaState_REPLICA_STATE_CREATED, "gone"
		}, "50 to 50, end known, restore gone"},
		"a share with a hole": {healthtest.MissingShare, func(_ *health.View, s *pb.Shard) {
			s.Recoveries = append([]*pb.Recovery{{Start: 5, End: 8}}, s.Recoveries...)
		}, "47 to 50, end known, restore node-3"},
		"a share that is older than the retention": {healthtest.MissingShare, func(v *health.View, _ *pb.Shard) {
			v.Meta.Cluster.NowMs = 25 * 3600_000
		}, "50 to 50, end known, restore node-3, some expired"},
		"a share that is trimmed by offsets": {healthtest.MissingShare, func(_ *health.View, s *pb.Shard) {
			s.Trimmed = &pb.TrimOffset{Offset: 20}
		}, "30 to 50, end known, restore node-3, some expired"},
		"a closed shard that a trim has emptied": {healthtest.MissingShare, func(v *health.View, s *pb.Shard) {
			s.State, s.FinalOffset, s.ClosedMs, v.Meta.Stream(1).TrimmedBeforeMs = pb.ShardState_SHARD_STATE_CLOSED, 50, 5, 9
		}, "0 to 50, end known, restore node-3, some expired"},
		"a restored ledger without a second copy": {healthtest.MissingShare, func(_ *health.View, s *pb.Shard) {
			s.State, s.MinInSync = pb.ShardState_SHARD_STATE_OPEN, 2
		}, "50 to 50, end known, restore node-3"},
		"a restored ledger that has continued": {healthtest.MissingShare, func(_ *health.View, s *pb.Shard) {
			s.State, s.MinInSync, s.InSync = pb.ShardState_SHARD_STATE_OPEN, 2, []uint64{3, 4}
		}, "50 to 50"},
		"an open shard": {healthtest.LostShard, func(*health.View, *pb.Shard) {}, "0 to 10"},
		"a second recovery": {healthtest.LostShard, func(_ *health.View, s *pb.Shard) {
			s.Recoveries = []*pb.Recovery{{By: "op", Start: 500, BehindEnd: true}, {By: "op", Start: 100, BehindEnd: true}}
		}, "20 to 20"},
		"a deposed leader has more than the closed shard": {healthtest.LostShard, func(_ *health.View, s *pb.Shard) {
			s.State, s.Sealed, s.FinalOffset = pb.ShardState_SHARD_STATE_CLOSED, true, 80
		}, "0 to 0, end known"},
		"a damaged copy is in sync": {healthtest.LostShard, func(_ *health.View, s *pb.Shard) {
			s.InSync, s.Replicas[2].State = []uint64{1, 3}, pb.ReplicaState_REPLICA_STATE_SUSPECT
		}, "0 to 10, end known"},
	} {
		v := c.view()
		c.change(v, v.Meta.Stream(1).Shards[0])
		l := health.Losses(v, nil, []string{"gone"})[0]
		got := fmt.Sprint(l.Known, " to ", l.Most)
		if l.EndKnown {
			got += ", end known"
		}
		if l.Unrestored != "" {
			got += ", restore " + l.Unrestored
		}
		if l.SomeExpired {
			got += ", some expired"
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestStatusNamesAMissingShareOfARestore(t *testing.T) {
	v := healthtest.MissingShare()
	got := health.Examine(v).Findings
	if len(got) != 1 || !strings.Contains(got[0].What, "broker node-3 lacks its share of the restore") || !strings.Contains(got[0].Do, "--cluster-id cluster-1") {
		t.Errorf("got %+v", got)
	}
	v.Meta.Stream(1).Shards[0].Replicas[1].State = pb.ReplicaState_REPLICA_STATE_LOST
	if got := health.Examine(v).Findings; len(got) != 1 || !strings.HasPrefix(got[0].Do, "if you have restored this disk") {
		t.Errorf("on a new disk: got %+v", got)
	}
}

func TestPassingShardsDoNotBlockARebalance(t *testing.T) {
	v := healthtest.ThreeNodes(3)
	s := v.Meta.Stream(1)
	s.Shards = append(s.Shards, &pb.Shard{Number: 3, State: pb.ShardState_SHARD_STATE_CLOSED}, &pb.Shard{Number: 4, State: pb.ShardState_SHARD_STATE_EXPIRED})
	v.Meta.Cluster.RebalancingSinceMs = 1
	if m := health.Rebalance(v); len(m.Blocked) > 0 {
		t.Error(m.Blocked)
	}
}

// A broker registers before it opens its shards, so the metadata shows it as live while it still refuses calls.
func TestRecoveryAfterQuorumLossWaitsForEveryDisk(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*health.View)
		gone   []string
		waits  string
	}{
		"all brokers respond":       {change: func(*health.View) {}},
		"a live broker is starting": {change: func(v *health.View) { healthtest.Silence(v, 3) }, waits: "node-3"},
		"a broker has restarted":    {change: func(v *health.View) { v.Nodes["node-3"].Status.Incarnation++ }, waits: "node-3"},
		"its disk is lost":          {change: func(v *health.View) { healthtest.Silence(v, 3) }, gone: []string{"node-3"}},
		"a broker was removed": {change: func(v *health.View) {
			healthtest.Silence(v, 2)
			v.Meta.Broker("node-2").State = pb.BrokerState_BROKER_STATE_GONE
		}},
	} {
		v := healthtest.LostShard()
		v.Meta.Stream(1).Shards[0].LastInSync = []uint64{2, 3}
		c.change(v)
		l := health.Losses(v, nil, c.gone)[0]
		if got := strings.Join(l.Waits, " "); got != c.waits || l.Recoverable() != (c.waits == "") {
			t.Errorf("%s: waits for %q, want %q; the best copy is on %s", name, got, c.waits, l.Copies[0].Node)
		}
		if known := health.AllCopiesKnown(v, c.gone); known != (c.waits == "") {
			t.Errorf("%s: AllCopiesKnown is %v", name, known)
		}
	}
}

func TestRecoveryAwaitsASurvivorThatTheMetadataLacks(t *testing.T) {
	v := healthtest.LostShard()
	healthtest.Silence(v, 2, 3)
	m := health.QuorumLoss{Disks: []*health.Disk{
		{Node: "node-1", State: health.DiskSound},
		{Node: "node-4", State: health.DiskRecords},
		{Node: "node-5", State: health.DiskEmpty},
		{Node: "node-6", State: health.DiskSilent},
	}}
	got := strings.Join(m.AwaitedBrokers(v, []string{"node-2"}), ", ")
	if want := "node-3 (connection refused), node-4 (it has not joined yet)"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
