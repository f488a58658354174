package shards

import (
	"context"
	"runtime"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"shardstream/broker/replication/gray"
	"shardstream/broker/replication/replica"
	"shardstream/internal/wait"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// Replication receives the messages of leaders on other nodes.
type Replication struct {
	pb.UnimplementedReplicationServer
	Host *Host
}

// Push serves one stream from another node until the stream breaks. Answers are sent only on the
// stream for new batches. That is enough, because answers are cumulative and name their session.
func (s *Replication) Push(in grpc.BidiStreamingServer[pb.PushFrame, pb.AnswerFrame]) error {
	first, err := in.Recv()
	if err != nil {
		return err
	}
	hello := first.GetHello()
	if err := s.check(hello); err != nil {
		return err
	}
	if err := in.Send(&pb.AnswerFrame{}); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(in.Context())
	defer cancel()
	stop := context.AfterFunc(s.Host.env.peers.ctx, cancel)
	defer stop()

	p := s.Host.env.peers.peer(stream.NodeID(hello.FromNode))
	i := &inbound{service: s, detector: s.Host.Gray(), peer: p, in: in, isCatchUp: hello.CatchUp, pinged: make(chan struct{}, 1)}
	var answering sync.WaitGroup
	defer answering.Wait()
	if !hello.CatchUp {
		p.replaceInbound(cancel)
		answering.Go(func() {
			defer cancel()
			i.answer(ctx)
		})
	}
	frames := make(chan error, 1)
	// Don't wait for this goroutine here, because Recv only ends when Push has returned.
	s.Host.env.peers.running.Go(func() { frames <- i.receive(ctx) })
	select {
	case err = <-frames:
	case <-ctx.Done():
		err = stream.Errorf(stream.Unavailable, "broker.Push", "a newer stream has replaced this one, or the broker is stopping")
	}
	cancel()
	return err
}

func (s *Replication) check(h *pb.PushHello) error {
	const op = "broker.Push"
	switch {
	case h == nil:
		return stream.Errorf(stream.Invalid, op, "the first message has no hello")
	case h.ClusterId != s.Host.env.peers.clusterID:
		return stream.Errorf(stream.Invalid, op, "node %s belongs to cluster %s, this is cluster %s", h.FromNode, h.ClusterId, s.Host.env.peers.clusterID)
	case h.ToNode != string(s.Host.env.peers.self):
		return stream.Errorf(stream.Invalid, op, "this is node %s, not %s: its address has changed", s.Host.env.peers.self, h.ToNode)
	}
	if b := s.Host.meta.State().Broker(h.FromNode); b != nil && b.Incarnation > h.FromIncarnation {
		return stream.Errorf(stream.Stale, op, "node %s has restarted", h.FromNode)
	}
	return nil
}

// replaceInbound registers the stream on which this node answers a peer, and ends the previous
// stream. That stream may notice its end late, but it takes no more answers from the queue.
func (q *peer) replaceInbound(cancel context.CancelFunc) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.inbound != nil {
		q.inbound()
	}
	q.inbound = cancel
}

// inbound is a stream from another node.
type inbound struct {
	service   *Replication
	detector  *gray.Detector
	peer      *peer
	in        grpc.BidiStreamingServer[pb.PushFrame, pb.AnswerFrame]
	isCatchUp bool
	ping      atomic.Uint64
	pinged    chan struct{} // capacity 1; has a value if ping must be answered
}

// deliver passes messages from another node to the local replicas.
func deliver[M interface {
	GetStreamId() uint64
	GetShard() uint32
}](h *Host, from stream.NodeID, messages []M, handle func(*replica.Replica, stream.NodeID, M)) {
	for i, r := range withReplicas(h, messages, func(m M) (stream.ShardID, stream.Batch) {
		return stream.ShardID{Stream: stream.StreamID(m.GetStreamId()), Number: m.GetShard()}, nil
	}) {
		if r != nil {
			handle(r, from, messages[i])
		}
	}
}

// receive passes the messages of a stream to the local replicas.
func (i *inbound) receive(ctx context.Context) error {
	host, from := i.service.Host, i.peer.node
	store := i.append
	if i.isCatchUp {
		store = i.appendInBackground
	}
	for {
		f, err := i.in.Recv()
		if err != nil {
			return err
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if f.Saturated {
			host.records.IO().AssumeSaturated()
		}
		deliver(host, from, f.Hands, (*replica.Replica).HandleHandshake)
		deliver(host, from, f.Fetches, (*replica.Replica).HandleFetch)
		deliver(host, from, f.Cuts, (*replica.Replica).HandleTruncate)
		if err := store(ctx, f.Appends); err != nil {
			return err
		}
		deliver(host, from, f.Marks, (*replica.Replica).HandleWatermark)
		if f.Ping > 0 {
			i.ping.Store(f.Ping)
			wait.Wake(i.pinged)
		}
	}
}

// append passes batches to their followers. It fails only if ctx has ended.
func (i *inbound) append(ctx context.Context, batches []*pb.AppendBatch) error {
	host := i.service.Host
	for n, r := range withReplicas(host, batches, func(m *pb.AppendBatch) (stream.ShardID, stream.Batch) {
		return stream.ShardID{Stream: stream.StreamID(m.StreamId), Number: m.Shard}, m.Batch
	}) {
		m := batches[n]
		if r == nil {
			continue
		}
		// If the journal is full, this stream waits, and so does the sender. If the log then
		// refuses the batch, HandleAppend tells the leader.
		if err := host.records.Admit(ctx, len(m.Batch)); err != nil && ctx.Err() != nil {
			return ctx.Err()
		}
		r.HandleAppend(i.peer.node, m)
	}
	return nil
}

// appendInBackground is like append, but passes on only as much at a time as leaves the journal fast for live batches.
func (i *inbound) appendInBackground(ctx context.Context, batches []*pb.AppendBatch) error {
	records := i.service.Host.records
	for len(batches) > 0 && ctx.Err() == nil {
		n, bytes := 1, len(batches[0].Batch)
		slice := records.CatchUpSlice()
		for ; n < len(batches) && bytes+len(batches[n].Batch) <= slice; n++ {
			bytes += len(batches[n].Batch)
		}
		appended := records.AdmitCatchUp(ctx, bytes)
		err := i.append(ctx, batches[:n])
		appended()
		if err != nil {
			return err
		}
		batches = batches[n:]
	}
	return ctx.Err()
}

// answer sends the answers of the followers on this node. The answer to a ping comes after
// all answers that were pending when the ping arrived.
func (i *inbound) answer(ctx context.Context) {
	queue := i.peer.answers
	for {
		select {
		case <-ctx.Done():
			return
		case <-queue.wake:
		case <-i.pinged:
		}
		var ping uint64
		for {
			runtime.Gosched() // let other followers add answers that can share this frame
			ping = max(ping, i.ping.Swap(0))
			f := &pb.AnswerFrame{SyncNs: int64(i.detector.SyncTime())}
			all, ok := i.fill(ctx, f)
			if !ok {
				wait.Wake(queue.wake) // pass the signal on to the next stream
				return
			}
			if all {
				f.Pong, ping = ping, 0
			}
			if f.Pong == 0 && len(f.Replies)+len(f.Fetched)+len(f.Acks)+len(f.Nacks) == 0 {
				break
			}
			if i.in.Send(f) != nil {
				return
			}
		}
	}
}

// fill adds answers to a frame, as many as fit into one message. all reports whether none are left.
// ok is false if a newer stream has replaced this stream.
func (i *inbound) fill(ctx context.Context, f *pb.AnswerFrame) (all, ok bool) {
	i.peer.mu.Lock() // replaceInbound may be replacing this stream
	defer i.peer.mu.Unlock()
	if ctx.Err() != nil {
		return false, false
	}
	size := 0
	for n := i.peer.answers.len(); n > 0; n-- {
		if size >= pushFrame {
			return false, true
		}
		i.peer.answers.prefetch(n)
		replies, fetched := len(f.Replies), len(f.Fetched)
		i.peer.answers.take().FillResponse(i.peer.node, f)
		for _, r := range f.Replies[replies:] { // other answers are small
			size += proto.Size(r)
		}
		for _, r := range f.Fetched[fetched:] {
			size += proto.Size(r)
		}
	}
	return true, true
}
