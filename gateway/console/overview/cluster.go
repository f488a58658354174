package overview

import (
	"cmp"
	"context"
	"slices"
	"time"

	"shardstream/admin/health"
	pb "shardstream/proto/shardstream/v1"
)

// pausePerShard keeps the surveys of the cluster below 1 % of a core.
const pausePerShard = time.Millisecond

// Cluster is the state of the cluster at one time.
type Cluster struct {
	health.Status
	Moves []Move    `json:"moves"`
	At    time.Time `json:"-"`

	view *health.View
}

// Move is a drain, a rebalance, or the catch-up of a node.
type Move struct {
	Kind string `json:"kind"` // "drain", "rebalance" or "catch-up"
	Node string `json:"node,omitempty"`
	health.Movement

	rate health.MoveRate
}

// Cluster returns the cluster's recent state. It needs neither a majority nor any broker, and fails
// only if ctx ends.
func (s *Survey) Cluster(ctx context.Context) (*Cluster, error) {
	return s.cluster.Get(ctx, struct{}{}, func(ctx context.Context, previous *Cluster) (*Cluster, time.Duration) {
		c := s.examine(ctx, cmp.Or(previous, &Cluster{}))
		return c, max(minPause, time.Duration(c.Shards.Total)*pausePerShard)
	})
}

func (s *Survey) examine(ctx context.Context, previous *Cluster) *Cluster {
	m := s.cfg.Meta()
	// The estimates of drains and rebalances need the size of every shard.
	moving := m.Cluster.GetRebalancingSinceMs() != 0 || slices.ContainsFunc(m.Brokers, isDraining)
	v := s.askNodes(ctx, m, &pb.NodeStatusRequest{Replicas: true, OnlyTroubled: !moving, Lag: true})
	c := &Cluster{Status: health.StatusOf(v, health.Examine(v)), Moves: []Move{}, At: time.Now(), view: v}
	for _, b := range m.Brokers {
		if isDraining(b) {
			c.addMove(previous, Move{Kind: "drain", Node: b.NodeId, Movement: health.Drain(v, b.NodeId)})
		}
	}
	c.addMove(previous, Move{Kind: "rebalance", Movement: health.Rebalance(v)})
	for _, behind := range c.CatchUp {
		left := health.Movement{Replicas: behind.Replicas, UnderWay: behind.Replicas, Bytes: behind.Remaining, Blocked: []string{}}
		c.addMove(previous, Move{Kind: "catch-up", Node: behind.Node, Movement: left})
	}
	return c
}

// MayHaveCertificates reports whether a broker has certificates, or no broker has answered.
func (s *Survey) MayHaveCertificates(ctx context.Context) bool {
	answered := false
	for _, n := range s.askNodes(ctx, s.cfg.Meta(), &pb.NodeStatusRequest{}).Nodes {
		if n.Status.GetTlsMode() != "" {
			return true
		}
		answered = answered || n.Status != nil
	}
	return !answered
}

func isDraining(b *pb.Broker) bool { return b.Draining && b.State != pb.BrokerState_BROKER_STATE_GONE }

// addMove adds a move unless it is done, and estimates its time from its progress in previous surveys.
func (c *Cluster) addMove(previous *Cluster, move Move) {
	if move.Done {
		return
	}
	for _, old := range previous.Moves {
		if old.Kind == move.Kind && old.Node == move.Node {
			move.rate = old.rate
		}
	}
	move.Seconds = move.rate.SecondsLeft(c.At, move.Bytes)
	c.Moves = append(c.Moves, move)
}
