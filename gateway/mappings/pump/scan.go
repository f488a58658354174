package pump

import (
	"context"
	"time"

	"github.com/cespare/xxhash/v2"

	"shardstream/gateway/operation"
	"shardstream/internal/rpc"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// This file reads a shard. A step keeps only offsets, and each attempt reads its records again (E7).

const (
	// maxScanMs is how long a step may pass over records that no filter accepts.
	maxScanMs = 1000
	// maxIdle is how long a shard trusts a silent leader.
	maxIdle = time.Minute
)

// entry is a record that has passed the filters.
type entry struct {
	offset    uint64
	arrivalMs int64
	size      int32 // in an event
	lane      uint8
}

// step has the entries up to an offset.
type step struct {
	entries               []entry
	end                   uint64
	filtered, expired     uint64
	endsWindow, endsShard bool
	bytes                 int
	windowMs              int64 // the start of the tumbling window; 0 if there is none yet
}

// scan waits until the step that begins at an offset is due.
func (s *shard) scan(ctx context.Context, from uint64) (step, error) {
	st := step{end: from}
	if s.window != nil {
		st.windowMs = s.window.startMs
	}
	var movedMs, dueMs int64 // when the step got its first record, and when its first entry has waited enough
	for {
		var full, behind, settled bool
		nowMs := s.NowMs()
		err := s.persist(ctx, "read the shard", func() error {
			return s.read(ctx, st.end, s.scanRecords(len(st.entries)), func(p operation.Page, sh *pb.Shard) {
				if full = !s.add(&st, p); !full {
					behind, settled, st.endsShard = st.end < p.HighWatermark, !p.Settling, metadata.EndsAt(sh, st.end)
				}
			})
		})
		if err != nil || full || st.endsShard {
			return st, err
		}
		if movedMs == 0 && st.end > from {
			movedMs = nowMs
		}
		if dueMs == 0 && len(st.entries) > 0 {
			dueMs = nowMs + int64(s.settings.BatchingWindowS)*1000
		}
		untilMs := nowMs + maxIdle.Milliseconds()
		switch {
		case dueMs > 0 && !behind:
			untilMs = dueMs
		case movedMs > 0:
			untilMs = max(dueMs, movedMs+maxScanMs)
		}
		if st.windowMs > 0 && !behind {
			closesMs := st.windowMs + int64(s.settings.TumblingWindowS)*1000 + windowGrace.Milliseconds()
			st.endsWindow = settled && nowMs >= closesMs
			untilMs = min(untilMs, max(closesMs, nowMs+longestSettling.Milliseconds()))
		}
		// An empty step ends a failure of the previous holder, if no record is left to do that.
		mended := st.end == from && settled && !behind && s.checkpoint.Error.GetFailures() > 0
		if st.endsWindow || mended || nowMs >= untilMs {
			return st, nil
		}
		if !behind {
			s.awaitRecord(st.end, min(maxIdle, time.Duration(untilMs-s.NowMs())*time.Millisecond))
		}
	}
}

// scanRecords returns how many records a step with some entries should ask for.
func (s *shard) scanRecords(entries int) uint64 {
	if len(s.filters) > 0 {
		return operation.PageRecords
	}
	return uint64(int(s.settings.Lanes*s.settings.BatchSize) - entries)
}

// add adds a page to a step. It returns false if the step takes no more records.
func (s *shard) add(st *step, p operation.Page) bool {
	var scratch []byte
	for _, b := range p.Batches {
		arrivalMs := b.Arrival()
		for o, record := range b.Records() {
			if uint64(o) < st.end {
				continue
			}
			if st.windowMs > 0 && s.windowOf(arrivalMs) != st.windowMs {
				st.endsWindow = true
				return false
			}
			st.expired += uint64(o) - st.end
			st.end = uint64(o) + 1
			if !s.filters.accept(record, &scratch) {
				st.filtered++
				continue
			}
			lane := uint64(o) // records without a key have no order
			if len(record.PartitionKey) > 0 {
				lane = xxhash.Sum64(record.PartitionKey)
			}
			e := entry{uint64(o), arrivalMs, s.sizeOf(record, &scratch), uint8(lane % uint64(s.settings.Lanes))}
			st.entries, st.bytes, st.windowMs = append(st.entries, e), st.bytes+int(e.size), s.windowOf(arrivalMs)
			if lanes := int(s.settings.Lanes); len(st.entries) >= lanes*int(s.settings.BatchSize) || st.bytes >= lanes*s.maxRecords {
				return false
			}
		}
	}
	if end := endOf(p); end > st.end {
		st.expired, st.end = st.expired+end-st.end, end
	}
	return true
}

// endOf returns the offset below which a page has all records that still exist (E1).
func endOf(p operation.Page) uint64 {
	if len(p.Batches) == 0 {
		return max(p.End, p.HighWatermark)
	}
	return p.End
}

// load passes the records of entries to use, and returns the entries whose records still exist.
func (s *shard) load(ctx context.Context, entries []entry, use func(entry, stream.Record)) (present []entry, err error) {
	for left := entries; len(left) > 0 && err == nil; {
		before := len(left)
		err = s.read(ctx, left[0].offset, left[len(left)-1].offset+1-left[0].offset, func(p operation.Page, sh *pb.Shard) {
			for _, b := range p.Batches {
				for o, record := range b.Records() {
					for ; len(left) > 0 && left[0].offset <= uint64(o); left = left[1:] {
						if left[0].offset == uint64(o) {
							use(left[0], record)
							present = append(present, left[0])
						}
					}
				}
			}
			for len(left) > 0 && (left[0].offset < endOf(p) || hasExpired(sh)) {
				left = left[1:]
			}
		})
		if err == nil && len(left) == before {
			err = stream.Errorf(stream.Stale, "gateway.pump", "a new leader does not serve offset %d yet", left[0].offset)
		}
	}
	return present, err
}

func hasExpired(sh *pb.Shard) bool { return sh.State == pb.ShardState_SHARD_STATE_EXPIRED }

// locate returns the shard's current metadata.
func (s *shard) locate() (*metadata.View, *metadata.Stream, *pb.Shard, error) {
	m := s.Metadata.Load()
	v := m.Stream(s.streamID)
	if m.Cluster.GetId() != s.cluster || v == nil || v.Shard(s.number) == nil {
		return nil, nil, nil, errMoved
	}
	return m, v, v.Shard(s.number), nil
}

// read passes the page at an offset to use, which must not keep its bytes.
func (s *shard) read(ctx context.Context, from, records uint64, use func(operation.Page, *pb.Shard)) error {
	for _, slots := range []chan struct{}{s.ownReads, s.reads} {
		if err := acquire(ctx, slots); err != nil {
			return err
		}
		defer func() { <-slots }()
	}
	route := s.route.Load() // before the metadata, so that a later change ends the call
	m, v, sh, err := s.locate()
	switch {
	case err != nil:
		return err
	case !hasExpired(sh) && uint32(len(sh.Recoveries)) != s.recoveries:
		return errRecovered
	case hasExpired(sh), metadata.EndsAt(sh, from):
		use(operation.Page{End: max(from, sh.FinalOffset)}, sh)
		return nil
	}
	var loan rpc.Loan
	defer loan.Return()
	p, err := s.Pages.Read(route.ctx, m, v, sh, from, records, &loan)
	if err == nil {
		use(p, sh)
	}
	return err
}

// awaitRecord waits until the shard may have a record at an offset, or its metadata changes, but at most for limit.
func (s *shard) awaitRecord(offset uint64, limit time.Duration) {
	ctx, cancel := context.WithTimeout(s.route.Load().ctx, limit)
	defer cancel()
	m, _, sh, err := s.locate()
	if err != nil || metadata.EndsAt(sh, offset) || uint32(len(sh.Recoveries)) != s.recoveries {
		return
	}
	data, err := s.Pages.Broker(m, metadata.LeaderNode(sh))
	if err == nil {
		var tail interface{ Recv() (*pb.TailEvent, error) }
		tail, err = data.Tail(ctx, &pb.TailRequest{Shard: &pb.ShardRef{StreamId: sh.StreamId, Shard: sh.Number}, Offset: offset})
		for e := (*pb.TailEvent)(nil); err == nil && e.GetHighWatermark() <= offset; {
			e, err = tail.Recv()
		}
	}
	if err != nil {
		pause(ctx, 0, longestSettling, longestSettling)
	}
}
