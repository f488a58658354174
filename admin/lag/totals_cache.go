package lag

import (
	"cmp"
	"context"
	"time"

	"shardstream/internal/memo"
	"shardstream/internal/parallel"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

const (
	totalsLife    = minPause / 2
	totalsTimeout = time.Second // a status without the totals is better than a late one
	brokersAtOnce = 32
)

// TotalsCache lets all measurements of a gateway share one request for the exporter's totals.
type TotalsCache struct {
	Meta func() *metadata.View
	Node func(nodeID, address string) (pb.ClusterClient, error)

	cache memo.Cache[struct{}, *pb.LagTotals]
}

// Get implements Cluster.Exported.
func (t *TotalsCache) Get(ctx context.Context) *pb.LagTotals {
	totals, _ := t.cache.Get(ctx, struct{}{}, t.ask) // it fails only if ctx ends
	return totals
}

// ask asks all brokers, because a gateway does not know the Raft leader.
func (t *TotalsCache) ask(ctx context.Context, _ *pb.LagTotals) (_ *pb.LagTotals, life time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, totalsTimeout)
	defer cancel()
	brokers := t.Meta().Brokers
	found := make([]*pb.LagTotals, len(brokers))
	parallel.Each(brokers, brokersAtOnce, func(i int, b *pb.Broker) {
		if b.State == pb.BrokerState_BROKER_STATE_GONE {
			return
		}
		client, err := t.Node(b.NodeId, b.GrpcAddress)
		if err != nil {
			return
		}
		status, _ := client.NodeStatus(ctx, &pb.NodeStatusRequest{Lag: true}) // another broker may lead
		found[i] = status.GetLag()
		if found[i] != nil {
			cancel()
		}
	})
	return cmp.Or(found...), totalsLife
}
