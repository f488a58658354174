package records

import (
	"shardstream/gateway/api/operation"
	"shardstream/gateway/cluster/leaders"
	"shardstream/gateway/kinesis"
	"shardstream/internal/shardread"
	"shardstream/metadata"
	"shardstream/stream"
)

// This file tells a mirror or the command 'shardstream tail' what a trim has deleted. A trim makes a stream's older records
// expire early, and other clients see them only as expired.

// reportTrim returns the trim field for a page that was read from an offset. It returns nil if the request lacks
// kinesis.TrimsHeader. It also returns nil for a stream that was never trimmed, unless the header is kinesis.TrimsAlways.
func reportTrim(c *operation.Call, t leaders.Target, from stream.Offset, p shardread.Page) (*kinesis.Trim, *kinesis.Error) {
	wanted := c.Header.Get(kinesis.TrimsHeader)
	if wanted == "" {
		return nil, nil
	}
	first := stream.Offset(p.First())
	v, skipped := t.Stream, first > from
	// The shard leader can know of a trim before this gateway does.
	if skipped || (first > 0 && wanted == kinesis.TrimsLatest) {
		m, failure := c.Linearizable()
		if failure != nil {
			return nil, failure
		}
		v = m.Stream(v.Id)
		if v == nil {
			return nil, kinesis.StreamNotFound(t.Stream.Name, t.Account)
		}
	}
	beforeMs := metadata.TrimmedBefore(v.Stream)
	if beforeMs == 0 && wanted != kinesis.TrimsAlways {
		return nil, nil
	}
	return &kinesis.Trim{
		BeforeMs: beforeMs, AgeMs: c.Clock.NowMs() - beforeMs,
		Offset: uint64(first), Skipped: skipped, Mirrored: t.Shard.Mirrored, PromotedS: metadata.PromotedSecond(t.Shard),
		Ordinal: metadata.RecordsIn(t.Shard, 0, uint64(first)) + 1, LastCopy: metadata.TrimmedCopyBefore(v.Shard(t.Shard.Number), uint64(first)),
	}, nil
}
