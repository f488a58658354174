package recordlog

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"math"
	"path"
	"sort"
	"time"

	"shardstream/broker/storage/recordlog/iosched"
	"shardstream/broker/storage/recordlog/vfs"
	"shardstream/internal/wait"
	"shardstream/stream"
)

// The scrub reads all segments in the background, and verifies their checksums.

// scrubStep is the number of bytes that the scrub reads before it checks whether it must stop.
const scrubStep = 1 << 20

// scrubLeast is what a segment counts at least towards the scrub's schedule, because each costs an open and a read.
const scrubLeast = 16 << 10

// fullScan is the state of this process's first pass over all segments.
type fullScan struct {
	wanted   chan struct{} // capacity 1; makes the scrub finish the pass at full speed
	complete chan struct{} // closed after the pass
}

// CompleteScan reports whether the scrub has verified all segments since Open. If not, the scrub does the rest at full
// speed, and CompleteScan waits for it until ctx ends. It returns false at once if the scrub is disabled.
func (l *Log) CompleteScan(ctx context.Context) bool {
	if l.cfg.ScrubInterval == 0 {
		return false
	}
	wait.Wake(l.scan.wanted)
	select {
	case <-l.scan.complete:
	case <-ctx.Done():
	}
	return wait.IsClosed(l.scan.complete)
}

// runScrub verifies all segments once per ScrubInterval. It finds corruption in unread data while other replicas still have
// good copies.
func (l *Log) runScrub(stop <-chan struct{}) {
	// Corruption seldom comes alone, and an operator must know all of it before accepting a loss.
	l.OnCorruption(func(Corruption) { wait.Wake(l.scan.wanted) })
	isUrgent := len(l.Corruption()) > 0
	// Look for due segments about 100 times per pass, so that the reads are spread evenly.
	tick := time.NewTicker(min(max(l.cfg.ScrubInterval/100, 10*time.Millisecond), time.Minute))
	defer tick.Stop()
	for s := l.newScrubber(stop); ; {
		s.run(isUrgent)
		if s.isComplete() && !wait.IsClosed(l.scan.complete) {
			close(l.scan.complete)
		}
		select {
		case <-stop:
			return
		case <-tick.C:
		case <-l.scan.wanted:
			isUrgent = true
		}
	}
}

// A scrubber cycles through the replicas. It takes each replica's segments from the newest to the oldest, because it would
// never reach the end of a replica that grows faster than the scrub reads.
type scrubber struct {
	log    *Log
	stop   <-chan struct{}
	mark   bookmark
	saved  bookmark
	origin bookmark // where this process began
	wraps  int      // how often it has passed the last replica since then
}

func (l *Log) newScrubber(stop <-chan struct{}) *scrubber {
	mark := l.readBookmark()
	return &scrubber{log: l, stop: stop, mark: mark, saved: mark, origin: mark}
}

// isComplete reports whether the scrubber has come back to its origin: it has wrapped around more than once, or once and
// reached the origin's replica and offset again. The offsets are compared in reverse, because the scrub goes from new to old.
func (s *scrubber) isComplete() bool {
	return cmp.Or(cmp.Compare(s.wraps, 1), compareKeys(s.mark.key, s.origin.key), cmp.Compare(s.origin.offset, s.mark.offset)) >= 0
}

// run verifies the segments that are due. Each segment is due when its share of the interval has passed since the previous
// segment was due. If isUrgent is set, the rest of the first pass is due now.
func (s *scrubber) run(isUrgent bool) {
	l := s.log
	now, interval := l.cfg.Now().UnixNano(), int64(l.cfg.ScrubInterval)
	s.mark.due = min(max(cmp.Or(s.mark.due, now), now-interval), now) // the clock or the interval may have changed
	total, unsaved := l.scrubCost(), int64(0)
	for !wait.IsClosed(s.stop) {
		r, seg, gen := s.next()
		if r == nil {
			return
		}
		cost := seg.scrubCost()
		due := s.mark.due + int64(math.Ceil(float64(interval)*float64(cost)/float64(max(total, cost))))
		if due >= now && (!isUrgent || s.isComplete()) {
			break
		}
		if !s.verify(r, seg, gen) {
			break
		}
		s.mark.offset, s.mark.due = seg.base, min(due, now)
		unsaved += cost
		if unsaved >= l.cfg.SegmentSize {
			s.save()
			unsaved = 0
		}
	}
	s.save()
}

// next moves the mark to the next replica with work, and returns that replica's next segment and its generation. The replica
// is nil if the log has no segments.
func (s *scrubber) next() (*Replica, segment, uint32) {
	replicas := s.log.Replicas()
	// Search from the mark to the last replica, and then once more from the first.
	for range 2 {
		first := sort.Search(len(replicas), func(i int) bool { return compareKeys(replicas[i].key, s.mark.key) >= 0 })
		for _, r := range replicas[first:] {
			if r.key != s.mark.key {
				s.mark.key, s.mark.offset = r.key, math.MaxInt64
			}
			if seg, gen, ok := r.segmentBelow(s.mark.offset); ok {
				return r, seg, gen
			}
		}
		s.mark = bookmark{due: s.mark.due}
		s.wraps++
	}
	return nil, segment{}, 0
}

// segmentBelow returns the last segment that begins below an offset.
func (r *Replica) segmentBelow(o stream.Offset) (_ segment, gen uint32, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	n := sort.Search(len(r.segs), func(i int) bool { return r.segs[i].base >= o })
	if n == 0 {
		return segment{}, 0, false
	}
	return r.segs[n-1], r.gen, true
}

// verify returns false if the scrub had to stop first.
func (s *scrubber) verify(r *Replica, seg segment, gen uint32) bool {
	corruption, ok, _ := s.log.scrubSegment(r.key, seg, func(bytes int64) bool { // after a shortage of files, the next pass tries again
		s.log.counters.scrubbedBytes.Add(bytes)
		return !wait.IsClosed(s.stop)
	})
	if len(corruption) > 0 && r.unchanged(gen, seg) {
		s.log.foundCorruption(r, corruption)
	}
	return ok
}

func (s *scrubber) save() {
	if s.mark != s.saved {
		s.log.writeBookmark(s.mark)
		s.saved = s.mark
	}
}

func (s *segment) scrubCost() int64 { return max(s.size(), scrubLeast) }

func (l *Log) scrubCost() (total int64) {
	for _, r := range l.Replicas() {
		r.mu.Lock()
		for i := range r.segs {
			total += r.segs[i].scrubCost()
		}
		r.mu.Unlock()
	}
	return total
}

// bookmark is the scrub's progress. Its file is never synced, and needs no checksum: any value is safe.
type bookmark struct {
	key    stream.ReplicaKey
	offset stream.Offset // the scrub continues below this offset
	due    int64         // when the previous segment was due, in Unix nanoseconds; 0 in the file of an early release
}

func (l *Log) bookmarkPath() string { return path.Join(l.journalDir(), "SCRUB") }

func (l *Log) readBookmark() bookmark {
	b, _ := readFile(l.fs, l.bookmarkPath()) // without the file, all numbers are 0
	d := decoder{b: b}
	return bookmark{d.key(), d.offset(), int64(d.u64())}
}

func (l *Log) writeBookmark(m bookmark) {
	var e encoder
	e.putKey(m.key)
	e.u64(uint64(m.offset))
	e.u64(uint64(m.due))
	f, err := l.fs.Open(l.bookmarkPath(), vfs.Create|vfs.Write)
	if err == nil {
		_, err = f.WriteAt(e.b, 0)
		err = errors.Join(err, f.Close())
	}
	if err != nil && !vfs.IsNoSpace(err) {
		l.logger.Warn("can't save the scrub's position", slog.Any("error", err))
	}
}

// scrubSegment is scrubFile for a segment whose file is not open. A missing file is damage, not an error.
func (l *Log) scrubSegment(key stream.ReplicaKey, s segment, pace func(int64) bool) (corruption []Corruption, ok bool, _ error) {
	f, err := l.fs.Open(l.pathOf(key, s), vfs.ReadOnly|readMode(s))
	if err != nil {
		return l.openCorruption(key, s, err), true, ignoreMissing(err)
	}
	corruption, ok = scrubFile(l.io.File(f, iosched.Replay), key, s, pace)
	for i := range corruption {
		corruption[i].File = l.pathOf(key, s)
	}
	return corruption, ok, f.Close()
}

// scrubFile verifies every batch of a segment and returns the damage. It calls
// pace after each scrubStep bytes, and stops if pace returns false.
func scrubFile(f vfs.File, key stream.ReplicaKey, s segment, pace func(bytes int64) bool) (corruption []Corruption, ok bool) {
	sc := newScanner(f, key, s)
	sc.reuse = true
	last, afterMs := sc.pos, int64(0)
	for {
		step := sc.step()
		if step.lost.Start < step.lost.End {
			d := Corruption{Key: key, Range: step.lost, Pos: step.pos, Reason: step.reason, AfterMs: afterMs, BeforeMs: s.lastMs, unread: step.unread}
			if step.batch != nil {
				d.BeforeMs = step.batch.Arrival()
			}
			corruption = append(corruption, d)
		}
		if step.batch == nil || sc.pos-last >= scrubStep {
			if !pace(sc.pos - last) {
				return corruption, false
			}
			last = sc.pos
		}
		if step.batch == nil {
			return corruption, true
		}
		afterMs = step.batch.Arrival()
	}
}
