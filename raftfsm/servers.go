package raftfsm

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"shardstream/stream"
)

// Server is a member of raft's cluster: a node with one disk.
type Server struct {
	ID     string // see ServerID
	NodeID string
	Addr   string // address in raft's log; empty for a node without a network
	Voter  bool
}

// ServerID returns the raft id of a node with a given disk. A node with an
// emptied disk gets a new id, so no server can vote twice in one term (I18).
func ServerID(node, disk string) string { return node + "/" + disk[:min(8, len(disk))] }

// NodeOf returns the node id that a server id contains.
func NodeOf(serverID string) string {
	node, _, _ := strings.CutLast(serverID, "/")
	return node
}

// Servers returns raft's members according to this node's log. The latest change
// may not be committed yet.
func (n *Node) Servers() []Server {
	var all []Server
	for _, s := range n.configuration().Servers {
		_, addr := splitPeer(s.Address)
		all = append(all, Server{ID: string(s.ID), NodeID: NodeOf(string(s.ID)), Addr: addr, Voter: s.Suffrage == raft.Voter})
	}
	return all
}

// configuration neither blocks nor fails, because GetConfiguration returns a completed future.
func (n *Node) configuration() raft.Configuration { return n.raft.GetConfiguration().Configuration() }

func (n *Node) alone() bool { return len(n.configuration().Servers) <= 1 }

// AddServer adds a server, promotes a nonvoter, or updates a server's address.
// It never demotes a voter; use DemoteServer for that. It works only on the raft
// leader. It commits an entry even if Servers already lists the server, because
// that list may come from a change that a new leader discards.
func (n *Node) AddServer(ctx context.Context, id, addr string, voter bool) error {
	const op = "raftfsm.AddServer"
	server, address := raft.ServerID(id), peerAddress(raft.ServerID(id), addr)
	return n.change(ctx, op, func(wait time.Duration) raft.Future {
		if voter {
			return n.raft.AddVoter(server, address, 0, wait)
		}
		return n.raft.AddNonvoter(server, address, 0, wait)
	})
}

func (n *Node) DemoteServer(ctx context.Context, id string) error {
	return n.change(ctx, "raftfsm.DemoteServer", func(wait time.Duration) raft.Future {
		return n.raft.DemoteVoter(raft.ServerID(id), 0, wait)
	})
}

// RemoveServer removes a server from raft's members. The server may not learn of
// its removal.
func (n *Node) RemoveServer(ctx context.Context, id string) error {
	return n.change(ctx, "raftfsm.RemoveServer", func(wait time.Duration) raft.Future {
		return n.raft.RemoveServer(raft.ServerID(id), 0, wait)
	})
}

func (n *Node) mustLead(op string) error {
	if r, _ := n.role.load(); !r.leading {
		return stream.Errorf(stream.NotLeader, op, "this node does not lead raft")
	}
	return nil
}

// change runs a membership change. Its error kinds mean the same as those of Propose.
func (n *Node) change(ctx context.Context, op string, begin func(wait time.Duration) raft.Future) error {
	if err := n.mustLead(op); err != nil {
		return err
	}
	answered := make(chan error, 1)
	wait := timeLeft(ctx)
	if !n.start(func() { answered <- n.await(begin(wait)) }) {
		return errClosed(op)
	}
	select {
	case err := <-answered:
		if err != nil {
			return applyError(op, err)
		}
		return nil
	case <-ctx.Done():
		return stream.Errorf(stream.Timeout, op, "the outcome is unknown: %w", context.Cause(ctx))
	}
}

// timeLeft returns the time until the context's deadline. Without a deadline it
// returns 0, which raft treats as no limit.
func timeLeft(ctx context.Context) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		return max(time.Until(deadline), time.Nanosecond)
	}
	return 0
}

// noteOwnAddress updates the leader's address in raft's log if the node has
// moved or previously had no network.
func (n *Node) noteOwnAddress() {
	if n.layer == nil {
		return
	}
	for _, s := range n.configuration().Servers {
		if want := peerAddress(n.id, n.layer.advertise); s.ID == n.id && s.Suffrage == raft.Voter && s.Address != want {
			// Peers can still find this node through AddressOf if the update fails.
			// The node retries when it next becomes leader.
			_ = n.await(n.raft.AddVoter(n.id, want, 0, 0))
			return
		}
	}
}

// Leader returns the raft leader's node and raft address, both empty if none is
// known.
func (n *Node) Leader() (node, addr string) {
	address, id := n.raft.LeaderWithID()
	_, addr = splitPeer(address)
	return NodeOf(string(id)), addr
}

func (n *Node) ID() string { return string(n.id) }

type Status struct {
	Term     uint64
	Last     uint64 // index of the last entry in the log
	Commit   uint64 // highest index known to be committed
	Applied  uint64 // highest index that the state reflects
	Leading  bool
	LeaderID string // server id of the raft leader; empty if unknown
}

// Status returns raft's current progress. It does not read the fields
// atomically.
func (n *Node) Status() Status {
	_, leader := n.raft.LeaderWithID()
	r, _ := n.role.load()
	seen, _ := n.fsm.seen.load()
	return Status{
		Term: n.raft.CurrentTerm(), Last: n.raft.LastIndex(), Commit: n.raft.CommitIndex(), Applied: seen,
		Leading: r.leading, LeaderID: string(leader),
	}
}

// transferSlack is how long a leadership transfer may exceed raft's own timeouts
// before it counts as stuck.
const transferSlack = 3 * time.Second

// TransferLeadership hands the raft leadership to the most up-to-date voter. It
// does nothing on a follower. A stuck transfer stops the node, because raft
// would refuse all commands for as long as the node leads.
func (n *Node) TransferLeadership(ctx context.Context) error {
	return n.transferWith(ctx, n.raft.LeadershipTransfer)
}

// TransferLeadershipTo is like TransferLeadership, but the caller chooses the voter.
func (n *Node) TransferLeadershipTo(ctx context.Context, to Server) error {
	id := raft.ServerID(to.ID)
	return n.transferWith(ctx, func() raft.Future { return n.raft.LeadershipTransferToServer(id, peerAddress(id, to.Addr)) })
}

func (n *Node) transferWith(ctx context.Context, begin func() raft.Future) error {
	const op = "raftfsm.TransferLeadership"
	if r, _ := n.role.load(); !r.leading {
		return nil
	}
	answered := make(chan error, 1)
	n.closing.Lock()
	select {
	case <-n.done:
		n.closing.Unlock()
		return errClosed(op)
	default:
	}
	// Do not use n.start. Close must stop raft first, because only stopping raft ends a stuck
	// transfer.
	n.wg.Go(func() { answered <- n.transfer(begin) })
	n.closing.Unlock()
	select {
	case err := <-answered:
		if err != nil {
			return stream.Errorf(stream.Unavailable, op, "%w", err)
		}
		return nil
	case <-ctx.Done():
		return stream.Errorf(stream.Timeout, op, "%w", context.Cause(ctx))
	}
}

var errStuck = errors.New("raft's leadership transfer is stuck")

func (n *Node) transfer(begin func() raft.Future) error {
	answered := make(chan error, 1)
	// Raft allows one election timeout for the successor to catch up, and another for the election.
	longest := 2*n.raft.ReloadableConfig().ElectionTimeout + transferSlack
	future := begin()
	go func() { answered <- future.Error() }() // leaks if raft is stuck; see await
	// Count short waits, so that a pause of the whole process does not use up the limit.
	for waited := time.Duration(0); waited < longest; waited += callAgain {
		select {
		case err := <-answered:
			if errors.Is(err, raft.ErrNotLeader) {
				return nil // the node has already lost the leadership
			}
			return err
		case <-n.stopped:
			return raft.ErrRaftShutdown
		case <-time.After(callAgain):
		}
	}
	n.failure.tell(stream.Errorf(stream.Internal, "raftfsm.TransferLeadership", "%w", errStuck))
	return errStuck
}
