package shards

import (
	"context"
	"slices"

	"google.golang.org/grpc"

	"shardstream/internal/membudget"
	"shardstream/internal/rpc"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// This file has the brokers' side of zone-local reads. Package gateway/cluster/zoneread has the gateway's side.

// minReferral is the size in bytes below which batches are not worth a second call.
const minReferral = 1 << 10

// refer splits the batches that the leader has chosen for a reader. The referral stands for the first batches, as far as a
// follower in the reader's zone has acknowledged them, and is nil if those are too few. The leader sends the rest.
func (h *Host) refer(batches []stream.Batch, zone string, avoid []string) (_ *pb.Referral, rest [][]byte) {
	if zone == "" || len(batches) == 0 {
		return nil, rawBatches(batches)
	}
	s := h.shard(batches[0].Shard())
	if s == nil || batches[0].Base() < s.log.Start() { // only the leader reads the archive
		return nil, rawBatches(batches)
	}
	state := h.meta.State()
	node, durable := s.FurthestFollower(func(node stream.NodeID) bool {
		return state.Broker(string(node)).GetZone() == zone && !slices.Contains(avoid, string(node))
	})
	// One read from the first batch's start must return all of them, in case the follower fails.
	n := consecutiveBelow(batches, min(durable, batches[0].Base()+maxReadRecords))
	if storedBytes(batches[:n]) < minReferral {
		return nil, rawBatches(batches)
	}
	return newReferral(node, batches[:n]), rawBatches(batches[n:])
}

// consecutiveBelow returns how many of the first batches end at or before limit, and have no hole between them.
func consecutiveBelow(batches []stream.Batch, limit stream.Offset) int {
	for i, b := range batches {
		followsHole := i > 0 && b.Base() != batches[i-1].End()
		if b.End() > limit || followsHole {
			return i
		}
	}
	return len(batches)
}

func newReferral(node stream.NodeID, batches []stream.Batch) *pb.Referral {
	first, last := batches[0], batches[len(batches)-1]
	r := &pb.Referral{
		Shard: &pb.ShardRef{StreamId: uint64(first.Shard().Stream), Shard: first.Shard().Number}, NodeId: string(node),
		Start: uint64(first.Base()), End: uint64(last.End()), Digest: stream.Digest(batches),
	}
	for _, b := range batches {
		r.StoredBytes += uint32(len(b))
		r.DecompressedBytes += uint32(b.UncompressedLen())
	}
	return r
}

func rawBatches(batches []stream.Batch) [][]byte {
	raw := make([][]byte, len(batches))
	for i, b := range batches {
		raw[i] = b
	}
	return raw
}

// ReadReferredHolding returns what this node's replica has at a referral's offsets, and leaves its memory reserved in hold.
// It waits neither for records nor for memory, because the caller can ask the leader instead. space may be nil.
//
// The replica's role and high watermark do not matter: the referral's digest tells the caller whether these are
// the committed batches (I33). Kinds: NotFound if this replica can't serve them; Throttled if the node lacks memory.
func (s *Data) ReadReferredHolding(ctx context.Context, r *pb.Referral, space *rpc.Space, hold *membudget.Hold) (*pb.ReadResponse, error) {
	const op = "broker.ReadReferred"
	id := shardOf(r.Shard)
	h := s.Host.shard(id)
	if h == nil {
		return nil, stream.Errorf(stream.NotFound, op, "this node has no replica of shard %s", id)
	}
	if !hold.TrySet(s.Host.readShare(h, stream.Offset(r.Start) >= h.log.RecentStart()), int64(referralBytes(r))) {
		return nil, stream.Errorf(stream.Throttled, op, "other reads are using this broker's memory")
	}
	batches, ok := h.readReferred(ctx, r, space)
	if !ok {
		return nil, stream.Errorf(stream.NotFound, op, "this replica of shard %s can't serve offsets %d to %d", id, r.Start, r.End)
	}
	return &pb.ReadResponse{Batches: batches}, nil
}

func referralBytes(r *pb.Referral) int { return min(int(r.StoredBytes), rpc.MaxReadBytes) }

// readReferred returns the batches at a referral's offsets, or false if the log lacks some of them.
func (h *hosted) readReferred(ctx context.Context, r *pb.Referral, space *rpc.Space) ([][]byte, bool) {
	var all []stream.Batch
	from, end, left := stream.Offset(r.Start), stream.Offset(r.End), referralBytes(r)
	for from < end {
		batches, err := h.log.ReadInto(ctx, space.Take, from, end, left)
		left -= storedBytes(batches)
		if err != nil || len(batches) == 0 || left < 0 { // the log itself reports corruption
			return nil, false
		}
		all = append(all, batches...)
		from = batches[len(batches)-1].End()
	}
	return rawBatches(all), true
}

// ReadReferralsHolding is like ReadReferredHolding for many referrals. It leaves out those whose batches are not in
// memory, so that one reader's disk access delays no other reader.
func (s *Data) ReadReferralsHolding(ctx context.Context, req *pb.ReadReferralsRequest, holds *membudget.Holds) *pb.ReadReferralsResponse {
	responses := make([]pb.ReadResponse, len(req.Referrals))
	out := &pb.ReadReferralsResponse{Responses: make([]*pb.ReadResponse, len(responses))}
	left := rpc.MaxReadBytes
	for i, r := range req.Referrals {
		out.Responses[i] = &responses[i]
		h, bytes := s.Host.shard(shardOf(r.Shard)), referralBytes(r)
		if h == nil || stream.Offset(r.Start) < h.log.RecentStart() || bytes > left {
			continue
		}
		var hold membudget.Hold
		if hold.TrySet(s.Host.readShare(h, true), int64(bytes)) {
			holds.Add(hold)
			left -= bytes
			responses[i].Batches, _ = h.readReferred(ctx, r, nil)
		}
	}
	return out
}

func (c inProcessData) ReadReferrals(ctx context.Context, in *pb.ReadReferralsRequest, _ ...grpc.CallOption) (*pb.ReadReferralsResponse, error) {
	var holds membudget.Holds
	defer holds.Release() // the caller has its own reservation
	return c.service.ReadReferralsHolding(ctx, in, &holds), nil
}

// ReadReferred returns when ctx ends, even if the disk hangs. The read then ends by itself, and the memory budget
// bounds the number of such reads.
func (c inProcessData) ReadReferred(ctx context.Context, in *pb.Referral, _ ...grpc.CallOption) (*pb.ReadResponse, error) {
	var response *pb.ReadResponse
	var err error
	done := make(chan struct{})
	go func() {
		defer close(done)
		var hold membudget.Hold
		defer hold.Release() // the caller has its own reservation
		response, err = c.service.ReadReferredHolding(ctx, in, nil, &hold)
	}()
	select {
	case <-done:
		return rpc.Respond(response, err)
	case <-ctx.Done():
		return nil, rpc.ToStatus(ctx.Err())
	}
}
