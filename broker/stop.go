package broker

import (
	"context"
	"errors"
	"slices"
	"time"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// Close hands over the node's leaderships and stops the node. ctx limits the wait for other nodes,
// for running calls and for the final checkpoint.
func (b *Broker) Close(ctx context.Context) error {
	b.handOver(ctx)
	err := errors.Join(b.dir.Check(), b.stopParts(ctx))
	if err != nil || b.hasFailed.Load() || b.cfg.Ephemeral || ctx.Err() != nil {
		return errors.Join(err, b.dir.Close())
	}
	return b.checkpointAndUnlock(ctx)
}

// checkpointAndUnlock spares the next start the journal replay. All records are already durable, so a failed checkpoint
// does not fail the shutdown. If ctx ends first, the data directory stays locked until the checkpoint or the process ends.
func (b *Broker) checkpointAndUnlock(ctx context.Context) error {
	unlocked := make(chan error, 1)
	go func() { // outlives Close on a slow or hung disk
		err := b.dir.Check() // the directory's watcher has stopped (I28)
		if err == nil {
			err = b.records.FinalCheckpoint(ctx)
		}
		if err != nil && ctx.Err() == nil {
			b.logger.Warn("can't checkpoint the journal; the next start will replay it", "error", err)
		}
		unlocked <- b.dir.Close()
	}()
	select {
	case err := <-unlocked:
		return err
	case <-ctx.Done():
		b.logger.Warn("the journal checkpoint did not finish within --shutdown-timeout; the next start will replay the journal")
		return nil
	}
}

// drainTimeout is how long a stop waits for running calls.
const drainTimeout = 3 * time.Second

const (
	// handOverPatience is how long a node that is stopping waits for the raft leader to answer.
	handOverPatience = 2 * time.Second
	handOverLook     = 25 * time.Millisecond
)

// handOver waits until other nodes have taken over this node's shards, and then transfers the raft
// leadership. It stops waiting if the raft leader is silent, the node fails, or ctx ends.
func (b *Broker) handOver(ctx context.Context) {
	if b.session == nil {
		return
	}
	b.stopping.Store(true)
	ticker := time.NewTicker(handOverLook)
	defer ticker.Stop()
	var judged *metadata.State // the last state checked; each check scans all shards
	for {
		state, changed := b.meta.Watch()
		leaderIsUnresponsive := b.session.SinceResponse() > handOverPatience
		if leaderIsUnresponsive || (state != judged && !b.stillNeeded(state)) {
			break
		}
		judged = state
		select {
		case <-changed:
			continue
		case <-ticker.C:
			continue
		case <-ctx.Done():
			b.logger.Warn("stopping although this node still leads shards, or shards need it; their writes wait until other nodes take over")
		case err := <-b.failed:
			b.fail(err) // put the error back for the caller of Failed
		}
		break
	}
	if b.meta.IsLeader() {
		if err := b.meta.TransferLeadership(ctx); err != nil && len(b.meta.Servers()) > 1 {
			b.logger.Info("the raft leadership was not handed over", "error", err)
		}
	}
}

// stillNeeded reports whether the node must wait for others to take over its work.
func (b *Broker) stillNeeded(state *metadata.State) bool {
	if !slices.ContainsFunc(state.Brokers(), func(o *pb.Broker) bool {
		return o.NodeId != string(b.identity.NodeID) && o.State == pb.BrokerState_BROKER_STATE_LIVE
	}) {
		return false
	}
	if self := state.Broker(string(b.identity.NodeID)); self.GetState() == pb.BrokerState_BROKER_STATE_LIVE {
		return true // the controller does not know yet that this node is stopping
	}
	return needed(state, b.identity.NodeID)
}

// needed reports whether the node leads a shard, or is a member that a shard can't do without yet.
func needed(state *metadata.State, node stream.NodeID) bool {
	for _, s := range state.Streams() {
		for _, shard := range state.Shards(s.Id) {
			mine := metadata.ReplicaOn(shard, node)
			if mine == nil {
				continue
			}
			isMember := slices.Contains(shard.InSync, mine.Id)
			if shard.Leader == mine.Id || (isMember && willRelease(state, shard)) {
				return true
			}
		}
	}
	return false
}

// willRelease reports whether a stopping member of a shard's in-sync set must wait until the shard's leader has removed it from
// that set. There are two reasons. With a spare (--acknowledge two), the other members may lack committed records that this
// member has. And at the minimum of in-sync replicas, puts need this member until another replica has caught up, which is worth a
// wait only if a live node has such a replica.
func willRelease(state *metadata.State, shard *pb.Shard) bool {
	if shard.Spare > 0 && shard.Leader != 0 {
		return true
	}
	return !metadata.AboveMinInSync(shard) && couldJoin(state, shard)
}

// couldJoin reports whether a live node has a replica that is not in sync.
func couldJoin(state *metadata.State, shard *pb.Shard) bool {
	return slices.ContainsFunc(shard.Replicas, func(r *pb.Replica) bool {
		return !slices.Contains(shard.InSync, r.Id) && state.Broker(r.NodeId).GetState() == pb.BrokerState_BROKER_STATE_LIVE
	})
}

// shutDown stops the node without a handover or a checkpoint. It cleans up after a failed Open.
func (b *Broker) shutDown(ctx context.Context) error {
	err := b.stopParts(ctx)
	if b.dir == nil {
		return err
	}
	return errors.Join(err, b.dir.Close())
}

// stopParts stops all parts that have started. The data directory stays locked.
func (b *Broker) stopParts(ctx context.Context) error {
	close(b.stopped)
	b.stop() // also ends the streams from other brokers, for which GracefulStop waits
	left := make(chan struct{})
	go func() {
		defer close(left)
		b.leaveGossip(ctx)
	}()
	b.drainCalls(ctx)
	b.running.Wait()
	if b.host != nil {
		b.host.Wait()
	}
	b.conns.Close()
	return b.release(left)
}

// drainCalls refuses new gRPC calls, and gives the running ones drainTimeout to finish.
func (b *Broker) drainCalls(ctx context.Context) {
	if b.grpc == nil {
		return
	}
	// A connection to a vanished peer would block GracefulStop.
	ctx, cancel := context.WithTimeout(ctx, drainTimeout)
	defer cancel()
	defer context.AfterFunc(ctx, b.grpc.Stop)()
	b.grpc.GracefulStop()
}

// leaveGossip tells the other nodes that this node stops on purpose, which takes more than half a
// second.
func (b *Broker) leaveGossip(ctx context.Context) {
	if b.group == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if err := b.group.Leave(ctx); err != nil {
		b.logger.Debug("gossip was not told that this node leaves", "error", err)
	}
}

// release closes the stores and gossip. It keeps gossip open until left is closed.
func (b *Broker) release(left <-chan struct{}) error {
	var errs []error
	if b.meta != nil {
		errs = append(errs, b.meta.Close())
	}
	<-left
	if b.group != nil {
		errs = append(errs, b.group.Close())
	}
	if b.records != nil {
		errs = append(errs, b.records.Close())
	}
	return errors.Join(errs...)
}
