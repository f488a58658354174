package servers

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"shardstream/internal/wait"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/test/harness/cluster"
)

// An InSyncWatch follows the in-sync sets of a Shardstream cluster without TLS. Polling would miss short evictions.
type InSyncWatch struct {
	brokers  int
	cancel   context.CancelFunc
	watching sync.WaitGroup

	mu        sync.Mutex
	shards    map[shardID]*pb.Shard
	streams   map[string]uint64 // ids by name
	stopped   string
	evictions int
}

type shardID struct {
	stream uint64
	number uint32
}

// WatchInSync watches the metadata of all brokers, so any of them may stop. The caller must close the watch.
func (g *Group) WatchInSync(ctx context.Context) *InSyncWatch {
	w := &InSyncWatch{brokers: len(g.Brokers), shards: make(map[shardID]*pb.Shard), streams: make(map[string]uint64)}
	ctx, w.cancel = context.WithCancel(ctx)
	for _, n := range g.Brokers {
		w.watching.Go(func() {
			for wait.For(ctx, cluster.CommandPause) == nil {
				_ = w.watch(ctx, n.GRPC) // AllInSync fails if no broker has responded
			}
		})
	}
	return w
}

func (w *InSyncWatch) watch(ctx context.Context, address string) error {
	conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return err
	}
	defer conn.Close()
	events, err := pb.NewClusterClient(conn).WatchMetadata(ctx, &pb.WatchMetadataRequest{WithDeleted: true})
	if err != nil {
		return err
	}
	for {
		event, err := events.Recv()
		if err != nil {
			return err
		}
		w.mu.Lock()
		for _, s := range event.Streams {
			w.streams[s.Name] = s.Id
		}
		w.mu.Unlock()
		for _, shard := range event.Shards {
			w.update(shard)
		}
	}
}

func (w *InSyncWatch) update(shard *pb.Shard) {
	w.mu.Lock()
	defer w.mu.Unlock()
	id := shardID{shard.StreamId, shard.Number}
	previous := w.shards[id]
	if previous != nil && shard.Version <= previous.Version {
		return
	}
	w.shards[id] = shard
	for _, r := range previous.GetReplicas() {
		if r.NodeId != w.stopped && slices.Contains(previous.InSync, r.Id) && !slices.Contains(shard.InSync, r.Id) {
			w.evictions++
		}
	}
}

// SetStopped names the broker whose evictions are expected from now on, or none with "".
func (w *InSyncWatch) SetStopped(broker string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.stopped = broker
}

// Evictions returns how often a replica of a running broker has left its in-sync set.
func (w *InSyncWatch) Evictions() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.evictions
}

// AllInSync returns an error unless each shard has an in-sync replica on each broker.
func (w *InSyncWatch) AllInSync() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.brokers > 0 && len(w.shards) == 0 {
		return fmt.Errorf("none of %d brokers has reported a shard", w.brokers)
	}
	for _, shard := range w.shards {
		if len(shard.InSync) < w.brokers {
			return fmt.Errorf("shard %d has %d in-sync replicas", shard.Number, len(shard.InSync))
		}
	}
	return nil
}

// StreamInSync is like AllInSync for one stream.
func (w *InSyncWatch) StreamInSync(name string) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	id, ok := w.streams[name]
	if !ok {
		return fmt.Errorf("no broker has reported the stream %s", name)
	}
	for _, shard := range w.shards {
		if shard.StreamId == id && len(shard.InSync) < w.brokers {
			return fmt.Errorf("shard %d of %s has %d in-sync replicas", shard.Number, name, len(shard.InSync))
		}
	}
	return nil
}

// Close ends the watch.
func (w *InSyncWatch) Close() {
	w.cancel()
	w.watching.Wait()
}
