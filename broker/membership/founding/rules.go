package founding

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"shardstream/broker/membership/member"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// These are the rules by which nodes form a cluster exactly once. This file does no I/O.
//
//   - N nodes that never had a cluster agree on a founding list: the N smallest node ids
//     that gossip shows. The smallest of them is the founder.
//   - A node is bound to at most one list at a time, and keeps that list on its disk. The
//     founder binds itself first. It forms the cluster only when all others on the list
//     have told its running process that they are bound to the list and have no cluster.
//   - Only the founder can form the cluster of its list. Until it does, it may give up the
//     list, and the list's cluster id is never used again. The other nodes leave the list
//     only when the founder itself tells them, with the disk that the list names.
//   - A voter on the list that sees the list's cluster writes the same first raft
//     configuration as the founder. So the voters can elect a leader without the founder.
//   - If the founder has lost its disk, nobody can form the cluster any more. But the
//     founder may have formed it before. So a node leaves the list only when all others on
//     the list answer that they have nothing of that cluster. Entries that only the lost
//     disk had were never committed.
//   - A node that sees a cluster joins it. A node that ever had a cluster never forms one.
//
// So two lists that share a node cannot both become clusters, whichever nodes crash. Such
// lists exist if the nodes see different members at first. The list with the smallest
// founder wins.

// promise is the founding list that a node is bound to.
type promise struct {
	ClusterID string        // chosen by the founder
	Founders  []*pb.Founder // sorted by node id; the first is the founder
}

func (p *promise) founder() *pb.Founder { return p.Founders[0] }

func (p *promise) member(id stream.NodeID) *pb.Founder {
	for _, f := range p.Founders {
		if f.NodeId == string(id) {
			return f
		}
	}
	return nil
}

// voters returns the nodes that vote in raft from the start: 5 of 5 or more nodes, 3 of 3
// or 4, and otherwise all. The other nodes on the list join later.
func (p *promise) voters() []*pb.Founder {
	n := len(p.Founders)
	switch {
	case n >= 5:
		n = 5
	case n > 3:
		n = 3
	}
	return p.Founders[:n]
}

// votes reports whether the node is a voter of the list, with the disk that it has now.
func (p *promise) votes(node member.Facts) bool {
	return slices.ContainsFunc(p.voters(), func(f *pb.Founder) bool { return f.NodeId == string(node.NodeID) && f.DiskId == node.DiskID })
}

func (p *promise) valid() error {
	if p.ClusterID == "" || len(p.Founders) == 0 {
		return fmt.Errorf("a founding list has a cluster id and nodes")
	}
	for i, f := range p.Founders {
		switch {
		case f.GetNodeId() == "" || f.GetDiskId() == "" || f.GetRaftAddress() == "":
			return fmt.Errorf("entry %d of the founding list is incomplete: %v", i+1, f)
		case i > 0 && p.Founders[i-1].NodeId >= f.NodeId:
			return fmt.Errorf("the founding list is not sorted by node id")
		}
	}
	return nil
}

// view is what a node knows when it decides its next step.
type view struct {
	self       member.Facts
	cluster    string          // empty if the node never had a cluster
	hasRaft    bool            // the disk has raft state
	promise    *promise        // nil if the node is bound to no list
	members    []member.Member // sorted by node id; may include this node
	seedsTried bool            // all seeds have been tried once
	stable     bool            // the members have not changed for settleTime
}

type action int

const (
	stepWait    action = iota // wait until something changes
	stepResume                // continue with the raft state on the disk
	stepJoin                  // ask the cluster's raft leader for admission
	stepVote                  // start as a voter of the new cluster that the founder has formed
	stepFound                 // ask all nodes on the list for their promise, then form the cluster
	stepAbandon               // give up this node's own list forever
	stepAwait                 // wait for the founder, and ask whether it has given up the list
	stepBroken                // stop, because an operator must act
)

type step struct {
	action  action
	cluster string        // for stepJoin, stepVote and stepAbandon
	list    []*pb.Founder // for stepVote, the voters; for stepFound, nil if the node is already bound to its list
	why     string        // logged
}

// nextStep returns what a node does next. It depends on nothing but v.
func nextStep(v view) step {
	formed, conflict := clustersSeen(v.members)
	switch {
	case v.hasRaft:
		return step{action: stepResume}
	case v.cluster != "" && v.promise != nil && v.promise.ClusterID == v.cluster:
		return v.stepAfterFounding()
	case v.cluster != "":
		return step{action: stepJoin, cluster: v.cluster, why: "joining cluster " + v.cluster}
	case conflict != "":
		return step{why: conflict}
	case v.promise != nil:
		return v.stepWithPromise(formed)
	case formed != "":
		return step{action: stepJoin, cluster: formed, why: "joining cluster " + formed}
	}
	return v.stepWithoutPromise()
}

// stepAfterFounding returns the next step of a node whose list has become a cluster, and
// which has no raft state yet.
func (v view) stepAfterFounding() step {
	switch {
	case v.promise.founder().NodeId == string(v.self.NodeID):
		return lostRaft(v.cluster) // a founder has raft state before it saves the cluster id
	case v.promise.votes(v.self):
		return step{action: stepVote, cluster: v.cluster, list: v.promise.voters()}
	}
	return step{action: stepJoin, cluster: v.cluster, why: "joining cluster " + v.cluster}
}

func lostRaft(cluster string) step {
	return step{action: stepBroken, why: fmt.Sprintf("this node founded cluster %s, but its raft/ is empty: restore the data directory, or delete all of it so that the node joins as a new one", cluster)}
}

// stepWithPromise returns the next step of a node that is bound to a list and has no
// cluster.
func (v view) stepWithPromise(formed string) step {
	p := v.promise
	mine := p.founder().NodeId == string(v.self.NodeID)
	switch {
	case mine && formed == p.ClusterID:
		return lostRaft(formed)
	case mine && formed != "":
		return step{action: stepAbandon, cluster: p.ClusterID, why: "a cluster exists already: " + formed}
	case mine:
		for _, m := range v.members {
			f := p.member(m.NodeID)
			switch {
			case m.State != member.Alive:
			case f != nil && m.DiskID != f.DiskId:
				return step{action: stepAbandon, cluster: p.ClusterID, why: fmt.Sprintf("node %s has come back with another disk", m.NodeID)}
			case m.Founding != "" && m.Founding != p.ClusterID && m.Founder < v.self.NodeID:
				// The two lists may share a node although neither founder is on the other's list.
				// So one founder must give way, which is always safe.
				return step{action: stepAbandon, cluster: p.ClusterID, why: fmt.Sprintf("node %s is already founding a cluster", m.Founder)}
			}
		}
		return step{action: stepFound, why: "founding a cluster of " + names(p.Founders)}
	case formed == p.ClusterID:
		if p.votes(v.self) {
			return step{action: stepVote, cluster: formed, list: p.voters()}
		}
		return step{action: stepJoin, cluster: formed, why: "joining cluster " + formed}
	}
	return step{action: stepAwait, why: fmt.Sprintf("waiting for node %s to found the cluster of %s", p.founder().NodeId, names(p.Founders))}
}

// stepWithoutPromise returns the next step of a node that has no cluster, sees none, and is
// bound to no list.
func (v view) stepWithoutPromise() step {
	n := v.self.Expect
	if n == 0 {
		return step{why: "waiting for a cluster to join: no node found through --join has one (to form a new cluster, set --bootstrap-expect)"}
	}
	candidates := []*pb.Founder{{NodeId: string(v.self.NodeID), DiskId: v.self.DiskID, RaftAddress: v.self.Raft}}
	for _, m := range v.members {
		if m.State != member.Alive || m.NodeID == v.self.NodeID {
			continue
		}
		if m.Founding != "" {
			return step{why: fmt.Sprintf("node %s is about to found a cluster with others", m.NodeID)}
		}
		switch m.Expect {
		case n:
			candidates = append(candidates, &pb.Founder{NodeId: string(m.NodeID), DiskId: m.DiskID, RaftAddress: m.Raft})
		case 0: // the node only joins existing clusters
		default:
			return step{why: fmt.Sprintf("node %s has --bootstrap-expect %d, this node has %d: set the same value on all nodes", m.NodeID, m.Expect, n)}
		}
	}
	slices.SortFunc(candidates, func(a, b *pb.Founder) int { return cmp.Compare(a.NodeId, b.NodeId) })
	if len(candidates) < n {
		return step{why: fmt.Sprintf("found %d of %d nodes to form a cluster: %s", len(candidates), n, names(candidates))}
	}
	list := candidates[:n]
	switch {
	case list[0].NodeId != string(v.self.NodeID):
		return step{why: fmt.Sprintf("waiting for node %s to found the cluster of %s", list[0].NodeId, names(list))}
	case !v.seedsTried || !v.stable:
		return step{why: "looking for more nodes before founding a cluster"}
	}
	return step{action: stepFound, list: list, why: "founding a cluster of " + names(list)}
}

// clustersSeen returns the cluster that live members belong to, or "". If they belong to several
// clusters, it returns a message for the operator instead.
func clustersSeen(members []member.Member) (cluster, conflict string) {
	var first member.Member
	for _, m := range members {
		switch {
		case m.State != member.Alive || m.ClusterID == "":
		case first.ClusterID == "":
			first = m
		case m.ClusterID != first.ClusterID:
			return "", fmt.Sprintf("--join leads to two clusters: node %s has %s, node %s has %s; name only nodes of one", first.NodeID, first.ClusterID, m.NodeID, m.ClusterID)
		}
	}
	return first.ClusterID, ""
}

// answerTo returns this node's answer to a request for its promise. If keep is not nil, the node
// must save keep as its promise before it answers. forming is Node.forming.
func answerTo(v view, forming bool, asked *promise) (answer *pb.PromiseResponse, keep *promise, err error) {
	const op = "broker.Promise"
	// Raft state without a cluster id may belong to the cluster in the request.
	outside := v.cluster != asked.ClusterID && (v.cluster != "" || !v.hasRaft)
	no := func(format string, args ...any) (*pb.PromiseResponse, *promise, error) {
		return &pb.PromiseResponse{Detail: fmt.Sprintf(format, args...), Outside: outside}, nil, nil
	}
	yes := &pb.PromiseResponse{Promised: true}
	if err := asked.valid(); err != nil {
		return nil, nil, stream.Errorf(stream.Invalid, op, "%w", err)
	}
	me := asked.member(v.self.NodeID)
	if me == nil || me.DiskId != v.self.DiskID {
		// This is an error and not a refusal, because only the other disk knows what it
		// promised.
		return nil, nil, stream.Errorf(stream.Stale, op, "node %s with disk %s is not on the list", v.self.NodeID, v.self.DiskID)
	}
	bound := v.promise != nil && v.promise.ClusterID == asked.ClusterID
	if asked.founder().NodeId == string(v.self.NodeID) {
		// A node on the list asks whether its founder has given up the list.
		if bound || v.cluster == asked.ClusterID {
			return yes, nil, nil
		}
		return no("node %s has given up that list", v.self.NodeID)
	}
	formed, conflict := clustersSeen(v.members)
	switch {
	case v.hasRaft || v.cluster != "":
		return no("node %s has a cluster already: %s", v.self.NodeID, v.cluster)
	case bound:
		return yes, nil, nil
	case conflict != "":
		return no("%s", conflict)
	case formed != "":
		return no("node %s sees a cluster already: %s", v.self.NodeID, formed)
	case v.self.Expect != len(asked.Founders):
		return no("node %s has --bootstrap-expect %d, the list has %d nodes: set the same value on all nodes", v.self.NodeID, v.self.Expect, len(asked.Founders))
	case !v.seedsTried:
		return no("node %s is still looking for other nodes", v.self.NodeID)
	case slices.ContainsFunc(v.members, func(m member.Member) bool {
		return m.State == member.Alive && string(m.NodeID) == asked.founder().NodeId && m.DiskID != asked.founder().DiskId
	}):
		return no("node %s has come back with another disk", asked.founder().NodeId)
	case v.promise == nil:
		return yes, asked, nil
	case forming, v.promise.founder().NodeId != string(v.self.NodeID):
		return no("node %s is bound to the list of %s, founded by node %s", v.self.NodeID, names(v.promise.Founders), v.promise.founder().NodeId)
	case asked.founder().NodeId < string(v.self.NodeID):
		return yes, asked, nil // this node gives up its own list
	}
	return no("node %s is founding a cluster itself", v.self.NodeID)
}

func names(list []*pb.Founder) string {
	ids := make([]string, len(list))
	for i, f := range list {
		ids[i] = f.NodeId
	}
	return strings.Join(ids, ", ")
}
