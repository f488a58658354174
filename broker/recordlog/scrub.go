package recordlog

import (
	"cmp"
	"errors"
	"log/slog"
	"path"
	"slices"
	"time"

	"shardstream/broker/recordlog/vfs"
	"shardstream/stream"
)

// scrubRate limits the scrub's reads, in bytes per second.
const scrubRate = 32 << 20

// scrubStep is the number of bytes that the scrub reads between two pauses.
const scrubStep = 1 << 20

// scrubLeast is what a segment counts at least towards scrubRate, because each costs an open and a read.
const scrubLeast = 16 << 10

// runScrub periodically verifies all segments at a limited rate. It finds damage
// in unread data while other replicas still have good copies.
func (l *Log) runScrub(stop <-chan struct{}) {
	for {
		if !l.scrub(stop) {
			return
		}
		l.counters.scrubRounds.Add(1)
		select {
		case <-stop:
			return
		case <-time.After(l.cfg.ScrubInterval):
		}
	}
}

// scrub verifies all segments once. It begins at the bookmark and wraps around, so that a node that
// often restarts still gets to every segment. It returns false if stop closes first.
func (l *Log) scrub(stop <-chan struct{}) bool {
	pace := time.NewTimer(0)
	defer pace.Stop()
	var unpaced, unmarked int64
	wait := func(bytes int64) bool {
		l.counters.scrubbedBytes.Add(bytes)
		unmarked += bytes
		if unpaced += max(bytes, scrubLeast); unpaced < scrubStep {
			return true
		}
		pace.Reset(time.Duration(float64(unpaced) / scrubRate * float64(time.Second)))
		unpaced = 0
		select {
		case <-stop:
			return false
		case <-pace.C:
			return true
		}
	}
	mark := l.readBookmark()
	for _, wrapped := range []bool{false, true} {
		for _, r := range l.Replicas() {
			r.mu.Lock()
			segs, gen := slices.Clone(r.segs), r.gen
			r.mu.Unlock()
			for _, s := range segs {
				// A segment that has grown around the mark belongs to the first part.
				if before := cmp.Or(compareKeys(r.key, mark.key), cmp.Compare(s.end-1, mark.offset)) < 0; before != wrapped {
					continue
				}
				here := bookmark{r.key, s.base}
				if unmarked >= l.cfg.SegmentSize {
					l.writeBookmark(here)
					unmarked = 0
				}
				corruption, ok, _ := l.scrubSegment(r.key, s, wait) // after a shortage of files, the next round tries again
				if !ok {
					l.writeBookmark(here)
					return false
				}
				if len(corruption) > 0 && r.unchanged(gen, s) {
					l.foundCorruption(r, corruption)
				}
			}
		}
	}
	return true
}

// bookmark is the place at which the next scrub begins. Its file is never synced, and needs no checksum:
// any place is safe.
type bookmark struct {
	key    stream.ReplicaKey
	offset stream.Offset
}

func (l *Log) bookmarkPath() string { return path.Join(l.journalDir(), "SCRUB") }

func (l *Log) readBookmark() bookmark {
	b, _ := readFile(l.fs, l.bookmarkPath()) // without the file, all numbers are 0
	d := decoder{b: b}
	return bookmark{d.key(), d.offset()}
}

func (l *Log) writeBookmark(m bookmark) {
	var e encoder
	e.putKey(m.key)
	e.u64(uint64(m.offset))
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
	f, err := l.fs.Open(l.pathOf(key, s), vfs.ReadOnly)
	if err != nil {
		return l.openCorruption(key, s, err), true, ignoreMissing(err)
	}
	corruption, ok = scrubFile(f, key, s, pace)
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
