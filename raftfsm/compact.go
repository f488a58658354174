package raftfsm

import "github.com/hashicorp/raft"

const (
	// defaultLogBytes is the number of command bytes that triggers a snapshot.
	// Raft counts only entries, but a command that creates 100,000 shards takes
	// megabytes.
	defaultLogBytes = 64 << 20
	// trailingLarge is the number of entries that compactLoop leaves in the log. It exceeds
	// maxProposals, so that a partitioned leader keeps an entry in common with its successor.
	trailingLarge = 2 * maxProposals
)

// compactLoop takes a snapshot after every Config.logBytes bytes of commands. For that snapshot, it lowers the number of entries
// that raft keeps in the log, because the usual number could keep most of those bytes.
func (n *Node) compactLoop() {
	for {
		select {
		case <-n.fsm.large:
		case <-n.done:
			return
		}
		n.reload(func(r *raft.ReloadableConfig) { r.TrailingLogs = trailingLarge })
		_ = n.await(n.raft.Snapshot()) // raft logs a failure
		n.reload(func(r *raft.ReloadableConfig) { r.TrailingLogs = trailingLogs })
	}
}

// reload changes the settings of the running raft.
func (n *Node) reload(change func(*raft.ReloadableConfig)) {
	n.reloading.Lock()
	defer n.reloading.Unlock()
	r := n.raft.ReloadableConfig()
	before := r
	change(&r)
	if r == before {
		return
	}
	if err := n.raft.ReloadConfig(r); err != nil {
		n.failure.cfg.Logger.Error("raft refused its settings", "error", err)
	}
}
