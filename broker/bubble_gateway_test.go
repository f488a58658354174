package broker

import (
	"context"
	"encoding/binary"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"shardstream/broker/membership/link"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

const (
	gatewayNetwork = "10.0.2."
	// gatewaySilence is how long a watched broker may send nothing.
	gatewaySilence = 300 * time.Millisecond
	// gatewayAttempt limits one round of puts. The next round uses the shard leaders that are known by then.
	gatewayAttempt = 250 * time.Millisecond
	// gatewayPatience limits all rounds. A large cluster needs about half a second of CPU time per simulated second.
	gatewayPatience = 2 * scaleFailover
)

// A bubbleGateway loads the brokers as a gateway does: it watches the metadata, and puts records to the shard leaders
// that its own view names. It stands in for the package gateway, which this package may not import.
type bubbleGateway struct {
	c      *bubbleCluster
	number int
	conns  *link.Conns
	view   atomic.Pointer[metadata.View]
	puts   uint64 // so far; it makes request ids unique
	stop   func()
}

func isGatewayMachine(machine string) bool { return strings.HasPrefix(machine, gatewayNetwork) }

// startBubbleGateway returns when the gateway has the metadata. The caller must stop it.
func startBubbleGateway(c *bubbleCluster, number int) *bubbleGateway {
	g := &bubbleGateway{c: c, number: number, conns: link.NewConns(c.net.dialer(fmt.Sprint(gatewayNetwork, number+1)))}
	ctx, cancel := context.WithCancel(context.Background())
	var watching sync.WaitGroup
	watching.Go(func() {
		for i := number; wait.For(ctx, bubblePace) == nil; i++ {
			_ = g.watch(ctx, c.nodes[i%len(c.nodes)]) // the next broker takes over
		}
	})
	g.stop = func() {
		cancel()
		watching.Wait()
		g.conns.Close()
	}
	c.await("a gateway has the metadata", func() bool { return g.view.Load() != nil })
	return g
}

func (g *bubbleGateway) watch(ctx context.Context, n *bubbleNode) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	silent := time.AfterFunc(gatewaySilence, cancel)
	defer silent.Stop()
	conn, err := g.conns.To(ctx, n.name, n.machine+":7070")
	if err != nil {
		return err
	}
	events, err := pb.NewClusterClient(conn).WatchMetadata(ctx, &pb.WatchMetadataRequest{FeatureLevel: metadata.FeatureLevel})
	if err != nil {
		return err
	}
	view := new(metadata.View)
	var step []*pb.MetadataEvent
	for {
		e, err := events.Recv()
		if err != nil {
			return err
		}
		silent.Reset(gatewaySilence)
		if step = append(step, e); !e.More {
			view, step = view.Apply(step), nil
			g.view.Store(view)
		}
	}
}

// putToAllShards divides the streams among the gateways. It returns when each open shard has acknowledged a record.
func putToAllShards(gateways []*bubbleGateway) {
	var putting sync.WaitGroup
	for _, g := range gateways {
		var batches []*pb.ShardBatch
		for s := range g.view.Load().All {
			if int(s.Id)%len(gateways) != g.number {
				continue
			}
			for _, route := range s.Routes {
				batches = append(batches, g.newBatch(metadata.ShardID(route.Shard)))
			}
		}
		putting.Go(func() { g.put(batches) })
	}
	putting.Wait()
}

func (g *bubbleGateway) newBatch(id stream.ShardID) *pb.ShardBatch {
	g.puts++
	request := [16]byte{byte(g.number + 1)}
	binary.BigEndian.PutUint64(request[8:], g.puts)
	return &pb.ShardBatch{Shard: &pb.ShardRef{StreamId: uint64(id.Stream), Shard: id.Number}, Batch: newBubbleBatch(id, request, "value")}
}

// put retries batches until all are acknowledged.
func (g *bubbleGateway) put(batches []*pb.ShardBatch) {
	for began := time.Now(); time.Since(began) < gatewayPatience; time.Sleep(5 * bubblePace) {
		byLeader, view := make(map[string][]*pb.ShardBatch), g.view.Load()
		for _, b := range batches {
			s := view.Stream(b.Shard.StreamId)
			leader := metadata.LeaderNode(metadata.FindShard(s.Stream, s.Shards, b.Shard.Shard))
			byLeader[leader] = append(byLeader[leader], b)
		}
		failed := make(chan []*pb.ShardBatch, len(byLeader))
		for leader, some := range byLeader {
			go func() { failed <- g.append(leader, some) }()
		}
		batches = nil
		for range byLeader {
			batches = append(batches, <-failed...)
		}
		if len(batches) == 0 {
			return
		}
		for _, b := range batches {
			b.Repeat = true
		}
	}
	state, first := g.c.state(), batches[0].Shard
	g.c.t.Errorf("%d shards take no puts, such as %v; gateway %d has index %d of %d",
		len(batches), state.Shard(first.StreamId, first.Shard), g.number, g.view.Load().Index, state.Index())
}

// append makes one call to a shard leader, and returns the batches that it has not acknowledged.
func (g *bubbleGateway) append(leader string, batches []*pb.ShardBatch) (failed []*pb.ShardBatch) {
	n := g.c.node(leader)
	if n == nil {
		return batches
	}
	ctx, cancel := context.WithTimeout(context.Background(), gatewayAttempt)
	defer cancel()
	conn, err := g.conns.To(ctx, n.name, n.machine+":7070")
	if err != nil {
		return batches
	}
	response, err := pb.NewDataClient(conn).Append(ctx, &pb.AppendRequest{Batches: batches})
	if err != nil {
		return batches
	}
	for i, result := range response.Results {
		if result.Error != 0 {
			failed = append(failed, batches[i])
		}
	}
	return failed
}
