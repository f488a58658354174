package operation

import (
	"context"
	"time"

	"shardstream/internal/rpc"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// These limit a Page. It has at least one batch, however large that is.
const (
	PageRecords = 10_000
	pageBytes   = 1 << 20
)

// PageReader reads shards for the gateway's own deliveries, which do not count against a shard's limits.
type PageReader struct {
	Timeout time.Duration // of one call
	Broker  func(m *metadata.View, node string) (pb.DataClient, error)
	Decrypt func(context.Context, *metadata.View, *metadata.Stream, stream.Batch) (stream.Batch, error)
}

// Pages returns the gateway's PageReader.
func (s *Service) Pages() PageReader { return PageReader{s.Config.RequestTimeout, s.Broker, s.Decrypt} }

// Page has all existing records from the wanted offset up to End, verified and decrypted. Its batches
// may have others too.
type Page struct {
	Batches       []stream.Batch
	End           uint64
	HighWatermark uint64
	Settling      bool // the leader is new, and HighWatermark may still be too low
}

// Read calls a shard's leader once. The page is valid until the loan is returned.
func (r PageReader) Read(ctx context.Context, m *metadata.View, v *metadata.Stream, sh *pb.Shard, from, records uint64, loan *rpc.Loan) (Page, error) {
	const op = "gateway.page"
	node := metadata.LeaderNode(sh)
	if node == "" {
		return Page{}, stream.Errorf(stream.Offline, op, "the shard has no leader")
	}
	data, err := r.Broker(m, node)
	if err != nil {
		return Page{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, r.Timeout)
	defer cancel()
	response, err := data.Read(ctx, &pb.ReadRequest{
		Shard: &pb.ShardRef{StreamId: v.Id, Shard: sh.Number}, Offset: from, MaxRecords: uint32(min(records, PageRecords)), MaxBytes: pageBytes, ForQueue: true,
	}, loan.Option())
	if err != nil {
		return Page{}, err
	}
	if response.Error != pb.ErrorKind_ERROR_KIND_NONE {
		return Page{}, stream.Errorf(stream.Kind(response.Error), op, "%s", response.Detail)
	}
	p := Page{End: response.LogStart, HighWatermark: response.HighWatermark, Settling: response.Settling}
	for _, raw := range response.Batches {
		b, err := stream.CheckBatch(raw) // I14
		if err == nil && uint32(b.Epoch()) > sh.Epoch {
			// A recovery that this gateway does not know yet may have given the offsets to new records.
			err = stream.Errorf(stream.Stale, op, "the leader has a newer epoch than this gateway")
		}
		if err == nil && b.Encrypted() {
			b, err = r.Decrypt(ctx, m, v, b)
		}
		if err != nil {
			return Page{}, err
		}
		p.Batches, p.End = append(p.Batches, b), uint64(b.End())
	}
	return p, nil
}
