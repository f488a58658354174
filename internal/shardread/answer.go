// Package shardread reads a shard at its leader. It is the one place that knows what a leader's answer
// means, and how a stored batch becomes records. Each reader finds the leader and retries in its own way.
package shardread

import (
	"context"

	"google.golang.org/grpc"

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

// Answer is a leader's answer to a read, or one event of a subscription.
type Answer struct {
	Tip
	RawBatches [][]byte // as they are stored, and not verified yet
	LogStart   uint64

	goneTo uint64    // the offsets from the wanted one up to here have expired, or are a hole
	loan   *rpc.Loan // for unpacked batches; may be nil
}

// Read calls a leader once. A refusal has the leader's Kind. options choose the memory for the batches.
func Read(ctx context.Context, leader pb.DataClient, r Request, options ...grpc.CallOption) (Answer, error) {
	loan := rpc.LoanOf(options)
	loan.Return()
	out, err := leader.Read(ctx, &pb.ReadRequest{
		Shard:  &pb.ShardRef{StreamId: uint64(r.Shard.Stream), Shard: r.Shard.Number},
		Offset: r.From, MaxRecords: uint32(r.Records), MaxBytes: uint32(r.Bytes), ForQueue: !r.Metered, KnownFlags: stream.KnownFlags,
	}, options...)
	if err != nil {
		return Answer{}, err
	}
	if out.Error != pb.ErrorKind_ERROR_KIND_NONE {
		return Answer{}, stream.Errorf(stream.Kind(out.Error), "broker", "%s", out.Detail)
	}
	a := Answer{Tip{out.HighWatermark, out.LastArrivalMs, out.Settling}, out.Batches, out.LogStart, out.LogStart, loan}
	if len(out.Batches) == 0 {
		a.goneTo = max(out.LogStart, out.HighWatermark)
	}
	return a, nil
}

// OfEvent returns the answer in an event of a subscription. An event without batches does not prove a hole
// up to the high watermark, because a leader also sends it while it holds records back for the rate limit.
// Open unpacks into the loan, which may be nil.
func OfEvent(e *pb.TailEvent, loan *rpc.Loan) Answer {
	return Answer{Tip{e.HighWatermark, e.LastArrivalMs, e.Settling}, e.Batches, e.LogStart, e.LogStart, loan}
}

// IsEarly reports whether the answer has no batches, and the leader may have some once it has settled.
func (a Answer) IsEarly() bool { return a.Settling && len(a.RawBatches) == 0 }

// Size returns the bytes of the stored batches.
func (a Answer) Size() (bytes int) {
	for _, raw := range a.RawBatches {
		bytes += len(raw)
	}
	return bytes
}
