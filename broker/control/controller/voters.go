package controller

import (
	"context"
	"fmt"
	"time"

	"shardstream/internal/wait"
	"shardstream/metadata"
	"shardstream/placement"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/raftfsm"
	"shardstream/stream"
)

const (
	// voterPatience is how long a node must be alive to get a vote, and a voter
	// silent to lose its vote.
	voterPatience = 30 * time.Second
	// voterSwapPatience replaces voterPatience for a node that should get a vote soon: the
	// number of voters is even, a voter is being drained or was removed, or the node's
	// previous disk still has a vote.
	voterSwapPatience = 2 * time.Second
	// voterPause is the shortest time between two changes of the voters.
	voterPause = time.Second
	// voterTimeout limits one change of the voters.
	voterTimeout = 10 * time.Second
)

// voterKeeper remembers how long each node has been alive or silent. Package placement uses these
// times to decide which nodes should vote.
type voterKeeper map[string]aliveSince

type aliveSince struct {
	alive bool
	at    time.Time
}

// observe records which nodes are alive now.
func (k voterKeeper) observe(now time.Time, alive map[string]bool) {
	for node, is := range alive {
		if old, known := k[node]; !known || old.alive != is {
			k[node] = aliveSince{is, now}
		}
	}
	for node := range k {
		if _, known := alive[node]; !known {
			delete(k, node)
		}
	}
}

// has reports whether a node has been alive, or silent, for at least as long as patience.
func (k voterKeeper) has(node string, alive bool, now time.Time, patience time.Duration) bool {
	s, known := k[node]
	return known && s.alive == alive && now.Sub(s.at) >= patience
}

// members returns raft's servers, as package placement needs them. self is the raft leader.
//
// A node whose disk was replaced has two servers for a while (I18). The metadata has the disk that
// the node registered last. A server with another disk belongs to the previous disk, or to a new
// disk that has joined and not registered yet. If the node is alive, it runs on its registered
// disk, so the other server belongs to the previous disk.
func (k voterKeeper) members(now time.Time, self string, broker func(node string) *pb.Broker, servers []raftfsm.Server) []placement.Member {
	registered := func(s raftfsm.Server) bool {
		b := broker(s.NodeID)
		return b != nil && s.ID == raftfsm.ServerID(b.NodeId, b.DiskId)
	}
	voters := 0
	hurry := false                    // a voter is leaving the cluster
	replaced := make(map[string]bool) // nodes whose previous disk still has a vote
	for _, s := range servers {
		if s.Voter {
			b := broker(s.NodeID)
			voters++
			hurry = hurry || b.GetDraining() || b.GetState() == pb.BrokerState_BROKER_STATE_GONE
			if b != nil && !registered(s) {
				replaced[s.NodeID] = true
			}
		}
	}
	var members []placement.Member
	for _, s := range servers {
		b := broker(s.NodeID)
		gone := b.GetState() == pb.BrokerState_BROKER_STATE_GONE
		patience := voterPatience
		if hurry || voters%2 == 0 || replaced[s.NodeID] {
			patience = voterSwapPatience
		}
		m := placement.Member{ID: s.ID, Node: stream.NodeID(s.NodeID), Zone: b.GetZone(), Voter: s.Voter}
		switch {
		case registered(s):
			m.Leader = s.NodeID == self
			m.Draining, m.Removed = b.Draining, gone
			m.Alive = k.has(s.NodeID, true, now, 0)
			m.Well = k.has(s.NodeID, true, now, patience)
			m.Dead = k.has(s.NodeID, false, now, voterPatience)
		case b == nil:
			m.Dead = k.has(s.NodeID, false, now, voterPatience)
		default: // the node has registered another disk
			m.Dead = true
			m.Removed = (gone && s.Voter) || k.has(s.NodeID, true, now, voterSwapPatience)
		}
		if registered(s) || s.Voter || m.Removed {
			members = append(members, m)
		}
	}
	return members
}

// observeVoters tells the voterKeeper which nodes are alive. Nodes that have joined but not
// registered yet don't count as alive.
func (c *controller) observeVoters(now time.Time, state *metadata.State, servers []raftfsm.Server) {
	alive := make(map[string]bool)
	for _, s := range servers {
		alive[s.NodeID] = false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, b := range state.Brokers() {
		up := b.State == pb.BrokerState_BROKER_STATE_LIVE || b.State == pb.BrokerState_BROKER_STATE_DRAINING
		alive[b.NodeId] = up && (b.NodeId == c.control.Node || c.detector.heard(b.NodeId, b.Incarnation, now))
	}
	c.voters.observe(now, alive)
}

func (c *controller) nextVoters(now time.Time, state *metadata.State) placement.VoterChange {
	servers := c.servers.Servers()
	c.mu.Lock()
	defer c.mu.Unlock()
	return placement.Voters(c.voters.members(now, c.control.Node, state.Broker, servers))
}

// keepVoters starts the next change of the voters, if one is due and none is running.
func (c *controller) keepVoters(ctx context.Context, now time.Time, state *metadata.State) {
	if c.servers == nil {
		return
	}
	c.observeVoters(now, state, c.servers.Servers())
	if c.voting != nil {
		return
	}
	change := c.nextVoters(now, state)
	waits := change.Waits
	if old := c.votersWait.Swap(&waits); waits != "" && (old == nil || *old != waits) {
		c.cfg.Logger.Info("a change of the metadata's voters waits", "reason", waits)
	}
	if change.Waits = ""; change == (placement.VoterChange{}) {
		return
	}
	done := make(chan struct{})
	c.voting = done
	c.tasks.Go(func() {
		defer close(done)
		c.changeVoters(ctx)
		_ = wait.For(ctx, voterPause)
	})
}

// changeVoters makes the next change of the voters. It chooses the change again, because only the
// lock ensures that no broker is removed meanwhile.
func (c *controller) changeVoters(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, voterTimeout)
	defer cancel()
	if c.lockVoters(ctx) != nil {
		return
	}
	defer c.unlockVoters()
	change := c.nextVoters(time.Now(), c.control.Meta.State())
	var err error
	var server, action string
	switch {
	case change.Promote != "":
		server, action = change.Promote, "promote"
		for _, s := range c.servers.Servers() {
			if s.ID == server {
				err = c.servers.AddServer(ctx, s.ID, s.Addr, true)
			}
		}
	case change.Demote != "":
		server, action = change.Demote, "demote"
		err = c.servers.DemoteServer(ctx, server)
	case change.Remove != "":
		server, action = change.Remove, "remove"
		err = c.servers.RemoveServer(ctx, server)
	case change.Transfer:
		server, action = c.control.Node, "hand over the raft leadership"
		err = c.servers.TransferLeadership(ctx)
	default:
		return
	}
	switch {
	case err == nil:
		c.cfg.Logger.Info("changed the metadata's voters", "action", action, "server", server)
	case ctx.Err() == nil:
		c.cfg.Logger.Warn("could not change the metadata's voters yet; the controller tries again", "action", action, "server", server, "error", err)
	}
}

// lockVoters waits until no other change of the voters runs and no broker is being removed,
// and prevents both until unlockVoters.
func (c *controller) lockVoters(ctx context.Context) error {
	select {
	case c.votersLock <- struct{}{}:
		return nil
	case <-ctx.Done():
		return stream.Errorf(stream.Unavailable, "broker.voters", "another change of the voters is under way: %w", context.Cause(ctx))
	}
}

func (c *controller) unlockVoters() { <-c.votersLock }

// remove removes a broker from the cluster. It refuses while the metadata needs the
// broker's vote, because the operator may delete the broker's disk right after the
// removal.
func (c *controller) remove(ctx context.Context, cmd *pb.Command) (*pb.CommandResult, error) {
	if c.servers == nil {
		return c.control.Meta.Propose(ctx, cmd)
	}
	if err := c.lockVoters(ctx); err != nil {
		return nil, err
	}
	defer c.unlockVoters()
	node, state, servers := cmd.GetRemoveBroker().NodeId, c.control.Meta.State(), c.servers.Servers()
	b := state.Broker(node)
	// Only raft knows the servers of previous disks, and of a broker that joined but never
	// registered. If a previous disk still has a vote, changeVoters removes its server.
	var unregistered []string
	for _, s := range servers {
		if s.NodeID != node {
			continue
		}
		isPreviousDisk := b != nil && s.ID != raftfsm.ServerID(node, b.DiskId)
		if b == nil || (isPreviousDisk && !s.Voter) {
			unregistered = append(unregistered, s.ID)
		}
	}
	_, result := state.Apply(state.Index()+1, cmd) // a dry run
	onlyRaftKnowsNode := b == nil && len(unregistered) > 0
	if result.Error != pb.ErrorKind_ERROR_KIND_NONE && !onlyRaftKnowsNode {
		return result, nil // a newer state could accept a proposal without the check below
	}
	c.mu.Lock()
	waits := placement.RemovalWaits(c.voters.members(time.Now(), c.control.Node, state.Broker, servers), stream.NodeID(node))
	c.mu.Unlock()
	if waits != "" {
		return &pb.CommandResult{Error: pb.ErrorKind(stream.Unavailable), Detail: fmt.Sprintf("the metadata still needs the vote of broker %q; waiting for %s", node, waits)}, nil
	}
	for _, id := range unregistered {
		if err := c.servers.RemoveServer(ctx, id); err != nil {
			return nil, err
		}
	}
	if b == nil {
		return &pb.CommandResult{Index: state.Index()}, nil
	}
	return c.control.Meta.Propose(ctx, cmd)
}

// countVoters returns the number of raft's voters, 0 if this node runs alone.
func (c *controller) countVoters() (n int) {
	if c.servers == nil {
		return 0
	}
	for _, s := range c.servers.Servers() {
		if s.Voter {
			n++
		}
	}
	return n
}

// inRaft returns the nodes that have a raft server.
func (c *controller) inRaft() map[string]bool {
	nodes := make(map[string]bool)
	if c.servers == nil {
		return nodes
	}
	for _, s := range c.servers.Servers() {
		nodes[s.NodeID] = true
	}
	return nodes
}
