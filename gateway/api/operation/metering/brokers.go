package metering

import (
	"context"
	"errors"
	"fmt"
	"time"

	"shardstream/gateway/cluster/leaders"
	"shardstream/internal/parallel"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

const callTimeout = 2 * time.Second

// callBrokers calls those of the brokers that can lead shards, all at once, and returns their errors.
func callBrokers(
	ctx context.Context, l *leaders.Client, m *metadata.View, brokers []*pb.Broker,
	call func(ctx context.Context, node string, data pb.DataClient) error,
) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	errs := make([]error, len(brokers))
	parallel.Each(brokers, len(brokers), func(i int, b *pb.Broker) {
		if b.State == pb.BrokerState_BROKER_STATE_FENCED || b.State == pb.BrokerState_BROKER_STATE_GONE {
			return
		}
		data, err := l.Broker(m, b.NodeId)
		if err == nil {
			err = call(ctx, b.NodeId, data)
		}
		if err != nil {
			errs[i] = fmt.Errorf("broker %s: %w", b.NodeId, err)
		}
	})
	return errors.Join(errs...)
}
