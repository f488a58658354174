package pump

import (
	"context"
	"time"

	"github.com/cespare/xxhash/v2"

	"shardstream/internal/payload"
	"shardstream/internal/shardread"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// This file scans a shard. A cycle keeps only positions. Each attempt gets its records from the cache, or reads them again (E7).

const (
	// maxScanMs is how long a cycle may pass over records that no filter accepts.
	maxScanMs = 1000
	// maxIdle is how long a shard trusts an unresponsive leader.
	maxIdle = time.Minute
)

// entry is a record, or a part of an aggregate, that has passed the filters.
type entry struct {
	position
	arrival
	size  int32 // in an event
	index int32 // in its cycle
	lane  uint8
}

// arrival has a stored record's number and times. Ages and windows count from arrivalMs, which in a mirror is the time of
// the copy. Otherwise a mirror's lag would put records into windows that have closed.
type arrival struct {
	arrivalMs int64
	origin    stream.Origin
}

// cycle has the entries up to a position.
type cycle struct {
	entries               []entry
	outcomes              []outcome // of the entries
	passed                []passed
	end                   position
	restExpired           bool // of the aggregate within which the cycle begins
	endsWindow, endsShard bool
	bytes                 int
	windowMs              int64 // the start of the tumbling window; 0 if there is none yet
	unpaid                int   // bytes that the tenant's quota has not counted yet
	heldMs                int64 // when the cycle began to wait for that quota, or 0
}

// passed counts stored records without an entry.
type passed struct {
	before int // the index of the next entry
	tally
}

func (st *cycle) pass(f outcome, records uint64) {
	if len(st.passed) == 0 || st.passed[len(st.passed)-1].before != len(st.entries) {
		st.passed = append(st.passed, passed{before: len(st.entries)})
	}
	st.passed[len(st.passed)-1].tally[f] += records
}

// skipTo passes over records that no longer exist.
func (st *cycle) skipTo(offset uint64) {
	if offset <= st.end.offset {
		return
	}
	if st.end.part > 0 {
		st.restExpired = true
		st.end.offset++
	}
	st.pass(outcomeExpired, offset-st.end.offset)
	st.end = position{offset: offset}
}

// scan reads records from a position on, and returns their cycle once it is due. That is the case:
//   - when the cycle is full, or has reached the end of the shard or of its tumbling window;
//   - when the batching window has passed since its first entry, and the scan has caught up with the shard;
//   - maxScanMs after its first record, if it has no entry or is still behind, but never within the batching window. The
//     checkpoint thus advances even while the filters drop all records;
//   - after maxIdle without any record.
func (s *shard) scan(ctx context.Context, from position) (cycle, error) {
	s.cache.dropBelow(from.offset)
	st := cycle{end: from, entries: make([]entry, 0, len(s.progress.cycle.entries))}
	if s.window != nil {
		st.windowMs = s.window.startMs
	}
	var movedMs, dueMs int64 // when the cycle got its first record, and when its first entry has waited enough
	var last scanned
	for nowMs := s.cfg.NowMs(); ; {
		if movedMs == 0 && st.end != from {
			movedMs = nowMs
		}
		if dueMs == 0 && len(st.entries) > 0 {
			dueMs = nowMs + int64(s.job.settings.BatchingWindowS)*1000
		}
		untilMs := nowMs + maxIdle.Milliseconds()
		switch {
		case dueMs > 0 && !last.behind:
			untilMs = dueMs
		case movedMs > 0:
			untilMs = max(dueMs, movedMs+maxScanMs)
		}
		if st.windowMs > 0 && !last.behind {
			closesMs := st.windowMs + int64(s.job.settings.TumblingWindowS)*1000 + windowGrace.Milliseconds()
			st.endsWindow = last.settled && nowMs >= closesMs
			untilMs = min(untilMs, max(closesMs, nowMs+longestSettling.Milliseconds()))
		}
		// The checkpoint may show a failure from the previous owner. If no record is left, an empty cycle clears it.
		clearsFailure := st.end == from && last.settled && !last.behind && s.checkpoint.Error.GetFailures() > 0
		if st.endsWindow || clearsFailure || nowMs >= untilMs {
			return st, nil
		}
		event := s.awaitEvent(st.end.offset, last.behind, min(maxIdle, time.Duration(untilMs-s.cfg.NowMs())*time.Millisecond))
		nowMs = s.cfg.NowMs()
		err := s.retry(ctx, "read the stream", func() (err error) {
			last, err = s.scanPage(ctx, &st, from, event)
			event = nil
			return err
		})
		if err == nil {
			err = s.awaitQuota(ctx, &st, nowMs)
		}
		if err != nil || last.full || st.endsShard {
			return st, err
		}
	}
}

// scanned is the state of a cycle after a page.
type scanned struct {
	full, behind bool
	// settled means that the page's high watermark covers all records that were committed when scanPage began.
	settled bool
}

// scanPage adds the next page to a cycle that began at a position. event may be nil.
func (s *shard) scanPage(ctx context.Context, st *cycle, from position, event *pb.TailEvent) (result scanned, _ error) {
	defer s.tail.release()
	// The more records the filters drop, the more the cycle asks for.
	records := max(uint64(int(s.job.settings.Lanes*s.job.settings.BatchSize)-len(st.entries)), st.end.offset-from.offset)
	err := s.read(ctx, query{from: st.end.offset, records: records, ahead: s.readAhead(), event: event}, func(p page) (err error) {
		if result.full, err = s.add(ctx, st, p.Page); err != nil {
			return err
		}
		if p.isCached {
			result.behind = !s.tail.endsAt(st.end.offset, s.cfg.NowMs())
		} else {
			s.tail.note(p.Page, event, s.cfg.NowMs())
			result.behind = st.end.offset < p.HighWatermark
			result.settled = event == nil && !p.Settling
		}
		st.endsShard = !result.full && metadata.EndsAt(p.shard, st.end.offset)
		return nil
	})
	return result, err
}

// readAhead returns how many records would fill half of the cache's free room, judging by the size of the last ones.
func (s *shard) readAhead() uint64 {
	if s.recordBytes == 0 {
		return 0
	}
	return uint64(s.cache.room() / 2 / s.recordBytes)
}

// add adds a page to a cycle until that is full. It caches the batches that this cycle or the next one needs.
func (s *shard) add(ctx context.Context, st *cycle, p shardread.Page) (full bool, err error) {
	var scratch []byte
	st.skipTo(p.From)
	for _, b := range p.Batches {
		from, entries := st.end.offset, len(st.entries)
		if !full {
			full, err = s.addBatch(ctx, st, b, &scratch)
			if err != nil {
				return false, err
			}
		}
		s.recordBytes = len(b) / b.Count()
		if full || len(st.entries) > entries {
			s.cache.keep(b, from)
		}
	}
	if !full {
		st.skipTo(p.End)
	}
	return full, nil
}

func (s *shard) addBatch(ctx context.Context, st *cycle, b stream.Batch, scratch *[]byte) (full bool, err error) {
	arrivalMs := b.Arrival()
	exempt := s.isQuotaExempt(arrivalMs)
	for o, record := range b.Records() {
		if uint64(o) < st.end.offset {
			continue
		}
		st.endsWindow = st.windowMs > 0 && s.job.windowOf(arrivalMs) != st.windowMs
		if st.endsWindow {
			return true, nil
		}
		st.skipTo(uint64(o))
		if st.end.part == 0 && !exempt {
			st.unpaid += len(record.PartitionKey) + len(record.Data)
		}
		err := s.addRecord(ctx, st, record, arrival{arrivalMs, b.Origin(o)}, scratch)
		if err != nil || s.isFull(st) {
			return true, err
		}
	}
	return false, nil
}

// addEntry adds an entry at the cycle's end, or returns why the filters drop its record.
func (s *shard) addEntry(ctx context.Context, st *cycle, record stream.Record, at arrival, scratch *[]byte) (dropped outcome, _ error) {
	switch verdict, err := s.job.filters.Judge(ctx, record, scratch); {
	case err != nil, verdict == Differs:
		return outcomeFiltered, err
	case verdict == NotJSON:
		return outcomeNotJSON, nil
	}
	lane := st.end.offset // records without a key have no order
	if len(record.PartitionKey) > 0 {
		lane = xxhash.Sum64(record.PartitionKey)
	}
	e := entry{st.end, at, s.job.sizeOf(record, scratch), int32(len(st.entries)), uint8(lane % uint64(s.job.settings.Lanes))}
	st.entries = append(st.entries, e)
	st.outcomes = append(st.outcomes, s.progress.replay.outcomeOf(e.position))
	st.bytes += int(e.size)
	st.windowMs = s.job.windowOf(at.arrivalMs)
	return outcomeWaiting, nil
}

func (s *shard) isFull(st *cycle) bool {
	n, lanes := len(st.entries), int(s.job.settings.Lanes)
	fillsLanes := n >= lanes*int(s.job.settings.BatchSize) || st.bytes >= lanes*s.job.maxRecords
	return fillsLanes || (n > 0 && s.progress.replay.separates(st.entries[0].position, st.end))
}

// load reads the records of entries, which must be in order, and passes them to use. It returns the entries whose records still
// exist. An entry that a page covers without having its record has expired.
func (s *shard) load(ctx context.Context, entries []entry, use func(entry, stream.Record)) (present []entry, err error) {
	present, left := make([]entry, 0, len(entries)), entries
	take := func(record stream.Record) {
		use(left[0], record)
		present, left = append(present, left[0]), left[1:]
	}
	takeParts := func(content *payload.Content) {
		offset := left[0].offset
		for part := range content.Parts {
			if len(left) == 0 || left[0].offset != offset {
				break
			}
			if left[0].part == part.Part {
				take(recordOf(part))
			}
		}
	}
	for len(left) > 0 && err == nil {
		before := len(left)
		err = s.read(ctx, query{from: left[0].offset, records: left[len(left)-1].offset + 1 - left[0].offset}, func(p page) error {
			for _, b := range p.Batches {
				for o, record := range b.Records() {
					for len(left) > 0 && left[0].offset < max(uint64(o), p.From) {
						left = left[1:]
					}
					if len(left) == 0 {
						return nil
					}
					if left[0].offset > uint64(o) {
						continue
					}
					if content := s.open(record); content != nil {
						takeParts(content)
					} else {
						take(record)
					}
				}
			}
			for len(left) > 0 && (left[0].offset < p.End || hasExpired(p.shard)) {
				left = left[1:]
			}
			if len(left) == before {
				return p.Reaches(left[0].offset)
			}
			return nil
		})
	}
	return present, err
}
