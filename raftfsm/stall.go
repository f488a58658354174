package raftfsm

import (
	"sync"
	"time"
)

// A leader mutes itself if a store call takes longer than stallLimit, so that
// the other voters elect a new leader. On a slow disk, the limit grows to the
// time of stallSyncs syncs, up to longestElection.
const (
	stallLimit = time.Second
	stallSyncs = 6
	stallTick  = 200 * time.Millisecond
	// callSyncs is how many syncs a store call needs: two for bbolt, and one for the mark.
	callSyncs = 3
)

// underway tracks the start times of running calls.
type underway struct {
	mu    sync.Mutex
	began map[*time.Time]struct{}
}

// begin records the start of a call. The returned function records the call's end.
func (u *underway) begin() (end func()) {
	at := time.Now()
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.began == nil {
		u.began = make(map[*time.Time]struct{})
	}
	u.began[&at] = struct{}{}
	return func() {
		u.mu.Lock()
		defer u.mu.Unlock()
		delete(u.began, &at)
	}
}

// longest returns the age of the oldest running call, or 0 if there is none.
func (u *underway) longest() time.Duration {
	u.mu.Lock()
	defer u.mu.Unlock()
	var longest time.Duration
	for at := range u.began {
		longest = max(longest, time.Since(*at))
	}
	return longest
}

// StoreStalled returns how long the raft store's oldest pending disk operation has been running, or
// 0 if the store is idle or the load on the disk explains that time.
func (n *Node) StoreStalled() time.Duration {
	if age := n.store.calls.longest(); age > n.storeTolerance() {
		return age
	}
	return 0
}

// storeTolerance returns for how long other load on the disk can delay a store call.
func (n *Node) storeTolerance() time.Duration { return callSyncs * n.failure.cfg.SyncTolerance() }

// isStoreDelayedByLoad reports whether raft is waiting for a disk that is busy, and not hung.
func (n *Node) isStoreDelayedByLoad() bool {
	age := n.store.calls.longest()
	return age > 0 && age <= n.storeTolerance()
}

// stallLoop mutes a leader whose disk hangs. Raft's heartbeats do not use the
// disk, so the followers would otherwise never replace that leader.
func (n *Node) stallLoop() {
	muted := false
	for {
		select {
		// Ticks are aligned to the clock, as the broker's heartbeats are, so that an idle process wakes once for both.
		case <-time.After(time.Until(time.Now().Truncate(stallTick).Add(stallTick))):
		case <-n.stopped:
			return
		}
		stalled := n.StoreStalled()
		limit := max(stallLimit, min(stallSyncs*n.store.syncTime(), longestElection))
		r, _ := n.role.load()
		// A muted leader soon steps down, but stays muted until its disk responds.
		if want := stalled > limit && (r.leading || muted); want != muted {
			muted = want
			n.layer.mute(muted)
			msg := "the raft log's disk responds again; reconnecting to the other nodes"
			if muted {
				msg = "the raft log's disk hangs; disconnecting so that the other voters elect a new leader"
			}
			n.failure.cfg.Logger.Warn(msg, "stalled", stalled, "muted", muted)
		}
	}
}
