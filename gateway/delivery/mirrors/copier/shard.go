package copier

import (
	"context"
	"errors"
	"slices"
	"time"
	"uuid"

	"github.com/cespare/xxhash/v2"

	"shardstream/gateway/delivery/mirrors/redact"
	"shardstream/gateway/delivery/outcall/source"
	"shardstream/internal/membudget"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

const (
	maxBatchRecords, maxBatchSize = 500, 1 << 20
	// responseCopies weighs a response in the budget, because its records are copied several times until they are stored.
	responseCopies = 2
	// behindSlackMs is how old an unread record can be even though a page with records reports no lag.
	behindSlackMs = 1000
)

// shard copies one shard. The log is its cursor: after any error, it continues from the log's last record.
type shard struct {
	cfg      *Config
	mirror   *mirror
	attempts attempts

	number  uint32
	created int64 // Unix seconds
	renewed int64 // the latest second of creation that a record may have without a raft entry
	isFirst bool  // see beginsCopy
	stop    context.CancelFunc

	end   stream.Offset // where the next record goes
	last  *copied       // the record before end; nil if there is none, or if it had expired here
	found bool          // end and last are those of the log

	reader  reader
	dropped *untrustedPage // the last one at end
	missed  *copied        // equal to last if the source seems to lack that record
	nearMs  int64          // if the next page has records, the shard had caught up at this time
	pace    pace
	passed  uint64 // a trimmed source's records below this offset are copied, counted as a gap, or not owed

	// These need the mirror's lock, except that the shard's goroutine may read them.
	throughMs  int64 // the shard has the records that arrived before this time; 0 if unknown
	caughtUpMs int64 // like throughMs, but no clock of the source counts
	checkedMs  int64 // like throughMs, but by the gateway's clock, because the cluster's time can be far ahead of the source's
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
	return c.Created < n.Created || (c.Created == n.Created && c.Counter < n.Counter)
}

func copyOf(o stream.Origin, key, data []byte) *copied {
	return &copied{o, xxhash.Sum64(key), xxhash.Sum64(data)}
}

func (m *mirror) newShardLocked(v *metadata.Stream, sh *pb.Shard) *shard {
	s := &shard{cfg: m.cfg, mirror: m, attempts: attempts{mirror: m}, number: sh.Number, created: metadata.CreatedSecond(sh)}
	s.renewed = max(s.created, sh.RenewedS)
	s.isFirst = beginsCopy(v, sh)
	s.throughMs = max(m.status.ThroughMs, min(m.stored.FromMs, m.cfg.NowMs()))
	s.checkedMs = m.status.CheckedMs
	return s
}

// beginsCopy reports whether the copy of a shard's keys begins in that shard. That holds for the mirror's first shards. It also
// holds for a shard from before the mirror whose ancestors had no records left, as after a trim of the source.
func beginsCopy(v *metadata.Stream, sh *pb.Shard) bool {
	predatesMirror := metadata.CreatedSecond(sh)*1000 <= v.Mirror.GetCreatedMs()
	seen := make(map[uint32]bool)
	for left := slices.Clone(sh.Parents); len(left) > 0; left = left[1:] {
		ancestor := v.Shard(left[0])
		if !ancestor.GetMirrored() || seen[ancestor.Number] {
			continue
		}
		if !predatesMirror || ancestor.FinalOffset > 0 {
			return false
		}
		seen[ancestor.Number] = true
		left = append(left, ancestor.Parents...)
	}
	return true
}

// run polls the source's shard until ctx ends. It keeps running after the shard's end, because a restore of the source can give
// the shard another end (M4).
func (s *shard) run(ctx context.Context) {
	defer s.attempts.succeed()
	hasWork := func() bool {
		return s.mirror.mayStore && s.mirror.sourceState.listed != nil && !s.hasEnded(s.mirror.sourceState.listed)
	}
	var pause time.Duration
	for wait.For(ctx, pause) == nil {
		if err := s.mirror.await(ctx, hasWork); err != nil {
			return
		}
		select {
		case s.mirror.calls <- struct{}{}:
		case <-ctx.Done():
			return
		}
		began, beganMs := time.Now(), s.cfg.NowMs()
		every, err := s.poll(ctx, began, beganMs)
		<-s.mirror.calls
		s.pace.wasSlow = time.Since(began).Milliseconds() > trustMs/2
		if err != nil {
			pause = s.attempts.fail(ctx, err, beganMs)
			if source.IsThrottle(err) {
				pause = s.throttledPause(pause)
			} else {
				s.restartFromLog()
			}
			s.awaitRate(ctx, began)
			continue
		}
		if s.reader.joined { // an empty page must not end a divergence
			s.attempts.succeed()
		}
		s.awaitRate(ctx, began)
		pause = every - time.Since(began)
		if s.mayRest() {
			s.rest(ctx)
			pause = 0
		}
	}
}

// restartFromLog makes the next poll read the log's end, and join the log with a new iterator.
func (s *shard) restartFromLog() {
	s.reader = reader{}
	s.found = false
	s.missed = nil
}

// hasEnded reports whether the shard is copied up to its end in a listing. The source may have let it expire since.
func (s *shard) hasEnded(listed []source.Shard) bool {
	there := source.Find(listed, s.number)
	return s.sourceEnd != "" && (there.SourceShard == nil || there.End == s.sourceEnd)
}

// poll copies one page, and returns the time from its start to that of the next poll.
func (s *shard) poll(ctx context.Context, began time.Time, beganMs int64) (every time.Duration, _ error) {
	from, err := s.cfg.Source(s.mirror.stored)
	if err != nil {
		return 0, err
	}
	if err := s.prepareIterator(ctx, from); err != nil {
		return 0, err
	}
	page, releaseMemory, err := s.readPage(ctx, from, began, beganMs)
	defer releaseMemory()
	if err != nil {
		return 0, err
	}
	if len(page.Records) == 0 && !page.atEnd && !page.atTip {
		return s.shortPause(), s.passEmptyPage(ctx, from, page)
	}
	s.reader.emptyPages = 0
	records, accepted, err := s.acceptPage(ctx, from, page)
	if err != nil || !accepted {
		return s.shortPause(), err
	}
	if err := s.countTrimmed(ctx, page.Page, page.isFirst); err != nil {
		return 0, err
	}
	records = s.skipBeforeStart(records)
	if err := s.store(ctx, records); err != nil {
		return 0, err
	}
	s.notePage(page, len(records) > 0)
	if page.atEnd {
		wait.Wake(s.mirror.refreshNow)
	}
	return s.pollInterval(page), nil
}

// polledPage is a page with what its poll has found out.
type polledPage struct {
	source.Page
	beganMs     int64     // the page shows the source as it was after this time
	began       time.Time // the same by the gateway's clock
	isFirst     bool      // its iterator had not joined the log
	isUntrusted bool      // its iterator may have moved
	isFull      bool
	atEnd       bool // of a closed shard
	atTip       bool // of an open shard: the page is neither full nor behind
}

func (p *polledPage) hasCaughtUp() bool { return p.atTip && len(p.Records) == 0 }

// prepareIterator reads the log's end if that is unknown, and gets a new iterator if there is none or it is doubted.
func (s *shard) prepareIterator(ctx context.Context, from Source) (err error) {
	if !s.found {
		if err := s.findLast(ctx); err != nil {
			return err
		}
	}
	isUsable := s.reader.iterator != ""
	// A new iterator repeats the last record. If that fills a page, the next page would be doubted too.
	if isUsable && s.reader.advanced && s.pace.recordBytes < pageBytes {
		s.updateTrust()
		isUsable = !s.reader.untrusted
	}
	if isUsable {
		return nil
	}
	s.mirror.mu.Lock()
	s.reader = reader{listedEnd: source.Find(s.mirror.sourceState.listed, s.number).End}
	s.mirror.mu.Unlock()
	s.reader.iterator, err = s.newIterator(ctx, from, s.position())
	return err
}

// readPage reads the iterator's page, and advances the iterator. The caller must call releaseMemory, also after an error.
func (s *shard) readPage(ctx context.Context, from Source, began time.Time, beganMs int64) (_ *polledPage, releaseMemory func(), _ error) {
	reserve, releaseMemory := s.mirror.reservation(s.mirror.copier.responses)
	read := from.Records
	if !s.reader.joined && s.last == nil { // a trim may have moved the iterator's start, which is no skip
		read = from.RecordsWithLatestTrim
	}
	limit := s.pageLimit()
	isFresh := !s.reader.used
	s.reader.used = true
	response, err := read(ctx, s.reader.iterator, limit, reserve)
	if isFresh && s.isPositionLost(err) {
		return nil, releaseMemory, divergence("the source's " + stream.ShardName(s.number) + " ends before the last copied record: it was rolled back")
	}
	if err != nil {
		return nil, releaseMemory, err
	}
	s.updateTrust() // the call itself can take long
	s.notePace(response)
	page := &polledPage{
		Page:        response,
		began:       began,
		beganMs:     beganMs,
		isFirst:     !s.reader.joined,
		isUntrusted: s.reader.untrusted,
		isFull:      len(response.Records) >= limit,
		atEnd:       response.Next == "",
	}
	page.atTip = !page.atEnd && !page.isFull && page.BehindMs == 0
	s.reader.iterator, s.reader.polledMs = page.Next, beganMs
	s.reader.caughtUp = page.hasCaughtUp()
	return page, releaseMemory, nil
}

// reservation returns the functions that reserve a response's memory in a budget, and release it.
func (m *mirror) reservation(budget *membudget.Budget) (_ source.Reserve, release func()) {
	share, reserved := budget.For(m.stored.Id), int64(0)
	reserve := func(ctx context.Context, n int64) error {
		n = min(responseCopies*n, source.MaxResponse)
		if err := share.Acquire(ctx, n); err != nil {
			return err
		}
		reserved += n
		return nil
	}
	return reserve, func() { share.Release(reserved) }
}

// passEmptyPage follows an empty page that is behind.
func (s *shard) passEmptyPage(ctx context.Context, from Source, page *polledPage) error {
	if page.Trim.Skipped { // the next page would not report that again
		s.reader = reader{}
		return nil
	}
	return s.crossQuietTime(ctx, from, page)
}

// acceptPage reports whether a page continues the log, and returns the records that the log lacks. It drops the iterator
// if only a new one can continue. For a doubted page, it may lower the times at which the poll began.
func (s *shard) acceptPage(ctx context.Context, from Source, page *polledPage) (_ []source.Record, accepted bool, _ error) {
	switch {
	case page.isUntrusted && s.recheckLast(ctx, from):
		s.reader.untrusted = false
	case page.isUntrusted:
		confirmed := s.confirm(page)
		if confirmed == nil {
			s.reader = reader{}
			return nil, false, nil
		}
		page.began, page.beganMs = confirmed.began, confirmed.beganMs // the source may have changed since
	case page.isFirst:
		records, err := s.checkContinuity(ctx, page.Page)
		return records, s.reader.joined, err
	}
	return page.Records, true, nil
}

// skipBeforeStart drops the records before the mirror's start time. If the source's clock is behind, only some iterators
// bring them, and all copiers must begin alike.
func (s *shard) skipBeforeStart(records []source.Record) []source.Record {
	for s.end == 0 && len(records) > 0 && records[0].ArrivalMs < s.position().FromMs {
		records = records[1:]
	}
	return records
}

// findLast reads the log's end.
func (s *shard) findLast(ctx context.Context) error {
	end, b, err := s.cfg.Last(ctx, s.mirror.shardID(s.number))
	if err != nil {
		return redact.InCluster("cannot read "+stream.ShardName(s.number), err)
	}
	if end != s.end {
		s.end, s.last, s.dropped, s.nearMs = end, nil, nil, 0
	}
	s.found = true
	if b == nil {
		return nil
	}
	for o, r := range b.Records() {
		if o == end-1 {
			s.last = copyOf(b.Origin(o), r.PartitionKey, r.Data)
		}
	}
	s.mirror.mu.Lock()
	defer s.mirror.mu.Unlock()
	copiedMs := min(b.Arrival(), s.cfg.NowMs()) // a log keeps a time that was turned back
	s.throughMs = max(s.throughMs, min(b.Origin(end-1).ArrivalMs, copiedMs))
	s.mirror.status.CopiedMs = max(s.mirror.status.CopiedMs, copiedMs)
	return nil
}

// store appends records in order, each batch at the offset that follows the previous one (M3).
func (s *shard) store(ctx context.Context, records []source.Record) error {
	for len(records) > 0 {
		previous, size := s.last, 0
		var origins []stream.Origin
		for _, r := range records[:min(len(records), maxBatchRecords)] {
			o := stream.Origin{Counter: r.Number.Counter, Second: r.Number.Arrival, ArrivalMs: r.ArrivalMs, Created: r.Number.Created}
			if size > 0 && size+len(r.Data) > maxBatchSize {
				break
			}
			isInOrder := previous == nil || previous.precedes(r.Number)
			if r.Number.Shard != s.number || o.Created < s.created || !isInOrder {
				return divergence("the source has a record in " + stream.ShardName(s.number) + " whose number does not follow the copied ones")
			}
			if previous != nil {
				o.ArrivalMs = max(o.ArrivalMs, previous.ArrivalMs)
			}
			origins = append(origins, o)
			previous = &copied{Origin: o}
			size += stream.RecordHeaderSize + len(r.Key) + len(r.Data)
		}
		n := len(origins)
		if err := s.adoptCreationSecond(ctx, origins[n-1].Created); err != nil {
			return err
		}
		b := stream.NewMirroredBatch(s.mirror.shardID(s.number), uuid.New(), s.end, origins, size)
		for i, r := range records[:n] {
			b = b.AppendRecord(stream.Record{PartitionKey: r.Key, Data: r.Data, Ordinal: uint16(i), ExplicitHash: r.ExplicitHash})
		}
		stream.FinishBatch(b, n)
		appendBatch := s.cfg.Append
		if slices.ContainsFunc(records[:n], func(r source.Record) bool { return r.Encrypted }) {
			appendBatch = s.cfg.AppendEncrypted
		}
		if err := appendBatch(ctx, b); redact.IsMarked(err) {
			return err
		} else if err != nil {
			return redact.InCluster("cannot store records of "+stream.ShardName(s.number), err)
		}
		s.end += stream.Offset(n)
		s.last = copyOf(origins[n-1], records[n-1].Key, records[n-1].Data)
		records = records[n:]
	}
	return nil
}

// adoptCreationSecond prepares for records whose numbers have a later second of creation. A new stream of the same name has
// such numbers too, so a refresh after that second must show that the source is still the same (M7).
func (s *shard) adoptCreationSecond(ctx context.Context, created int64) error {
	if created <= s.renewed {
		return nil
	}
	sinceMs := s.cfg.NowMs()
	isConfirmed := func() bool {
		return s.mirror.sourceState.confirmedMs > sinceMs || s.mirror.sourceState.confirmedAt.UnixMilli() > created*1000+2*clockSlackMs
	}
	if err := s.awaitRefresh(ctx, isConfirmed); err != nil {
		return redact.Public(errors.New("cannot confirm that the source is still the same stream"))
	}
	renewed := &pb.FollowSource{StreamId: s.mirror.id, Renewed: &pb.SourceShard{Number: s.number, CreatedS: created}}
	if err := s.mirror.propose(ctx, &pb.Command{Op: &pb.Command_FollowSource{FollowSource: renewed}}); err != nil {
		return redact.InCluster("cannot note the new numbers of "+stream.ShardName(s.number), err)
	}
	s.renewed = created
	return nil
}

// notePage publishes the result of a poll.
//
// An empty page without lag shows that the shard had caught up when the poll began. A busy shard never returns one. There, a
// page without lag shows that the shard had caught up behindSlackMs earlier (nearMs), which counts once the next page has
// records.
//
// The end of a closed shard counts only with an iterator that is newer than the listing that showed the end, because an old
// iterator also finds the end of a shard that a restore has cut short (M4).
func (s *shard) notePage(page *polledPage, hasStored bool) {
	if page.Trim.BeforeMs != 0 {
		s.passed = page.Trim.Offset + uint64(len(page.Records))
	}
	hasCaughtUp := page.hasCaughtUp()
	if hasStored || hasCaughtUp {
		s.reader.advanced = true
		s.dropped = nil
	}
	s.mirror.mu.Lock()
	defer s.mirror.mu.Unlock()
	s.hasPolled = true
	if hasStored {
		status := s.mirror.status
		status.CopiedMs = s.cfg.NowMs()
		s.caughtUpMs = max(s.caughtUpMs, s.nearMs)
		s.throughMs = max(s.throughMs, min(s.last.ArrivalMs, page.beganMs)) // the source's clock can be ahead
		s.checkedMs = max(s.checkedMs, min(s.last.ArrivalMs, page.began.UnixMilli()))
		if s.caughtUpMs > status.WrittenAfterMs {
			status.WrittenAfterMs, status.WrittenShard = s.caughtUpMs, s.number
		}
	}
	if hasCaughtUp {
		s.caughtUpMs = page.beganMs
		s.checkedMs = page.began.UnixMilli()
	}
	s.throughMs = max(s.throughMs, s.caughtUpMs)
	if page.atEnd {
		s.sourceEnd = s.reader.listedEnd
	}
	if page.atTip {
		s.nearMs = page.beganMs - behindSlackMs
	}
}

func (s *shard) lastNumber() string {
	if s.last == nil {
		return ""
	}
	return s.last.Sequence(s.number, s.created).String()
}
