package search

import (
	"cmp"
	"context"
	"slices"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// A search returns its matches in one order, whatever the sizes of its steps: by arrival time, then by shard, then by
// position. It is a k-way merge. A step always reads the shards that are furthest back in time, and holds a match until
// no shard can have an earlier one. At the end of the step, each shard goes back to its first match that the response lacks.

const (
	// A response is full at its limit of records, or when its records have reached these sizes.
	defaultLimit, maxLimit            = 500, 10_000
	responseBytes, wholeResponseBytes = 768 << 10, 4 << 20
	// A step ends when the matches that it holds have maxHeldBytes.
	maxHeldBytes = 8 << 20
	// scansPerResponse is about how often a step scans each shard if all records match.
	scansPerResponse = 3
)

func (r *Request) maxRecords() int { return min(cmp.Or(r.Limit, defaultLimit), maxLimit) }

func (r *Request) maxBytes() int {
	if r.Whole {
		return wholeResponseBytes
	}
	return responseBytes
}

// match is a record with the state of its shard just before it.
type match struct {
	*Record
	shard  *shard
	before progress
}

func (m match) rank() rank { return rank{m.before.timeMs, m.Shard} }

func (m match) weight() int {
	if e := m.Match; e != nil {
		return m.Weight() + len(e.Before) + len(e.Text) + len(e.After)
	}
	return m.Weight()
}

// rank orders the records of different shards.
type rank struct {
	timeMs int64
	shard  uint32
}

func (a rank) compare(b rank) int {
	return cmp.Or(cmp.Compare(a.timeMs, b.timeMs), cmp.Compare(a.shard, b.shard))
}

// source is what the merge knows of a shard. Unlike the shard itself, it does not change while a worker scans.
type source struct {
	shard   *shard
	reached rank    // no unexamined record precedes it
	held    []match // in the shard's order

	finished, failed bool
	late             bool // see shard.late
	running          bool
	blocked          bool // by an unfinished ancestor
}

func (src *source) isActive() bool { return !src.finished && !src.failed && !src.blocked }

// refresh copies the shard's state. No worker may have the shard.
func (src *source) refresh() {
	sh := src.shard
	sh.late = sh.late || sh.problem != ""
	src.reached = rank{sh.timeMs, sh.Number}
	src.finished = sh.isFinished()
	src.failed = sh.problem != ""
	src.late = sh.late
}

// merge is the state of the k-way merge during one step, that is, one request of a search.
type merge struct {
	*step
	sources               []*source
	ready                 []match // no later match of the search precedes them
	readyBytes, heldBytes int
	isLingering           bool // the timer that ends the step runs; see startLinger
}

// scanAll scans shards in parallel, and puts the search's next matches into the response.
func (s *step) scanAll(ctx context.Context) {
	m := &merge{step: s}
	for _, sh := range s.shards {
		src := &source{shard: sh}
		src.refresh()
		m.sources = append(m.sources, src)
	}
	m.followLineage()
	// Under a small quota, parallel reads could use it up in each step before the earliest shard is read.
	width := max(1, s.call.Payer().ReadLimit(readWidth*readBytes)/readBytes)
	returned := make(chan *source)
	dense := true // the last read had matches
	for running := 0; ; {
		if src := m.next(); src != nil && running < width && !s.stopped.Load() {
			w := m.newScanner(src.shard, dense)
			src.running = true
			running++
			go func() {
				s.work(ctx, src.shard, w.scan)
				returned <- src
			}()
			continue
		}
		if running == 0 {
			break
		}
		src := <-returned
		running--
		dense = len(src.shard.found) > 0
		m.collect(src)
		m.release()
		m.startLinger()
	}
	m.respond()
}

// goesBefore reports whether a shard should be read before another: if only the other is late, or if it has reached less far.
func (src *source) goesBefore(other *source) bool {
	if src.late != other.late {
		return other.late
	}
	return src.reached.compare(other.reached) < 0
}

// next returns the shard to read next, or nil. A shard with held matches waits until they are released. Late shards come last,
// so that an unresponsive leader can't occupy all workers.
func (m *merge) next() (best *source) {
	for _, src := range m.sources {
		if !src.isActive() || src.running || len(src.held) > 0 {
			continue
		}
		if best == nil || src.goesBefore(best) {
			best = src
		}
	}
	return best
}

// newScanner returns the worker for one scan of a shard. If several shards are merged, the end of the step discards about one
// scan of each, so a scan gets only a fraction of the shard's share of the response. The read is as small as that share if the
// last read had matches (dense), or if the shard's time is still unknown.
func (m *merge) newScanner(sh *shard, dense bool) *scanner {
	active := 0
	for _, src := range m.sources {
		if src.isActive() {
			active++
		}
	}
	w := &scanner{step: m.step, shard: sh, turn: turn{budget: m.budget}, share: m.request.maxBytes(), readSize: readBytes}
	if active == 1 || m.counts != nil {
		return w
	}
	w.share /= active * scansPerResponse
	if dense || sh.timeMs == 0 {
		w.readSize = min(max(minReadBytes, w.share), readBytes)
	}
	return w
}

// collect takes over a shard from its worker.
func (m *merge) collect(src *source) {
	src.running = false
	src.held = src.shard.found
	src.shard.found = nil
	for _, found := range src.held {
		m.heldBytes += found.weight()
	}
	src.refresh()
	if src.finished && src.shard.State == pb.ShardState_SHARD_STATE_CLOSED {
		m.followLineage()
	}
}

// followLineage makes shards wait for their ancestors and rank after them, so that each key's records keep their order
// even if a parent's clock was ahead.
func (m *merge) followLineage() {
	byNumber, times := make(map[uint32]*source), make(map[uint32]int64)
	for _, src := range m.sources {
		byNumber[src.reached.shard] = src
		times[src.reached.shard] = src.reached.timeMs
	}
	blocked := stream.Waiting(m.stream.Shards, func(sh *pb.Shard) bool {
		stream.Inherit(times, sh)
		return byNumber[sh.Number] != nil && !byNumber[sh.Number].finished
	})
	for number, src := range byNumber {
		src.blocked = blocked[number]
		if !src.running {
			src.shard.timeMs, src.reached.timeMs = times[number], times[number]
		}
	}
}

// release moves the held matches that no shard can precede to ready.
func (m *merge) release() {
	var earliest *rank // the rank up to which all shards are examined; nil if no shard holds matches back
	for _, src := range m.sources {
		holdsBack := src.isActive() && !src.late && m.request.isOrdered()
		if holdsBack && (earliest == nil || src.reached.compare(*earliest) < 0) {
			earliest = &src.reached
		}
	}
	for _, src := range m.sources {
		for len(src.held) > 0 && (earliest == nil || src.held[0].rank().compare(*earliest) <= 0) {
			first := src.held[0]
			m.ready, src.held = append(m.ready, first), src.held[1:]
			m.readyBytes += first.weight()
			m.heldBytes -= first.weight()
		}
	}
	if len(m.ready) >= m.request.maxRecords() || m.readyBytes >= m.request.maxBytes() || m.heldBytes >= maxHeldBytes {
		m.stopped.Store(true)
	}
}

// startLinger ends the step after lingerTime, once it has matches to return. The end of a step discards the held matches,
// so a step that holds many goes on. Otherwise, with many shards or slow reads, each step would discard most of its work.
func (m *merge) startLinger() {
	holdsFew := m.heldBytes < m.readyBytes/4+minReadBytes
	if !m.isLingering && len(m.ready) > 0 && (holdsFew || m.stopped.Load()) {
		m.isLingering = true
		m.linger.Reset(lingerTime)
	}
}

// respond fills the response, and rolls each shard back to its first match that does not fit or is still held.
func (m *merge) respond() {
	slices.SortStableFunc(m.ready, func(a, b match) int { return a.rank().compare(b.rank()) })
	rest, bytes := m.ready, 0
	for len(rest) > 0 && len(m.answer.Records) < m.request.maxRecords() && bytes < m.request.maxBytes() {
		m.answer.Records = append(m.answer.Records, rest[0].Record)
		bytes += rest[0].weight()
		rest = rest[1:]
	}
	for _, src := range m.sources {
		rest = append(rest, src.held...)
	}
	for _, left := range slices.Backward(rest) {
		left.shard.progress = left.before
	}
}
