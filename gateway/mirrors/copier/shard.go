package copier

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/google/uuid"

	"shardstream/gateway/mirrors/redact"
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
	// answerCopies weighs an answer in the budget, because its records are copied several times until they are stored.
	answerCopies = 2
	// callPause keeps a reader below AWS's five calls a second, unless its pages are full.
	callPause = 200 * time.Millisecond
	// behindSlackMs is the age that an unread record can have although a page with records is not behind.
	behindSlackMs = 1000
)

// shard copies one shard. The log is its cursor: after any error, it continues from the log's last record.
type shard struct {
	attempts
	number  uint32
	created int64 // Unix seconds
	renewed int64 // the latest second of creation that a record may have without a raft entry
	isFirst bool  // the mirror has begun with this shard
	stop    context.CancelFunc

	end   stream.Offset // where the next record goes
	last  *copied       // the record before end; nil if there is none, or if it had expired here
	found bool          // end and last are those of the log

	reader
	dropped *doubtedPage // the last one at end
	missed  *copied      // equal to last if the source seems to lack that record
	nearMs  int64        // if the next page has records, the shard had caught up at this time
	limit   int
	passed  uint64 // a trimmed source's records below this offset are copied, counted as a gap, or not owed

	// These need the mirror's lock, except that the shard's goroutine may read them.
	throughMs  int64 // the shard has the records that arrived before this time; 0 if unknown
	caughtUpMs int64 // like throughMs, but no clock of the source counts
	hasPolled  bool
	sourceEnd  string // the shard has all records up to this EndingSequenceNumber
}

// copied identifies a stored record.
type copied struct {
	stream.Origin
	key, data uint64 // hashes
}

// precedes ignores the arrival second of a number, because two records never share the rest.
func (c *copied) precedes(n stream.SequenceNumber) bool {
	return c.Created < n.Created || c.Created == n.Created && c.Counter < n.Counter
}

func copyOf(o stream.Origin, key, data []byte) *copied {
	return &copied{o, xxhash.Sum64(key), xxhash.Sum64(data)}
}

func (m *mirror) newShardLocked(v *metadata.Stream, sh *pb.Shard) *shard {
	s := &shard{attempts: attempts{mirror: m}, number: sh.Number, created: metadata.CreatedSecond(sh), limit: firstPage}
	s.renewed = max(s.created, sh.RenewedS)
	s.isFirst = !slices.ContainsFunc(sh.Parents, func(p uint32) bool { return v.Shard(p).GetMirrored() })
	s.throughMs = max(m.status.ThroughMs, min(m.stored.FromMs, m.NowMs()))
	return s
}

// run continues after the shard's end, because a restore of the source can give the shard another one (M4).
func (s *shard) run(ctx context.Context) {
	defer s.succeed()
	hasWork := func() bool { return s.surveyed.listed != nil && !s.hasEnded(s.surveyed.listed) }
	for pause := time.Duration(0); wait.For(ctx, pause) == nil && s.await(ctx, hasWork) == nil; {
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
			s.reader, s.found, s.missed = reader{}, false, nil
		}
	}
}

// hasEnded reports whether the shard is copied up to its end in a listing. The source may have let it expire since.
func (s *shard) hasEnded(listed []source.Shard) bool {
	there := source.Find(listed, s.number)
	return s.sourceEnd != "" && (there.SourceShard == nil || there.End == s.sourceEnd)
}

// poll copies one page, and returns the time from its start to that of the next poll.
func (s *shard) poll(ctx context.Context, beganMs int64) (every time.Duration, _ error) {
	from, err := s.Source(s.stored)
	if err == nil && !s.found {
		err = s.findLast(ctx)
	}
	if err == nil && (s.iterator == "" || s.advanced && s.doubt()) {
		s.mu.Lock()
		s.reader = reader{listedEnd: source.Find(s.surveyed.listed, s.number).End}
		s.mu.Unlock()
		s.iterator, err = from.Iterator(ctx, s.number, s.position())
	}
	if err != nil {
		return 0, err
	}
	share, reserved := s.answers.For(s.stored.Id), int64(0)
	defer func() { share.Release(reserved) }()
	read := from.Records
	if !s.joined && s.last == nil { // a trim may have moved the iterator's start, which is no skip
		read = from.RecordsWithLatestTrim
	}
	page, err := read(ctx, s.iterator, s.limit, func(ctx context.Context, n int64) (err error) {
		n = min(answerCopies*n, source.MaxAnswer)
		if err = share.Acquire(ctx, n); err == nil {
			reserved += n
		}
		return err
	})
	if err != nil {
		return 0, err
	}
	isFull, isFirst, isDoubted := len(page.Records) >= s.limit, !s.joined, s.doubt() // the call itself can take long
	atEnd, atTip := page.Next == "", page.Next != "" && page.BehindMs == 0 && !isFull
	s.iterator, s.polledMs = page.Next, beganMs
	records := page.Records
	switch {
	case len(records) == 0 && !atEnd && !atTip:
		if page.Trim.Skipped { // the next page would not report that again
			s.reader = reader{}
		}
		return callPause, nil
	case isDoubted:
		confirmed := s.confirm(page, beganMs)
		if confirmed == nil {
			s.reader = reader{}
			return callPause, nil
		}
		beganMs = confirmed.beganMs // the source may have changed since
	case isFirst:
		if records, err = s.join(ctx, page); err != nil || !s.joined {
			return callPause, err
		}
	}
	if err := s.countTrimmed(ctx, page, isFirst); err != nil {
		return 0, err
	}
	// If the source's clock is behind, only some iterators bring records before the start. All copiers must begin alike.
	for s.end == 0 && len(records) > 0 && records[0].ArrivalMs < s.position().FromMs {
		records = records[1:]
	}
	if err := s.store(ctx, records); err != nil {
		return 0, err
	}
	if page.Trim.BeforeMs != 0 {
		s.passed = page.Trim.Offset + uint64(len(page.Records))
	}
	hasCaughtUp := atTip && len(page.Records) == 0
	if s.note(len(records) > 0, hasCaughtUp, atEnd, beganMs); atTip {
		s.nearMs = beganMs - behindSlackMs
	}
	switch {
	case atEnd:
		wait.Wake(s.urge)
		return surveyPause, nil
	case isFull:
		return 0, nil
	case hasCaughtUp || atTip && !isFirst:
		return time.Duration(s.stored.PollMs) * time.Millisecond, nil
	}
	return callPause, nil
}

// findLast reads the log's end.
func (s *shard) findLast(ctx context.Context) error {
	end, b, err := s.Last(ctx, s.shardID(s.number))
	if err != nil {
		return redact.InCluster("cannot read "+stream.ShardName(s.number), err)
	}
	if end != s.end {
		s.end, s.last, s.dropped, s.nearMs = end, nil, nil, 0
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
	copiedMs := min(b.Arrival(), s.NowMs()) // a log keeps a time that was turned back
	s.throughMs, s.status.CopiedMs = max(s.throughMs, min(b.Origin(end-1).ArrivalMs, copiedMs)), max(s.status.CopiedMs, copiedMs)
	return nil
}

// store appends records in order, each batch at the offset that follows the previous one (M3).
func (s *shard) store(ctx context.Context, records []source.Record) error {
	all, total := len(records), 0
	for len(records) > 0 {
		previous, size := s.last, 0
		var origins []stream.Origin
		for _, r := range records[:min(len(records), maxBatchRecords)] {
			o := stream.Origin{Counter: r.Number.Counter, Second: r.Number.Arrival, ArrivalMs: r.ArrivalMs, Created: r.Number.Created}
			if size > 0 && size+len(r.Data) > maxBatchSize {
				break
			}
			if r.Number.Shard != s.number || o.Created < s.created || previous != nil && !previous.precedes(r.Number) {
				return contradiction("the source has a record in " + stream.ShardName(s.number) + " whose number does not follow the copied ones")
			}
			if previous != nil {
				o.ArrivalMs = max(o.ArrivalMs, previous.ArrivalMs)
			}
			origins, previous, size = append(origins, o), &copied{Origin: o}, size+stream.RecordHeaderSize+len(r.Key)+len(r.Data)
		}
		n := len(origins)
		if err := s.renew(ctx, origins[n-1].Created); err != nil {
			return err
		}
		b := stream.NewMirroredBatch(s.shardID(s.number), uuid.New(), s.end, origins, size)
		for i, r := range records[:n] {
			b = b.AppendRecord(stream.Record{PartitionKey: r.Key, Data: r.Data, Ordinal: uint16(i)})
		}
		stream.FinishBatch(b, n)
		if err := s.Append(ctx, b); err != nil {
			return redact.InCluster("cannot store records of "+stream.ShardName(s.number), err)
		}
		s.end, s.last = s.end+stream.Offset(n), copyOf(origins[n-1], records[n-1].Key, records[n-1].Data)
		records, total = records[n:], total+size
	}
	if all > 0 {
		s.limit = int(min(max(int64(all)*pageBytes/int64(total), minPage), maxPage))
	}
	return nil
}

// renew prepares for records whose numbers have a later second of creation. A new stream of the same name has
// such numbers too, so a later description must show that the source is still the same (M7).
func (s *shard) renew(ctx context.Context, created int64) error {
	if created <= s.renewed {
		return nil
	}
	if sinceMs := s.NowMs(); s.awaitSurvey(ctx, func() bool { return s.surveyed.confirmedMs > sinceMs }) != nil {
		return redact.Public(errors.New("cannot confirm that the source is still the same stream"))
	}
	renewed := &pb.FollowSource{StreamId: s.id, Renewed: &pb.SourceShard{Number: s.number, CreatedS: created}}
	if err := s.propose(ctx, &pb.Command{Op: &pb.Command_FollowSource{FollowSource: renewed}}); err != nil {
		return redact.InCluster("cannot note the new numbers of "+stream.ShardName(s.number), err)
	}
	s.renewed = created
	return nil
}

// note publishes the result of a poll. An end counts only with an iterator that is newer than the end's listing,
// because an old iterator also finds the end of a shard that a restore has cut short (M4).
func (s *shard) note(hasStored, hasCaughtUp, atEnd bool, beganMs int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.hasPolled = true
	if hasStored || hasCaughtUp {
		s.advanced, s.dropped = true, nil
	}
	if hasStored {
		s.caughtUpMs, s.status.CopiedMs = max(s.caughtUpMs, s.nearMs), s.NowMs()
		s.throughMs = max(s.throughMs, min(s.last.ArrivalMs, beganMs)) // the source's clock can be ahead
		if s.caughtUpMs > s.status.WrittenAfterMs {
			s.status.WrittenAfterMs, s.status.WrittenShard = s.caughtUpMs, s.number
		}
	}
	if hasCaughtUp {
		s.caughtUpMs = beganMs
	}
	if s.throughMs = max(s.throughMs, s.caughtUpMs); atEnd {
		s.sourceEnd = s.listedEnd
	}
}

func (s *shard) lastNumber() string {
	if s.last == nil {
		return ""
	}
	return s.last.Sequence(s.number, s.created).String()
}
