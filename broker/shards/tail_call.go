package shards

import (
	"cmp"
	"context"
	"math"
	"time"

	"google.golang.org/grpc"

	"shardstream/internal/rpc"
	pb "shardstream/proto/shardstream/v1"
)

// Gateways of releases up to 1.2.0 make a Tail call for each reader. They send no credits, so the broker limits itself.
const (
	// tailPace is the minimum time between two events for a reader that has caught up.
	tailPace = 5 * time.Millisecond
	// maxReferredBytes pauses a Tail, so that its caller must ask for more. Referrals are too small to fill the window of
	// the call. Without this limit, the leader would run far ahead of a slow consumer, and report that it has no lag.
	maxReferredBytes = 512 << 10
)

// Tail sends a reader's events until one of the request's limits is reached.
func (s *Data) Tail(req *pb.TailRequest, out grpc.ServerStreamingServer[pb.TailEvent]) error {
	t, err := s.openTail(req)
	if err != nil {
		return err
	}
	defer t.close()
	ctx := out.Context()
	eventBytes := cmp.Or(int(req.MaxEventBytes), math.MaxInt)
	leftBytes := cmp.Or(int(req.MaxTotalBytes), math.MaxInt)
	referredBytes := 0
	for {
		e, err := t.next(ctx, tailCredit{maxBytes: min(eventBytes, leftBytes), avoid: req.Avoid})
		if err != nil {
			return err
		}
		batches, hold := t.takeEvent()
		caughtUp := uint64(t.from) >= e.HighWatermark
		if len(batches) > 0 {
			leftBytes -= storedBytes(batches)
			if e.Referral != nil || len(req.Avoid) > 0 { // the next call can have another list
				referredBytes += storedBytes(batches)
			}
			last := len(batches[len(batches)-1])
			lacksRoom := !caughtUp && leftBytes < last // saves a read that would not fit
			if lacksRoom || referredBytes >= maxReferredBytes {
				e.NeedsBytes = uint32(last)
			}
		}
		ended, paused := e.Ended, e.NeedsBytes > 0
		if err := out.SendMsg(rpc.Held{Message: e, Release: hold.Release}); err != nil || ended {
			return err
		}
		for paused { // the subscription stays registered until the caller opens the next Tail
			if err := t.sleep(ctx, time.Hour); err != nil {
				return err
			}
		}
		if caughtUp {
			if err := t.sleep(ctx, tailPace-time.Since(t.lastEvent)); err != nil {
				return err
			}
		}
	}
}

func (c inProcessData) Tail(ctx context.Context, in *pb.TailRequest, _ ...grpc.CallOption) (grpc.ServerStreamingClient[pb.TailEvent], error) {
	return rpc.Pipe(ctx, func(call grpc.BidiStreamingServer[pb.TailRequest, pb.TailEvent]) error {
		return c.service.Tail(in, call)
	}), nil
}
