package broker

import (
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"shardstream/broker/membership/link"
	"shardstream/broker/storage/recordlog"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
	"shardstream/test/harness/tailtest"
)

const (
	// bubbleClientMachine is the machine of all writers and readers.
	bubbleClientMachine = "10.0.1.1"
	// bubblePace is the normal pause between two calls of a writer or reader.
	bubblePace = 10 * time.Millisecond
	slowPace   = 250 * time.Millisecond
	// bubbleCall limits one call, like a gateway's timeout.
	bubbleCall = 2 * time.Second
)

// bubbleLoad is a stream with a writer and several readers for each shard. The writer puts
// one record after another. It repeats each put with the same request id until it is
// acknowledged (I22).
type bubbleLoad struct {
	c      *bubbleCluster
	stream *pb.Stream
	shards []*bubbleShard
	conns  *link.Conns

	writing atomic.Bool
	slow    atomic.Bool // pause for slowPace between calls
	idle    atomic.Bool // pause for a minute between calls
	running sync.WaitGroup
	ctx     context.Context
	stop    context.CancelFunc
}

// bubbleShard records what the clients of a shard have written and read.
type bubbleShard struct {
	number uint32

	mu     sync.Mutex
	put    map[string]*bubblePut // by value
	acks   []bubbleAck
	read   []string // values by offset, from Read
	tailed []string // values by offset, from Tail
}

// bubblePut is a value that was put at least once.
type bubblePut struct {
	writer      string
	number      int // position among the writer's puts
	begun       time.Time
	mustSucceed bool // the writer repeats the put until it is acknowledged
}

type bubbleAck struct {
	value  string
	offset uint64
	at     time.Time
}

// load creates a stream and starts its writers and readers.
func (c *bubbleCluster) load(shards uint32) *bubbleLoad {
	c.t.Helper()
	c.ensureStream("s", shards)
	l := &bubbleLoad{c: c, stream: c.state().StreamByName("s"), conns: link.NewConns(c.net.dialer(bubbleClientMachine))}
	l.ctx, l.stop = context.WithCancel(context.Background())
	l.writing.Store(true)
	c.loads = append(c.loads, l)
	for i := range shards {
		s := &bubbleShard{number: i, put: make(map[string]*bubblePut)}
		l.shards = append(l.shards, s)
		l.running.Go(func() { l.write(s) })
		l.running.Go(func() { l.pollReads(s) })
		l.running.Go(func() { l.followTail(s) })
	}
	l.running.Go(l.checkHighWatermarks)
	return l
}

func (l *bubbleLoad) pace() {
	switch {
	case l.idle.Load():
		_ = wait.For(l.ctx, time.Minute)
	case l.slow.Load():
		_ = wait.For(l.ctx, slowPace)
	default:
		_ = wait.For(l.ctx, bubblePace)
	}
}

// newRequest records the first put of a value, and returns its request id.
func (s *bubbleShard) newRequest(value string, p bubblePut) (request [16]byte) {
	p.begun = time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.put[value] = &p
	binary.BigEndian.PutUint32(request[:], s.number+1)
	binary.BigEndian.PutUint64(request[8:], uint64(len(s.put)))
	return request
}

func (s *bubbleShard) acknowledge(value string, offset uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.acks = append(s.acks, bubbleAck{value, offset, time.Now()})
}

// leader returns the node that leads a shard according to the newest metadata.
func (l *bubbleLoad) leader(shard uint32) string {
	return metadata.LeaderNode(l.c.state().Shard(l.stream.Id, shard))
}

func (l *bubbleLoad) data(ctx context.Context, node string) (pb.DataClient, error) {
	n := l.c.node(node)
	if n == nil {
		return nil, stream.Errorf(stream.Offline, "bubble", "the shard has no leader")
	}
	conn, err := l.conns.To(ctx, node, n.machine+":7070")
	if err != nil {
		return nil, err
	}
	return pb.NewDataClient(conn), nil
}

// atLeader calls f with a client of the shard's leader. It cancels the call when another
// node becomes leader.
func (l *bubbleLoad) atLeader(s *bubbleShard, f func(context.Context, pb.DataClient) error) error {
	node := l.leader(s.number)
	ctx, cancel := context.WithTimeout(l.ctx, bubbleCall)
	defer cancel()
	done := make(chan error, 1)
	go func() {
		data, err := l.data(ctx, node)
		if err == nil {
			err = f(ctx, data)
		}
		done <- err
	}()
	ticker := time.NewTicker(bubblePace)
	defer ticker.Stop()
	for {
		select {
		case err := <-done:
			return err
		case <-ticker.C:
			if l.leader(s.number) != node {
				cancel()
			}
		}
	}
}

func (l *bubbleLoad) write(s *bubbleShard) {
	for number := 0; l.writing.Load(); number++ {
		value := fmt.Sprintf("%d-%d", s.number, number)
		request := s.newRequest(value, bubblePut{writer: "load", number: number, mustSucceed: true})
		for again := false; ; again = true {
			offset, ok := l.put(s, value, request, again)
			if ok {
				s.acknowledge(value, offset)
			}
			l.pace()
			if l.ctx.Err() != nil {
				return
			}
			if ok {
				break
			}
		}
	}
}

// writeThrough puts values only through one node, like a gateway that reaches no other node. It
// writes to the shards that this node leads according to its own metadata, until ctx ends. It also
// reads these shards. It returns the reads that succeeded although they began after readable.
func (l *bubbleLoad) writeThrough(ctx context.Context, n *bubbleNode, readable time.Time) (stale []string) {
	b := n.broker()
	for number := 0; ctx.Err() == nil; number++ {
		for _, shard := range leads(b.meta.State(), l.stream.Id, n.name) {
			s := l.shards[shard]
			ref := &pb.ShardRef{StreamId: l.stream.Id, Shard: shard}
			value := fmt.Sprintf("%d-%s-%d", shard, n.name, number)
			request := s.newRequest(value, bubblePut{writer: n.name, number: number})
			batch := newBubbleBatch(stream.ShardID{Stream: stream.StreamID(l.stream.Id), Number: shard}, request, value)
			call, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
			r, err := b.Data().Append(call, &pb.AppendRequest{Batches: []*pb.ShardBatch{{Shard: ref, Batch: batch}}})
			cancel()
			if err == nil && r.Results[0].Error == 0 {
				s.acknowledge(value, r.Results[0].BaseOffset)
			}
			late := time.Now().After(readable)
			read, err := b.Data().Read(ctx, &pb.ReadRequest{Shard: ref, MaxRecords: 1, MaxBytes: 1})
			if late && err == nil && read.Error == 0 {
				stale = append(stale, fmt.Sprintf("shard %d was read through %s", shard, n.name))
			}
		}
		_ = wait.For(ctx, bubblePace)
	}
	return stale
}

func newBubbleBatch(id stream.ShardID, request [16]byte, value string) stream.Batch {
	batch := stream.NewBatch(nil, id, request, [16]byte{}, 0)
	batch = batch.AppendRecord(stream.Record{PartitionKey: []byte("k"), Data: []byte(value)})
	stream.FinishBatch(batch, 1)
	return batch
}

func (l *bubbleLoad) put(s *bubbleShard, value string, request [16]byte, again bool) (offset uint64, ok bool) {
	batch := newBubbleBatch(stream.ShardID{Stream: stream.StreamID(l.stream.Id), Number: s.number}, request, value)
	err := l.atLeader(s, func(ctx context.Context, data pb.DataClient) error {
		r, err := data.Append(ctx, &pb.AppendRequest{Batches: []*pb.ShardBatch{{
			Shard: &pb.ShardRef{StreamId: l.stream.Id, Shard: s.number}, Batch: batch, Repeat: again,
		}}})
		if err == nil && r.Results[0].Error == 0 {
			offset, ok = r.Results[0].BaseOffset, true
		}
		return err
	})
	return offset, ok && err == nil
}

func (l *bubbleLoad) pollReads(s *bubbleShard) {
	for l.ctx.Err() == nil {
		s.mu.Lock()
		next := len(s.read)
		s.mu.Unlock()
		if values, err := l.readFrom(s, next); err == nil {
			s.mu.Lock()
			s.read = append(s.read, values...)
			s.mu.Unlock()
		}
		l.pace()
	}
}

// followTail reads the shard by Tail. When a call ends, followTail continues at the current
// leader.
func (l *bubbleLoad) followTail(s *bubbleShard) {
	for l.ctx.Err() == nil {
		l.followTailOnce(s)
		l.pace()
	}
}

func (l *bubbleLoad) followTailOnce(s *bubbleShard) {
	ctx, cancel := context.WithCancel(l.ctx)
	defer cancel()
	quiet := time.AfterFunc(bubbleCall, cancel)
	defer quiet.Stop()
	data, err := l.data(ctx, l.leader(s.number))
	if err != nil {
		return
	}
	s.mu.Lock()
	next := len(s.tailed)
	s.mu.Unlock()
	nextEvent, err := tailtest.Open(ctx, data, &pb.TailRequest{
		Shard: &pb.ShardRef{StreamId: l.stream.Id, Shard: s.number}, Offset: uint64(next), MaxSilenceMs: uint32(bubbleCall.Milliseconds() / 2),
	})
	for err == nil {
		var e *pb.TailEvent
		if e, err = nextEvent(stream.MaxBatchSize); err != nil {
			return
		}
		quiet.Reset(bubbleCall)
		var values []string
		if values, err = valuesOf(e.Batches, next); err != nil {
			l.c.t.Errorf("shard %d: a tail from %d: %v", s.number, next, err)
		}
		next += len(values)
		s.mu.Lock()
		s.tailed = append(s.tailed, values...)
		s.mu.Unlock()
	}
}

// checkHighWatermarks asks each node for the end of each shard, like a gateway that does not know
// the current leader. If a node answers, its high watermark must include every record that was
// acknowledged more than link.ReadLease ago, or the answer must have Settling set (I12).
func (l *bubbleLoad) checkHighWatermarks() {
	for l.ctx.Err() == nil {
		for _, n := range l.c.nodes {
			b := n.broker()
			if b == nil {
				continue
			}
			for _, s := range l.shards {
				end := s.acknowledgedBefore(time.Now().Add(-link.ReadLease))
				r, err := b.Data().Read(l.ctx, &pb.ReadRequest{Shard: &pb.ShardRef{StreamId: l.stream.Id, Shard: s.number}})
				if err == nil && r.Error == 0 && !r.Settling && r.HighWatermark < end {
					l.c.t.Errorf("%s has high watermark %d of shard %d, but offset %d was already acknowledged", n.name, r.HighWatermark, s.number, end-1)
				}
			}
		}
		l.pace()
	}
}

// acknowledgedBefore returns the offset after the last record that was acknowledged before
// the given time.
func (s *bubbleShard) acknowledgedBefore(at time.Time) uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, a := range slices.Backward(s.acks) {
		if a.at.Before(at) {
			return a.offset + 1
		}
	}
	return 0
}

// readAll returns all values of a shard.
func (l *bubbleLoad) readAll(s *bubbleShard) (all []string, _ error) {
	for {
		page, err := l.readFrom(s, len(all))
		all = append(all, page...)
		if err != nil || len(page) == 0 {
			return all, err
		}
	}
}

// readFrom returns one page of values from an offset on.
func (l *bubbleLoad) readFrom(s *bubbleShard, next int) (values []string, err error) {
	err = l.atLeader(s, func(ctx context.Context, data pb.DataClient) error {
		r, err := data.Read(ctx, &pb.ReadRequest{
			Shard: &pb.ShardRef{StreamId: l.stream.Id, Shard: s.number}, Offset: uint64(next), MaxRecords: 10_000, MaxBytes: 10 << 20,
		})
		if err != nil {
			return err
		}
		if r.Error != 0 {
			return stream.Errorf(stream.Kind(r.Error), "bubble.read", "%s", r.Detail)
		}
		values, err = valuesOf(r.Batches, next)
		return err
	})
	return values, err
}

// valuesOf returns the values of batches from the offset next on. It returns an error if an
// offset is missing.
func valuesOf(batches [][]byte, next int) (values []string, err error) {
	for _, raw := range batches {
		batch, err := stream.CheckBatch(raw)
		if err != nil {
			return nil, err
		}
		for offset, record := range batch.Records() {
			switch at := int(offset); {
			case at < next:
			case at == next:
				values = append(values, string(record.Data))
				next++
			default:
				return nil, stream.Errorf(stream.Corrupt, "bubble.read", "offset %d is missing", next)
			}
		}
	}
	return values, nil
}

// awaitWrites waits until each shard has acknowledged a put that began after the fault. It
// returns how long after the fault that was, by shard.
func (l *bubbleLoad) awaitWrites(fault time.Time) map[uint32]time.Duration {
	took := make(map[uint32]time.Duration)
	l.c.await("each shard accepts writes again", func() bool {
		for _, s := range l.shards {
			s.mu.Lock()
			for i := len(s.acks) - 1; i >= 0 && s.acks[i].at.After(fault); i-- {
				if s.put[s.acks[i].value].begun.After(fault) {
					took[s.number] = s.acks[i].at.Sub(fault)
				}
			}
			s.mu.Unlock()
		}
		return len(took) == len(l.shards)
	})
	return took
}

// finish stops the writers when their last puts are acknowledged. It returns all violations,
// including puts that are not acknowledged within patience.
func (l *bubbleLoad) finish(patience time.Duration) (violations []string) {
	l.writing.Store(false)
	over := time.Now().Add(patience)
	for _, s := range l.shards {
		violations = append(violations, l.check(s, over)...)
	}
	l.end()
	return violations
}

func (l *bubbleLoad) end() {
	l.stop()
	l.running.Wait()
	l.conns.Close()
}

// check compares the writes and reads of a shard with its records at the end:
//
//   - Each acknowledged record is stored once, at the acknowledged offset (I1, I19, I22).
//     No other record is stored twice.
//   - The records are in the order of their puts.
//   - All earlier reads returned the same records (I2).
func (l *bubbleLoad) check(s *bubbleShard, over time.Time) (violations []string) {
	bad := func(format string, args ...any) {
		violations = append(violations, fmt.Sprintf("shard %d: ", s.number)+fmt.Sprintf(format, args...))
	}
	var all []string
	for {
		s.mu.Lock()
		missing := 0
		for _, p := range s.put {
			if p.mustSucceed {
				missing++
			}
		}
		for _, a := range s.acks {
			if s.put[a.value].mustSucceed {
				missing--
			}
		}
		s.mu.Unlock()
		values, err := l.readAll(s)
		if missing == 0 && err == nil {
			all = values
			break
		}
		if time.Now().After(over) {
			bad("%d puts are not acknowledged; reading: %v", missing, err)
			break
		}
		_ = wait.For(l.ctx, bubblePace)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	places := make(map[string]int)
	last := make(map[string]int) // by writer
	for offset, value := range all {
		if first, twice := places[value]; twice {
			bad("%s is stored twice, at %d and %d", value, first, offset)
		}
		places[value] = offset
		p := s.put[value]
		if p == nil {
			bad("%s at %d was never put", value, offset)
			continue
		}
		if p.number < last[p.writer] {
			bad("%s at %d comes after a later put of the same writer", value, offset)
		}
		last[p.writer] = p.number
	}
	for _, a := range s.acks {
		if at, stored := places[a.value]; !stored || uint64(at) != a.offset {
			bad("%s was acknowledged at %d, but is at %d (stored: %v)", a.value, a.offset, at, stored)
		}
	}
	if len(s.read) > len(all) || !slices.Equal(s.read, all[:len(s.read)]) {
		bad("an earlier Read returned something else")
	}
	if len(s.tailed) == 0 && len(all) > 0 || len(s.tailed) > len(all) || !slices.Equal(s.tailed, all[:len(s.tailed)]) {
		bad("Tail returned something else")
	}
	return violations
}

func (l *bubbleLoad) acknowledged() (n int) {
	for _, s := range l.shards {
		s.mu.Lock()
		n += len(s.acks)
		s.mu.Unlock()
	}
	return n
}

// allBatches reads a whole replica. One Read can stop at the end of a file, and those ends differ between replicas.
func allBatches(r *recordlog.Replica) (all []stream.Batch, _ error) {
	var next stream.Offset
	for {
		batches, err := r.Read(next, r.End(), 1<<30)
		if err != nil || len(batches) == 0 {
			return all, err
		}
		all = append(all, batches...)
		next = all[len(all)-1].End()
	}
}

// awaitEqualCopies waits until all replicas have the same records. It compares rarely, because each comparison reads them all.
func (l *bubbleLoad) awaitEqualCopies() {
	l.c.t.Helper()
	for began := time.Now(); ; time.Sleep(slowPace) {
		differences := l.differentCopies()
		if len(differences) == 0 {
			return
		}
		if time.Since(began) > bubbleTimeout {
			l.c.t.Fatalf("the replicas still differ after %v: %q", bubbleTimeout, differences)
		}
	}
}

// differentCopies describes the replicas whose records differ from those of the shard's first
// replica. There must be none when the cluster is healthy and the writers have ended.
func (l *bubbleLoad) differentCopies() (differences []string) {
	for _, shard := range l.c.state().Shards(l.stream.Id) {
		var first []stream.Batch
		for i, r := range shard.Replicas {
			key := stream.ReplicaKey{
				Shard: stream.ShardID{Stream: stream.StreamID(shard.StreamId), Number: shard.Number}, Replica: stream.ReplicaID(r.Id),
			}
			batches, err := allBatches(l.c.node(r.NodeId).broker().records.Replica(key))
			if err != nil {
				differences = append(differences, err.Error())
				continue
			}
			if i == 0 {
				first = batches
			} else if !slices.EqualFunc(first, batches, slices.Equal) {
				differences = append(differences, fmt.Sprintf("shard %d: the records on %s and %s differ", shard.Number, r.NodeId, shard.Replicas[0].NodeId))
			}
		}
	}
	return differences
}
