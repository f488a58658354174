package broker

import (
	"context"
	"slices"
	"sync"

	"google.golang.org/grpc/peer"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// gatewayWatches has the gateways of the previous release that watch this broker's metadata. Each ready gateway watches
// one broker. The zero value is empty.
type gatewayWatches struct {
	mu      sync.Mutex
	watches []*pb.GatewayWatch
}

// refuseOldGateway refuses the watch of a gateway that could not read the cluster's metadata or batches. Operators' commands send no level.
func refuseOldGateway(req *pb.WatchMetadataRequest, state *metadata.State) error {
	if isOperator := req.GetWithDeleted(); isOperator || req.GetFeatureLevel() >= max(metadata.MinLevel, metadata.LevelOf(state.Brokers())) {
		return nil
	}
	return stream.Errorf(stream.Invalid, "broker.WatchMetadata",
		"this gateway's release is too old for the brokers: upgrade it to release %s", metadata.Releases[metadata.FeatureLevel])
}

// track notes a watch if an older gateway has opened it, until the caller runs untrack.
func (g *gatewayWatches) track(ctx context.Context, req *pb.WatchMetadataRequest) (untrack func()) {
	caller, isRemote := peer.FromContext(ctx)
	if isOperator := req.GetWithDeleted(); isOperator || !isRemote || req.GetFeatureLevel() >= metadata.FeatureLevel {
		return func() {}
	}
	watch := &pb.GatewayWatch{Address: caller.Addr.String(), FeatureLevel: req.GetFeatureLevel()}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.watches = append(g.watches, watch)
	return func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.watches = slices.DeleteFunc(g.watches, func(w *pb.GatewayWatch) bool { return w == watch })
	}
}

func (g *gatewayWatches) list() []*pb.GatewayWatch {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.Clone(g.watches)
}
