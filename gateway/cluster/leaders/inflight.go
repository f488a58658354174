package leaders

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// Inflight tracks running calls to brokers, and cancels a call when its shard
// gets another leader. A call to a dead or partitioned node would otherwise
// hang until its deadline. The gateway repeats a canceled put with the same
// request id, so the new leader recognises it (I22). The zero value has no calls.
type Inflight struct {
	mu    sync.Mutex // protects calls
	calls map[*NodeCall]struct{}
}

// NodeCall is a running call to a broker.
type NodeCall struct {
	Node   string
	Stream *metadata.Stream // the stream as it was when the call was routed
	Shards []uint32
	Cancel context.CancelFunc
	Stays  func(*metadata.Stream) bool // optional; Inflight cancels the call if Stays returns false
	moved  atomic.Bool                 // Inflight has canceled the call
	seen   *metadata.Stream            // the stream that Inflight.CancelMoved last checked; guarded by Inflight.mu
}

// ErrMoved is the error of a call that Inflight has canceled.
var ErrMoved = stream.Errorf(stream.NotLeader, "gateway.leader", "canceled because the shard has another leader")

// Begin registers a call that was routed with m. The caller must call End.
func (f *Inflight) Begin(current func() *metadata.View, m *metadata.View, n *NodeCall) {
	f.mu.Lock()
	if f.calls == nil {
		f.calls = make(map[*NodeCall]struct{})
	}
	f.calls[n] = struct{}{}
	f.mu.Unlock()
	// The metadata may have changed between routing and registering the call.
	if now := current(); now != m && !n.isRouted(now.Stream(n.Stream.Id)) {
		n.giveUp()
	}
}

// End unregisters a call and reports whether a metadata change canceled it.
func (f *Inflight) End(n *NodeCall) bool {
	f.mu.Lock()
	delete(f.calls, n)
	f.mu.Unlock()
	n.Cancel()
	return n.moved.Load()
}

func (n *NodeCall) giveUp() {
	n.moved.Store(true)
	n.Cancel()
}

// CancelMoved cancels the calls whose routes are no longer valid in m.
func (f *Inflight) CancelMoved(m *metadata.View) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for c := range f.calls {
		v := m.Stream(c.Stream.Id)
		if v == c.seen && v != nil {
			continue // this call's stream has not changed
		}
		c.seen = v
		if !c.isRouted(v) {
			c.giveUp()
		}
	}
}

// isRouted reports whether the call's node still leads all the call's shards in
// v, and Stays still holds. If the stream is gone (v is nil), the call
// continues and the node reports the error. A call to a queue leader ends with its queue.
func (c *NodeCall) isRouted(v *metadata.Stream) bool {
	if metadata.IsQueue(c.Stream.Stream) && (v == nil || v.Status == pb.StreamStatus_STREAM_STATUS_DELETING) {
		return false
	}
	if v == nil {
		return true
	}
	if !c.Stream.IsSame(v) || (c.Stays != nil && !c.Stays(v)) {
		return false
	}
	return !slices.ContainsFunc(c.Shards, func(number uint32) bool {
		s := v.Shard(number)
		return s != nil && metadata.LeaderNode(s) != c.Node
	})
}
