package records

import (
	"cmp"
	"context"
	"strings"

	"shardstream/gateway/api/operation"
	"shardstream/gateway/cluster/leaders"
	"shardstream/gateway/kinesis"
	"shardstream/gateway/kinesis/address"
	"shardstream/gateway/kinesis/token"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// Behaviour: GetShardIterator returns a position in a shard, valid for 300
// seconds.
//
//	TRIM_HORIZON           the oldest record
//	LATEST                 after the newest record at the time of the call
//	AT_SEQUENCE_NUMBER     that record
//	AFTER_SEQUENCE_NUMBER  the next record
//	AT_TIMESTAMP           the first record that arrived at or after that time
//
// A sequence number must belong to this shard and stream, and its record must not be lost
// (recovered.go). The record may have expired. In a mirrored shard, a number beyond the copy leads to the copy's end. A missing or CREATING
// stream gives the error for a missing shard. In a closed shard, LATEST is the
// end. For a time up to 2 s ahead, the call waits until that time has come.
//
// With shard limits, an open shard serves five calls per second. Further calls
// get ProvisionedThroughputExceededException. For a closed shard, calls that
// the metadata can answer do not count.

func getShardIterator(c *operation.Call, in *kinesis.GetShardIteratorInput) (*kinesis.GetShardIteratorOutput, *kinesis.Error) {
	c.DryRun = operation.Deref(in.DryRun)
	a, failure := address.OfStream(operation.Deref(in.StreamName), operation.Deref(in.StreamARN))
	if failure != nil {
		return nil, failure
	}
	number, ok := stream.ParseShardName(*in.ShardId)
	if !ok {
		return nil, c.ShardNotFound(*in.ShardId, a)
	}
	t, failure := ReadShard(c, a, number)
	if failure != nil {
		return nil, failure
	}
	offset, failure := Position(c, t, *in.ShardIteratorType, in.StartingSequenceNumber, in.Timestamp)
	if failure != nil {
		return nil, failure
	}
	if c.DryRun {
		return nil, kinesis.DryRunPassed(c.Op)
	}
	if in.StartingSequenceNumber != nil {
		if failure := countIterator(c, t); failure != nil {
			return nil, failure
		}
		if failure := RefuseLost(c, t, *in.StartingSequenceNumber); failure != nil {
			return nil, failure
		}
	}
	text, failure := c.Tokens.SealIterator(t.Metadata, token.Iterator{Shard: t.ID(), Offset: offset, Name: t.Stream.Name})
	if failure != nil {
		return nil, failure
	}
	return &kinesis.GetShardIteratorOutput{ShardIterator: &text}, nil
}

// countIterator charges a GetShardIterator to an open shard's limit, if the
// leader enforces limits. Calls with a sequence number would otherwise not count.
func countIterator(c *operation.Call, t leaders.Target) *kinesis.Error {
	if t.Shard.State == pb.ShardState_SHARD_STATE_CLOSED || !t.Metadata.Broker(metadata.LeaderNode(t.Shard)).GetShardLimits() {
		return nil
	}
	_, failure := locateOffset(c, t, pb.Position_POSITION_NONE, 0)
	return failure
}

// ReadShard returns the shard for a read. It checks up-to-date metadata before
// it reports a missing shard, because the stream or the shard may be new.
func ReadShard(c *operation.Call, a address.Stream, number uint32) (leaders.Target, *kinesis.Error) {
	var t leaders.Target
	for _, view := range []func() (*metadata.View, *kinesis.Error){c.Cached, c.Linearizable} {
		m, failure := view()
		if failure != nil {
			return leaders.Target{}, failure
		}
		v, account := a.Find(m)
		t = leaders.Target{Metadata: m, Stream: v, Shard: readableShard(m, v, number), Account: account}
		if t.Shard != nil {
			return t, nil
		}
	}
	return leaders.Target{}, kinesis.ShardDoesNotExist(stream.ShardName(number), a.Name, t.Account)
}

// readableShard returns a shard if clients can see it, or nil. v may be nil.
func readableShard(m *metadata.View, v *metadata.Stream, number uint32) *pb.Shard {
	if v == nil || v.Status == pb.StreamStatus_STREAM_STATUS_CREATING {
		return nil
	}
	if s := v.Shard(number); metadata.IsReadable(m.Cluster, v.Stream, s) {
		return s
	}
	return nil
}

// Position returns the starting offset for an iterator or a subscription. kind
// is the ShardIteratorType. Position may call AwaitTime.
func Position(c *operation.Call, t leaders.Target, kind string, number *string, at *kinesis.Timestamp) (stream.Offset, *kinesis.Error) {
	if kind == kinesis.ShardIteratorTypeAtTimestamp && at != nil && !c.DryRun {
		if failure := awaitTimeIn(c, t, int64(*at)); failure != nil {
			return 0, failure
		}
	}
	return position(c, t, kind, number, at)
}

// position is like Position, but does not wait for a time that is ahead.
func position(c *operation.Call, t leaders.Target, kind string, number *string, at *kinesis.Timestamp) (stream.Offset, *kinesis.Error) {
	switch kind {
	case kinesis.ShardIteratorTypeAtSequenceNumber, kinesis.ShardIteratorTypeAfterSequenceNumber:
		if number == nil {
			return 0, kinesis.IteratorTypeMismatch(kind, false)
		}
		return offsetOf(c, t, *number, kind == kinesis.ShardIteratorTypeAfterSequenceNumber)
	case kinesis.ShardIteratorTypeTrimHorizon:
		if number != nil {
			return 0, kinesis.IteratorTypeMismatch(kind, true)
		}
		return locateOffset(c, t, pb.Position_POSITION_TRIM_HORIZON, 0)
	case kinesis.ShardIteratorTypeLatest:
		if number != nil {
			return 0, kinesis.IteratorTypeMismatch(kind, true)
		}
		return locateOffset(c, t, pb.Position_POSITION_LATEST, 0)
	}
	if at == nil {
		return 0, kinesis.TimestampRequired()
	}
	if int64(*at) > c.Clock.LatestMs() {
		if there, failure := hasRecordFrom(c, t, int64(*at)); !there {
			return 0, cmp.Or(failure, kinesis.TimestampInFuture(*at, kinesis.Timestamp(c.Clock.NowMs())))
		}
	}
	return locateOffset(c, t, pb.Position_POSITION_AT_TIME, int64(*at))
}

// offsetOf converts a sequence number of this shard to an offset. The number's counter is the record's offset plus one, and
// counter 0 means the start of the shard. A number with Behind lies after its record. The numbers of a mirrored shard come from
// its source, so only the leader can find their offsets.
//
// The version is that of AWS's layout of sequence numbers. This cluster issues only version 2.
func offsetOf(c *operation.Call, t leaders.Target, text string, after bool) (stream.Offset, *kinesis.Error) {
	shard := stream.ShardName(t.Shard.Number)
	n, err := stream.ParseSequence(text)
	switch {
	case err != nil:
		return 0, kinesis.InvalidStartingSequence(text, shard, t.Stream.Name, t.Account)
	case n.Shard64 != int64(t.Shard.Number):
		return 0, kinesis.ForeignShardSequence(n.Shard64, shard)
	case n.Version == 0:
		return 0, kinesis.InternalFailure()
	case n.Version != 2 || !metadata.MayBeCreatedAt(t.Stream.Stream, t.Shard, n.Created):
		return 0, kinesis.ForeignStreamSequence(text, shard, t.Stream.Name, t.Account)
	// The number comes from the source, and sorts above all numbers that the promoted shard issues.
	case t.Shard.Promoted && n.Created > metadata.PromotedSecond(t.Shard) && dropsLowerNumbers(c):
		safe := stream.StartSequence(t.Shard.Number, metadata.PromotedSecond(t.Shard))
		return 0, kinesis.SequenceAbovePromotion(text, shard, t.Stream.Name, safe.String())
	case t.Shard.Mirrored:
		request := &pb.LocateRequest{Position: pb.Position_POSITION_AT_NUMBER, Number: text}
		if after {
			request.Position = pb.Position_POSITION_AFTER_NUMBER
		}
		r, failure := locate(c, t, request)
		return stream.Offset(r.GetOffset()), failure
	case n.Counter == 0:
		return 0, nil
	case after, n.Behind:
		return stream.Offset(n.Counter), nil
	}
	return stream.Offset(n.Counter - 1), nil
}

// dropsLowerNumbers reports whether the caller is a library that silently drops each record whose sequence number is below its
// checkpoint. Other callers can continue at a checkpoint that is above all records of a promoted shard, and skip no new record.
func dropsLowerNumbers(c *operation.Call) bool {
	agent := c.Header.Get("User-Agent")
	return strings.Contains(agent, "amazon-kinesis-client-library") || strings.Contains(agent, "spring-cloud-aws")
}

// locateOffset asks the shard's leader for a position's offset. The metadata
// answers instead for the end of a closed shard, and for an empty closed shard.
func locateOffset(c *operation.Call, t leaders.Target, p pb.Position, ms int64) (stream.Offset, *kinesis.Error) {
	return askOffset(c, t, p, ms, c.Op == kinesis.GetShardIterator && !c.DryRun)
}

// askOffset is like locateOffset. Only if counts is set does the call count against the shard's limit.
func askOffset(c *operation.Call, t leaders.Target, p pb.Position, ms int64, counts bool) (stream.Offset, *kinesis.Error) {
	r, failure := locate(c, t, &pb.LocateRequest{Position: p, TimeMs: ms, Iterator: counts})
	return stream.Offset(r.GetOffset()), failure
}

// NumberBefore returns a sequence number of a mirrored shard that leads to an offset, both as
// AT_SEQUENCE_NUMBER and as AFTER_SEQUENCE_NUMBER.
func NumberBefore(c *operation.Call, t leaders.Target, o stream.Offset) (string, *kinesis.Error) {
	r, failure := locate(c, t, &pb.LocateRequest{Position: pb.Position_POSITION_AT_OFFSET, Offset: uint64(o)})
	return cmp.Or(r.GetNumber(), stream.StartSequence(t.Shard.Number, metadata.CreatedSecond(t.Shard)).String()), failure
}

// LastCopied returns the sequence number of the last record that a promoted shard has copied, or "" if none is visible.
func LastCopied(c *operation.Call, t leaders.Target) (string, *kinesis.Error) {
	r, failure := locate(c, t, &pb.LocateRequest{Position: pb.Position_POSITION_END_OF_COPY})
	return r.GetNumber(), failure
}

func locate(c *operation.Call, t leaders.Target, request *pb.LocateRequest) (r *pb.LocateResponse, _ *kinesis.Error) {
	end := t.Shard.FinalOffset
	isClosedAndEmpty := metadata.IsAtEnd(t.Shard, 0)
	wantsKnownEnd := request.Position == pb.Position_POSITION_LATEST && metadata.IsAtEnd(t.Shard, end)
	if isClosedAndEmpty || wantsKnownEnd {
		return &pb.LocateResponse{Offset: end}, nil
	}
	request.Shard = &pb.ShardRef{StreamId: t.Stream.Id, Shard: t.Shard.Number}
	err := c.AtLeader(t, func(ctx context.Context, data pb.DataClient) (_ pb.ErrorKind, _ string, err error) {
		r, err = data.Locate(ctx, request)
		return leaders.LocateResult(r, err)
	})
	if err != nil {
		return nil, c.Fail(err, operation.SubjectOf(t))
	}
	return r, nil
}
