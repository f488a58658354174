// Package recall recognises a data directory that is an old copy.
//
// A node whose data directory was restored from an old copy has forgotten what it
// acknowledged, and how it voted in raft. It cannot notice that alone. So each node saves
// what the metadata knows about the disks of the others. Before a node joins raft, it asks
// the others what they remember of its disk (I8, I18).
package recall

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
	"sync/atomic"
	"time"

	"shardstream/broker/control/controller"
	"shardstream/broker/storage/datadir"
	"shardstream/broker/storage/recordlog/vfs"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/raftfsm"
	"shardstream/stream"
)

const (
	// FileName is the file of the Memory in the data directory.
	FileName = "peers.json"
	// SaveEvery is how often a node saves its peers' journal positions. A copy of a data
	// directory that was made after the last update is not recognised.
	SaveEvery = controller.NoteEvery
)

// Peer is what a node remembers of another node's disk.
type Peer struct {
	Incarnation uint64 `json:"incarnation"`
	DiskID      string `json:"disk_id"`
	Frame       uint64 `json:"journal_frame"`
	Voter       bool   `json:"voter"`
	Removed     bool   `json:"removed,omitempty"`
}

// Memory is what this node remembers of the other nodes, in memory and in peers.json.
type Memory struct {
	dir string
	// corrupt is set while the metadata on this disk or peers.json is damaged. This node
	// must not count towards a recall majority then.
	corrupt atomic.Bool

	nodes   atomic.Pointer[map[string]Peer] // the map never changes
	written map[string]Peer                 // the content of the file; owned by Run
}

// Load reads peers.json. If the file is damaged, it returns an error and an empty
// Memory. The node then learns everything again from the metadata.
func Load(dir string) (*Memory, error) {
	r := &Memory{dir: dir}
	r.nodes.Store(&map[string]Peer{})
	path := filepath.Join(dir, FileName)
	text, err := os.ReadFile(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return r, nil
	case err != nil:
		return nil, fmt.Errorf("can't read what this node remembers of the others: %w", err)
	}
	var nodes map[string]Peer
	if err := json.Unmarshal(text, &nodes); err != nil {
		r.corrupt.Store(true)
		return r, stream.Errorf(stream.Corrupt, "broker.Open", "%s is corrupt: %w", path, err)
	}
	r.nodes.Store(&nodes)
	r.written = nodes
	return r, nil
}

// SetCorrupt makes Respond fail, or work again.
func (r *Memory) SetCorrupt(corrupt bool) { r.corrupt.Store(corrupt) }

// Get returns what this node remembers of a peer, or the zero value.
func (r *Memory) Get(node string) Peer { return (*r.nodes.Load())[node] }

// Respond serves a peer's Recall request. It fails while this node's own memory is damaged.
func (r *Memory) Respond(node string) (*pb.RecallResponse, error) {
	if r.corrupt.Load() {
		return nil, stream.Errorf(stream.Unavailable, "broker.Recall", "what this node remembers is corrupt")
	}
	known := r.Get(node)
	return &pb.RecallResponse{Incarnation: known.Incarnation, DiskId: known.DiskID, JournalFrame: known.Frame}, nil
}

// Known returns all nodes that this node remembers, except removed ones.
func (r *Memory) Known() (nodes []string) {
	for node, known := range *r.nodes.Load() {
		if !known.Removed {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

// voters returns the nodes that were raft voters at the last update.
func (r *Memory) voters() (nodes []string) {
	for node, known := range *r.nodes.Load() {
		if known.Voter {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

// CorrectVoters replaces the remembered voters with those in raft's log. peers.json can lack
// the last changes, and the start would then wait for voters that raft no longer needs. It does
// nothing if this node remembers no nodes, as after an interrupted first start. It must return before Run begins.
func (r *Memory) CorrectVoters(voters []string) {
	nodes := maps.Clone(*r.nodes.Load())
	if len(nodes) == 0 || len(voters) == 0 {
		return
	}
	for _, node := range append(slices.Collect(maps.Keys(nodes)), voters...) {
		known := nodes[node]
		known.Voter = slices.Contains(voters, node)
		nodes[node] = known
	}
	r.nodes.Store(&nodes)
}

// HasOtherVoters reports whether this node remembers a voter besides itself.
func (r *Memory) HasOtherVoters(self string) bool {
	return slices.ContainsFunc(r.voters(), func(v string) bool { return v != self })
}

// fromMetadata returns what the metadata knows about all nodes.
func fromMetadata(state *metadata.State, servers []raftfsm.Server) map[string]Peer {
	now := make(map[string]Peer)
	for _, b := range state.Brokers() {
		now[b.NodeId] = Peer{Incarnation: b.Incarnation, DiskID: b.DiskId, Frame: b.NotedFrame, Removed: b.State == pb.BrokerState_BROKER_STATE_GONE}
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
func (r *Memory) hasNews(now map[string]Peer) bool {
	return !maps.EqualFunc(now, *r.nodes.Load(), func(a, b Peer) bool {
		a.Frame, b.Frame = 0, 0
		return a == b
	})
}

// learn replaces what this node remembers, and saves it if it has changed.
func (r *Memory) learn(now map[string]Peer) error {
	r.nodes.Store(&now)
	r.corrupt.Store(false)
	if maps.Equal(now, r.written) {
		return nil
	}
	text, err := json.MarshalIndent(now, "", "  ")
	if err != nil {
		return err
	}
	if err := datadir.WriteFileWithoutBallast(filepath.Join(r.dir, FileName), append(text, '\n')); err != nil {
		return err
	}
	r.written = now
	return nil
}

// Run keeps the memory up to date with the metadata until ctx ends. It calls fail if it can't save the file.
func (r *Memory) Run(ctx context.Context, meta *raftfsm.Node, fail func(error)) {
	ticker := time.NewTicker(SaveEvery)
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
