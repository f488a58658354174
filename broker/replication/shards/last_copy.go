package shards

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"shardstream/broker/replication/replica"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// A replica that was replaced while its broker was down may have committed records that the shard has lost. So the
// broker compares such a leftover with the leader's log before it deletes it. If the leftover has more, it stays on the
// disk as a last copy, which an operator can read (I29).

const (
	// leftoversEvery is the least time between two questions to the leaders.
	leftoversEvery   = time.Second
	leftoversTimeout = 10 * time.Second
	copyReadBytes    = 1 << 20
)

// planSuperseded decides what happens to the copies on this disk that have left a shard:
//   - A last copy stays until an operator releases it.
//   - A released last copy, or a copy that a recovery has ended, has its files set aside before it is dropped.
//   - An empty copy is dropped.
//   - Any other copy is a leftover, which dropLeftovers first compares with the leader's log.
func (h *Host) planSuperseded(p *plan, shard *pb.Shard, gone []stream.ReplicaKey) {
	ended := endedByRecovery(shard, gone)
	for _, key := range gone {
		last, log := metadata.LastCopy(shard, uint64(key.Replica)), h.records.Replica(key)
		switch {
		case last != nil && last.ReleasedMs == 0:
		case last != nil, slices.Contains(ended, key):
			p.aside, p.drop = append(p.aside, key), append(p.drop, key)
		case log == nil || log.KnownEnd() == log.Start():
			p.drop = append(p.drop, key)
		default:
			h.mu.Lock()
			h.leftovers[key] = struct{}{}
			h.mu.Unlock()
			wait.Wake(h.wakeLeftovers)
		}
	}
}

// dropLeftovers deletes superseded copies once their leaders have shown that they have the committed records,
// until ctx ends. A repair or a drain can replace the replicas of a broker that is down, without a handshake.
func (h *Host) dropLeftovers(ctx context.Context) {
	type question struct {
		leader string
		stream stream.StreamID
	}
	for {
		select {
		case <-ctx.Done():
			return
		case <-h.wakeLeftovers:
		}
		h.mu.Lock()
		keys := slices.Collect(maps.Keys(h.leftovers))
		h.mu.Unlock()
		questions := make(map[question][]*pb.ReplicaStatus)
		for _, key := range keys {
			if shard, log := h.leftoverOf(key), h.records.Replica(key); shard != nil && log != nil {
				q := question{metadata.LeaderNode(shard), key.Shard.Stream}
				own := copyStatus(log)
				own.End = uint64(log.KnownEnd())
				own.HighWatermark = min(own.HighWatermark, own.End)
				questions[q] = append(questions[q], own)
			}
		}
		for q, copies := range questions {
			if err := h.compareLeftovers(ctx, q.leader, q.stream, copies); err != nil {
				h.logger.Debug("replaced copies could not be compared with their leader yet; will retry", "leader", q.leader, "error", err)
			}
			wait.Wake(h.wakeLeftovers)
		}
		if wait.For(ctx, leftoversEvery) != nil {
			return
		}
	}
}

// leftoverOf returns the shard of a copy that still needs a comparison. Otherwise it forgets the copy, and returns nil.
func (h *Host) leftoverOf(key stream.ReplicaKey) *pb.Shard {
	exists := h.records.Replica(key) != nil
	h.mu.Lock() // before the metadata is read, because a newer state can add the copy again
	defer h.mu.Unlock()
	state, keys := h.meta.State(), []stream.ReplicaKey{key}
	shard := state.Shard(uint64(key.Shard.Stream), key.Shard.Number)
	if exists && shard != nil && metadata.LastCopy(shard, uint64(key.Replica)) == nil &&
		endedByRecovery(shard, keys) == nil && superseded(state, shard, keys, nil) != nil {
		return shard
	}
	delete(h.leftovers, key)
	return nil
}

// compareLeftovers asks a leader for its logs. It reports the copies that have more, and deletes the others.
func (h *Host) compareLeftovers(ctx context.Context, leader string, id stream.StreamID, copies []*pb.ReplicaStatus) error {
	ctx, cancel := context.WithTimeout(ctx, leftoversTimeout)
	defer cancel()
	conn, err := h.env.control.Conns.To(ctx, leader, h.meta.State().Broker(leader).GetGrpcAddress())
	if err != nil {
		return err
	}
	status, err := pb.NewClusterClient(conn).NodeStatus(ctx, &pb.NodeStatusRequest{Replicas: true, OnDisk: true, StreamId: uint64(id)})
	if err != nil {
		return err
	}
	logs := make(map[uint64]*pb.ReplicaStatus)
	for _, r := range status.Replicas {
		logs[r.GetReplica().GetReplicaId()] = r
	}
	var drop []stream.ReplicaKey
	for _, own := range copies {
		shard := h.leftoverOf(KeyOf(own.Replica))
		theirs := logs[shard.GetLeader()]
		if theirs.GetRole() != pb.ReplicaRole_REPLICA_ROLE_LEADER || theirs.Epoch != shard.Epoch {
			continue
		}
		last := replica.MissingCommitted(theirs, own)
		if from, end := replica.OnlyFrom(theirs, own), stream.Offset(own.End); last == nil && from < end {
			h.env.Dropped(KeyOf(own.Replica), from, end, own.LastArrivalMs)
		}
		// An operator has given up the records from before a recovery, but not those that took their offsets.
		recovery, _ := metadata.LastRecovery(shard)
		isGivenUp := last != nil && recovery != nil && last.Start <= recovery.Start && own.LastArrivalMs <= recovery.AtMs
		if last == nil || isGivenUp {
			drop = append(drop, KeyOf(own.Replica))
			continue
		}
		last.ReplicaId, last.NodeId = own.Replica.ReplicaId, string(h.node)
		keep := &pb.KeepCopy{StreamId: shard.StreamId, Shard: shard.Number, Copy: last, Incarnation: h.incarnation}
		if _, err = h.env.control.Propose(ctx, &pb.Command{Op: &pb.Command_KeepCopy{KeepCopy: keep}}); err != nil {
			break
		}
	}
	return errors.Join(err, h.records.Drop(drop))
}

// Salvage serves the last copies on a node's disk.
type Salvage struct {
	pb.UnimplementedSalvageServer
	Host func() *Host
}

// ReadCopy returns the next intact batches of a last copy. It reads no other copy.
func (s Salvage) ReadCopy(_ context.Context, req *pb.ReadCopyRequest) (*pb.ReadCopyResponse, error) {
	const op = "broker.ReadCopy"
	h, ref := s.Host(), req.GetCopy()
	last := metadata.LastCopy(h.meta.State().Shard(ref.GetStreamId(), ref.GetShard()), ref.GetReplicaId())
	if last == nil {
		return nil, stream.Errorf(stream.NotFound, op, "replica %d is no last copy", ref.GetReplicaId())
	}
	log := h.records.Replica(KeyOf(ref))
	if log == nil {
		return nil, stream.Errorf(stream.NotFound, op, "the disk of broker %s does not have the copy any more", h.node)
	}
	from := stream.Offset(max(req.From, last.Start))
	batches, err := log.Read(from, log.End(), copyReadBytes)
	for errors.Is(err, stream.Corrupt) && log.SkipCorruption(from) > from {
		from = log.SkipCorruption(from)
		batches, err = log.Read(from, log.End(), copyReadBytes)
	}
	response, room := &pb.ReadCopyResponse{}, copyReadBytes
	for _, b := range batches {
		response.Batches = append(response.Batches, b)
		room -= b.UncompressedLen()
		if room <= 0 { // the caller unpacks the whole answer at once
			break
		}
	}
	return response, err
}
