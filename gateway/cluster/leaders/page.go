package leaders

import (
	"context"
	"time"

	"shardstream/internal/membudget"
	"shardstream/internal/rpc"
	"shardstream/internal/shardread"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// These limit a page. It has at least one batch, however large that is.
const (
	pageRecords = 10_000
	pageBytes   = 1 << 20
)

// DeliveriesOwner names the share of a memory budget that the gateway's own deliveries use.
const DeliveriesOwner = "deliveries"

// PageReader reads shards for the gateway's own deliveries, which do not count against a shard's limits.
type PageReader struct {
	Timeout time.Duration // of one call
	Broker  func(m *metadata.View, node string) (pb.DataClient, error)
	Decrypt func(context.Context, *metadata.View, *metadata.Stream, stream.Batch) (stream.Batch, error)
	Large   *membudget.Budget // for large batches; nil if the number of readers is small
}

// Read calls a shard's leader once. The page is valid until the loan is returned.
func (r PageReader) Read(
	ctx context.Context, m *metadata.View, v *metadata.Stream, sh *pb.Shard, from, records uint64, loan *rpc.Loan,
) (shardread.Page, error) {
	node := metadata.LeaderNode(sh)
	if node == "" {
		return shardread.Page{}, stream.Errorf(stream.Offline, "gateway.page", "the shard has no leader")
	}
	data, err := r.Broker(m, node)
	if err != nil {
		return shardread.Page{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, r.Timeout)
	defer cancel()
	id := stream.ShardID{Stream: stream.StreamID(v.Id), Number: sh.Number}
	request := shardread.Request{Shard: id, From: from, Records: int(min(records, pageRecords)), Bytes: pageBytes, Counted: true}
	if r.Large != nil {
		request.Large = &shardread.LargeBatch{From: r.Large.For(DeliveriesOwner)}
		defer loan.OnReturn(request.Large.Release) // not earlier, because the read itself returns the loan
	}
	stored, err := shardread.Read(ctx, data, request, loan.Option())
	if err != nil {
		return shardread.Page{}, err
	}
	return r.open(ctx, m, v, sh, from, stored)
}

// OpenEvent is like Read for an event that the leader has already sent.
func (r PageReader) OpenEvent(
	ctx context.Context, m *metadata.View, v *metadata.Stream, sh *pb.Shard, from uint64, e *pb.TailEvent, loan *rpc.Loan,
) (shardread.Page, error) {
	ctx, cancel := context.WithTimeout(ctx, r.Timeout)
	defer cancel()
	stored := shardread.OfEvent(e, loan)
	if bytes := stored.FirstUncompressedLen(); r.Large != nil && bytes > pageBytes {
		var hold membudget.Hold
		if hold.Set(ctx, r.Large.For(DeliveriesOwner), shardread.BatchCopies*int64(bytes)) != nil {
			return shardread.Page{}, shardread.ErrNoMemory
		}
		loan.OnReturn(hold.Release)
	}
	return r.open(ctx, m, v, sh, from, stored)
}

func (r PageReader) open(
	ctx context.Context, m *metadata.View, v *metadata.Stream, sh *pb.Shard, from uint64, stored shardread.Response,
) (shardread.Page, error) {
	return stored.Open(from, shardread.Limits{Epoch: sh.Epoch}, func(b stream.Batch) (stream.Batch, error) { return r.Decrypt(ctx, m, v, b) })
}
