package broker

import (
	"context"
	"slices"
	"sync"

	"google.golang.org/grpc/peer"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// gatewayWatches has the gateways of older releases that watch this broker's metadata. Each ready gateway watches
// one broker. The zero value is empty.
type gatewayWatches struct {
	mu      sync.Mutex
	watches []*pb.GatewayWatch
}

// gatewayLevel returns the feature level of the gateway that has sent a request. Up to 1.2.0, only its flags reveal that.
func gatewayLevel(req *pb.WatchMetadataRequest) uint32 {
	switch {
	case req.GetFeatureLevel() != 0:
		return req.GetFeatureLevel()
	case req.GetWithStandbys():
		return metadata.FeatureFailover
	case req.GetWithMirrors():
		return metadata.FeatureMirrors
	case req.GetWithGaps():
		return metadata.FeatureCopies
	}
	return metadata.FeatureChannels
}

// track notes a watch if an older gateway has opened it, until the caller runs untrack.
func (g *gatewayWatches) track(ctx context.Context, req *pb.WatchMetadataRequest) (untrack func()) {
	caller, isRemote := peer.FromContext(ctx)
	if isOperator := req.GetWithDeleted(); isOperator || !isRemote || gatewayLevel(req) >= metadata.FeatureLevel {
		return func() {}
	}
	watch := &pb.GatewayWatch{Address: caller.Addr.String(), FeatureLevel: gatewayLevel(req)}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.watches = append(g.watches, watch)
	return func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.watches = slices.DeleteFunc(g.watches, func(w *pb.GatewayWatch) bool { return w == watch })
	}
}

// addTo adds the gateways to a status, also in the form that release 1.2.0 reads.
func (g *gatewayWatches) addTo(status *pb.NodeStatusResponse) {
	g.mu.Lock()
	defer g.mu.Unlock()
	status.GatewayWatches = slices.Clone(g.watches)
	for _, w := range g.watches {
		if w.FeatureLevel < metadata.FeatureFailover {
			status.OlderGateways = append(status.OlderGateways, w.Address)
		}
	}
}
