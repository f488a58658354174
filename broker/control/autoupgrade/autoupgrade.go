// Package autoupgrade raises the cluster's feature level to the highest one that all brokers and all connected gateways
// support, unless an operator holds the upgrade.
package autoupgrade

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"shardstream/broker/membership/link"
	"shardstream/internal/parallel"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

const (
	// A survey asks all brokers which level they and their gateways support. The level rises only after this many surveys in a
	// row. When a broker restarts, its gateways briefly watch no broker, and a survey misses them. The surveys together take
	// several times as long as a gateway needs to find a broker again.
	surveys     = 12
	surveyPause = 250 * time.Millisecond

	retryPause    = time.Second
	timeout       = 2 * time.Second
	brokersAtOnce = 16
)

// A Finisher runs on each broker that has started in a cluster with a lower level, and has no hold.
type Finisher struct {
	Control *link.Control
	Status  func(ctx context.Context, node string) (*pb.NodeStatusResponse, error)
	Logger  *slog.Logger
}

// Run calls Try while the node is the raft leader, until the upgrade is finished or ctx ends.
func (f *Finisher) Run(ctx context.Context) {
	for !f.Control.Meta.State().AllHave(metadata.FeatureLevel) && wait.For(ctx, retryPause) == nil {
		if f.Control.Meta.IsLeader() {
			f.Try(ctx)
		}
	}
}

// Try raises the level if it can. It returns as soon as it finds an obstacle.
func (f *Finisher) Try(ctx context.Context) {
	level := uint32(metadata.FeatureLevel)
	for i := range surveys {
		if i > 0 && wait.For(ctx, surveyPause) != nil {
			return
		}
		level = min(level, f.survey(ctx))
		if f.Control.Meta.State().AllHave(level) {
			return
		}
	}
	ctx, cancel := context.WithTimeout(ctx, timeout) // a later proposal could meet a broker that was rolled back
	defer cancel()
	result, err := f.Control.Propose(ctx, &pb.Command{Op: &pb.Command_FinishUpgrade{FinishUpgrade: &pb.FinishUpgrade{Level: level}}})
	if err == nil {
		_, err = f.Control.Await(ctx, result.Index)
	}
	if err != nil {
		f.Logger.Warn("can't raise the metadata level yet; the raft leader tries again", "metadata_level", level, "error", err)
		return
	}
	f.Logger.Info("raised the metadata level, because all brokers and connected gateways support it", "metadata_level", level)
}

// survey returns the highest level to which the cluster may rise now, or 0.
func (f *Finisher) survey(ctx context.Context) uint32 {
	level := uint32(metadata.FeatureLevel)
	for _, status := range f.statuses(ctx) {
		if !status.GetFinishesUpgrade() {
			return 0
		}
		level = min(level, status.FeatureLevel)
		for _, w := range status.GatewayWatches {
			level = min(level, w.FeatureLevel)
		}
	}
	return level
}

// IsLastHolder reports whether node is a running broker that holds the upgrade, while all other brokers would finish it. Its
// removal would then raise the level. The function asks the brokers, because the metadata has the same level for all of them.
func (f *Finisher) IsLastHolder(ctx context.Context, node string) bool {
	state := f.Control.Meta.State()
	if state.AllHave(metadata.FeatureLevel) {
		return false
	}
	statuses := f.statuses(ctx)
	for other, status := range statuses {
		if status.GetFinishesUpgrade() == (other == node) {
			return false
		}
	}
	return statuses[node].GetFeatureLevel() > state.Broker(node).GetFeatureLevel()
}

// statuses asks each broker of the cluster. A status is nil unless the registered process has responded.
func (f *Finisher) statuses(ctx context.Context) map[string]*pb.NodeStatusResponse {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	isGone := func(b *pb.Broker) bool { return b.State == pb.BrokerState_BROKER_STATE_GONE }
	brokers := slices.DeleteFunc(slices.Clone(f.Control.Meta.State().Brokers()), isGone)
	responses := make([]*pb.NodeStatusResponse, len(brokers))
	parallel.Each(brokers, brokersAtOnce, func(i int, b *pb.Broker) {
		if status, err := f.Status(ctx, b.NodeId); err == nil && status.NodeId == b.NodeId && status.Incarnation == b.Incarnation {
			responses[i] = status
		}
	})
	byNode := make(map[string]*pb.NodeStatusResponse)
	for i, b := range brokers {
		byNode[b.NodeId] = responses[i]
	}
	return byNode
}
