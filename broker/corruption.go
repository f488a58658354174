package broker

import (
	"context"
	"time"

	"shardstream/broker/replication/shards"
	"shardstream/broker/storage/recordlog"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// This file lets an operator list the corrupt records on this node's disk, and accept their loss.
// The protocol's name for a corrupt range of records is Damage.

// scanWait is how long ListDamage waits for the scrub, so that a small node's first response is complete.
const scanWait = time.Second

// ListDamage returns the corrupt ranges of records on this node's disk. It makes the scrub finish its first pass at full speed.
func (s *clusterService) ListDamage(ctx context.Context, _ *pb.ListDamageRequest) (*pb.ListDamageResponse, error) {
	limit := scanWait
	if deadline, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(deadline)/4)
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	response := &pb.ListDamageResponse{ScanComplete: s.records.CompleteScan(ctx)}
	state := s.meta.State()
	for _, d := range s.records.Corruption() {
		response.Damage = append(response.Damage, corruptionMessage(state, d))
	}
	return response, nil
}

func corruptionMessage(state *metadata.State, d recordlog.Corruption) *pb.Damage {
	m := &pb.Damage{
		Replica: &pb.ReplicaRef{StreamId: uint64(d.Key.Shard.Stream), Shard: d.Key.Shard.Number, ReplicaId: uint64(d.Key.Replica)},
		Start:   uint64(d.Range.Start), End: uint64(d.Range.End),
		File: d.File, FileOffset: d.Pos, Reason: d.Reason, AfterMs: d.AfterMs, BeforeMs: d.BeforeMs,
	}
	if st := state.Stream(uint64(d.Key.Shard.Stream)); st != nil {
		m.StreamName = st.Name
	}
	return m
}

// AcceptDamage records in the metadata that an operator accepts the loss of damaged ranges. Then
// the host removes the ranges from the log and serves the shard again. If the node crashes in
// between, the host finishes after the restart.
func (s *clusterService) AcceptDamage(ctx context.Context, req *pb.AcceptDamageRequest) (*pb.AcceptDamageResponse, error) {
	const op = "broker.AcceptDamage"
	known := make(map[recordlog.Corruption]bool)
	for _, d := range s.records.Corruption() {
		known[withoutDetails(d)] = true
	}
	c := &pb.AcceptLoss{By: req.By}
	for _, d := range req.Damage {
		if d.Replica == nil || !known[corruptionOf(d)] {
			return nil, stream.Errorf(stream.Stale, op,
				"node %s does not have this corrupt range any more: stream %q, offsets [%d,%d); list the corrupt ranges again",
				s.control.Node, d.StreamName, d.Start, d.End)
		}
		c.Ranges = append(c.Ranges, &pb.LostRange{Replica: d.Replica, Start: d.Start, End: d.End, Reason: d.Reason})
	}
	if len(c.Ranges) == 0 {
		return nil, stream.Errorf(stream.Invalid, op, "the request has no corruption to accept")
	}
	result, err := s.control.Propose(ctx, &pb.Command{Op: &pb.Command_AcceptLoss{AcceptLoss: c}})
	if err != nil {
		return nil, err
	}
	if result.Error != pb.ErrorKind_ERROR_KIND_NONE {
		return nil, stream.Errorf(stream.Kind(result.Error), op, "%s", result.Detail)
	}
	return &pb.AcceptDamageResponse{Accepted: req.Damage}, nil
}

// withoutDetails returns only the fields that identify damage.
func withoutDetails(d recordlog.Corruption) recordlog.Corruption {
	return recordlog.Corruption{Key: d.Key, Range: d.Range}
}

func corruptionOf(d *pb.Damage) recordlog.Corruption {
	return recordlog.Corruption{
		Key:   shards.KeyOf(d.Replica),
		Range: stream.OffsetRange{Start: stream.Offset(d.Start), End: stream.Offset(d.End)},
	}
}
