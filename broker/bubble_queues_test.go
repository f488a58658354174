package broker

import (
	"context"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"shardstream/broker/consumers/ledger"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// createQueue returns the id of a new queue's ledger, when the queue is ACTIVE.
func (c *bubbleCluster) createQueue(name string, streamID uint64) uint64 {
	c.t.Helper()
	propose(c.t, c.raftLeader().broker(), &pb.Command{Op: &pb.Command_CreateStream{CreateStream: &pb.CreateStream{
		Name: metadata.LedgerName(name), ShardCount: 1, NewQueue: &pb.NewQueue{Queue: &pb.Queue{Name: name, StreamId: streamID}, OnProvisioned: true},
	}}})
	id := c.state().StreamByName(metadata.LedgerName(name)).Id
	c.await("the queue is ACTIVE", func() bool { return c.state().Stream(id).Status == pb.StreamStatus_STREAM_STATUS_ACTIVE })
	return id
}

func (c *bubbleCluster) tag(streamID uint64, value int) {
	propose(c.t, c.raftLeader().broker(), &pb.Command{Op: &pb.Command_AddTags{AddTags: &pb.AddTags{StreamId: streamID, Limit: 50, Tags: map[string]string{"n": fmt.Sprint(value)}}}})
	time.Sleep(time.Millisecond) // until all goroutines have done their work
}

// wakeCounter is a ledger.Leader without work.
type wakeCounter struct{ wakes atomic.Int64 }

func (w *wakeCounter) SetMetadata(*metadata.State)  { w.wakes.Add(1) }
func (w *wakeCounter) Step() (time.Duration, error) { return time.Hour, nil }
func (w *wakeCounter) Close()                       {}

// TestBubbleChangeWakesOnlyItsQueues counts the wake-ups of ledgers' leaders. For the watches of marks it
// counts allocations, which each of their wake-ups makes.
func TestBubbleChangeWakesOnlyItsQueues(t *testing.T) {
	inBubbleCluster(t, 1, func(c *bubbleCluster) {
		t := c.t
		b, counter := c.nodes[0].broker(), &wakeCounter{}
		leaders := ledger.Leaders[*wakeCounter]{
			Host: b.host, Control: b.control, Logger: c.logger, Serves: metadata.IsQueue,
			New: func(context.Context, ledger.Config) *wakeCounter { return counter },
		}
		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		defer running.Wait()
		defer stop()
		running.Go(func() { leaders.Run(ctx) })
		c.ensureStream("s", 4)
		c.ensureStream("other", 1)
		source, other, queues := c.state().StreamByName("s").Id, c.state().StreamByName("other").Id, 0
		allocationsBeside := func(n int) uint64 {
			for ; queues < n; queues++ {
				c.createQueue(fmt.Sprint("q", queues), source)
			}
			time.Sleep(2 * time.Second)
			counter.wakes.Store(0)
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			for i := range 20 {
				c.tag(other, i)
			}
			runtime.ReadMemStats(&after)
			if wakes := counter.wakes.Load(); wakes > 0 {
				t.Errorf("tags of another stream woke %d queues %d times", n, wakes)
			}
			return after.Mallocs - before.Mallocs
		}
		if few, many := allocationsBeside(2), allocationsBeside(40); many > few*3/2 {
			t.Errorf("tags took %d allocations beside 2 queues, and %d beside 40", few, many)
		}
		if c.tag(source, 0); counter.wakes.Load() != 40 {
			t.Errorf("a change of their stream woke %d of 40 queues", counter.wakes.Load())
		}
	})
}

// TestBubbleIdleQueueFollowsItsShards checks that no timer has to make up for a lost wake-up.
func TestBubbleIdleQueueFollowsItsShards(t *testing.T) {
	inBubbleCluster(t, 3, func(c *bubbleCluster) {
		t := c.t
		c.ensureStream("s", 3)
		id := c.state().StreamByName("s").Id
		queue, puts := c.createQueue("q", id), byte(0)
		leaderOf := func(shard *pb.Shard) *bubbleNode { return c.node(metadata.LeaderNode(shard)) }
		deliversAtOnce := func(after string) {
			time.Sleep(time.Second / 2)
			for _, shard := range c.state().Shards(id) {
				if shard.State != pb.ShardState_SHARD_STATE_OPEN {
					continue
				}
				puts++
				batch := newBubbleBatch(stream.ShardID{Stream: stream.StreamID(id), Number: shard.Number}, [16]byte{puts}, "v")
				put, err := leaderOf(shard).broker().Data().Append(t.Context(), &pb.AppendRequest{Batches: []*pb.ShardBatch{{Shard: &pb.ShardRef{StreamId: id, Shard: shard.Number}, Batch: batch}}})
				must(t, err)
				got, err := leaderOf(c.state().Shard(queue, 0)).broker().Data().Receive(t.Context(), &pb.ReceiveRequest{Ledger: queue, Limit: 10, WaitMs: 200, VisibilityMs: 3600_000})
				if must(t, err); len(got.Deliveries) != 1 || got.Deliveries[0].Receipt.Shard != shard.Number {
					t.Fatalf("after %s, the put %v to shard %d gave the receive %v", after, put, shard.Number, got)
				}
			}
		}
		failOver := func(n *bubbleNode) {
			n.killAndWait()
			c.await("new leaders", func() bool {
				state := c.state()
				return state.Broker(n.name).State == pb.BrokerState_BROKER_STATE_FENCED && len(leads(state, id, n.name))+len(leads(state, queue, n.name)) == 0
			})
		}
		deliversAtOnce("the creation")
		for _, n := range c.nodes {
			failOver(n)
			deliversAtOnce("the death of " + n.name)
			bringUp(n)
			c.awaitHealthy()
		}
		c.reshard(&pb.Reshard{StreamId: id, Kind: pb.ReshardKind_RESHARD_KIND_COUNT, TargetCount: 6})
		deliversAtOnce("a reshard")
	})
}

func TestBubbleIdleQueuesForgetExpiredRecords(t *testing.T) {
	inBubbleCluster(t, 1, func(c *bubbleCluster) {
		ref, trimTo := c.shardWithRecords(3)
		queues := []uint64{c.createQueue("a", ref.StreamId), c.createQueue("b", ref.StreamId)}
		for start := range stream.Offset(4) {
			trimTo(start)
			time.Sleep(10*time.Second + time.Millisecond)
			first, err := c.nodes[0].broker().Data().Backlog(c.t.Context(), &pb.BacklogRequest{Ledger: queues[0], More: []uint64{999, queues[1]}})
			if must(c.t, err); len(first.More) != 2 || first.More[0].Error != pb.ErrorKind_ERROR_KIND_NOT_FOUND {
				c.t.Fatalf("the answer for two queues and an unknown one is %v", first)
			}
			for _, r := range []*pb.BacklogResponse{first, first.More[1]} {
				if r.Backlog == nil || r.Backlog.Total.Visible != uint64(3-start) || r.Backlog.Losses.GetExpired() != uint64(start) {
					c.t.Errorf("with the start %d, the backlog is %v", start, r)
				}
			}
		}
	})
}
