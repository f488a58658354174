package shards

import (
	"slices"
	"time"

	"shardstream/broker/replication/replica"
	"shardstream/broker/storage/recordlog"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// longStall is the time from which the status reports that a leader keeps clients waiting.
const longStall = 10 * time.Second

// Status returns the status of the replicas that this node serves, and of the other copies
// on its disk, if the request asks for them. A damaged copy is not served, but comes with the replicas.
func (h *Host) Status(req *pb.NodeStatusRequest) (served, others []*pb.ReplicaStatus) {
	isRequested := func(key stream.ReplicaKey) bool {
		return req.StreamId == 0 || stream.StreamID(req.StreamId) == key.Shard.Stream
	}
	hasProblem := func(status *pb.ReplicaStatus) bool {
		return isTroubled(status) ||
			slices.ContainsFunc(status.Followers, h.isCutOff) ||
			slices.ContainsFunc(status.Followers, h.isSlow)
	}
	if req.Replicas {
		h.each(func(s *hosted) {
			if !isRequested(s.Key()) {
				return
			}
			status := replicaStatus(h.records, s)
			if log := h.records.Replica(s.Key()); log != nil && req.OnDisk {
				status.Epochs = epochMessages(log)
			}
			if !req.OnlyTroubled || hasProblem(status) {
				served = append(served, status)
			}
		})
	}
	if req.OnDisk || (req.Replicas && len(h.records.Corruption()) > 0) {
		for _, log := range h.records.Replicas() {
			key := log.Key()
			hosted := h.shard(key.Shard)
			isServed := hosted != nil && hosted.Key() == key
			if isRequested(key) && !isServed && (req.OnDisk || log.Corrupt()) {
				others = append(others, copyStatus(log))
			}
		}
	}
	return served, others
}

func isTroubled(r *pb.ReplicaStatus) bool {
	return r.Damaged || r.StalledMs > 0 || slices.ContainsFunc(r.Followers, func(f *pb.FollowerStatus) bool { return f.CatchingUp || f.BarredMs > 0 || f.Ahead > 0 })
}

func (h *Host) isSlow(f *pb.FollowerStatus) bool { return h.env.IsSlow(stream.NodeID(f.NodeId)) }

// isCutOff reports whether a follower on a live broker has not finished its handshake.
func (h *Host) isCutOff(f *pb.FollowerStatus) bool {
	return !f.Attached && h.meta.State().Broker(f.NodeId).GetState() == pb.BrokerState_BROKER_STATE_LIVE
}

// copyStatus returns the status of a copy that this node does not serve. Its high watermark is the
// last value written to the disk.
func copyStatus(log *recordlog.Replica) *pb.ReplicaStatus {
	m := &pb.ReplicaStatus{
		Replica: refOf(log.Key()), Epoch: uint32(log.Epoch()), Start: uint64(log.Start()), HighWatermark: uint64(log.HW()),
		DurableEnd: uint64(log.DurableEnd()), End: uint64(log.End()), Epochs: epochMessages(log),
	}
	describeLog(m, log)
	return m
}

func epochMessages(log *recordlog.Replica) (epochs []*pb.EpochStart) {
	for _, e := range log.EpochTable() {
		epochs = append(epochs, &pb.EpochStart{Epoch: uint32(e.Epoch), First: uint64(e.First)})
	}
	return epochs
}

// describeLog sets the fields that come from the record log.
func describeLog(m *pb.ReplicaStatus, log *recordlog.Replica) {
	m.Damaged, m.Bytes = log.Corrupt(), uint64(max(0, log.Bytes()))
	if epochs := log.EpochTable(); len(epochs) > 0 {
		m.LastEpoch, m.LastArrivalMs = uint32(epochs[len(epochs)-1].Epoch), log.LastArrival()
	}
}

func refOf(key stream.ReplicaKey) *pb.ReplicaRef {
	return &pb.ReplicaRef{StreamId: uint64(key.Shard.Stream), Shard: key.Shard.Number, ReplicaId: uint64(key.Replica)}
}

func replicaStatus(records *recordlog.Log, h *hosted) *pb.ReplicaStatus {
	key, st := h.Key(), h.Status()
	m := &pb.ReplicaStatus{
		Replica: refOf(key),
		Role:    roleMessage(st), Epoch: uint32(st.Epoch), Start: uint64(st.Start), HighWatermark: uint64(st.HighWatermark),
		DurableEnd: uint64(st.DurableEnd), End: uint64(st.End),
	}
	if st.Stalled >= longStall {
		m.StalledMs = st.Stalled.Milliseconds()
	}
	log := records.Replica(key)
	if log == nil {
		return m
	}
	describeLog(m, log)
	for _, f := range st.Followers {
		fs := &pb.FollowerStatus{
			ReplicaId: uint64(f.Replica), NodeId: string(f.Node), DurableEnd: uint64(f.DurableEnd), Attached: f.Attached, CatchingUp: f.CatchingUp,
			BarredMs: f.Barred.Milliseconds(), Ahead: f.Ahead,
		}
		// The estimate assumes that all records of a shard have the same size.
		if total := st.End - st.Start; f.DurableEnd < st.End && total > 0 {
			fs.TotalBytes = m.Bytes
			fs.RemainingBytes = uint64(float64(fs.TotalBytes) * float64(st.End-max(f.DurableEnd, st.Start)) / float64(total))
		}
		m.Followers = append(m.Followers, fs)
	}
	return m
}

func roleMessage(st replica.Status) pb.ReplicaRole {
	switch {
	case st.Leading:
		return pb.ReplicaRole_REPLICA_ROLE_LEADER
	case st.Following:
		return pb.ReplicaRole_REPLICA_ROLE_FOLLOWER
	}
	return pb.ReplicaRole_REPLICA_ROLE_UNKNOWN
}
