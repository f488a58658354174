package shards

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

const (
	sampleLagEvery = 5 * time.Second
	// lagSamples is how many earlier samples a lagTrend keeps. On a narrow link, a follower's progress comes in bursts.
	lagSamples = 3
)

// replicaLag is how far an out-of-sync replica is behind its leader on this node.
type replicaLag struct {
	node                  string
	durableEnd, leaderEnd uint64
	bytes                 int64
}

type lagSample struct {
	at       time.Time
	replicas map[uint64]replicaLag // by replica ID
}

// A lagTrend finds the brokers whose out-of-sync replicas fall further behind. It adds up all replicas of a broker, because
// during a successful catch-up, the lag of some grows while they wait for their turn.
type lagTrend struct {
	samples []lagSample // oldest first; owned by the caller of add
	growing atomic.Pointer[[]*pb.GrowingLag]
}

func (t *lagTrend) add(sample lagSample) {
	if len(t.samples) == lagSamples {
		t.growing.Store(new(growingLags(t.samples[0], sample)))
		t.samples = slices.Delete(t.samples, 0, 1)
	}
	t.samples = append(t.samples, sample)
}

// growingLags compares two samples. It ignores replicas that only the later one has, because a new copy is no sign of a trend.
func growingLags(before, after lagSample) (growing []*pb.GrowingLag) {
	bytes, growth := make(map[string]int64), make(map[string]int64)
	behind := make(map[string]bool) // the lag of a replica that keeps up merely fluctuates
	for id, old := range before.replicas {
		current, isOutOfSync := after.replicas[id]
		bytes[old.node] += current.bytes
		growth[old.node] += current.bytes - old.bytes
		if isOutOfSync && current.durableEnd < old.leaderEnd {
			behind[old.node] = true
		}
	}
	for node := range behind {
		if rate := int64(float64(growth[node]) / after.at.Sub(before.at).Seconds()); rate > 0 {
			growing = append(growing, &pb.GrowingLag{NodeId: node, Bytes: bytes[node], BytesPerSecond: rate})
		}
	}
	return growing
}

// GrowingLags returns the brokers that fall further behind the shard leaders on this node.
func (h *Host) GrowingLags() []*pb.GrowingLag {
	if growing := h.lagTrend.growing.Load(); growing != nil {
		return *growing
	}
	return nil
}

// watchLags samples the lag of out-of-sync replicas until ctx ends.
func (h *Host) watchLags(ctx context.Context) {
	for wait.For(ctx, sampleLagEvery) == nil {
		sample := lagSample{at: time.Now(), replicas: make(map[uint64]replicaLag)}
		state := h.meta.State()
		h.each(func(s *hosted) { h.sampleLags(sample, state, s) })
		h.lagTrend.add(sample)
	}
}

// sampleLags adds the out-of-sync followers of a shard, if this node leads it.
func (h *Host) sampleLags(sample lagSample, state *metadata.State, s *hosted) {
	id := s.Key().Shard
	shard := state.Shard(uint64(id.Stream), id.Number)
	if shard == nil || len(shard.InSync) >= len(shard.Replicas) || metadata.LeaderNode(shard) != string(h.node) {
		return
	}
	lags := func(replica uint64, node string) bool {
		return !slices.Contains(shard.InSync, replica) && state.Broker(node).GetState() == pb.BrokerState_BROKER_STATE_LIVE
	}
	if !slices.ContainsFunc(shard.Replicas, func(r *pb.Replica) bool { return lags(r.Id, r.NodeId) }) {
		return
	}
	leader := replicaStatus(h.records, s)
	for _, f := range leader.Followers {
		if lags(f.ReplicaId, f.NodeId) {
			sample.replicas[f.ReplicaId] = replicaLag{
				node: f.NodeId, durableEnd: f.DurableEnd, leaderEnd: leader.End, bytes: int64(f.RemainingBytes),
			}
		}
	}
}
