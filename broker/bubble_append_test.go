package broker

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"

	"shardstream/broker/membership/link"
	"shardstream/internal/rpc"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

func batchFor(s *pb.Shard, request byte, value string) *pb.ShardBatch {
	return &pb.ShardBatch{
		Shard: &pb.ShardRef{StreamId: s.StreamId, Shard: s.Number},
		Batch: newBubbleBatch(stream.ShardID{Stream: stream.StreamID(s.StreamId), Number: s.Number}, [16]byte{request}, value),
	}
}

// appendTo sends one record of a request to each of the shards in one call, and returns the
// kinds of the results.
func (n *bubbleNode) appendTo(request byte, shards ...*pb.Shard) (kinds []stream.Kind) {
	n.cluster.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), bubbleCall)
	defer cancel()
	call := &pb.AppendRequest{}
	for _, s := range shards {
		call.Batches = append(call.Batches, batchFor(s, request, "a record"))
	}
	response, err := n.broker().Data().Append(ctx, call)
	must(n.cluster.t, err)
	for _, r := range response.Results {
		kinds = append(kinds, stream.Kind(r.Error))
	}
	return kinds
}

// TestBubbleRepeatOnAFullDisk_I22 checks that a node that refuses new records still acknowledges
// repeats of stored records. Otherwise the client would put them again.
func TestBubbleRepeatOnAFullDisk_I22(t *testing.T) {
	inBubbleCluster(t, 1, func(c *bubbleCluster) {
		c.ensureStream("s", 2)
		n, shards := c.nodes[0], c.state().Shards(1)
		c.await("the record is stored", func() bool { return n.appendTo(1, shards[0])[0] == 0 })
		n.expectErrors()
		n.disk.SetCapacity(1)
		c.await("the disk is full", n.broker().records.DiskFull)
		if got := n.appendTo(1, shards...); !slices.Equal(got, []stream.Kind{0, stream.DiskFull}) {
			t.Errorf("a repeat and a new batch: %v", got)
		}
	})
}

// TestBubbleAppendBesideAStalledShard kills two of five nodes, so that some shards can't commit.
// Their leader must still acknowledge the records for another shard in the same call.
func TestBubbleAppendBesideAStalledShard(t *testing.T) {
	inBubbleCluster(t, 5, func(c *bubbleCluster) {
		for i := range 5 { // so that each group of brokers has shards
			c.ensureStream(fmt.Sprint("s", i), 3)
		}
		c.awaitHealthy()
		shards := allShards(c.state())
		for _, stalled := range shards {
			leader := metadata.LeaderNode(stalled)
			apart := func(r *pb.Replica) bool { return metadata.ReplicaOn(stalled, stream.NodeID(r.NodeId)) == nil }
			i := slices.IndexFunc(shards, func(s *pb.Shard) bool {
				return metadata.LeaderNode(s) == leader && slices.ContainsFunc(s.Replicas, apart)
			})
			if i < 0 {
				continue
			}
			for _, r := range stalled.Replicas {
				if r.NodeId != leader {
					c.node(r.NodeId).kill()
					c.await(r.NodeId+" is fenced", func() bool { return c.state().Broker(r.NodeId).State == pb.BrokerState_BROKER_STATE_FENCED })
				}
			}
			time.Sleep(time.Second)
			if got, want := c.node(leader).appendTo(1, stalled, shards[i]), []stream.Kind{stream.Timeout, 0}; !slices.Equal(got, want) {
				c.t.Errorf("%v, want %v", got, want)
			}
			return
		}
		c.t.Fatal("no node leads shards of two groups")
	})
}

// bubbleExchange is a gateway's stream of small batches.
type bubbleExchange struct {
	grpc.BidiStreamingClient[pb.AppendFrame, pb.ResultFrame]
	t *testing.T
}

// inExchange runs f with a stream to the only node of a cluster, whose only shard has one record.
func inExchange(t *testing.T, f func(n *bubbleNode, shard *pb.Shard, x bubbleExchange)) {
	inBubbleCluster(t, 1, func(c *bubbleCluster) {
		c.ensureStream("s", 1)
		n, shard := c.nodes[0], c.state().Shard(1, 0)
		c.await("the record is stored", func() bool { return n.appendTo(1, shard)[0] == 0 })
		conn, err := link.NewConns(c.net.dialer(bubbleClientMachine)).Open(rpc.AnyNode, n.machine+":7070")
		must(c.t, err)
		defer conn.Close()
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		calls, err := pb.NewAppendsClient(conn).Exchange(ctx)
		must(c.t, err)
		_, err = calls.Recv()
		must(c.t, err)
		f(n, shard, bubbleExchange{calls, c.t})
	})
}

func (x bubbleExchange) send(batches ...*pb.ShardBatch) {
	x.t.Helper()
	must(x.t, x.Send(&pb.AppendFrame{Batches: batches}))
}

// results waits for at least n results, and returns them by their numbers.
func (x bubbleExchange) results(n int) map[uint64]*pb.AppendResult {
	x.t.Helper()
	results := map[uint64]*pb.AppendResult{}
	for len(results) < n {
		f, err := x.Recv()
		must(x.t, err)
		for i, number := range f.Numbers {
			results[number] = f.Results[i]
		}
	}
	return results
}

// hangDisk makes the node's syncs wait until the caller calls resume.
func (n *bubbleNode) hangDisk() (resume func()) {
	hang := make(chan struct{})
	n.disk.OnSync(func() { <-hang })
	return sync.OnceFunc(func() { close(hang) })
}

// jamDisk is like hangDisk, but also sends batch 0 and leaves no room for large batches.
func (n *bubbleNode) jamDisk(shard *pb.Shard, x bubbleExchange) (resume func()) {
	n.expectErrors()
	resume = n.hangDisk()
	x.send(batchFor(shard, 2, "hangs"))
	time.Sleep(10 * time.Millisecond)
	if !n.broker().records.TryAdmit(64<<20 - 200) {
		x.t.Error("the test can't fill the journal's queue")
	}
	return resume
}

// TestBubbleExchange_I19 checks that each batch of a frame gets its own result, and that no result
// waits for another batch or comes before the sync.
func TestBubbleExchange_I19(t *testing.T) {
	inExchange(t, func(n *bubbleNode, shard *pb.Shard, x bubbleExchange) {
		resume := n.hangDisk()
		defer resume()
		x.send(batchFor(shard, 2, "new"), &pb.ShardBatch{Batch: []byte("rubbish")})
		x.send(batchFor(shard, 1, "a record"), batchFor(shard, 3, "newer"))
		if r := x.results(2); len(r) != 2 || r[1].GetError() == 0 || r[2] == nil || r[2].Error != 0 || r[2].BaseOffset != 0 {
			t.Fatalf("want only the results of the rubbish and the repeat: %v", r)
		}
		resume()
		if r := x.results(2); r[0].GetBaseOffset() != 1 || r[3].GetBaseOffset() != 2 || r[0].Error != 0 || r[3].Error != 0 {
			t.Errorf("want the offsets 1 and 2: %v", r)
		}
	})
}

// TestBubbleExchangeOnABusyDisk checks that frames wait for the disk at the same time, not one after
// the other.
func TestBubbleExchangeOnABusyDisk(t *testing.T) {
	inExchange(t, func(n *bubbleNode, shard *pb.Shard, x bubbleExchange) {
		defer n.jamDisk(shard, x)()
		began := time.Now()
		for request := range byte(3) {
			x.send(batchFor(shard, 3+request, strings.Repeat("x", 1000)))
		}
		for number, r := range x.results(3) {
			if r.Error != pb.ErrorKind_ERROR_KIND_THROTTLED {
				t.Errorf("batch %d: %v", number, r)
			}
		}
		if took := time.Since(began); took >= 8*time.Second {
			t.Errorf("the refusals took %v", took)
		}
	})
}

// TestBubbleExchangeEndsAtOnce checks that a broker does not keep a stream open that it no longer
// reads, and stores no batch of that stream that still waits for the disk.
func TestBubbleExchangeEndsAtOnce(t *testing.T) {
	inExchange(t, func(n *bubbleNode, shard *pb.Shard, x bubbleExchange) {
		resume := n.jamDisk(shard, x)
		defer resume()
		x.send(batchFor(shard, 3, strings.Repeat("x", 1000)))
		x.send(slices.Repeat([]*pb.ShardBatch{{}}, 2000)...)
		if f, err := x.Recv(); err == nil || !strings.Contains(err.Error(), "2000 calls") {
			t.Fatalf("%v, %v", f, err)
		}
		time.Sleep(10 * time.Millisecond)
		resume()
		time.Sleep(time.Second)
		r, err := n.broker().Data().Read(t.Context(), &pb.ReadRequest{Shard: &pb.ShardRef{StreamId: 1}})
		if must(t, err); r.HighWatermark != 2 {
			t.Errorf("want 2 records: %v", r)
		}
	})
}

// TestBubbleExchangeAnswersBeforeAStop checks that a broker that stops answers the batches that it
// has accepted, refuses later ones, and then ends the stream.
func TestBubbleExchangeAnswersBeforeAStop(t *testing.T) {
	inExchange(t, func(n *bubbleNode, shard *pb.Shard, x bubbleExchange) {
		resume := n.hangDisk()
		defer resume()
		x.send(batchFor(shard, 2, "accepted"))
		time.Sleep(10 * time.Millisecond)
		b, closed := n.broker(), make(chan error, 1)
		go func() { closed <- b.Close(context.Background()) }()
		<-b.stopped
		x.send(batchFor(shard, 3, "late"))
		if r := x.results(1); r[1].GetError() != pb.ErrorKind_ERROR_KIND_UNAVAILABLE {
			t.Errorf("want the refusal of the late batch: %v", r)
		}
		resume()
		if r := x.results(1); r[0].GetBaseOffset() != 1 || r[0].Error != 0 {
			t.Errorf("want offset 1: %v", r)
		}
		if _, err := x.Recv(); err == nil || !strings.Contains(err.Error(), "stopping") {
			t.Errorf("the stream ends with %v", err)
		}
		must(t, <-closed)
	})
}
