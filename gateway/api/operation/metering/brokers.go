package metering

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"shardstream/gateway/cluster/leaders"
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
	var wg sync.WaitGroup
	for i, b := range brokers {
		if b.State == pb.BrokerState_BROKER_STATE_FENCED || b.State == pb.BrokerState_BROKER_STATE_GONE {
			continue
		}
		wg.Go(func() {
			data, err := l.Broker(m, b.NodeId)
			if err == nil {
				err = call(ctx, b.NodeId, data)
			}
			if err != nil {
				errs[i] = fmt.Errorf("broker %s: %w", b.NodeId, err)
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}
