package broker

import (
	"context"
	"fmt"
	"slices"
	"time"

	"shardstream/broker/membership/member"
	"shardstream/internal/parallel"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/raftfsm"
)

// A broker serves only at metadata.MinLevel or above. If it finds a lower level, and no older broker runs, the
// Raft leader raises the level before it registers. Until then only Raft runs. No rollback is possible afterwards.

const (
	peerLevelTimeout = 2 * time.Second
	raisePause       = 250 * time.Millisecond
	peersAtOnce      = 16
)

// checkStoredLevel refuses to start on metadata whose level this node must not raise. It runs before the stores
// open, so the previous release finds its files as it left them.
func (b *Broker) checkStoredLevel(ctx context.Context) error {
	mark, _ := loadIncarnation(b.cfg.DataDir) // later steps handle all errors of these files
	if mark.Level >= metadata.MinLevel {
		return nil
	}
	state, err := raftfsm.Peek(b.raftDir())
	if err != nil {
		return nil // a new node has no raft/, and raiseToMinLevel checks again
	}
	return b.checkMayRaise(ctx, state)
}

// raiseToMinLevel returns once the cluster has metadata.MinLevel.
func (b *Broker) raiseToMinLevel(ctx context.Context) error {
	for {
		state, err := b.control.Newest(ctx)
		if lacksLeader(ctx, b.logger, err) {
			continue
		}
		if err != nil || state.AllHave(metadata.MinLevel) {
			return err
		}
		if err := b.checkMayRaise(ctx, state); err != nil {
			return err
		}
		// Only the leader proposes, because a leader of an older release would pass the command to brokers that stop at it.
		finish := &pb.Command{Op: &pb.Command_FinishUpgrade{FinishUpgrade: &pb.FinishUpgrade{Level: metadata.MinLevel}}}
		if _, err := b.controller.Propose(ctx, finish); err == nil {
			b.logger.Warn("raised the metadata level, so older releases can't run this cluster any more",
				"from", metadata.LevelOf(state.Brokers()), "metadata_level", metadata.MinLevel)
		} else if err := wait.For(ctx, raisePause); err != nil {
			return err
		}
	}
}

// checkMayRaise returns an error if the cluster is below metadata.MinLevel, and a running broker or this node's hold keeps it
// there.
//
// This node's metadata may be stale, so it asks each peer for the level that the peer serves. If one has MinLevel, the level has
// already risen. A peer that serves a lower level must run an older release, because this release does not serve below MinLevel.
func (b *Broker) checkMayRaise(ctx context.Context, state *metadata.State) error {
	tooOld := metadata.CheckMinLevel(state.Brokers())
	if tooOld == nil {
		return nil
	}
	peers := state.Brokers()
	levels := make([]uint32, len(peers))
	parallel.Each(peers, peersAtOnce, func(i int, peer *pb.Broker) {
		if peer.NodeId != string(b.identity.NodeID) && peer.State != pb.BrokerState_BROKER_STATE_GONE {
			levels[i] = b.levelServedBy(ctx, peer, state.Cluster().GetId())
		}
	})
	if slices.Max(levels) >= metadata.MinLevel {
		return nil // the level has risen while this node was down
	}
	for i, peer := range peers {
		if levels[i] > 0 || b.gossipsAsOlder(peer) {
			return fmt.Errorf("broker %s runs an older release: %w", peer.NodeId, tooOld)
		}
	}
	if b.cfg.HoldUpgrade {
		return fmt.Errorf("can't hold the upgrade: %w", tooOld)
	}
	return nil
}

// gossipsAsOlder reports whether gossip shows a peer with an older release. Such a peer can't serve until the
// Raft leader does, so a leader that only called its peers would raise the level and lock them out.
func (b *Broker) gossipsAsOlder(peer *pb.Broker) bool {
	if b.group == nil || peer.State == pb.BrokerState_BROKER_STATE_GONE {
		return false
	}
	return slices.ContainsFunc(b.group.Members(), func(m member.Member) bool {
		return string(m.NodeID) == peer.NodeId && m.State == member.Alive && m.Level < metadata.FeatureLevel
	})
}

// levelServedBy returns the level of a peer's metadata, or 0 if the peer does not serve the cluster.
func (b *Broker) levelServedBy(ctx context.Context, peer *pb.Broker, clusterID string) uint32 {
	ctx, cancel := context.WithTimeout(ctx, peerLevelTimeout)
	defer cancel()
	conn, err := b.conns.Open(peer.NodeId, peer.GrpcAddress)
	if err != nil {
		return 0
	}
	defer conn.Close()
	watch, err := pb.NewClusterClient(conn).WatchMetadata(ctx, &pb.WatchMetadataRequest{WithDeleted: true})
	if err != nil {
		return 0
	}
	first, err := watch.Recv()
	if err != nil || first.Cluster.GetId() != clusterID {
		return 0
	}
	return metadata.LevelOf(first.Brokers)
}
