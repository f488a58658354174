package controller

import (
	"context"
	"slices"
	"time"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/raftfsm"
)

const (
	// resignDelay is how long a slow node keeps the Raft leadership. It moves its shard leaders first, which an election would delay.
	resignDelay = 3 * time.Second
	// resignRetry is the pause after a failed transfer. It is long, because Raft accepts no commands during an attempt.
	resignRetry = time.Minute
)

// resignIfSlow starts to transfer the Raft leadership if this node is slow, and another voter is healthy.
func (c *controller) resignIfSlow(ctx context.Context, now time.Time, state *metadata.State) {
	c.mu.Lock()
	isSlow := c.detector.healthOf(c.control.Node).Slow
	c.mu.Unlock()
	if !isSlow {
		c.resignAt = now.Add(resignDelay)
	}
	if now.Before(c.resignAt) || c.servers == nil || c.voting != nil {
		return
	}
	servers := c.servers.Servers()
	i := slices.IndexFunc(servers, func(s raftfsm.Server) bool { return c.canLeadRaft(now, state, s) })
	if i < 0 {
		return
	}
	done := make(chan struct{})
	c.voting, c.resignAt = done, now.Add(resignRetry)
	c.cfg.Logger.Info("transferring the Raft leadership, because this node is slow", "to", servers[i].NodeID)
	c.tasks.Go(func() {
		defer close(done)
		transfer, cancel := context.WithTimeout(ctx, voterTimeout)
		defer cancel()
		if err := c.servers.TransferLeadershipTo(transfer, servers[i]); err != nil && ctx.Err() == nil {
			c.cfg.Logger.Warn("could not transfer the Raft leadership yet; the controller tries again", "error", err)
		}
	})
}

// canLeadRaft reports whether a server is a voter on another broker that is healthy and stays up.
func (c *controller) canLeadRaft(now time.Time, state *metadata.State, s raftfsm.Server) bool {
	b := state.Broker(s.NodeID)
	if !s.Voter || s.NodeID == c.control.Node || s.ID != raftfsm.ServerID(s.NodeID, b.GetDiskId()) || b.GetMaintenance() {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	h := c.detector.healthOf(s.NodeID)
	isLive := b.GetState() == pb.BrokerState_BROKER_STATE_LIVE && c.detector.heard(s.NodeID, b.Incarnation, now)
	return isLive && !h.Slow && !h.Stalled && !h.Full && !h.Stopping
}
