package controller

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"shardstream/internal/parallel"
	"shardstream/internal/shardread"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// A trim deletes a stream's records before a time. The records of a mirrored shard keep the arrival
// times of their source, so before the raft leader proposes such a trim, it asks the shard leaders
// for the offsets of that time.

const (
	// locateTimeout limits the search for a trim's offsets. Shard leaders remember how far they have come.
	locateTimeout = 20 * time.Second
	locatePause   = 200 * time.Millisecond
	locatesAtOnce = 16
)

// prepareTrim waits for a trim's time, and sets its offsets if it needs any. If it returns neither a result nor an error, the
// caller proposes the trim, and leaves any refusal to raft and the metadata.
//
// If a shard's offset can't be found, a user's trim fails as a whole. A trim for a size limit continues with the other
// shards, because the limit is checked again soon. If it would move no shard's offset, there is nothing to propose.
func (s *Service) prepareTrim(ctx context.Context, trim *pb.TrimStream) (*pb.CommandResult, error) {
	trim.Offsets = nil // whatever the caller has asked for
	if err := s.awaitTrimTime(ctx, trim); err != nil {
		return nil, err
	}
	state := s.Control.Meta.State()
	shards := slices.DeleteFunc(slices.Clone(state.Shards(trim.StreamId)), func(sh *pb.Shard) bool { return !metadata.IsListed(sh) })
	isForLimit := trim.ForMaxBytes != 0 // the stream's size limit asks for the trim, not a user
	switch {
	case !metadata.NeedsTrimOffsets(shards, trim.BeforeMs), !s.Control.Meta.IsLeader():
		return nil, nil
	case trim.BeforeMs > s.Control.Clock.AgreedMs(), !isForLimit && state.TrimObstacle(state.Stream(trim.StreamId)) != "":
		return nil, nil // the metadata refuses it
	}

	timeout := locateTimeout
	if deadline, ok := ctx.Deadline(); ok {
		timeout = min(timeout, time.Until(deadline)*2/3) // leaves time for the proposal
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	offsets, err := s.locateTrim(ctx, shards, trim.BeforeMs)
	moves := func(sh *pb.Shard) bool { return offsets[sh.Number].GetOffset() > metadata.TrimmedOffset(sh) }
	switch {
	case isForLimit && !slices.ContainsFunc(shards, moves):
		return &pb.CommandResult{StreamId: trim.StreamId}, err
	case !isForLimit && err != nil: // a limit trims the other shards, and comes back for this one
		return &pb.CommandResult{Error: pb.ErrorKind_ERROR_KIND_INVALID, Detail: err.Error()}, nil
	}
	trim.Offsets = offsets
	return nil, nil
}

// awaitTrimTime delays a trim up to the present until the metadata accepts it, which is metadata.TrimLag after the trim's
// time. It does not wait for a time that is more than TrimLag ahead, which exceeds the usual difference of two clocks.
func (s *Service) awaitTrimTime(ctx context.Context, trim *pb.TrimStream) error {
	lagMs, nowMs := metadata.TrimLag.Milliseconds(), s.Control.Clock.AgreedMs()
	if trim.BeforeMs <= nowMs-lagMs || trim.BeforeMs > nowMs+lagMs {
		return nil
	}
	const marginMs = 50 // the agreed time can step back a little
	return wait.For(ctx, time.Duration(trim.BeforeMs+lagMs+marginMs-nowMs)*time.Millisecond)
}

// locateTrim returns the offset of a time in each shard. After an error, some shards are missing.
func (s *Service) locateTrim(ctx context.Context, shards []*pb.Shard, ms int64) (map[uint32]*pb.TrimOffset, error) {
	offsets := make(map[uint32]*pb.TrimOffset)
	for {
		found, errs := make([]*pb.TrimOffset, len(shards)), make([]error, len(shards))
		parallel.Each(shards, locatesAtOnce, func(i int, sh *pb.Shard) { found[i], errs[i] = s.locateTime(ctx, sh, ms) })
		var left []*pb.Shard
		for i, sh := range shards {
			if errs[i] != nil {
				left = append(left, sh)
			} else {
				offsets[sh.Number] = found[i]
			}
		}
		if len(left) == 0 {
			return offsets, nil
		}
		if wait.For(ctx, locatePause) != nil {
			// A restricted caller gets this text, so it must not name nodes or buckets.
			return offsets, fmt.Errorf("the leader or the archive of %s has not found the time among the copied records yet: "+
				"check 'shardstream cluster status', and try again", stream.ShardName(left[0].Number))
		}
		shards = left
	}
}

func (s *Service) locateTime(ctx context.Context, sh *pb.Shard, ms int64) (*pb.TrimOffset, error) {
	found := &pb.TrimOffset{Recoveries: uint32(len(sh.Recoveries))}
	if metadata.IsClosedEmpty(sh) {
		return found, nil
	}
	data, err := s.shardLeader(ctx, sh)
	if err != nil {
		return nil, err
	}
	ref := &pb.ShardRef{StreamId: sh.StreamId, Shard: sh.Number}
	r, err := data.Locate(ctx, &pb.LocateRequest{Shard: ref, Position: pb.Position_POSITION_AT_TIME, TimeMs: ms})
	if err != nil || r.Error != pb.ErrorKind_ERROR_KIND_NONE {
		return nil, cmp.Or(err, errors.New(r.GetDetail()))
	}
	found.Offset = r.Offset
	if b, _ := s.copyBefore(ctx, sh, r.Offset); b != nil { // only reports need the number
		found.LastCopy = b.SequenceFrom(stream.Offset(r.Offset-1), metadata.CreatedSecond(sh)).String()
	}
	return found, nil
}

// shardLeader returns a client of a shard's present leader.
func (s *Service) shardLeader(ctx context.Context, sh *pb.Shard) (pb.DataClient, error) {
	node := metadata.LeaderNode(s.Control.Meta.State().Shard(sh.StreamId, sh.Number))
	if node == "" {
		return nil, errors.New("the shard is offline")
	}
	return s.Data(ctx, node)
}

// copyBefore returns the batch of the record before an offset, or nil if that record is gone or is no copy.
func (s *Service) copyBefore(ctx context.Context, sh *pb.Shard, offset uint64) (stream.Batch, error) {
	if !sh.Mirrored || offset <= metadata.TrimmedOffset(sh) {
		return nil, nil
	}
	data, err := s.shardLeader(ctx, sh)
	if err != nil {
		return nil, err
	}
	r, err := shardread.Read(ctx, data, shardread.Request{Shard: metadata.ShardID(sh), From: offset - 1, Records: 1, Bytes: 1})
	if err != nil || len(r.RawBatches) == 0 {
		return nil, err
	}
	b, err := stream.CheckBatch(r.RawBatches[0])
	if err != nil || uint64(b.Base()) >= offset || !b.HasOrigins() {
		return nil, err
	}
	return b, nil
}
