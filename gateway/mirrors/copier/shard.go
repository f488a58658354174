package copier

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/google/uuid"

	"shardstream/gateway/mirrors/source"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

const (
	// A page should have pageBytes, which a shard at AWS serves in a second. The limit of a call follows from that.
	pageBytes                     = 2 << 20
	minPage, firstPage, maxPage   = 10, 500, 10_000
	maxBatchRecords, maxBatchSize = 500, 1 << 20
	// callPause keeps a reader below AWS's five calls a second, unless its pages are full.
	callPause = 200 * time.Millisecond
)

// shard copies one shard. The log is its cursor: after any error, it continues from the log's last record.
type shard struct {
	attempts
	number  uint32
	created int64 // Unix seconds
	isFirst bool  // the mirror has begun with this shard
	stop    context.CancelFunc

	end   stream.Offset // where the next record goes
	last  *copied       // the record before end; nil if there is none, or if it had expired here
	found bool          // end and last are those of the log

	iterator string
	polledMs int64 // when the call began that has returned the iterator
	joined   bool  // the iterator is known to continue the log
	advanced bool  // it has brought records or caught up, so a new one would not just repeat its page
	sawEnd   bool
	limit    int

	// These need the mirror's lock, except that the shard's goroutine may read them.
	throughMs  int64 // the shard has the records that arrived before this time; 0 if unknown
	caughtUpMs int64 // when the last poll began that has reached the source's newest record
	hasPolled  bool
	ended      bool // the shard has the source's last record
}

// copied identifies a stored record.
type copied struct {
	stream.Origin
	key, data uint64 // hashes
}

func copyOf(o stream.Origin, key, data []byte) *copied {
	return &copied{o, xxhash.Sum64(key), xxhash.Sum64(data)}
}

func (m *mirror) newShardLocked(v *metadata.Stream, sh *pb.Shard) *shard {
	s := &shard{attempts: attempts{mirror: m}, number: sh.Number, created: metadata.CreatedSecond(sh), limit: firstPage}
	s.isFirst = !slices.ContainsFunc(sh.Parents, func(p uint32) bool { return v.Shard(p).GetMirrored() })
	if s.throughMs = max(m.status.ThroughMs, m.stored.FromMs); !s.isFirst {
		s.throughMs = max(s.throughMs, s.created*1000)
	}
	return s
}

func (s *shard) run(ctx context.Context) {
	defer s.succeed()
	if s.await(ctx, func() bool { return s.surveyed.verified }) != nil {
		return
	}
	for pause := time.Duration(0); !s.ended && wait.For(ctx, pause) == nil; {
		select {
		case s.calls <- struct{}{}:
		case <-ctx.Done():
			return
		}
		began, beganMs := time.Now(), s.NowMs()
		every, err := s.poll(ctx, beganMs)
		<-s.calls
		if pause = every - time.Since(began); err != nil {
			pause = s.fail(ctx, err, beganMs)
		} else if s.joined { // an empty page must not end a contradiction
			s.succeed()
		}
		if err != nil && !source.IsThrottle(err) {
			s.iterator, s.found = "", false
		}
	}
	wait.Wake(s.urge)
}

// poll copies one page, and returns the time from its start to that of the next poll.
func (s *shard) poll(ctx context.Context, beganMs int64) (every time.Duration, _ error) {
	from, err := s.Source(s.stored)
	if err == nil && !s.found {
		err = s.findLast(ctx)
	}
	if err == nil && (s.iterator == "" || s.advanced && s.mayHaveMoved(beganMs)) {
		s.joined, s.advanced = false, false
		s.iterator, err = from.Iterator(ctx, s.number, s.position())
	}
	if err != nil {
		return 0, err
	}
	share, reserved := s.answers.For(s.stored.Id), int64(0)
	defer func() { share.Release(reserved) }()
	page, err := from.Records(ctx, s.iterator, s.limit, func(ctx context.Context, n int64) (err error) {
		if err = share.Acquire(ctx, n); err == nil {
			reserved += n
		}
		return err
	})
	if err != nil {
		return 0, err
	}
	isFull := len(page.Records) >= s.limit
	atEnd, atTip := page.Next == "", page.BehindMs == 0 && !isFull
	s.iterator, s.polledMs = page.Next, beganMs
	records := page.Records
	if !s.joined && (len(records) > 0 || atEnd || atTip) {
		if records, err = s.join(ctx, page); err != nil {
			return 0, err
		}
	}
	if err := s.store(ctx, records); err != nil {
		return 0, err
	}
	s.note(len(records) > 0, atTip && !atEnd, atEnd, beganMs)
	switch {
	case atEnd || isFull:
		return 0, nil
	case atTip:
		return time.Duration(s.stored.PollMs) * time.Millisecond, nil
	}
	return callPause, nil
}

// findLast reads the log's end.
func (s *shard) findLast(ctx context.Context) error {
	end, b, err := s.Last(ctx, s.shardID(s.number))
	if err != nil {
		return fmt.Errorf("cannot read %s in this cluster: %w", stream.ShardName(s.number), err)
	}
	if end != s.end {
		s.end, s.last = end, nil
	}
	if s.found = true; b == nil {
		return nil
	}
	for o, r := range b.Records() {
		if o == end-1 {
			s.last = copyOf(b.Origin(o), r.PartitionKey, r.Data)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.throughMs, s.status.CopiedMs = max(s.throughMs, b.Origin(end-1).ArrivalMs), max(s.status.CopiedMs, b.Arrival())
	return nil
}

// store appends records in order, each batch at the offset that follows the previous one (M3).
func (s *shard) store(ctx context.Context, records []source.Record) error {
	all, total := len(records), 0
	for len(records) > 0 {
		previous, size := s.last, 0
		var origins []stream.Origin
		for _, r := range records[:min(len(records), maxBatchRecords)] {
			o := stream.Origin{Counter: r.Number.Counter, Second: r.Number.Arrival, ArrivalMs: r.ArrivalMs}
			if size > 0 && size+len(r.Data) > maxBatchSize {
				break
			}
			if r.Number.Shard != s.number || r.Number.Created != s.created || previous != nil && o.Counter <= previous.Counter {
				return contradiction("the source has a record in " + stream.ShardName(s.number) + " whose number does not follow the copied ones")
			}
			if previous != nil {
				o.ArrivalMs = max(o.ArrivalMs, previous.ArrivalMs)
			}
			origins, previous, size = append(origins, o), &copied{Origin: o}, size+stream.RecordHeaderSize+len(r.Key)+len(r.Data)
		}
		n := len(origins)
		b := stream.NewMirroredBatch(s.shardID(s.number), uuid.New(), s.end, origins, size)
		for i, r := range records[:n] {
			b = b.AppendRecord(stream.Record{PartitionKey: r.Key, Data: r.Data, Ordinal: uint16(i)})
		}
		stream.FinishBatch(b, n)
		if err := s.Append(ctx, b); err != nil {
			return fmt.Errorf("cannot store records of %s in this cluster: %w", stream.ShardName(s.number), err)
		}
		s.end, s.last = s.end+stream.Offset(n), copyOf(origins[n-1], records[n-1].Key, records[n-1].Data)
		records, total = records[n:], total+size
	}
	if all > 0 {
		s.limit = int(min(max(int64(all)*pageBytes/int64(total), minPage), maxPage))
	}
	return nil
}

// note publishes the result of a poll. An end counts only the second time, with a new iterator, because an
// old iterator also finds the end of a shard that a restore has cut short (M4).
func (s *shard) note(hasStored, hasCaughtUp, atEnd bool, beganMs int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.hasPolled, s.ended, s.sawEnd = s.hasPolled || s.joined, atEnd && s.sawEnd && !hasStored, s.sawEnd || atEnd
	s.advanced = s.advanced || hasStored || hasCaughtUp
	if hasStored {
		s.throughMs, s.status.CopiedMs = max(s.throughMs, s.last.ArrivalMs), s.NowMs()
		if s.caughtUpMs > s.status.WrittenAfterMs {
			s.status.WrittenAfterMs, s.status.WrittenShard = s.caughtUpMs, s.number
		}
	}
	if hasCaughtUp {
		s.caughtUpMs, s.throughMs = beganMs, max(s.throughMs, beganMs)
	}
}

func (s *shard) lastNumber() string {
	if s.last == nil {
		return ""
	}
	return s.last.Sequence(s.number, s.created).String()
}

func (s *shard) position() source.Position {
	if s.end == 0 && s.stored.FromMs > s.created*1000 {
		return source.Position{FromMs: s.stored.FromMs}
	}
	return source.Position{Number: s.lastNumber()}
}
