// Package overview measures the cluster's health, the streams' sizes, the tenants' usage and the consumers' lag for the
// console. All viewers share the results, so the results ignore rights. Nothing runs while nobody asks.
//
// The pause after a survey of the whole cluster grows with the cluster's size. It does not grow with
// the survey's duration, because a paused broker makes a survey slow just when viewers need news.
//
// Here, a pause is the time for which a cached result is reused before the next caller causes a new measurement.
package overview

import (
	"context"
	"time"

	"shardstream/admin/health"
	"shardstream/admin/lag"
	"shardstream/internal/memo"
	"shardstream/internal/usage"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

const (
	minPause = 500 * time.Millisecond
	// A broker that takes longer than answerTimeout counts as silent. A fenced broker gets less time,
	// because it probably is silent.
	answerTimeout, fencedTimeout = 2 * time.Second, 300 * time.Millisecond
)

// Config connects a Survey to a gateway's metadata and connections.
type Config struct {
	Meta func() *metadata.View
	Node func(nodeID, address string) (pb.ClusterClient, error)
	Data func(m *metadata.View, nodeID string) (pb.DataClient, error)
	// LagTotals becomes lag.Cluster.Exported.
	LagTotals func(context.Context) *pb.LagTotals
	Usage     func(context.Context) (usage.Report, error)
}

// Survey is safe for concurrent use.
type Survey struct {
	cfg Config

	cluster   memo.Cache[struct{}, *Cluster]
	consumers memo.Cache[struct{}, *Consumers]
	details   memo.Cache[selection, *Consumers]
	sizes     memo.Cache[string, *Sizes] // by the cluster's id, because the ids of streams repeat in another cluster
	oneSize   memo.Cache[streamKey, *Sizes]
	usage     memo.Cache[string, usageResult] // by the cluster's id
	tables    memo.Cache[struct{}, leaseTables]

	scans chan struct{} // a semaphore that enforces scansAtOnce
}

func New(cfg Config) *Survey { return &Survey{cfg: cfg, scans: make(chan struct{}, scansAtOnce)} }

// pauseAfter returns 150 times the duration of a measurement that began at began, within the bounds least and most. Measuring
// then takes less than 1 % of the time.
func pauseAfter(began time.Time, least, most time.Duration) time.Duration {
	return min(max(150*time.Since(began), least), most)
}

// LagCluster returns the cluster for calls of package lag whose results are not shared.
func (s *Survey) LagCluster(m *metadata.View) lag.Cluster {
	return lag.Cluster{Meta: m, Data: func(_ context.Context, node string) (pb.DataClient, error) { return s.cfg.Data(m, node) }}
}

func (s *Survey) askNodes(ctx context.Context, m *metadata.View, request *pb.NodeStatusRequest) *health.View {
	v := &health.View{Meta: m}
	v.AskNodesWith(func(b *pb.Broker) (*pb.NodeStatusResponse, string) {
		timeout := answerTimeout
		if b.State == pb.BrokerState_BROKER_STATE_FENCED {
			timeout = fencedTimeout
		}
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		client, err := s.cfg.Node(b.NodeId, b.GrpcAddress)
		if err != nil {
			return nil, err.Error()
		}
		answer, err := client.NodeStatus(ctx, request)
		if err != nil {
			return nil, lag.ReasonOf(err)
		}
		return answer, ""
	})
	return v
}
