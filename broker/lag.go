package broker

import (
	"context"

	"shardstream/admin/lag"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// lagCluster returns the cluster as this node sees it now.
func (b *Broker) lagCluster() lag.Cluster {
	return lag.Cluster{
		Meta: new(metadata.View).Apply(metadata.ClientDiff(nil, b.meta.State())),
		Data: func(ctx context.Context, node string) (pb.DataClient, error) {
			if node == b.control.Node {
				return b.Data(), nil
			}
			conn, err := b.conns.To(ctx, node, b.grpcAddressOf(node))
			return pb.NewDataClient(conn), err
		},
	}
}
