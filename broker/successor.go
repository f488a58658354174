package broker

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"
	"uuid"

	"shardstream/broker/control/recall"
	"shardstream/broker/membership/member"
	"shardstream/broker/storage/datadir"
	"shardstream/broker/storage/identity"
	"shardstream/internal/durable"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/raftfsm"
	"shardstream/stream"
)

// A cluster that has lost its majority continues as a successor: a cluster with a new id, whose only
// voter is the node with the newest metadata. Disks of the previous cluster can't join the successor
// unless an operator has moved them there, so a disk that returns later changes nothing.

// ErrRestart is the failure of a node that an operator has moved to a successor. The caller must
// close the node and open it again.
var ErrRestart = errors.New("an operator has moved this node to a recovered cluster, so it starts again")

const (
	successorOrderFile = "refound.json"
	newRaftDir         = "raft.new"
)

// successorOrder is the content of refound.json. The next start carries it out.
type successorOrder struct {
	ClusterID string `json:"cluster_id"`
	Founder   bool   `json:"founder"`
}

// recoveryService serves operators during and after the node's start. The start sets group and meta
// when it has them.
type recoveryService struct {
	pb.UnimplementedClusterRecoveryServer
	dir     string
	recalls *recall.Memory
	disk    raftfsm.Contents // at the start; zero if raft/ is empty or damaged
	fail    func(error)

	group   atomic.Pointer[member.Group]
	meta    atomic.Pointer[raftfsm.Node]
	oldCopy atomic.Bool
	writing sync.Mutex // held while Refound writes its order
}

// Inspect describes this node's disk and its view of the cluster. It works without a Raft leader.
func (s *recoveryService) Inspect(context.Context, *pb.InspectRequest) (*pb.InspectResponse, error) {
	group := s.group.Load()
	if group == nil {
		return nil, stream.Errorf(stream.WrongState, "broker.Inspect", "this node runs alone")
	}
	self := group.Self()
	disk, leader := s.disk, ""
	if meta := s.meta.Load(); meta != nil {
		disk = meta.Contents()
		disk.TimeMs = max(disk.TimeMs, s.disk.TimeMs) // without a leader, raft applies no entry after a start
		leader, _ = meta.Leader()
	}
	return &pb.InspectResponse{
		NodeId: string(self.NodeID), DiskId: self.DiskID, ClusterId: self.ClusterID, LeaderNode: leader,
		LastTerm: disk.LastTerm, LastIndex: disk.LastIndex, MetadataMs: disk.TimeMs, OldCopy: s.oldCopy.Load(),
		Brokers: s.recalls.Known(), Voters: nodesOf(disk.Voters), Members: memberMessages(group.Members()),
		Votes: slices.Contains(disk.Voters, raftfsm.ServerID(string(self.NodeID), self.DiskID)),
	}, nil
}

func nodesOf(servers []string) (nodes []string) {
	for _, id := range servers {
		nodes = append(nodes, raftfsm.NodeOf(id))
	}
	return nodes
}

// Refound orders this node to move to a successor. It saves the order and fails the node with ErrRestart, because the move
// replaces the files of open stores. It refuses if the disk has changed since the operator's inspection, or if Raft has a leader
// again.
func (s *recoveryService) Refound(ctx context.Context, req *pb.RefoundRequest) (*pb.RefoundResponse, error) {
	const op = "broker.Refound"
	s.writing.Lock()
	defer s.writing.Unlock()
	now, err := s.Inspect(ctx, nil)
	_, malformed := uuid.Parse(req.SuccessorId)
	switch {
	case err != nil:
		return nil, err
	case malformed != nil || req.SuccessorId == now.ClusterId:
		return nil, stream.Errorf(stream.Invalid, op, "%q is not a new cluster id", req.SuccessorId)
	case req.DiskId != now.DiskId:
		return nil, stream.Errorf(stream.Stale, op, "node %s has another disk than before", now.NodeId)
	case now.LeaderNode != "":
		return nil, stream.Errorf(stream.WrongState, op, "the metadata has a leader again, %s", now.LeaderNode)
	case req.Founder && now.LastIndex == 0:
		return nil, stream.Errorf(stream.WrongState, op, "node %s has no metadata", now.NodeId)
	}
	text, err := json.Marshal(successorOrder{req.SuccessorId, req.Founder})
	if err == nil {
		err = datadir.WriteFile(filepath.Join(s.dir, successorOrderFile), append(text, '\n'))
	}
	if err != nil {
		return nil, err
	}
	s.fail(ErrRestart)
	return &pb.RefoundResponse{}, nil
}

// moveToSuccessor carries out the order in refound.json, if there is one. The node keeps
// its records, and continues as a new disk. After a crash, the next start repeats the remaining steps.
func (b *Broker) moveToSuccessor() error {
	dir := b.cfg.DataDir
	path, newRaft := filepath.Join(dir, successorOrderFile), filepath.Join(dir, newRaftDir)
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	var order successorOrder
	if err := errors.Join(err, json.Unmarshal(text, &order)); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	if b.identity.ClusterID != order.ClusterID {
		next := b.identity
		next.ClusterID, next.DiskID, next.Successor = order.ClusterID, uuid.New().String(), true
		if err := os.RemoveAll(newRaft); err != nil {
			return err
		}
		if order.Founder {
			if err := b.seedSuccessor(newRaft, next); err != nil {
				return err
			}
		}
		if err := b.renewAs(next); err != nil {
			return err
		}
	}
	for _, err := range []error{
		os.Remove(filepath.Join(dir, recall.FileName)), os.Remove(filepath.Join(dir, "promise.json")), os.Rename(newRaft, b.raftDir()),
	} {
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	if err := errors.Join(durable.SyncDir(dir), datadir.DurableStep(newRaft)); err != nil {
		return err
	}
	b.logger.Warn("this node continues in a recovered cluster", "cluster", order.ClusterID, "founder", order.Founder)
	return errors.Join(os.Remove(path), durable.SyncDir(dir))
}

// seedSuccessor writes the successor's first Raft state to dir. It derives that state from the metadata on this disk, and makes
// this node the only voter.
func (b *Broker) seedSuccessor(dir string, next identity.Identity) error {
	state, err := raftfsm.Replay(b.raftDir())
	if err != nil {
		return err
	}
	node := string(next.NodeID)
	if state.Broker(node) == nil {
		return fmt.Errorf("the metadata on this disk does not know node %s: delete %s, and recover without this node", node, successorOrderFile)
	}
	state = state.NewSuccessorState(metadata.SuccessorConfig{
		ClusterID: next.ClusterID, NowMs: b.clock.Wall(), FeatureLevel: state.HeldLevel(), Founder: node, HasArchive: b.cfg.Archive.Bucket != nil,
	})
	return raftfsm.Seed(dir, raftfsm.ServerID(node, next.DiskID), state)
}

// Restore creates the data directory of one node of a restored cluster. It passes the cluster's
// first state to fill, which writes the node's records. The directory must be empty or absent, and
// no node starts on it unless Restore has succeeded.
func Restore(dir, node string, state *metadata.State, r metadata.SuccessorConfig, fill func(*metadata.State) error) error {
	if err := datadir.MakeDir(dir); err != nil {
		return err
	}
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		if e.Name() != "lost+found" && e.Name() != "LOCK" {
			return fmt.Errorf("%s is not empty: name another --data-dir, or move its contents away", dir)
		}
	}
	if err != nil {
		return err
	}
	locked, err := datadir.Lock(dir)
	if err != nil {
		return err
	}
	defer locked.Close()                                                // the process's end releases the lock too
	r.NowMs, r.FeatureLevel = time.Now().UnixMilli(), state.HeldLevel() // brokers without a hold raise it at their start
	state = state.NewSuccessorState(r)
	if err := fill(state); err != nil {
		return err
	}
	id := identity.Identity{ClusterID: r.ClusterID, NodeID: stream.NodeID(node), DiskID: uuid.New().String(), FormatVersion: identity.NewestFormat, Successor: true}
	if node == r.Founder {
		if err := raftfsm.Seed(filepath.Join(dir, "raft"), raftfsm.ServerID(node, id.DiskID), state); err != nil {
			return err
		}
	}
	return id.Save(dir)
}
