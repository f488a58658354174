package rounds

import (
	"context"
	"errors"
	"iter"
	"time"

	"shardstream/gateway/api/operation"
	"shardstream/gateway/cluster/leaders"
	"shardstream/gateway/cluster/reader"
	"shardstream/gateway/delivery/channels/delivery"
	"shardstream/internal/payload"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// This file reads the records of a round's ranges from their shard leaders. An attempt is one gateway's try at a round.

// readPatience is how long an attempt waits for a failover.
const readPatience = 30 * time.Second

// records returns the records of a range. It omits a record only if a leader or the metadata says that
// the record is gone (D1).
func (a *attempt) records(ctx context.Context, r *pb.ChannelRange) iter.Seq2[delivery.Record, error] {
	return func(yield func(delivery.Record, error) bool) {
		var buffer reader.Buffer
		defer buffer.Release()
		hashKeys := metadata.HashRange(a.stream.Shard(r.Shard))
		bytes := 0
		defer func() { a.reads.add(r, bytes) }()
		for next := r.Start; next < r.End; {
			p, err := a.read(ctx, r, next, r.End-next, &buffer)
			if err != nil {
				yield(delivery.Record{}, err)
				return
			}
			a.steps.Add(1)
			for _, b := range p.Batches {
				for at, record := range b.Records() {
					o := uint64(at)
					if o < p.From || o >= p.End {
						continue
					}
					bytes += len(record.PartitionKey) + len(record.Data)
					if !yield(delivery.Record{Offset: o, Origin: b.Origin(at), Stored: payload.StoredIn(hashKeys, record)}, nil) {
						return
					}
				}
			}
			next = p.End
		}
	}
}

// read returns a page of up to limit records of a range. It waits for as long as the archive needs.
func (a *attempt) read(ctx context.Context, r *pb.ChannelRange, from, limit uint64, buffer *reader.Buffer) (reader.Page, error) {
	for ctx.Err() == nil {
		p, err := a.readAtLeader(ctx, r, from, limit, buffer)
		hasNewerMetadata := errors.Is(err, reader.ErrRecovered) || operation.KindOf(err) == stream.NotFound
		if !hasNewerMetadata && !reader.IsLoading(err) {
			return p, err
		}
		a.steps.Add(1)
	}
	return reader.Page{}, context.Cause(ctx)
}

// readAtLeader makes one read. It returns an empty page up to the range's end if the rest has expired, or a recovery has lost it.
func (a *attempt) readAtLeader(ctx context.Context, r *pb.ChannelRange, from, limit uint64, buffer *reader.Buffer) (reader.Page, error) {
	m := a.Metadata.Load()
	v := m.Stream(a.stream.Id)
	if !a.stream.IsSame(v) || m.Cluster.GetId() != a.cluster || v.Shard(r.Shard) == nil {
		return reader.Page{}, errLost
	}
	sh := v.Shard(r.Shard)
	end := metadata.PositionAfter(r).Resume(sh).Offset
	if from >= end || sh.State == pb.ShardState_SHARD_STATE_EXPIRED {
		return reader.Page{End: r.End}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, readPatience)
	defer cancel()
	query := reader.Query{
		From: from, Committed: true, Fetch: reader.Size{Records: int(min(limit, end-from))}, Payment: reader.CountLater,
		OwnMemory: true, // the slots bound it, and a slow destination must not hold memory that mappings need
	}
	p, err := a.reader.Await(ctx, leaders.Target{Metadata: m, Stream: v, Shard: sh}, query, buffer)
	p.End = min(p.End, end)
	return p, err
}
