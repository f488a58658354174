package records

import (
	"cmp"
	"context"

	"shardstream/gateway/api/operation"
	"shardstream/gateway/cluster/leaders"
	"shardstream/gateway/kinesis"
	"shardstream/gateway/kinesis/token"
	"shardstream/internal/shardread"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// Behaviour: after the recovery of an offline shard, or after disks have returned from snapshots, new records take the offsets of
// the lost records. A client can't continue after a lost record, because it would skip those new records. So it gets an error
// until an operator rewinds it. An iterator counts as expired instead, so that the client presents its sequence number.
//
// The client's position is a metadata.Checkpoint. The metadata lists recoveries, but knows nothing of snapshots. So the gateway
// also asks the shard leader about the checkpoint's witness, which is the record just before the position. If the witness arrived
// after the client got its position, it has replaced the record that the client read.

// StartOfReader is like Position, but refuses the sequence number of a lost record.
func StartOfReader(c *operation.Call, t leaders.Target, kind string, number *string, at *kinesis.Timestamp) (stream.Offset, *kinesis.Error) {
	offset, failure := Position(c, t, kind, number, at)
	if failure != nil || number == nil {
		return offset, failure
	}
	return offset, RefuseLost(c, t, *number)
}

// RefuseLost refuses a sequence number of the shard if its record was lost, and new records take its offset.
func RefuseLost(c *operation.Call, t leaders.Target, number string) *kinesis.Error {
	n, isExact := stream.ParseExactSequence(number)
	if !isExact {
		return nil
	}
	checkpoint := metadata.CheckpointOfNumber(t.Shard, n).BeforeRestart(t.Metadata, t.Shard)
	refusal := kinesis.SequenceOfLostRecord(number, stream.ShardName(t.Shard.Number), t.Stream.Name)
	if c.Header.Get(kinesis.MirrorHeader) != "" { // a mirror compares the records itself, and needs to see what the shard has instead
		return refuseIfRecovered(c, t, checkpoint, refusal)
	}
	return refuseIfLost(c, t, checkpoint, refusal)
}

// refuseLostIterator refuses an iterator whose position is lost. page is the result of a read from that position, and usually
// saves the question to the leader. The witness is no newer than the page's first record. So if that record is older than the
// iterator, the position is valid.
func refuseLostIterator(c *operation.Call, t leaders.Target, i token.Iterator, page shardread.Page) *kinesis.Error {
	checkpoint := metadata.CheckpointOfIterator(t.Shard, uint64(i.Offset), i.IssuedMs()).BeforeRestart(c.Metacache.Load(), latestShard(c, t))
	arrivalMs := page.LastArrivalMs
	if len(page.Batches) > 0 {
		arrivalMs = page.Batches[0].Arrival()
	}
	// The page at the end of a shard has no high watermark, because it needs no leader.
	isAtOrBeyondEnd := metadata.EndsAt(t.Shard, uint64(i.Offset)) || (uint64(i.Offset) > page.HighWatermark && !page.Settling)
	isLater := checkpoint.Precedes(arrivalMs) && arrivalMs <= c.Clock.LatestMs()
	if isAtOrBeyondEnd || isLater {
		return refuseIfLost(c, t, checkpoint, kinesis.IteratorOfLostRecord())
	}
	return nil
}

// isRecoveredSince reports whether the latest metadata has a recovery that has reused offsets below an iterator's position.
func isRecoveredSince(c *operation.Call, t leaders.Target, i token.Iterator) bool {
	shard := latestShard(c, t)
	return metadata.PositionAtTime(shard, uint64(i.Offset), i.IssuedMs(), c.Clock.LatestMs()).Resume(shard).Lost
}

func latestShard(c *operation.Call, t leaders.Target) *pb.Shard {
	if v := c.Metacache.Load().Stream(t.Stream.Id); v != nil {
		return cmp.Or(v.Shard(t.Shard.Number), t.Shard)
	}
	return t.Shard
}

func refuseIfRecovered(c *operation.Call, t leaders.Target, checkpoint metadata.Checkpoint, refusal *kinesis.Error) *kinesis.Error {
	if checkpoint.PrecedesRecovery(latestShard(c, t), c.Clock.LatestMs()) {
		return refusal
	}
	return nil
}

// refuseIfLost returns refusal if the shard leader's evidence or the metadata shows that a checkpoint is lost.
func refuseIfLost(c *operation.Call, t leaders.Target, checkpoint metadata.Checkpoint, refusal *kinesis.Error) *kinesis.Error {
	if _, isNeeded := checkpoint.Witness(t.Shard); !isNeeded {
		return refuseIfRecovered(c, t, checkpoint, refusal)
	}
	var isLost bool
	err := c.AtLeader(t, func(ctx context.Context, data pb.DataClient) (_ pb.ErrorKind, _ string, err error) {
		isLost, err = judge(ctx, c, data, t, checkpoint)
		return 0, "", err
	})
	switch {
	case operation.KindOf(err) == stream.NotFound && !leaders.IsStreamDeleted(err): // the shard has expired with its witness
		return refuseIfRecovered(c, t, checkpoint, refusal)
	case err != nil:
		return c.Fail(err, operation.SubjectOf(t))
	case isLost:
		return refusal
	}
	return nil
}

// These errors make the caller ask the shard leader again.
var (
	errOutdated  error = stream.Errorf(stream.Stale, "gateway.checkpoint", "the shard has changed during the check of a position")
	errNotLoaded error = stream.Errorf(stream.Unavailable, "gateway.checkpoint", "the archive has not returned the record of a position yet")
)

// judge makes one attempt to decide whether a checkpoint is lost.
func judge(ctx context.Context, c *operation.Call, data pb.DataClient, t leaders.Target, checkpoint metadata.Checkpoint) (isLost bool, _ error) {
	shard := latestShard(c, t)
	witness, isNeeded := checkpoint.Witness(shard)
	if !isNeeded {
		return checkpoint.PrecedesRecovery(shard, c.Clock.LatestMs()), nil
	}
	query := &pb.ProgressQuery{Shard: &pb.ShardRef{StreamId: shard.StreamId, Shard: shard.Number}, Offsets: []uint64{witness}}
	// With Sequences, the leader loads an archived witness from the archive, so that its arrival time is exact and not an
	// estimate. That matters only if some archived record is newer than the checkpoint, and the client then needs the archive
	// anyway.
	query.Sequences = witness < metadata.ArchivedEnd(shard) && checkpoint.Precedes(metadata.ArchivedMs(shard))
	response, err := data.Progress(ctx, &pb.ProgressRequest{Shards: []*pb.ProgressQuery{query}})
	if err != nil {
		return false, err
	}
	progress := response.Shards[0]
	if progress.Problem != "" {
		return false, stream.Errorf(stream.Unavailable, "gateway.checkpoint", "%s", progress.Problem)
	}
	evidence := metadata.Evidence{Shard: progress, Witness: progress.Readers[0]}
	// A chunk can begin with the offsets of records that were deleted before its upload. The leader then describes the next record.
	if found, ok := stream.ParseExactSequence(evidence.Witness.Sequence); ok && found.Counter != witness+1 {
		evidence.Witness = nil
	}
	if !checkpoint.IsLost(t.Metadata, shard, evidence, c.Clock.LatestMs()) {
		return false, nil
	}
	isStillLoading := query.Sequences && progress.Readers[0].Sequence == "" && progress.Readers[0].Estimated
	if isStillLoading && !checkpoint.PrecedesRecovery(shard, c.Clock.LatestMs()) {
		return false, errNotLoaded
	}
	return ConfirmLost(ctx, c, shard, checkpoint, evidence)
}

// ConfirmLost judges a checkpoint that seems lost again, with current metadata. A deposed leader lacks the newest records, and
// the leader can know of a trim or a hole before this gateway does. After an error, the caller must ask the leader again.
func ConfirmLost(ctx context.Context, c *operation.Call, shard *pb.Shard, checkpoint metadata.Checkpoint, evidence metadata.Evidence) (bool, error) {
	m, err := c.Metacache.Linearizable(ctx)
	if err != nil {
		return false, err
	}
	v := m.Stream(shard.StreamId)
	if v == nil || v.Shard(shard.Number).GetEpoch() != shard.Epoch {
		return false, errOutdated
	}
	return checkpoint.IsLost(m, v.Shard(shard.Number), evidence, c.Clock.LatestMs()), nil
}
