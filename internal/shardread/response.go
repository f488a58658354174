// Package shardread reads a shard at its leader. It is the one place that knows what a leader's response means, and how a stored
// batch becomes records. In a gateway, only gateway/cluster/reader calls it.
//
// The high watermark is the offset after a shard's last committed record. A hole is a range of offsets whose loss an operator has
// accepted. A referral names batches that the reader should fetch from a follower instead of the leader.
package shardread

import (
	"context"
	"errors"

	"google.golang.org/grpc"

	"shardstream/internal/membudget"
	"shardstream/internal/rpc"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// Request asks for whole batches from an offset on. The leader sends at least one batch if it has any.
type Request struct {
	Shard          stream.ShardID
	From           uint64
	Records, Bytes int
	Metered        bool // the read counts against the shard's limits, which belong to its consumers
	// Counted adds an unmetered read to the stream's read rate. Probes, backups and second fetches of one read leave it unset.
	Counted bool
	// Large pays for a batch that exceeds Bytes and OrdinaryBatch. A reader whose concurrency is small may leave it nil.
	Large *LargeBatch
}

const (
	// OrdinaryBatch is the size of a batch that a reader's own reservation must cover.
	OrdinaryBatch = 768 << 10
	// BatchCopies is how many times its size a batch can take: as received, in a pooled buffer, decrypted or decompressed.
	BatchCopies = 3
)

// A LargeBatch reserves memory from a share. The reader must call Release when it has finished with the response.
type LargeBatch struct {
	membudget.Hold
	From membudget.Share
}

// Tip is the end of a shard as its leader reports it.
type Tip struct {
	HighWatermark uint64
	LastArrivalMs int64 // of the last record below HighWatermark
	Settling      bool  // the leader is new, and records above HighWatermark may already be committed
}

// These errors say why a leader lacks a record that was committed. Both kinds let the caller retry.
var (
	ErrSettling error = stream.Errorf(stream.NotLeader, "shardread", "the shard's new leader waits for its followers")
	ErrLost     error = stream.Errorf(stream.Stale, "shardread", "the shard ends before a record that it had")
)

// ErrNoMemory means that a read has timed out while other readers held the memory for large batches.
var ErrNoMemory error = stream.Errorf(stream.Throttled, "shardread", "other reads are using this gateway's memory")

// Reaches returns nil if the leader has committed an offset that the reader knows to have been committed.
// Otherwise it returns ErrSettling, or ErrLost if the offset will go to a new record.
func (t Tip) Reaches(offset uint64) error {
	switch {
	case offset < t.HighWatermark:
		return nil
	case t.Settling:
		return ErrSettling
	}
	return ErrLost
}

// Response is a leader's answer to a read, or one event of a subscription.
type Response struct {
	Tip
	RawBatches [][]byte // as they are stored, and not verified yet
	LogStart   uint64

	goneTo uint64    // the offsets from the wanted one up to here have expired, or are a hole
	loan   *rpc.Loan // for unpacked batches; may be nil
}

// Read calls a leader. Offsets that the response passes over have expired, or are a hole. Without batches, no record exists up to
// the high watermark. A refusal has the leader's Kind. options choose the memory for the batches.
//
// With r.Large, the leader does not send a batch that exceeds the reader's reservation, and reports its size in NeedsBytes
// instead. Read then reserves that memory, and calls again.
func Read(ctx context.Context, leader pb.DataClient, r Request, options ...grpc.CallOption) (Response, error) {
	loan := rpc.LoanOf(options)
	loan.Return()
	in := &pb.ReadRequest{
		Shard:  &pb.ShardRef{StreamId: uint64(r.Shard.Stream), Shard: r.Shard.Number},
		Offset: r.From, MaxRecords: uint32(r.Records), MaxBytes: uint32(r.Bytes), ForQueue: !r.Metered,
		Counted: r.Counted,
	}
	if r.Large != nil {
		in.MaxBatchBytes = uint32(max(r.Bytes, OrdinaryBatch))
	}
	out, err := leader.Read(ctx, in, options...)
	for err == nil && r.Large != nil && out.NeedsBytes > 0 {
		if space := rpc.SpaceOf(options); space != nil {
			space.Return() // it has the batch that was too large
		}
		if err := r.Large.Set(ctx, r.Large.From, BatchCopies*int64(out.NeedsBytes)); err != nil {
			return Response{}, ErrNoMemory
		}
		in.MaxBatchBytes, in.Repeated = out.NeedsBytes, true
		out, err = leader.Read(ctx, in, options...)
	}
	if err != nil {
		return Response{}, err
	}
	if out.Error != pb.ErrorKind_ERROR_KIND_NONE {
		return Response{}, LeaderError(out.Error, out.Detail, out.Reason)
	}
	a := Response{Tip{out.HighWatermark, out.LastArrivalMs, out.Settling}, out.Batches, out.LogStart, out.LogStart, loan}
	if len(out.Batches) == 0 {
		a.goneTo = max(out.LogStart, out.HighWatermark)
	}
	return a, nil
}

// LeaderError returns the error that a leader has reported in the fields of a message.
func LeaderError(kind pb.ErrorKind, detail string, reason uint32) error {
	return stream.Errorf(stream.Kind(kind), "broker", "%w", stream.WithReason(errors.New(detail), stream.Reason(reason)))
}

// EndsEarly reports whether an event has records, and the leader had more. The batches are not verified yet, so
// the result may decide only when to read again.
func EndsEarly(e *pb.TailEvent) bool {
	if len(e.Batches) == 0 {
		return e.Referral != nil && e.Referral.End < e.HighWatermark
	}
	last := stream.Batch(e.Batches[len(e.Batches)-1])
	return len(last) >= stream.BatchHeaderSize && uint64(last.End()) < e.HighWatermark
}

// EventBytes returns the stored size of an event's batches, including those of its referral.
func EventBytes(e *pb.TailEvent) int {
	return OfEvent(e, nil).Size() + int(e.GetReferral().GetStoredBytes())
}

// OfEvent returns the answer in an event of a subscription. An event without batches does not prove a hole
// up to the high watermark, because a leader also sends it while it holds records back for the rate limit.
// Open unpacks into the loan, which may be nil.
func OfEvent(e *pb.TailEvent, loan *rpc.Loan) Response {
	return Response{TipOf(e), e.Batches, e.LogStart, e.LogStart, loan}
}

// TipOf returns the end of the shard that an event reports.
func TipOf(e *pb.TailEvent) Tip { return Tip{e.HighWatermark, e.LastArrivalMs, e.Settling} }

// IsEarly reports whether the answer has no batches, and the leader may have some once it has settled.
func (a Response) IsEarly() bool { return a.Settling && len(a.RawBatches) == 0 }

// Size returns the bytes of the stored batches.
func (a Response) Size() (bytes int) {
	for _, raw := range a.RawBatches {
		bytes += len(raw)
	}
	return bytes
}

// EndOf returns the offset after the last of some stored batches. It returns 0 if there is none, or if that batch is corrupt.
func EndOf(batches [][]byte) stream.Offset {
	if len(batches) == 0 {
		return 0
	}
	last, err := stream.CheckBatch(batches[len(batches)-1])
	if err != nil {
		return 0
	}
	return last.End()
}

// FirstUncompressedLen returns the uncompressed size of the first batch, which alone can exceed a page. It returns 0 if there
// is no such batch, or if it is corrupt, which Open reports.
func (a Response) FirstUncompressedLen() int {
	if len(a.RawBatches) == 0 {
		return 0
	}
	b, err := stream.CheckBatch(a.RawBatches[0])
	if err != nil {
		return 0
	}
	return b.UncompressedLen()
}
