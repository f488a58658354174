package streamrestore

import (
	"context"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"shardstream/admin"
	"shardstream/admin/health"
	"shardstream/internal/rpc"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

const (
	// lanesPerLeader is how many calls a broker gets at once.
	lanesPerLeader = 4
	// A call is full at one of these limits.
	callBytes, callBatches = 2 << 20, 1000
	// heldBytes limits the batches that are not committed yet. It exceeds the largest batch.
	heldBytes = 32 << 20
)

// A sender stores batches in the new shards. Each shard belongs to one lane, which keeps its batches in order. A lane
// has its own connection, and makes one call at a time, with the batches of all its shards that have queued up meanwhile.
type sender struct {
	restore *Restore
	view    *health.View

	lanes   map[laneID]chan stream.Batch
	byShard map[uint32]chan stream.Batch
	held    *semaphore.Weighted // has the size of each batch in the lanes
	running sync.WaitGroup
	stop    context.CancelCauseFunc
	failure func() error // the first one
}

type laneID struct {
	leader string
	number int
}

// startSender returns a sender, and a context that ends at its first failure. The caller must call finish.
func (r *Restore) startSender(ctx context.Context, v *health.View, target *metadata.Stream) (*sender, context.Context) {
	ctx, stop := context.WithCancelCause(ctx)
	s := &sender{
		restore: r, view: v, lanes: make(map[laneID]chan stream.Batch), byShard: make(map[uint32]chan stream.Batch),
		held: semaphore.NewWeighted(heldBytes), stop: stop, failure: func() error { return context.Cause(ctx) },
	}
	led := make(map[string]int)
	for _, shard := range r.filled(target) {
		leader := metadata.LeaderNode(shard)
		id := laneID{leader, led[leader] % lanesPerLeader}
		led[leader]++
		if s.lanes[id] == nil {
			lane := make(chan stream.Batch, callBatches)
			s.lanes[id] = lane
			s.running.Go(func() { s.run(ctx, leader, lane) })
		}
		s.byShard[shard.Number] = s.lanes[id]
	}
	return s, ctx
}

// add queues a batch. It waits while the leaders are behind.
func (s *sender) add(ctx context.Context, b stream.Batch) error {
	if err := s.held.Acquire(ctx, int64(len(b))); err != nil {
		return err
	}
	select {
	case s.byShard[b.Shard().Number] <- b:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// finish waits until all batches are committed, unless the caller or the sender has failed. It returns the first failure.
func (s *sender) finish(err error) error {
	defer s.stop(nil)
	if err != nil {
		s.stop(err)
	}
	for _, lane := range s.lanes {
		close(lane)
	}
	s.running.Wait()
	return s.failure()
}

func (s *sender) run(ctx context.Context, leader string, lane <-chan stream.Batch) {
	conn, err := admin.DialForRecords(s.view.TLS, rpc.Target{Node: leader, Address: s.view.Address(s.view.Meta.Broker(leader))}, patience)
	if err != nil {
		s.stop(passing{err})
		return
	}
	defer conn.Close()
	for first := range lane {
		call, size := []stream.Batch{first}, len(first)
		for len(lane) > 0 && size < callBytes && len(call) < callBatches {
			b := <-lane
			call, size = append(call, b), size+len(b)
		}
		if err := s.store(ctx, pb.NewDataClient(conn), leader, call); err != nil {
			s.stop(err)
			return
		}
		s.held.Release(int64(size))
	}
}

// store returns when some batches are committed. It waits while the leader is busy.
func (s *sender) store(ctx context.Context, data pb.DataClient, leader string, batches []stream.Batch) error {
	for began := time.Now(); ; {
		results, err := appendBatches(ctx, data, batches)
		if err != nil { // even a refusal can pass: a broker that is starting does not know the restore yet
			return passing{admin.BrokerError(leader, err)}
		}
		var again []stream.Batch
		isThrottled := make(map[uint32]bool) // a shard then refuses its later batches too
		for i, b := range batches {
			number, result := b.Shard().Number, results[i]
			mayWait := result.Error == pb.ErrorKind_ERROR_KIND_THROTTLED && time.Since(began) < patience
			switch {
			case isThrottled[number] || mayWait:
				isThrottled[number], again = true, append(again, b)
			case result.Error == pb.ErrorKind_ERROR_KIND_NONE:
				if err := s.restore.noteStored(ctx, s.view, b); err != nil {
					return err
				}
			case result.Error == pb.ErrorKind_ERROR_KIND_DISK_FULL:
				return fmt.Errorf("broker %s has no disk space for %s: %s", leader, stream.ShardName(number), result.Detail)
			default:
				return passing{fmt.Errorf("%s: %s", stream.ShardName(number), result.Detail)}
			}
		}
		batches = again
		if len(batches) == 0 {
			return nil
		}
		if err := wait.For(ctx, retryPause); err != nil {
			return err
		}
	}
}

// appendBatches returns a result for each batch.
func appendBatches(ctx context.Context, data pb.DataClient, batches []stream.Batch) ([]*pb.AppendResult, error) {
	request := &pb.AppendRequest{}
	for _, b := range batches {
		ref := &pb.ShardRef{StreamId: uint64(b.Shard().Stream), Shard: b.Shard().Number}
		request.Batches = append(request.Batches, &pb.ShardBatch{Shard: ref, Batch: b})
	}
	response, err := data.Append(ctx, request)
	return response.GetResults(), err
}
