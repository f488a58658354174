package archive

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"shardstream/broker/replication/replica"
	"shardstream/internal/bucket"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// This file reads a shard as one log: from the archive's chunks below the local log's start, and from the replica
// after that. The metadata has no index of chunks, so a listing of the bucket finds the chunk of an offset (keys.go).

const (
	// readAhead is how many chunks after a reader's chunk are loaded in advance.
	readAhead = 3
	// listedAhead is how many chunks of a listing stay in the cache. Whole pages of many shards would fill it.
	listedAhead = 128
	// recentProgress is how long after their last bytes downloads count as running.
	recentProgress = 10 * time.Second
	// A read collects batches from a busy disk only for a time between these bounds. If its caller timed out, all of them
	// would be wasted.
	minReadTime = 500 * time.Millisecond
	maxReadTime = 1500 * time.Millisecond
	// unknownSize is the size that Examine assumes for a record if its chunk is not in the cache.
	unknownSize = 4 << 10
)

// randomReadTime spreads the responses of a replay over time. Its readers start together and get equal shares of the disk,
// so with a fixed time they would also finish together, and puts would wait for the CPU behind each burst of responses.
func randomReadTime() time.Duration { return minReadTime + rand.N(maxReadTime-minReadTime) }

// part is the range of offsets [start, end) that only the archive has. It is empty if all its records
// have expired. The offsets [end, logStart) have expired too, or are a hole (T1).
type part struct {
	id                   stream.ShardID
	start, end, logStart uint64
	shard                *pb.Shard
}

func (p part) empty() bool { return p.start >= p.end }

// partOf returns the archived part before a log's start. sh must be at least as new as that start.
func partOf(s Shard, sh *pb.Shard, logStart uint64) part {
	p := part{id: s.Key().Shard, start: max(sh.GetArchive().GetStart(), uint64(s.Trimmed)), logStart: logStart, shard: sh}
	switch end := metadata.ArchivedEnd(sh); {
	case logStart > end && sh.GetArchive().GetUnsure():
		p.end = logStart
	case metadata.ArchivedMs(sh) >= s.Cutoff:
		p.end = min(end, logStart)
	}
	return p
}

// withLog calls a method of the leader, and returns the part before the log's start at that time. It
// calls the method again if a trim has interfered, because the log skips trimmed records silently.
func (a *Archive) withLog(s Shard, call func(logStart stream.Offset) error) (part, error) {
	for {
		start := s.Log.Start()
		if err := call(start); err != nil {
			return part{}, err
		}
		if s.Log.Start() == start {
			return partOf(s, a.shardOf(s.Key().Shard), uint64(start)), nil
		}
	}
}

// Start returns an offset below which all records have expired, without a call to the bucket. Some
// archived records after that offset may have expired too. Kinds: NotLeader.
func (a *Archive) Start(s Shard) (start stream.Offset, err error) {
	p, err := a.withLog(s, func(stream.Offset) (err error) { start, err = s.Replica.Start(s.Cutoff); return err })
	if !p.empty() {
		start = stream.Offset(p.start)
	}
	return max(start, s.Trimmed), err
}

// Oldest returns the first visible offset. Kinds: as for Read.
func (a *Archive) Oldest(ctx context.Context, s Shard) (stream.Offset, error) {
	return a.locate(ctx, s, s.Cutoff, func() (stream.Offset, error) { return s.Replica.Start(s.Cutoff) })
}

// FindTime is like the method of replica.Replica, and includes the archive. Kinds: as for Read.
func (a *Archive) FindTime(ctx context.Context, s Shard, ms int64) (stream.Offset, error) {
	return a.locate(ctx, s, max(ms, s.Cutoff), func() (stream.Offset, error) { return s.Replica.FindTime(ms, s.Cutoff) })
}

// NearTime returns an offset in the first chunk that reaches a time, or the archived end. It loads no chunk.
func (a *Archive) NearTime(ctx context.Context, s Shard, ms int64) (stream.Offset, error) {
	logStart := uint64(s.Log.Start())
	p := partOf(s, a.shardOf(s.Key().Shard), logStart)
	o, err := a.search(ctx, p, p.start, ms, false)
	return stream.Offset(o), a.readError(p, err)
}

// locate returns the offset of the first record that arrived at or after ms. inLog searches the log.
func (a *Archive) locate(ctx context.Context, s Shard, ms int64, inLog func() (stream.Offset, error)) (o stream.Offset, err error) {
	p, err := a.withLog(s, func(stream.Offset) (err error) { o, err = inLog(); return err })
	o = max(o, s.Trimmed)
	if err != nil || p.empty() {
		return o, err
	}
	if isAfterArchive := ms > metadata.ArchivedMs(p.shard); isAfterArchive && !p.shard.Archive.Unsure {
		return o, nil
	}
	if earlier, _ := s.Log.Read(stream.Offset(p.end), o, 1); len(earlier) > 0 {
		return o, nil // the log has an earlier record, so the archive has only earlier records
	}
	found, err := a.search(ctx, p, p.start, ms, true)
	if err != nil || found < p.end {
		return stream.Offset(found), a.readError(p, err)
	}
	return o, nil
}

// Read is like the method of replica.Replica, and includes the archive (T3). The result's Start can be too low if it is below
// from. Kinds: those of the replica; Unavailable if the archive does not return the records now.
//
// One call returns batches from the log or from one chunk, never from both. For an offset below the log's start, Read asks
// the replica for no records, only to check the leadership and to get the high watermark, and then reads the archive. If the
// rest of the archive has expired or is a hole, the loop repeats at the log's start. A read of the disk gets nine tenths of
// the caller's time.
func (a *Archive) Read(ctx context.Context, s Shard, from stream.Offset, maxRecords, maxBytes int) (r replica.ReadResult, err error) {
	diskCtx := ctx
	if deadline, ok := ctx.Deadline(); ok { // the records read so far, or the cause, must still reach the caller
		var cancel context.CancelFunc
		diskCtx, cancel = context.WithTimeout(ctx, time.Until(deadline)/10*9)
		defer cancel()
	}
	from = max(from, s.Trimmed)
	visible := from // the archive has no visible records in [from, visible)
	for {
		p, err := a.withLog(s, func(logStart stream.Offset) (err error) {
			if visible < logStart {
				r, err = s.Replica.Read(visible, s.Cutoff, 0, 0)
			} else {
				r, err = s.Replica.ReadWith(s.source(diskCtx, max(randomReadTime()-s.Queued, time.Nanosecond)), visible, s.Cutoff, maxRecords, maxBytes)
			}
			return err
		})
		if err != nil {
			return replica.ReadResult{}, err
		}
		r.LastArrival = max(r.LastArrival, metadata.ArchivedMs(p.shard)) // a new replica's log may be empty
		if uint64(visible) >= p.logStart {
			if !p.empty() && visible == from && r.Start <= from {
				r.Start = stream.Offset(p.start)
			}
			r.Start = max(r.Start, s.Trimmed)
			return r, nil
		}
		if !p.empty() && uint64(visible) < p.end {
			r.Start = stream.Offset(p.start)
			if maxRecords <= 0 {
				return r, nil
			}
			first, err := a.search(ctx, p, max(uint64(visible), p.start), s.Cutoff, true)
			if err == nil {
				r.Batches, err = a.batches(ctx, p, first, maxRecords, maxBytes)
			}
			if err != nil {
				return replica.ReadResult{}, a.readError(p, err)
			}
			if len(r.Batches) > 0 {
				if first > uint64(from) { // a chunk can begin with offsets that had expired before its upload
					r.Start = max(stream.Offset(first), r.Batches[0].Base())
				}
				return r, nil
			}
		}
		visible = stream.Offset(p.logStart)
	}
}

// Record describes an archived record.
type Record struct {
	ArrivalMs int64 // unless Exact is set, only a lower bound
	Exact     bool
	Size      uint64 // an estimate for this record and the next ones, in unpacked bytes
}

// Examine describes an archived record as well as it can before ctx ends. It loads the record's chunk
// only if load is set.
func (a *Archive) Examine(ctx context.Context, id stream.ShardID, o stream.Offset, load bool) Record {
	p := part{id: id, shard: a.shardOf(id)}
	r := Record{ArrivalMs: max(p.shard.GetArchive().GetFirstMs(), p.shard.GetCreatedMs()), Size: unknownSize}
	if ctx.Err() != nil {
		return r
	}
	c, err := a.objectAt(ctx, p, uint64(o))
	if err != nil || c.key == "" {
		return r
	}
	r.ArrivalMs, r.Exact = max(r.ArrivalMs, c.firstMs), uint64(o) == c.From
	if load {
		_, _ = a.load(ctx, p.id, c) // after a failure, the estimate stays
	}
	if e := a.cache.peek(c.key); e != nil {
		if b, _ := e.first(fromOffset(uint64(o))); b != nil {
			r.ArrivalMs, r.Exact = b.Arrival(), true
			r.Size = uint64(e.bytes)/(c.To-c.From) + 1
		}
	}
	return r
}

// readError makes any failure retryable. A reader must wait for the records, and not skip them.
func (a *Archive) readError(p part, err error) error {
	if err == nil {
		return nil
	}
	if !errors.Is(err, errSlow) && !errors.Is(err, errBusy) && !errors.Is(err, errEvicted) && !errors.Is(err, context.Canceled) {
		a.fail(&a.readFailure, failedRead{fmt.Errorf("can't read %s: %w", a.title(p.id), err), p.id, len(p.shard.GetRecoveries())})
	}
	detail := fmt.Errorf("the archive does not return the records of shard %s now: %v", p.id, err)
	return &stream.Error{Kind: stream.Unavailable, Op: "archive.Read", Err: stream.WithReason(detail, stream.ReasonOf(err))}
}

// search returns the offset of the first record in [lo, p.end) that arrived at or after ms, or p.end. Unless exact is set,
// search loads no chunk, and may return an earlier offset in the record's chunk.
//
// It bisects by the first and last arrival times in the chunks' keys, and loads only a chunk that spans ms. A missing chunk
// has no known first time. search first looks before it, and fails only if the result may lie in the missing range.
func (a *Archive) search(ctx context.Context, p part, lo uint64, ms int64, exact bool) (uint64, error) {
	if ms <= p.shard.GetArchive().GetFirstMs() {
		return lo, nil
	}
	// The first probe is at lo, where most searches end.
	for hi, probe := p.end, lo; lo < hi; probe = lo + (hi-lo)/2 {
		c, err := a.objectAt(ctx, p, probe)
		switch {
		case err != nil:
			return 0, err
		case c.LastMs < ms:
			lo = min(c.To, hi)
		case c.firstMs >= ms || (c.key == "" && c.From > lo) || !exact:
			hi = max(c.From, lo)
		default:
			e, err := a.load(ctx, p.id, c)
			if err != nil {
				return 0, err
			}
			b, err := e.first(fromTime(ms))
			if err != nil {
				return 0, a.cache.dropUnreadable(e)
			}
			first := c.To
			if b != nil {
				first = min(first, uint64(b.Base()))
			}
			lo = min(max(first, lo), hi)
			if first < c.To {
				return lo, nil
			}
		}
	}
	return lo, nil
}

// batches returns the batches from an offset on, all from one chunk. It returns none if the rest of
// the part is a hole.
func (a *Archive) batches(ctx context.Context, p part, from uint64, maxRecords, maxBytes int) (batches []stream.Batch, _ error) {
	for from < p.end && len(batches) == 0 {
		c, err := a.objectAt(ctx, p, from)
		if err != nil {
			return nil, err
		}
		if maxRecords > 1 { // a caller that wants one record only looks at its age
			a.prefetch(p, c)
		}
		e, err := a.load(ctx, p.id, c)
		if err != nil {
			return nil, err
		}
		for b, err := range e.read(fromOffset(from)) {
			if err != nil {
				return nil, a.cache.dropUnreadable(e)
			}
			if uint64(b.Base()) >= min(c.To, p.end) {
				break
			}
			if len(batches) > 0 && (maxBytes < b.UncompressedLen() || maxRecords <= 0) {
				return batches, nil
			}
			batches = append(batches, b)
			maxBytes -= b.UncompressedLen()
			maxRecords -= int(b.End() - max(stream.Offset(from), b.Base()))
		}
		from = c.To
		if maxRecords >= 0 { // otherwise the reader comes back for the rest of the last batch
			a.cache.release(e)
		}
	}
	return batches, nil
}

// prefetch starts to load a chunk and the next chunks of its directory, as far as the cache lists them.
func (a *Archive) prefetch(p part, c object) {
	for n, ok := 0, c.key != ""; ok && n <= readAhead; n++ {
		a.cache.prefetch(a.loadOf(c), n)
		span, _ := spanAt(p.shard, c.To)
		if span == nil || c.To >= p.end {
			return
		}
		c, ok = a.cache.listed(dirOf(span.ClusterId, p.id, span.Era), c.To)
	}
}

// spanAt returns the span that has an offset, or nil, and the span's first offset.
func spanAt(sh *pb.Shard, o uint64) (_ *pb.ArchiveSpan, from uint64) {
	spans := sh.GetArchive().GetSpans()
	i := slices.IndexFunc(spans, func(s *pb.ArchiveSpan) bool { return o < s.End })
	switch {
	case i < 0:
		return nil, 0
	case i > 0:
		from = spans[i-1].End
	}
	return spans[i], from
}

var (
	errUnsure  = errors.New("the recovered cluster has not found the archive's end yet")
	errCorrupt = errors.New("fails its checksum")
)

// remedy is what an operator can do about a missing or damaged chunk.
const remedy = "restore it from a copy of the bucket, or accept the loss of its records with `" + metadata.AcceptLossCommand + "`"

// lostChunk adds the remedy and the reason to the error of a read that has met a missing or corrupt chunk.
func lostChunk(err error) error {
	return stream.WithReason(fmt.Errorf("%w: %s", err, remedy), stream.ChunkLost)
}

// objectAt is like pick, and takes the listing from the cache.
func (a *Archive) objectAt(ctx context.Context, p part, o uint64) (object, error) {
	span, _ := spanAt(p.shard, o)
	if err := a.usable(); err != nil {
		return object{}, err
	} else if span == nil {
		return object{}, errUnsure
	}
	dir := dirOf(span.ClusterId, p.id, span.Era)
	if c, ok := a.cache.listed(dir, o); ok {
		return pick([]object{c}, dir, p.shard, o), nil
	}
	page, err := a.fetch(ctx, p.id, load{key: keyAfter(dir, o), dir: dir, fill: func(ctx context.Context, e *entry) (int64, error) {
		keys, err := a.cfg.Bucket.ListAfter(ctx, dir, e.key)
		e.objects = parseKeys(dir, keys)
		next := e.objects[:min(len(e.objects), listedAhead)]
		if _, ok := covering(next, o); ok {
			e.objects = slices.Clone(next)
		}
		return int64(len(e.objects)) * keyCost, err
	}})
	if err != nil {
		return object{}, err
	}
	return pick(page.objects, dir, p.shard, o), nil
}

// load returns a chunk's batches. If the chunk is missing or damaged, and an operator has given it up,
// the entry has no batches.
func (a *Archive) load(ctx context.Context, id stream.ShardID, c object) (e *entry, err error) {
	if c.key == "" {
		err = lostChunk(fmt.Errorf("the chunk for the offsets %d-%d is missing below %s", c.From, c.To-1, c.dir))
	} else if e, err = a.fetch(ctx, id, a.loadOf(c)); !errors.Is(err, errCorrupt) {
		return e, err
	}
	if c.givenUp {
		return new(entry), nil
	}
	return nil, err
}

// fetch returns an entry for a reader of a shard, and keeps track of the reader's wait.
func (a *Archive) fetch(ctx context.Context, id stream.ShardID, l load) (*entry, error) {
	e, err := a.cache.get(ctx, l)
	if !errors.Is(err, errSlow) && !errors.Is(err, errBusy) {
		a.waits.served(l.key)
		return e, err
	}
	a.waits.refused(l.key, id)
	if time.Since(time.UnixMilli(a.progressMs.Load())) < recentProgress && !a.corrupt.has(l.key) && !a.failed.has(l.key) {
		err = stream.WithReason(err, stream.ArchiveLoading)
	}
	return nil, err
}

// Retain keeps the chunk of an offset in the cache, because the result of a Read could not be passed on.
func (a *Archive) Retain(id stream.ShardID, o stream.Offset) {
	if span, _ := spanAt(a.shardOf(id), uint64(o)); span != nil {
		c, _ := a.cache.listed(dirOf(span.ClusterId, id, span.Era), uint64(o))
		a.cache.find(c.key)
	}
}

func (a *Archive) loadOf(c object) load {
	return load{key: c.key, size: int64(a.cfg.ChunkBytes), fill: func(ctx context.Context, e *entry) (int64, error) {
		progress := func() { a.progressMs.Store(time.Now().UnixMilli()) }
		content, err := a.cfg.Bucket.Get(bucket.OnProgress(ctx, progress), c.key)
		a.failed.set(c.key, err != nil)
		if err != nil {
			a.cache.forgetPages(c.dir) // the chunk may have vanished since the listing
			return 0, err
		}
		progress() // a directory reports none
		a.downloaded.Add(int64(len(content)))
		var ok bool
		e.batches, ok = c.Batches(content)
		if a.corrupt.set(c.key, !ok); !ok {
			return 0, lostChunk(fmt.Errorf("%s %w", c.key, errCorrupt))
		}
		for _, b := range e.batches {
			e.bytes += b.UncompressedLen()
		}
		return int64(max(e.bytes, cap(content)) + cap(e.batches)*batchCost), nil
	}}
}
