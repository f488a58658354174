package operation

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// These limits bound the backoff between attempts. A retry can succeed without
// new metadata, because a new leader may need a moment to start.
const (
	minRetryPause = 2 * time.Millisecond
	maxRetryPause = 100 * time.Millisecond
)

// MayRetry reports whether a call that failed with this kind may succeed later
// or at another node. The failed call may have stored its batch. Retrying is
// still safe, because leaders recognise a repeated batch by its request id
// (I22).
func MayRetry(k stream.Kind) bool {
	switch k {
	case stream.NotLeader, stream.Offline, stream.Stale, stream.Unavailable, stream.Timeout:
		return true
	}
	return false
}

// Patience holds the backoff of one request while it retries calls to shard
// leaders.
type Patience struct {
	Call    *Call
	Stream  uint64 // id of the shards' stream
	pause   time.Duration
	offline time.Time // when the request first found the shards offline; zero otherwise
}

// Wait waits until the stream has changed since m, or until the next attempt is
// due. It returns false if the request's deadline or OfflineWait has passed.
//
// Wait ignores changes to other streams. A broker's failure causes many changes
// per second, and each attempt of a put resends its records.
func (p *Patience) Wait(m *metadata.View, why stream.Kind) bool {
	p.Call.Metrics.Retries.WithLabelValues(why.String()).Inc()
	if p.pause == 0 {
		p.pause = minRetryPause
	} else {
		p.pause = min(2*p.pause, maxRetryPause)
	}
	// Add jitter, so that a dead leader's requests do not all retry at once.
	limit := p.pause/2 + rand.N(p.pause)
	if why != stream.Offline {
		p.offline = time.Time{}
	} else {
		if p.offline.IsZero() {
			p.offline = time.Now()
		}
		left := p.Call.Config.OfflineWait - time.Since(p.offline)
		if left <= 0 {
			return false
		}
		limit = min(limit, left)
	}
	soon, cancel := context.WithTimeout(p.Call.Context(), limit)
	defer cancel()
	before := m.Stream(p.Stream)
	if _, err := p.Call.Metacache.Await(soon, func(now *metadata.View) bool { return now.Stream(p.Stream) != before }); err == nil {
		p.pause = 0 // the leader may have changed, so reset the backoff
	}
	return p.Call.Context().Err() == nil
}

func (g *Service) Broker(m *metadata.View, node string) (pb.DataClient, error) {
	b := m.Broker(node)
	if b == nil {
		return nil, stream.Errorf(stream.NotLeader, "gateway.client", "node %q is not known", node)
	}
	return g.Config.Data(node, b.GrpcAddress)
}

// AtLeader calls f with the client of the shard's leader, and retries while
// MayRetry and the deadline allow. f returns the error kind and detail from the
// leader's answer, or the error of the gRPC call.
func (c *Call) AtLeader(t Target, f func(context.Context, pb.DataClient) (pb.ErrorKind, string, error)) error {
	p := Patience{Call: c, Stream: t.Stream.Id}
	var previous error
	for {
		m := c.Metacache.Load()
		var err error
		if t.Stream.IsSame(m.Stream(t.Stream.Id)) {
			err = c.OnceAtLeader(m, t.ID(), f)
		} else {
			err = stream.Errorf(stream.NotFound, "gateway.leader", "stream %s is gone", t.Stream.Name)
		}
		if KindOf(err) == stream.NotFound {
			err = c.ConfirmMissing(t, err)
		}
		kind := KindOf(err)
		if err == nil || !MayRetry(kind) {
			return err
		}
		if isLostChunk(err) {
			kind = stream.Offline // only an operator can help, so the wait is as short
		}
		if !p.Wait(m, kind) {
			if kind == stream.Timeout && KindOf(previous) == stream.Unavailable {
				return previous // the deadline has cut the last attempt short, and must not hide the cause
			}
			return err
		}
		previous = err
	}
}

// ConfirmMissing checks a leader's NotFound against up-to-date metadata. It
// returns err if the shard is gone, and Kind Stale if the leader only lags. A
// false NotFound would make consumers assume that they have finished the shard.
func (c *Call) ConfirmMissing(t Target, err error) error {
	m, failure := c.Metacache.Linearizable(c.Context())
	if failure != nil {
		return failure
	}
	v := m.Stream(t.Stream.Id)
	if !t.Stream.IsSame(v) {
		c.Missing = t.Stream
		return err
	}
	if s := v.Shard(t.Shard.Number); s != nil && metadata.IsListed(s) {
		return stream.Errorf(stream.Stale, "gateway.leader", "the leader of shard %s does not know it yet", t.ID())
	}
	return err
}

// IsDeleted reports whether up-to-date metadata confirms that the stream is
// gone.
func (c *Call) IsDeleted(v *metadata.Stream) bool {
	m, err := c.Metacache.Linearizable(c.Context())
	return err == nil && !v.IsSame(m.Stream(v.Id))
}

func (c *Call) OnceAtLeader(m *metadata.View, id stream.ShardID, f func(context.Context, pb.DataClient) (pb.ErrorKind, string, error)) error {
	v, s, node, err := LeaderOf(m, id)
	if err != nil {
		return err
	}
	data, err := c.Broker(m, node)
	if err != nil {
		return err
	}
	note := &NodeCall{Node: node, Stream: v, Shards: []uint32{s.Number}}
	ctx := c.Begin(m, note)
	kind, detail, err := f(ctx, data)
	if err = c.End(note, err); err != nil {
		return err
	}
	if kind != pb.ErrorKind_ERROR_KIND_NONE {
		return resultError(kind, detail)
	}
	return nil
}

// LeaderOf returns a shard's stream, the shard, and its leader's node. It fails
// with Kind NotFound or Offline.
func LeaderOf(m *metadata.View, id stream.ShardID) (v *metadata.Stream, s *pb.Shard, node string, err error) {
	const op = "gateway.leader"
	if v = m.Stream(uint64(id.Stream)); v == nil {
		return nil, nil, "", stream.Errorf(stream.NotFound, op, "no stream %d", id.Stream)
	}
	if s = v.Shard(id.Number); s == nil || s.State == pb.ShardState_SHARD_STATE_EXPIRED {
		return nil, nil, "", stream.Errorf(stream.NotFound, op, "no shard %s", id)
	}
	if node = metadata.LeaderNode(s); node == "" {
		return nil, nil, "", stream.Errorf(stream.Offline, op, "shard %s has no leader: %w", id, cause(WhyOffline(s)))
	}
	return v, s, node, nil
}

// inflight tracks running calls to brokers, and cancels a call when its shard
// gets another leader. A call to a dead or partitioned node would otherwise
// hang until its deadline. The gateway repeats a canceled put with the same
// request id, so the new leader recognises it (I22).
type inflight struct {
	mu    sync.Mutex // protects calls
	calls map[*NodeCall]struct{}
}

// NodeCall is a running call to a broker.
type NodeCall struct {
	Node   string
	Stream *metadata.Stream // the stream as it was when the call was routed
	Shards []uint32
	Cancel context.CancelFunc
	Stays  func(*metadata.Stream) bool // optional; inflight cancels the call if Stays returns false
	moved  atomic.Bool                 // inflight has canceled the call
	seen   *metadata.Stream            // the stream that inflight.moved last checked; guarded by inflight.mu
}

var ErrMoved = stream.Errorf(stream.NotLeader, "gateway.leader", "canceled because the shard has another leader")

// Begin registers a call that was routed with m. The returned context ends at
// the deadline, or when the node stops leading one of the call's shards. The
// caller must call End.
func (c *Call) Begin(m *metadata.View, n *NodeCall) context.Context {
	ctx, cancel := context.WithDeadline(c.Client, c.Deadline)
	n.Cancel = cancel
	c.Inflight.Begin(c.Metacache.Load, m, n)
	return ctx
}

// Begin registers a call that was routed with m. The caller must call End.
func (f *inflight) Begin(current func() *metadata.View, m *metadata.View, n *NodeCall) {
	f.mu.Lock()
	f.calls[n] = struct{}{}
	f.mu.Unlock()
	// The metadata may have changed between routing and registering the call.
	if now := current(); now != m && !n.isRouted(now.Stream(n.Stream.Id)) {
		n.giveUp()
	}
}

// End unregisters a call and returns err. If the call failed after a leader
// change canceled it, End returns ErrMoved.
func (c *Call) End(n *NodeCall, err error) error {
	if moved := c.Inflight.End(n); moved && err != nil {
		return ErrMoved
	}
	return err
}

// End unregisters a call and reports whether a metadata change canceled it.
func (f *inflight) End(n *NodeCall) bool {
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

// moved cancels the calls whose routes are no longer valid in m.
func (f *inflight) moved(m *metadata.View) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for c := range f.calls {
		v := m.Stream(c.Stream.Id)
		if v == c.seen && v != nil {
			continue // this call's stream has not changed
		}
		if c.seen = v; !c.isRouted(v) {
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
	if !c.Stream.IsSame(v) || c.Stays != nil && !c.Stays(v) {
		return false
	}
	return !slices.ContainsFunc(c.Shards, func(number uint32) bool {
		s := v.Shard(number)
		return s != nil && metadata.LeaderNode(s) != c.Node
	})
}

// Target is the shard that a read is for.
type Target struct {
	Metadata *metadata.View
	Stream   *metadata.Stream
	Shard    *pb.Shard
	Account  string
}

func (t Target) ID() stream.ShardID {
	return stream.ShardID{Stream: stream.StreamID(t.Stream.Id), Number: t.Shard.Number}
}

func (t Target) Subject() Subject {
	return Subject{Name: t.Stream.Name, Account: t.Account, Shard: stream.ShardName(t.Shard.Number), read: true}
}
