package shards

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"
	"google.golang.org/grpc"

	"shardstream/broker/membership/link"
	"shardstream/broker/replication/replica"
	"shardstream/internal/rpc"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// This file is the sending side of replication, and replication.go the receiving side. Partners are the brokers that
// share a shard with this node. Each has two lanes: a gRPC stream for new batches, and one for old batches (catch-up).

const (
	// pushFrame is the approximate size of a frame, in bytes of batches.
	pushFrame = 1 << 20
	// catchUpBurst is how many bytes catch-up may send at once.
	catchUpBurst = 4 << 20
	// maxCredit limits the deferred bytes that catch-up may save up (see peer.deferred).
	maxCredit = 64 << 20
	// markDelay is how long a high watermark waits for a batch to carry it, and how late a spare member gets batches.
	markDelay   = 25 * time.Millisecond
	openTimeout = 2 * time.Second

	reconnectFirst = 20 * time.Millisecond
	reconnectMost  = 500 * time.Millisecond
)

// peers manages the streams to and from this node's partners. One stream per direction and lane serves
// all shards. Its queue holds only references to replicas with pending messages. A replica builds a
// message only when the stream has room for it, so a slow peer costs no memory.
type peers struct {
	// Set once.
	self        stream.NodeID
	clusterID   string
	incarnation uint64
	host        *Host
	conns       *link.Conns
	elapsed     func() time.Duration
	logger      *slog.Logger
	ctx         context.Context
	catchUp     *rate.Limiter // bytes per second of all catch-up from this node

	running   sync.WaitGroup
	crossZone atomic.Int64 // bytes of batches sent to other zones
	followers atomic.Int64 // peers whose isFollower is set

	mu     sync.RWMutex
	byNode map[stream.NodeID]*peer
}

// peer is another broker.
type peer struct {
	node    stream.NodeID
	pushes  [2]*ready // by lane: local leaders with messages for the peer
	marks   [2]*ready // by lane: local leaders with a new high watermark for the peer
	answers *ready    // local followers with answers for the peer
	// confirmed is when this node sent the last answered ping, by peers.elapsed. At that time, no
	// follower on the peer had adopted a newer epoch without telling this node.
	confirmed atomic.Int64
	// deferred counts the bytes of new batches for the peer's followers that are catching up.
	// Catch-up may send that many bytes in addition to its rate. Otherwise catch-up would never end
	// while clients write faster than that rate.
	deferred    atomic.Int64
	inOtherZone atomic.Bool
	isFollower  atomic.Bool // of a shard that this node leads

	mu         sync.Mutex
	address    string             // empty if the broker is unknown or was removed
	isPartner  bool               // it shares a shard with this node
	changed    chan struct{}      // closed when targetLocked changes
	inbound    context.CancelFunc // ends the peer's stream that carries this node's answers
	maintained bool               // maintain runs for this peer
}

func newPeers(ctx context.Context, self stream.NodeID, clusterID string, incarnation uint64, h *Host, c *link.Conns, elapsed func() time.Duration, catchUpRate int64, logger *slog.Logger) *peers {
	return &peers{
		self: self, clusterID: clusterID, incarnation: incarnation, host: h, conns: c, elapsed: elapsed, logger: logger, ctx: ctx,
		catchUp: rate.NewLimiter(rate.Limit(catchUpRate), catchUpBurst),
		byNode:  make(map[stream.NodeID]*peer),
	}
}

// wait waits for all goroutines. They end with p.ctx.
func (p *peers) wait() { p.running.Wait() }

// peer returns the peer of a node, and adds it if it is new.
func (p *peers) peer(node stream.NodeID) *peer {
	p.mu.RLock()
	q := p.byNode[node]
	p.mu.RUnlock()
	if q != nil {
		return q
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	q = p.byNode[node]
	if q == nil {
		q = &peer{
			node:    node,
			pushes:  [2]*ready{newReady(), newReady()},
			marks:   [2]*ready{newReady(), newReady()},
			answers: newReady(),
			changed: make(chan struct{}),
		}
		p.byNode[node] = q
	}
	return q
}

// update follows the brokers' addresses, and closes the streams to brokers that were removed from the cluster.
func (p *peers) update(state *metadata.State) {
	for _, b := range state.Brokers() {
		if b.NodeId != string(p.self) {
			p.peer(stream.NodeID(b.NodeId))
		}
	}
	// Release p.mu before change takes a peer's lock, because holders of that lock may
	// call peer.
	p.mu.RLock()
	all := slices.Collect(maps.Values(p.byNode))
	p.mu.RUnlock()
	for _, q := range all {
		address := ""
		if b := state.Broker(string(q.node)); b.GetState() != pb.BrokerState_BROKER_STATE_GONE {
			address = b.GetGrpcAddress()
		}
		q.inOtherZone.Store(metadata.CrossesZones(state.Broker(string(p.self)).GetZone(), state.Broker(string(q.node)).GetZone()))
		p.change(q, func() { q.address = address })
	}
}

// share opens the streams to new partners, and closes those to former ones.
func (p *peers) share(nodes map[stream.NodeID]sharing) {
	for node, s := range nodes {
		q := p.peer(node)
		isFollower := s.led > 0
		switch wasFollower := q.isFollower.Swap(isFollower); {
		case isFollower && !wasFollower:
			p.followers.Add(1)
		case wasFollower && !isFollower:
			p.followers.Add(-1)
		}
		p.change(q, func() { q.isPartner = s.shards > 0 })
	}
}

// change calls f under the peer's lock, and makes the streams follow the result.
func (p *peers) change(q *peer, f func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	before := q.targetLocked()
	f()
	if q.targetLocked() == before {
		return
	}
	close(q.changed)
	q.changed = make(chan struct{})
	if !q.maintained {
		q.maintained = true
		p.running.Go(func() { p.maintain(q) })
	}
}

// targetLocked returns the address to which streams should be open, or "" if there should be none.
func (q *peer) targetLocked() string {
	if !q.isPartner {
		return ""
	}
	return q.address
}

func (q *peer) target() (address string, changed <-chan struct{}) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.targetLocked(), q.changed
}

// maintain keeps the streams to a peer open, and opens them again when they break.
func (p *peers) maintain(q *peer) {
	backoff := wait.Backoff{First: reconnectFirst, Max: reconnectMost}
	pause := backoff.First
	told := false
	for {
		address, changed := q.target()
		if address == "" {
			select {
			case <-p.ctx.Done():
				return
			case <-changed:
			}
			pause, told = backoff.First, false
			continue
		}
		began := p.elapsed()
		opened, err := p.connect(q, address, changed)
		if p.ctx.Err() != nil {
			return
		}
		if wait.IsClosed(changed) {
			continue
		}
		if opened && p.elapsed()-began > time.Second {
			pause, told = backoff.First, false
		}
		if !told {
			p.logger.Info("no replication stream to a broker; will retry", "broker", q.node, "address", address, "error", err)
			told = true
		}
		select {
		case <-p.ctx.Done():
		case <-changed:
		case <-time.After(pause):
		}
		pause = backoff.Next(pause)
	}
}

// connect opens a stream for each lane, each on its own connection, and serves them until
// one breaks. It reports whether both were open.
func (p *peers) connect(q *peer, address string, changed <-chan struct{}) (opened bool, err error) {
	ctx, cancel := context.WithCancelCause(p.ctx)
	defer cancel(nil)
	var lanes [2]grpc.BidiStreamingClient[pb.PushFrame, pb.AnswerFrame]
	for lane := range lanes {
		conn, err := p.conns.Open(string(q.node), address)
		if err != nil {
			return false, err
		}
		defer conn.Close()
		if lanes[lane], err = p.openStream(ctx, cancel, conn, q, replica.Lane(lane)); err != nil {
			return false, err
		}
	}
	p.logger.Info("replication streams to a broker are open", "broker", q.node, "address", address)
	p.host.peerUp(q.node)
	var serving sync.WaitGroup
	for lane := range lanes {
		serving.Go(func() { cancel(p.push(ctx, q, replica.Lane(lane), lanes[lane])) })
		serving.Go(func() { cancel(p.takeAnswers(q, replica.Lane(lane), lanes[lane])) })
	}
	select {
	case <-ctx.Done():
	case <-changed:
		cancel(stream.Errorf(stream.Unavailable, "broker.push", "the broker is no longer a partner, or its address has changed"))
	}
	serving.Wait()
	return true, context.Cause(ctx)
}

// openStream opens a stream and waits until the other node has accepted it.
func (p *peers) openStream(ctx context.Context, cancel context.CancelCauseFunc, conn *grpc.ClientConn, q *peer, lane replica.Lane) (grpc.BidiStreamingClient[pb.PushFrame, pb.AnswerFrame], error) {
	timer := time.AfterFunc(openTimeout, func() {
		cancel(stream.Errorf(stream.Timeout, "broker.push", "the broker did not respond to the hello"))
	})
	defer timer.Stop()
	out, err := pb.NewReplicationClient(conn).Push(ctx)
	if err != nil {
		return nil, err
	}
	if err := out.Send(&pb.PushFrame{Hello: &pb.PushHello{
		ClusterId: p.clusterID, FromNode: string(p.self), FromIncarnation: p.incarnation, ToNode: string(q.node), CatchUp: lane == replica.CatchUp,
	}}); err != nil {
		return nil, err
	}
	if _, err := out.Recv(); err != nil {
		if cause := context.Cause(ctx); cause != nil {
			return nil, cause
		}
		return nil, rpc.FromStatus("broker.push", err)
	}
	return out, nil
}

// push sends the local leaders' messages on one lane to a peer. Each pass of its loop builds one frame from the replicas in
// the queue. A replica that has only a new high watermark waits in marks for markDelay, and then joins the queue.
//
// The CatchUp lane is paced. Each frame first uses the credit from peer.deferred, and only the rest waits for p.catchUp.
func (p *peers) push(ctx context.Context, q *peer, lane replica.Lane, out grpc.BidiStreamingClient[pb.PushFrame, pb.AnswerFrame]) error {
	pinging := time.NewTimer(link.UntilHeartbeat())
	defer pinging.Stop()
	if lane != replica.Recent {
		pinging.Stop()
	}
	pings := pinger{peers: p, peer: q}
	queue, marks := q.pushes[lane], q.marks[lane]
	marking := time.NewTimer(time.Hour)
	defer marking.Stop()
	marked := marks.wake // nil while marking runs
	var credit int64     // deferred bytes that catch-up has not used yet
	for {
		f := &pb.PushFrame{}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-marked:
			marked = nil
			marking.Reset(markDelay)
			continue
		case <-marking.C:
			marked = marks.wake
			for n := marks.len(); n > 0; n-- {
				queue.add(marks.take())
			}
		case <-queue.wake:
		case <-pinging.C:
			pinging.Reset(link.UntilHeartbeat())
			f.Ping = pings.beat()
			if f.Ping == 0 {
				continue
			}
		}
		runtime.Gosched() // let other goroutines add messages that can share this frame
		if lane == replica.CatchUp {
			f.Saturated = p.host.records.IO().IsSaturated()
			queue.sortBy(func(r *replica.Replica) int64 { return r.CatchUpRank(q.node) })
		}
		budget := pushFrame
		for n := queue.len(); n > 0 && budget > 0; n-- {
			queue.prefetch(n)
			r := queue.take()
			used, more := r.Fill(q.node, lane, f, budget)
			budget -= used
			if more {
				queue.add(r)
			}
		}
		if queue.len() > 0 {
			wait.Wake(queue.wake) // the next frame can have a ping or marks that are due
		}
		if f.Ping == 0 && len(f.Hands)+len(f.Fetches)+len(f.Cuts)+len(f.Appends)+len(f.Marks) == 0 {
			continue
		}
		if err := out.Send(f); err != nil {
			return err // takeAnswers returns the reason
		}
		if q.inOtherZone.Load() {
			p.crossZone.Add(int64(pushFrame - budget))
		}
		if lane == replica.CatchUp {
			credit = min(credit+q.deferred.Swap(0), maxCredit) - int64(pushFrame-budget)
		}
		if credit < 0 {
			// A batch can be larger than the frame's budget.
			if err := p.catchUp.WaitN(ctx, min(int(-credit), catchUpBurst)); err != nil {
				return err
			}
			credit = 0
		}
	}
}

// takeAnswers passes the followers' answers to the local leaders.
func (p *peers) takeAnswers(q *peer, lane replica.Lane, in grpc.BidiStreamingClient[pb.PushFrame, pb.AnswerFrame]) error {
	follower := p.host.Gray().Follower(q.node)
	for {
		f, err := in.Recv()
		if err != nil {
			return rpc.FromStatus("broker.push", err)
		}
		if lane != replica.Recent {
			continue
		}
		follower.SetSyncTime(time.Duration(f.SyncNs))
		deliver(p.host, q.node, f.Replies, (*replica.Replica).HandleReply)
		deliver(p.host, q.node, f.Fetched, (*replica.Replica).HandleFetched)
		deliver(p.host, q.node, f.Acks, (*replica.Replica).HandleAck)
		deliver(p.host, q.node, f.Nacks, (*replica.Replica).HandleNack)
		if f.Pong > 0 {
			q.confirmed.Store(int64(f.Pong))
			follower.Pinged(p.elapsed() - time.Duration(f.Pong))
		}
	}
}

// ready is a queue of replicas with pending messages. It holds each replica at most once.
type ready struct {
	wake chan struct{} // capacity 1; has a value if a replica was added

	mu     sync.Mutex
	items  []*replica.Replica
	queued map[*replica.Replica]struct{}
}

func newReady() *ready {
	return &ready{wake: make(chan struct{}, 1), queued: make(map[*replica.Replica]struct{})}
}

func (q *ready) add(r *replica.Replica) {
	q.mu.Lock()
	if _, in := q.queued[r]; !in {
		q.queued[r] = struct{}{}
		q.items = append(q.items, r)
	}
	q.mu.Unlock()
	wait.Wake(q.wake)
}

func (q *ready) len() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.items)
}

// sortBy puts the replicas with the lowest ranks first. Only the caller of take may call it.
func (q *ready) sortBy(rank func(*replica.Replica) int64) {
	q.mu.Lock()
	items := slices.Clone(q.items)
	q.mu.Unlock()
	ranks := make(map[*replica.Replica]int64, len(items))
	for _, r := range items {
		ranks[r] = rank(r) // without q.mu, because replicas call add under their own locks
	}
	slices.SortStableFunc(items, func(a, b *replica.Replica) int { return cmp.Compare(ranks[a], ranks[b]) })
	q.mu.Lock()
	defer q.mu.Unlock()
	copy(q.items, items)
}

// prefetch prefetches the next replicas, once for each group. left counts down the calls of take that
// will follow.
func (q *ready) prefetch(left int) {
	if left%replica.PrefetchGroup != 0 {
		return
	}
	q.mu.Lock()
	next := q.items[:replica.PrefetchGroup] // only take changes these elements
	q.mu.Unlock()
	replica.Prefetch(next, nil)
}

// take removes the first replica and returns it. The queue must not be empty, and only one
// goroutine may call take.
func (q *ready) take() *replica.Replica {
	q.mu.Lock()
	defer q.mu.Unlock()
	r := q.items[0]
	q.items[0] = nil
	q.items = q.items[1:]
	if len(q.items) == 0 {
		q.items = nil
	}
	delete(q.queued, r)
	return r
}
