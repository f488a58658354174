package recall

import (
	"context"
	"log/slog"
	"time"

	"shardstream/broker/membership/link"
	"shardstream/broker/membership/member"
	"shardstream/broker/storage/identity"
	"shardstream/internal/dns"
	"shardstream/internal/wait"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// Before a node joins raft, it asks its peers what they remember of its disk. If one remembers a later start or a longer
// journal, the disk is an old copy, as from a snapshot, and the node must continue as a new disk.

const (
	callTimeout = time.Second
	askPause    = 250 * time.Millisecond
)

// Disk is what a starting node finds on its own disk.
type Disk struct {
	Dir      string
	Identity identity.Identity
	// Confirmed is the incarnation of the last registration that is known to have succeeded, and Attempted
	// that of the newest attempt.
	Confirmed, Attempted uint64
	Frame                uint64 // at which the journal ends
	CorruptMetadata      bool
}

// newest returns the highest incarnation that a peer can remember of this disk, unless the disk is an old copy.
func (d Disk) newest() uint64 { return max(d.Confirmed, d.Attempted) }

// Inquiry asks the peers of a starting node what they remember of its disk.
type Inquiry struct {
	Disk   Disk
	Memory *Memory
	Group  *member.Group
	Conns  *link.Conns
	Logger *slog.Logger
	// OnOldCopy runs when a peer has shown that the disk is an old copy, before the wait for a raft leader.
	OnOldCopy func()
}

// IsOldCopy reports whether the disk is an old copy. It waits until enough peers have responded.
func (q Inquiry) IsOldCopy(ctx context.Context) (bool, error) {
	if q.Memory.HasOtherVoters(string(q.Disk.Identity.NodeID)) {
		return q.askVoters(ctx)
	}
	return q.askAnybody(ctx)
}

// rolledBack reports whether another node remembers a newer state of this node than the disk has. Then the disk is an old
// copy. Newer means a later incarnation, on this disk or on one that has replaced it, or a longer journal in the same
// incarnation.
func rolledBack(answer *pb.RecallResponse, disk Disk) bool {
	if answer.DiskId != disk.Identity.DiskID {
		return answer.DiskId != "" && answer.Incarnation > disk.newest()
	}
	if answer.Incarnation != disk.newest() {
		return answer.Incarnation > disk.newest()
	}
	return answer.JournalFrame > disk.Frame
}

// Ask asks a member what it remembers of this node's disk. It returns nil if the member
// does not answer or belongs to another cluster.
func Ask(ctx context.Context, conns *link.Conns, self *identity.Identity, m member.Member) *pb.RecallResponse {
	if m.NodeID == self.NodeID || m.State != member.Alive || m.ClusterID != self.ClusterID {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	conn, err := conns.Open(string(m.NodeID), m.GRPC)
	if err != nil {
		return nil
	}
	defer conn.Close()
	answer, err := pb.NewControllerClient(conn).Recall(ctx, &pb.RecallRequest{
		ClusterId: self.ClusterID, NodeId: string(self.NodeID), DiskId: self.DiskID,
	})
	if err != nil {
		return nil
	}
	return answer
}

// askVoters reports whether this disk is an old copy. The raft leader's answer decides. If there is
// no raft leader, because the whole cluster is starting, answers from a majority of the voters are
// enough, since raft needs that majority too. This node counts towards the majority if it is a
// voter, unless its metadata is damaged.
//
// An old copy waits for a raft leader. Without one, the other disks may be old copies too, and an
// operator may need this disk's metadata.
func (q Inquiry) askVoters(ctx context.Context) (copied bool, err error) {
	voters := q.Memory.voters()
	self := string(q.Disk.Identity.NodeID)
	heard := map[string]bool{self: !q.Disk.CorruptMetadata}
	told := false
	for {
		members, changed := q.Group.Watch()
		missing := 0
		for _, v := range voters {
			if !heard[v] {
				missing++
			}
		}
		if (len(voters)-missing)*2 > len(voters) && !copied {
			return false, nil
		}
		for _, m := range members {
			answer := Ask(ctx, q.Conns, &q.Disk.Identity, m)
			if answer == nil {
				continue
			}
			node := string(m.NodeID)
			heard[node] = true
			if !copied && rolledBack(answer, q.Disk) {
				copied = true
				q.OnOldCopy()
				q.Logger.Error("this data directory is an old copy; when the other nodes have a raft leader, this node joins as a new disk and gets all data again; "+
					"if they get none, run 'shardstream cluster recover'",
					"remembered by", node, "incarnation", answer.Incarnation, "here", q.Disk.Confirmed,
					"journal frame", answer.JournalFrame, "here frame", q.Disk.Frame)
			}
			if answer.Verified {
				return copied, nil
			}
		}
		if !told {
			told = true
			q.Logger.Info("asking the other nodes whether this disk has the newest state that they know; the raft leader or a quorum of the voters must respond", "voters", voters)
		}
		select {
		case <-ctx.Done():
			return false, stream.Errorf(stream.Unavailable, "broker.Open", "can't find out whether this disk is an old copy: no raft leader responds, and no quorum of the voters %v: %w", voters, context.Cause(ctx))
		case <-changed:
		case <-time.After(askPause):
		}
	}
}

const (
	// seedsWait is how long a node that knows no other voter looks for other brokers.
	seedsWait = time.Second
	// electionWait is how long the other voters get to elect a raft leader.
	electionWait = 10 * time.Second
)

// askAnybody reports whether this disk is an old copy, for a node that knows no other voter. If a
// raft leader remembers a newer incarnation, other brokers have become voters since, and this node
// can join as a new disk. If only other brokers remember one, this node may have the only vote. It
// must not start from the copy then: raft would reuse the indexes of entries that other brokers
// have applied, and their metadata would differ from this node's.
//
// Only the incarnation counts here. If the journal's end is missing, the metadata is still right,
// and the node's registration reports its replicas as lost.
func (q Inquiry) askAnybody(ctx context.Context) (copied bool, err error) {
	select {
	case <-q.Group.SeedsTried():
	case <-time.After(seedsWait):
	case <-ctx.Done():
		return false, context.Cause(ctx)
	}
	began := time.Now()
	for {
		var newer stream.NodeID
		for _, m := range q.Group.Members() {
			dns.System.Await(ctx, m.GRPC) // a node that does not respond in time is not asked again
			answer := Ask(ctx, q.Conns, &q.Disk.Identity, m)
			if answer.GetIncarnation() <= q.Disk.newest() {
				continue
			}
			if newer = m.NodeID; answer.Verified {
				q.Logger.Error("this data directory is an old copy; the node joins as a new, empty disk, and gets all data again",
					"remembered by", newer, "incarnation", answer.Incarnation, "here", q.Disk.Confirmed)
				return true, nil
			}
		}
		switch {
		case newer == "":
			return false, nil
		case time.Since(began) > electionWait:
			return false, stream.Errorf(stream.WrongState, "broker.Open",
				"%s is a copy from an earlier time, broker %s has newer metadata, and no raft leader responds: if other brokers are voters, start them first; if this broker is the only voter, put the newest state of this directory back",
				q.Disk.Dir, newer)
		}
		if wait.For(ctx, askPause) != nil {
			return false, context.Cause(ctx)
		}
	}
}
