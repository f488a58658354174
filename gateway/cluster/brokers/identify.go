package brokers

import (
	"cmp"
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"shardstream/internal/rpc"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// When a broker is down, a broker of another cluster may get its address. This happens with pods. The
// other cluster may have streams and shards with the same ids, and would store records or delete
// streams there. So each call has the id of its cluster, and brokers refuse calls for another
// cluster.

// identify returns the options that add the cluster's id to each call. WatchMetadata needs no id,
// because accept checks the cluster in the events.
func (p *Pool) identify() []grpc.DialOption {
	with := func(ctx context.Context, method string) context.Context {
		if method == pb.Cluster_WatchMetadata_FullMethodName {
			return ctx
		}
		return p.named(ctx)
	}
	return []grpc.DialOption{
		grpc.WithUnaryInterceptor(func(ctx context.Context, method string, in, out any, c *grpc.ClientConn, call grpc.UnaryInvoker, o ...grpc.CallOption) error {
			return call(with(ctx, method), method, in, out, c, o...)
		}),
		grpc.WithStreamInterceptor(func(ctx context.Context, d *grpc.StreamDesc, c *grpc.ClientConn, method string, open grpc.Streamer, o ...grpc.CallOption) (grpc.ClientStream, error) {
			return open(with(ctx, method), d, c, method, o...)
		}),
	}
}

// named returns a context that adds the id of the current cluster to calls. If ctx already
// has an id, named keeps it.
func (p *Pool) named(ctx context.Context) context.Context {
	if len(metadata.ValueFromOutgoingContext(ctx, rpc.ClusterHeader)) > 0 {
		return ctx
	}
	p.mu.Lock()
	id := p.cluster
	p.mu.Unlock()
	if id == "" {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, rpc.ClusterHeader, id)
}

// accept returns an error if a watched broker belongs to another cluster. If the seeds resolve to the broker's address, accept
// allows the other cluster, so that an operator can replace a cluster.
//
// But accept never returns from a recovered cluster to its predecessor. A recovery or a restore founds a cluster with a new id
// and a later RefoundedMs, whose OriginId is the id of the first cluster. If lost disks come back, they form the old cluster
// again.
func (p *Pool) accept(ctx context.Context, address string, c *pb.ClusterInfo) error {
	const op = "brokers.WatchMetadata"
	p.mu.Lock()
	p.cluster = cmp.Or(p.cluster, c.Id)
	known := p.cluster
	if c.RefoundedMs > p.successor.GetRefoundedMs() {
		p.successor = c
	}
	successor := p.successor
	p.mu.Unlock()
	switch {
	case c.RefoundedMs < successor.GetRefoundedMs() && cmp.Or(c.OriginId, c.Id) == successor.OriginId:
		return stream.Errorf(stream.Stale, op, "%s belongs to cluster %s, which the recovered cluster %s has replaced: stop that broker", address, c.Id, successor.Id)
	case known != c.Id && !p.isSeed(ctx, address):
		return stream.Errorf(stream.Stale, op, "%s now belongs to another cluster, %s", address, c.Id)
	}
	return nil
}

// use sets the cluster for all later calls.
func (p *Pool) use(cluster string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.cluster = cluster
}
