package metering

import (
	"context"
	"fmt"
	"time"

	"shardstream/gateway/cluster/leaders"
	"shardstream/internal/parallel"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

const callTimeout = 2 * time.Second

// callBrokers calls the brokers that can lead shards, all at once. It returns their responses by node id, and their errors.
func callBrokers[Response any](
	ctx context.Context, l *leaders.Client, m *metadata.View, call func(ctx context.Context, node string, data pb.DataClient) (Response, error),
) (map[string]Response, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return parallel.ByKey(Serving(m), func(node string) (response Response, _ error) {
		data, err := l.Broker(m, node)
		if err == nil {
			response, err = call(ctx, node, data)
		}
		if err != nil {
			err = fmt.Errorf("broker %s: %w", node, err)
		}
		return response, err
	})
}

// Serving returns the node ids of the brokers that can lead shards.
func Serving(m *metadata.View) (nodes []string) {
	for _, b := range m.Brokers {
		if b.State != pb.BrokerState_BROKER_STATE_FENCED && b.State != pb.BrokerState_BROKER_STATE_GONE {
			nodes = append(nodes, b.NodeId)
		}
	}
	return nodes
}
