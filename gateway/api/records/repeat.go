package records

import (
	"context"
	"encoding/binary"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"

	"shardstream/gateway/api/operation"
	"shardstream/gateway/cluster/leaders"
	"shardstream/gateway/metrics"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// This file prevents duplicates when a retry crosses a reshard (I22). A leader
// recognises its own batches by their ids, but does not know the batches of its
// shard's parents. So if a closed shard may have stored a request's records,
// the gateway asks that shard before it sends them to the children. A closed
// shard never changes, so its answer stays true (I21).
//
// All records of a request for one child wait together. Each shard then gets at
// most one batch per request, and the same batch in every attempt.
//
// If the parent does not answer, the records wait and finally fail with a
// retryable error. Sending them to the child could store them twice.
//
// An SDK's first attempt can arrive after the parent has stored the second.
// Asking about every first attempt would slow down all puts, so the gateway
// asks each parent once for a list of the retries that it has stored.

// forgotten returns a cutoff in Unix ms: shards that closed before it no longer
// remember any request. The cutoff allows for a clock error of one minute.
func forgotten(c *operation.Call) int64 {
	return c.Clock.NowMs() - (stream.RepeatWindow + time.Minute).Milliseconds()
}

// askParents asks the closed shards that may have stored the request's records,
// and marks the records that they have as stored. If a shard does not answer,
// askParents holds back the records for its children and returns the error's
// kind. Otherwise it returns 0.
func askParents(c *operation.Call, p *put, m *metadata.View, v *metadata.Stream) (again stream.Kind) {
	p.held = p.held[:0]
	fromSDK := p.invocation != [16]byte{} && (p.attempt > 1 || v.ClosedMs >= forgotten(c)) // a parent may have another attempt
	mayBeStored := fromSDK || p.doubt
	if !mayBeStored || p.dedupQuery.needed { // a dedup query includes the parents
		return 0
	}
	p.held = slices.Grow(p.held, len(v.Routes))[:len(v.Routes)]
	clear(p.held)
	q := inquiry{c: c, p: p, m: m, v: v, silent: make(map[uint32]stream.Kind), young: make(map[int][]uint32)}
	for i := range p.records {
		r := &p.records[i]
		to := v.Route(r.hash)
		if r.done || to == nil || to.Sealing {
			continue
		}
		if n := uint32(r.perhapsIn - 1); r.perhapsIn > 0 && n != to.Shard.Number {
			again = longer(again, q.ask(n, to))
		}
		if fromSDK {
			for _, n := range q.ancestors(to) {
				again = longer(again, q.ask(n, to))
			}
		}
	}
	return again
}

// An inquiry is the state of askParents in one round. A closed shard that has responded joins put.asked, and the put does
// not ask it again. A shard that has failed joins silent, and the next round may ask again. Until then, put.held marks the
// routes that depend on that shard, and route leaves their records waiting.
type inquiry struct {
	c *operation.Call
	p *put
	m *metadata.View
	v *metadata.Stream

	silent map[uint32]stream.Kind // shards that failed to answer in this round, with the reason
	young  map[int][]uint32       // caches the result of ancestors by route index
}

// ask calls askShard unless the shard has already answered, or failed in this
// round. On failure, it holds back the records for child and returns the
// error's kind.
func (q *inquiry) ask(number uint32, child *metadata.Route) stream.Kind {
	if slices.Contains(q.p.asked, number) {
		return 0
	}
	kind, known := q.silent[number]
	if !known {
		kind = q.askShard(number)
		if kind == 0 {
			q.p.asked = append(q.p.asked, number)
			return 0
		}
		q.silent[number] = kind
	}
	q.p.held[child.Index] = true
	return kind
}

// askShard calls FindRepeat at a closed shard's leader, and marks the records
// that it finds as stored.
func (q *inquiry) askShard(number uint32) stream.Kind {
	found, kind := findRepeat(q.c, q.m, q.v, &pb.FindRepeatRequest{
		Shard:     &pb.ShardRef{StreamId: q.v.Id, Shard: number},
		RequestId: q.p.request[:], InvocationId: q.p.invocation[:], Attempt: uint32(q.p.attempt),
	})
	if found != nil {
		q.p.found(q.c.Metrics.OfStream(q.v.Name), q.v.Shard(number), found)
	}
	q.p.overtaken = q.p.overtaken || kind == stream.AlreadyExists
	return kind
}

// findRepeat calls FindRepeat at a shard's leader. It returns nil and 0 if the shard has no records
// of the request, and AlreadyExists if another attempt has taken over the call.
func findRepeat(c *operation.Call, m *metadata.View, v *metadata.Stream, request *pb.FindRepeatRequest) (*pb.FindRepeatResponse, stream.Kind) {
	id := stream.ShardID{Stream: stream.StreamID(v.Id), Number: request.Shard.Shard}
	var found *pb.FindRepeatResponse
	err := c.OnceAtLeader(m, id, func(ctx context.Context, data pb.DataClient) (pb.ErrorKind, string, error) {
		r, err := data.FindRepeat(ctx, request)
		found = r
		return r.GetError(), r.GetDetail(), err
	})
	switch kind := operation.KindOf(err); {
	case err == nil:
		return found, 0
	case kind == stream.NotFound: // the shard has no batch of this request, or has expired
		return nil, 0
	case leaders.MayRetry(kind), kind == stream.AlreadyExists:
		return nil, kind
	default:
		c.Log.Error("cannot check a shard for an earlier attempt of a put", "request", c.RequestID(),
			"stream", v.Name, "shard", id.Number, "error", err)
		return nil, stream.Unavailable
	}
}

// found sets the results of the records that shard s has already stored.
func (p *put) found(counts *metrics.Stream, s *pb.Shard, r *pb.FindRepeatResponse) {
	offset := stream.Offset(r.BaseOffset)
	for _, ordinal := range r.Ordinals {
		// An ordinal is the record's index in the request. A dedup query does not know the hash keys that earlier attempts chose,
		// so it can't check the shard's range.
		if i := int(ordinal); i < len(p.records) && !p.records[i].done && (p.dedupQuery.needed || metadata.HashRange(s).Contains(p.records[i].hash)) {
			p.succeed(counts, i, stream.RecordSequence(s.Number, metadata.SecondOfPuts(s), offset, r.ArrivalMs/1000))
		}
		offset++
	}
}

// ancestors returns the route's recently closed ancestors that may have stored
// another attempt of the SDK's call.
func (q *inquiry) ancestors(to *metadata.Route) []uint32 {
	numbers, known := q.young[to.Index]
	if known {
		return numbers
	}
	since := forgotten(q.c)
	seen := make(map[uint32]bool) // after splits and merges, many paths lead to a shard
	var walk func(*pb.Shard)
	walk = func(s *pb.Shard) {
		for _, n := range s.Parents {
			parent := q.v.Shard(n)
			if parent == nil || parent.State != pb.ShardState_SHARD_STATE_CLOSED || parent.ClosedMs < since || seen[n] {
				continue
			}
			seen[n] = true
			if mayRemember(q.c, q.v, parent) && (q.p.attempt > 1 || q.mayHaveRetry(parent)) {
				numbers = append(numbers, n)
			}
			walk(parent)
		}
	}
	walk(to.Shard)
	q.young[to.Index] = numbers
	return numbers
}

// closedRetries caches, for each closed shard, the SDK retries that the shard
// has stored.
type closedRetries struct {
	mu     sync.Mutex
	shards map[stream.ShardID]*shardRetries // recently closed shards only
}

type shardRetries struct {
	closedMs int64
	asked    time.Time                             // when the gateway first asked the shard
	turn     chan struct{}                         // a semaphore, so that only one request asks at a time
	known    atomic.Pointer[map[[16]byte]struct{}] // invocation ids; nil until the shard has answered
}

// of returns a shard's entry. When it creates an entry, it drops the entries of
// shards that closed before forgotten (Unix ms).
func (r *closedRetries) of(id stream.ShardID, closedMs, forgotten int64) *shardRetries {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := r.shards[id]
	if s == nil || s.closedMs != closedMs { // a restored cluster may reuse the shard id
		maps.DeleteFunc(r.shards, func(_ stream.ShardID, s *shardRetries) bool { return s.closedMs < forgotten })
		if r.shards == nil {
			r.shards = make(map[stream.ShardID]*shardRetries)
		}
		s = &shardRetries{closedMs: closedMs, asked: time.Now(), turn: make(chan struct{}, 1)}
		r.shards[id] = s
	}
	return s
}

// mayHaveRetry reports whether a closed shard may have stored a retry of this
// first attempt. It returns true while the shard's list is unknown.
func (q *inquiry) mayHaveRetry(parent *pb.Shard) bool {
	id := stream.ShardID{Stream: stream.StreamID(q.v.Id), Number: parent.Number}
	s := q.p.shared.retries.of(id, parent.ClosedMs, forgotten(q.c))
	known := s.known.Load()
	if known == nil {
		known = q.askRetries(id, s)
		if known == nil {
			return true
		}
	}
	_, has := (*known)[q.p.invocation]
	return has
}

// askRetries returns the invocation ids of the retries that a closed shard has
// stored, or nil if the shard does not answer. After OfflineWait it assumes an
// empty list, because late first attempts are rare and puts to the children
// must continue.
func (q *inquiry) askRetries(id stream.ShardID, s *shardRetries) *map[[16]byte]struct{} {
	select {
	case s.turn <- struct{}{}:
		defer func() { <-s.turn }()
	case <-q.c.Context().Done():
		return nil
	}
	if known := s.known.Load(); known != nil {
		return known
	}
	request := &pb.FindRepeatRequest{
		Shard:     &pb.ShardRef{StreamId: uint64(id.Stream), Shard: id.Number},
		RequestId: make([]byte, 16), InvocationId: make([]byte, 16), Retried: true,
	}
	known := make(map[[16]byte]struct{})
	err := q.c.OnceAtLeader(q.m, id, func(ctx context.Context, data pb.DataClient) (pb.ErrorKind, string, error) {
		r, err := data.FindRepeat(ctx, request)
		for ids := r.GetRetried(); len(ids) >= 16; ids = ids[16:] {
			known[[16]byte(ids)] = struct{}{}
		}
		return r.GetError(), r.GetDetail(), err
	})
	if err != nil && operation.KindOf(err) != stream.NotFound && time.Since(s.asked) < q.c.Config.OfflineWait {
		return nil
	}
	s.known.Store(&known)
	return &known
}

// InvocationOf returns the id of the SDK's call and the attempt number. The id
// stays the same across the SDK's retries (I22). Both are zero if the client
// sends no valid UUID.
//
// The id includes a hash of the body, because some clients reuse one id for
// different calls. The broker cannot compute that hash, because the ciphertext
// of an encrypted stream differs with each attempt.
func InvocationOf(c *operation.Call) (id [16]byte, attempt uint16) {
	// A replay can add blanks, which the signature does not cover.
	id, ok := operation.ParseID(strings.TrimSpace(c.Header.Get("Amz-Sdk-Invocation-Id")))
	if !ok {
		return id, 0
	}
	half := id[8:]
	binary.LittleEndian.PutUint64(half, binary.LittleEndian.Uint64(half)^xxhash.Sum64(c.Body))
	for part := range strings.SplitSeq(c.Header.Get("Amz-Sdk-Request"), ";") {
		if n, ok := strings.CutPrefix(strings.TrimSpace(part), "attempt="); ok {
			if n, err := strconv.ParseUint(n, 10, 16); err == nil {
				return id, uint16(n)
			}
		}
	}
	return id, 0
}
