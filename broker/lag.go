package broker

import (
	"context"
	"errors"

	"shardstream/admin/lag"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// lagCluster returns a function for one goroutine, which returns the cluster as this node sees it now.
// Each call applies only what has changed since the previous call.
func (b *Broker) lagCluster() func() lag.Cluster {
	var seen *metadata.State
	c := lag.Cluster{Meta: new(metadata.View), Data: b.dataOf}
	return func() lag.Cluster {
		if state := b.meta.State(); state != seen {
			c.Meta, seen = c.Meta.Apply(metadata.ClientDiff(seen, state)), state
		}
		return c
	}
}

// dataOf returns a client of a node's Data service.
func (b *Broker) dataOf(ctx context.Context, node string) (pb.DataClient, error) {
	if node == b.control.Node {
		if !wait.IsClosed(b.ready) { // a node can lead raft before it has opened its shards
			return nil, errors.New("this broker is starting")
		}
		return b.Data(), nil
	}
	conn, err := b.conns.To(ctx, node, b.grpcAddressOf(node))
	return pb.NewDataClient(conn), err
}
