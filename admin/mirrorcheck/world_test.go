package mirrorcheck

import (
	"context"
	"fmt"
	"sync"
	"testing"

	"google.golang.org/grpc"

	"shardstream/admin/lag"
	"shardstream/internal/leasestore"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// world is one node with a real lease store, and three streams without consumers. The time is second 100.
type world struct {
	pb.DataClient
	lag.Cluster
	t     testing.TB
	mu    sync.Mutex
	store *leasestore.Store
	nowMs int64
}

func newWorld(t testing.TB) *world {
	w := &world{t: t, store: leasestore.NewStore(leasestore.DefaultLimits), nowMs: 100_000}
	w.Meta = &metadata.View{}
	w.Data = func(context.Context, string) (pb.DataClient, error) { return w, nil }
	for id, name := range []string{metadata.LeaseLedger, "orders", "left", "right"} {
		s := &pb.Stream{Id: uint64(id), Name: name, LeaseStore: name == metadata.LeaseLedger}
		shard := &pb.Shard{StreamId: s.Id, State: pb.ShardState_SHARD_STATE_OPEN, Replicas: []*pb.Replica{{NodeId: "n"}}}
		w.Meta = w.Meta.Apply([]*pb.MetadataEvent{{Streams: []*pb.Stream{s}, Shards: []*pb.Shard{shard}}})
	}
	return w
}

func (w *world) Lease(_ context.Context, in *pb.LeaseRequest, _ ...grpc.CallOption) (*pb.LeaseResponse, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	out, _ := w.store.Execute(in, w.nowMs)
	out.NowMs = w.nowMs
	return out, nil
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func listReasons(troubles []lag.Trouble) string {
	var reasons []lag.Reason
	for _, t := range troubles {
		reasons = append(reasons, t.Reason)
	}
	return fmt.Sprint(reasons)
}

func (w *world) Progress(_ context.Context, in *pb.ProgressRequest, _ ...grpc.CallOption) (*pb.ProgressResponse, error) {
	out := &pb.ProgressResponse{NowMs: w.nowMs}
	for range in.Shards {
		out.Shards = append(out.Shards, &pb.ShardProgress{})
	}
	return out, nil
}
