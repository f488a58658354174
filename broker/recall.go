package broker

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"

	"shardstream/broker/controller"
	"shardstream/broker/datadir"
	"shardstream/broker/identity"
	"shardstream/broker/member"
	"shardstream/broker/recordlog/vfs"
	"shardstream/internal/durable"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/raftfsm"
	"shardstream/stream"
)

// A node whose data directory was restored from an old copy has forgotten what it
// acknowledged, and how it voted in raft. It cannot notice that alone. So each node saves
// what the metadata knows about the disks of the others. Before a node joins raft, it asks
// the others what they remember of its disk (I8, I18).

const (
	recallFile = "peers.json"
	// recallEvery is how often a node saves its peers' journal positions. A copy of a data
	// directory that was made after the last update is not recognised.
	recallEvery   = controller.NoteEvery
	recallTimeout = time.Second
	recallPause   = 250 * time.Millisecond
)

// recalled is what a node remembers of another node's disk.
type recalled struct {
	Incarnation uint64 `json:"incarnation"`
	DiskID      string `json:"disk_id"`
	Frame       uint64 `json:"journal_frame"`
	Voter       bool   `json:"voter"`
	Removed     bool   `json:"removed,omitempty"`
}

// recalls is what this node remembers of the other nodes, in memory and in peers.json.
type recalls struct {
	dir string
	// damaged is set while the metadata on this disk or peers.json is damaged. This node
	// must not count towards a recall majority then.
	damaged atomic.Bool

	mu      sync.Mutex
	nodes   map[string]recalled
	written map[string]recalled // the content of the file
}

// loadRecalls reads peers.json. If the file is damaged, it returns an error and an empty
// recalls. The node then learns everything again from the metadata.
func loadRecalls(dir string) (*recalls, error) {
	r := &recalls{dir: dir, nodes: make(map[string]recalled)}
	path := filepath.Join(dir, recallFile)
	text, err := os.ReadFile(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return r, nil
	case err != nil:
		return nil, fmt.Errorf("can't read what this node remembers of the others: %w", err)
	}
	if err := json.Unmarshal(text, &r.nodes); err != nil {
		r.nodes = nil
		r.damaged.Store(true)
		return r, stream.Errorf(stream.Corrupt, "broker.Open", "%s is damaged: %w", path, err)
	}
	r.written = r.nodes
	return r, nil
}

// get returns what this node remembers of a peer, or the zero value.
func (r *recalls) get(node string) recalled {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.nodes[node]
}

// answer serves a peer's Recall request. It fails while this node's own memory is damaged.
func (r *recalls) answer(node string) (*pb.RecallResponse, error) {
	if r.damaged.Load() {
		return nil, stream.Errorf(stream.Unavailable, "broker.Recall", "what this node remembers is damaged")
	}
	known := r.get(node)
	return &pb.RecallResponse{Incarnation: known.Incarnation, DiskId: known.DiskID, JournalFrame: known.Frame}, nil
}

// known returns all nodes that this node remembers, except removed ones.
func (r *recalls) known() (nodes []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for node, known := range r.nodes {
		if !known.Removed {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

// voters returns the nodes that were raft voters at the last update.
func (r *recalls) voters() (nodes []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for node, known := range r.nodes {
		if known.Voter {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

// correctVoters replaces the remembered voters with those in raft's log. peers.json can lack
// the last changes, and the start would then wait for voters that raft no longer needs. It does
// nothing if this node remembers no nodes, as after an interrupted first start.
func (r *recalls) correctVoters(voters []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.nodes) == 0 || len(voters) == 0 {
		return
	}
	r.nodes = maps.Clone(r.nodes) // written is the same map
	for _, node := range append(slices.Collect(maps.Keys(r.nodes)), voters...) {
		known := r.nodes[node]
		known.Voter = slices.Contains(voters, node)
		r.nodes[node] = known
	}
}

func (r *recalls) hasOtherVoters(self string) bool {
	return slices.ContainsFunc(r.voters(), func(v string) bool { return v != self })
}

// fromMetadata returns what the metadata knows about all nodes.
func fromMetadata(state *metadata.State, servers []raftfsm.Server) map[string]recalled {
	now := make(map[string]recalled)
	for _, b := range state.Brokers() {
		now[b.NodeId] = recalled{Incarnation: b.Incarnation, DiskID: b.DiskId, Frame: b.NotedFrame, Removed: b.State == pb.BrokerState_BROKER_STATE_GONE}
	}
	for _, s := range servers {
		if s.Voter { // even if the server has not registered yet
			k := now[s.NodeID]
			k.Voter = true
			now[s.NodeID] = k
		}
	}
	return now
}

// hasNews reports whether anything but the journal frames has changed. Such changes are saved at
// once, because the next start only asks voters that it remembers.
func (r *recalls) hasNews(now map[string]recalled) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return !maps.EqualFunc(now, r.nodes, func(a, b recalled) bool {
		a.Frame, b.Frame = 0, 0
		return a == b
	})
}

// learn replaces what this node remembers, and saves it if it has changed.
func (r *recalls) learn(now map[string]recalled) error {
	r.mu.Lock()
	same := maps.Equal(now, r.written)
	r.nodes = now
	r.mu.Unlock()
	r.damaged.Store(false)
	if same {
		return nil
	}
	text, err := json.MarshalIndent(now, "", "  ")
	if err != nil {
		return err
	}
	if err := datadir.WriteFileWithoutBallast(filepath.Join(r.dir, recallFile), append(text, '\n')); err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.written = now
	return nil
}

func (r *recalls) run(ctx context.Context, meta *raftfsm.Node, fail func(error)) {
	ticker := time.NewTicker(recallEvery)
	defer ticker.Stop()
	due := true
	for {
		state, changed := meta.Watch()
		if now := fromMetadata(state, meta.Servers()); due || r.hasNews(now) {
			// If disk space or file descriptors are short, try again at the next tick.
			if err := r.learn(now); err != nil && !vfs.IsNoSpace(err) {
				fail(fmt.Errorf("can't save what this node remembers of the others: %w", err))
				return
			}
		}
		due = false
		select {
		case <-ctx.Done():
			return
		case <-changed:
		case <-ticker.C:
			due = true
		}
	}
}

// rolledBack reports whether another node remembers a newer state of this disk. Then the
// disk is an old copy.
func rolledBack(answer *pb.RecallResponse, diskID string, mark incarnationMark, frame uint64) bool {
	if answer.DiskId != diskID {
		return answer.DiskId != "" && answer.Incarnation > max(mark.Confirmed, mark.Attempted)
	}
	newest := max(mark.Confirmed, mark.Attempted)
	return answer.Incarnation > newest || answer.Incarnation == newest && answer.JournalFrame > frame
}

// recall asks a member what it remembers of this node's disk. It returns nil if the member
// does not answer or belongs to another cluster.
func (b *Broker) recall(ctx context.Context, m member.Member) *pb.RecallResponse {
	if m.NodeID == b.identity.NodeID || m.State != member.Alive || m.ClusterID != b.identity.ClusterID {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, recallTimeout)
	defer cancel()
	conn, err := b.conns.Open(m.GRPC)
	if err != nil {
		return nil
	}
	defer conn.Close()
	answer, err := pb.NewControllerClient(conn).Recall(ctx, &pb.RecallRequest{
		ClusterId: b.identity.ClusterID, NodeId: string(b.identity.NodeID), DiskId: b.identity.DiskID,
	})
	if err != nil {
		return nil
	}
	return answer
}

// askPeers reports whether this disk is an old copy. The raft leader's answer decides. If there is
// no raft leader, because the whole cluster is starting, answers from a majority of the voters are
// enough, since raft needs that majority too. This node counts towards the majority if it is a
// voter, unless its metadata is damaged.
//
// An old copy waits for a raft leader. Without one, the other disks may be old copies too, and an
// operator may need this disk's metadata.
func (b *Broker) askPeers(ctx context.Context, group *member.Group, mark incarnationMark, damaged bool) (copied bool, err error) {
	voters := b.recalls.voters()
	self := string(b.identity.NodeID)
	_, frame := b.records.Position()
	heard := map[string]bool{self: !damaged}
	told := false
	for {
		members, changed := group.Watch()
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
			answer := b.recall(ctx, m)
			if answer == nil {
				continue
			}
			node := string(m.NodeID)
			heard[node] = true
			if !copied && rolledBack(answer, b.identity.DiskID, mark, frame) {
				copied = true
				b.recovery.oldCopy.Store(true)
				b.logger.Error("this data directory is an old copy; when the other nodes have a raft leader, this node joins as a new disk and gets all data again; "+
					"if they get none, run 'shardstream cluster recover'",
					"remembered by", node, "incarnation", answer.Incarnation, "here", mark.Confirmed, "journal frame", answer.JournalFrame, "here frame", frame)
			}
			if answer.Verified {
				return copied, nil
			}
		}
		if !told {
			told = true
			b.logger.Info("asking the other nodes whether this disk has the newest state that they know; the raft leader or a majority of the voters must answer", "voters", voters)
		}
		timer := time.NewTimer(recallPause)
		select {
		case <-ctx.Done():
			timer.Stop()
			return false, stream.Errorf(stream.Unavailable, "broker.Open", "can't find out whether this disk is an old copy: no raft leader answers, and no majority of the voters %v: %w", voters, context.Cause(ctx))
		case <-changed:
		case <-timer.C:
		}
		timer.Stop()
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
func (b *Broker) askAnybody(ctx context.Context, group *member.Group, mark incarnationMark) (copied bool, err error) {
	limit := time.NewTimer(seedsWait)
	defer limit.Stop()
	select {
	case <-group.SeedsTried():
	case <-limit.C:
	case <-ctx.Done():
		return false, context.Cause(ctx)
	}
	began := time.Now()
	for {
		var newer stream.NodeID
		for _, m := range group.Members() {
			answer := b.recall(ctx, m)
			if answer.GetIncarnation() <= max(mark.Confirmed, mark.Attempted) {
				continue
			}
			if newer = m.NodeID; answer.Verified {
				b.logger.Error("this data directory is an old copy; the node joins as a new, empty disk, and gets all data again",
					"remembered by", newer, "incarnation", answer.Incarnation, "here", mark.Confirmed)
				return true, nil
			}
		}
		switch {
		case newer == "":
			return false, nil
		case time.Since(began) > electionWait:
			return false, stream.Errorf(stream.WrongState, "broker.Open",
				"%s is a copy from an earlier time, broker %s has newer metadata, and no raft leader answers: if other brokers have a vote, start them first; if this broker has the only vote, put the newest state of this directory back",
				b.cfg.DataDir, newer)
		}
		if wait.For(ctx, recallPause) != nil {
			return false, context.Cause(ctx)
		}
	}
}

// startAnew gives this disk a new id and removes its raft state. The records stay until their
// shards have enough other copies. Once the new id is saved, a crash is harmless, because the next
// start calls finishRenewal.
func (b *Broker) startAnew() error {
	renewed := b.identity
	renewed.DiskID = uuid.NewString()
	return b.renewAs(renewed)
}

func (b *Broker) renewAs(renewed identity.Identity) error {
	renewed.Renewed = true
	if err := renewed.Save(b.cfg.DataDir); err != nil {
		return err
	}
	b.identity = renewed
	return b.finishRenewal()
}

// finishRenewal removes the files that belong to the disk's previous id.
func (b *Broker) finishRenewal() error {
	trash := filepath.Join(b.cfg.DataDir, "trash")
	if err := datadir.MakeDir(trash); err != nil {
		return err
	}
	aside := filepath.Join(trash, "raft-"+time.Now().UTC().Format("20060102T150405.000"))
	if err := os.Rename(b.raftDir(), aside); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := datadir.DurableStep(aside); err != nil {
		return err
	}
	if err := os.Remove(filepath.Join(b.cfg.DataDir, incarnationFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := errors.Join(durable.SyncDir(b.cfg.DataDir), durable.SyncDir(trash)); err != nil {
		return err
	}
	done := b.identity
	done.Renewed = false
	if err := done.Save(b.cfg.DataDir); err != nil {
		return err
	}
	b.identity = done
	return nil
}
