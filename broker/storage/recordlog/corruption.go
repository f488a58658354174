package recordlog

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"path"
	"slices"
	"sort"
	"sync"

	"shardstream/stream"
)

// Corruption is a part of a replica's log that the disk has lost, or can't read any more.
type Corruption struct {
	Key    stream.ReplicaKey
	Range  stream.OffsetRange // records that are or may be lost
	File   string             // path of the damaged file
	Pos    int64              // byte position in the file
	Reason string
	// The lost records arrived between these times, in Unix milliseconds. Zero
	// means unknown.
	AfterMs, BeforeMs int64

	unread bool // this is only a doubt: a read has failed, but the records may be intact (I27)
}

const fileMissing = "the file is missing"

// inSegment reports whether the damage was found in a segment, and not in the journal. Only such
// damage can end while the log runs.
func (d Corruption) inSegment() bool {
	return path.Ext(d.File) == ".seg" || path.Ext(d.File) == ".tails"
}

func (d Corruption) String() string {
	return fmt.Sprintf("replica %s lost records %s: %s at byte %d: %s", d.Key, d.Range, d.File, d.Pos, d.Reason)
}

func (d *Corruption) err() error {
	if d.unread {
		return stream.Errorf(stream.Unavailable, "recordlog.Read", "can't read records %s of replica %s now: %s", d.Range, d.Key, d.Reason)
	}
	return stream.Errorf(stream.Corrupt, "recordlog.Read", "%s", d.String())
}

func (l *Log) corruptionIn(key stream.ReplicaKey, s segment, lost stream.OffsetRange, pos int64, reason string) Corruption {
	return Corruption{
		Key: key, Range: lost, File: l.pathOf(key, s), Pos: pos, Reason: reason,
		AfterMs: s.firstMs, BeforeMs: s.lastMs,
	}
}

// lostIn returns the records that a scanner's step has missed.
func (l *Log) lostIn(key stream.ReplicaKey, s segment, step found) Corruption {
	d := l.corruptionIn(key, s, step.lost, step.pos, step.reason)
	if d.unread = step.unread; step.batch != nil {
		d.BeforeMs = step.batch.Arrival()
	}
	return d
}

// openCorruption returns the whole segment as damage, because its file does not open. It returns nil
// if err is a shortage, which says nothing about the file.
func (l *Log) openCorruption(key stream.ReplicaKey, s segment, err error) []Corruption {
	if onlyShortage(err) != nil {
		return nil
	}
	d := l.corruptionIn(key, s, stream.OffsetRange{Start: s.base, End: s.end}, 0, fileMissing)
	if ignoreMissing(err) != nil {
		d.Reason, d.unread = err.Error(), true
	}
	return []Corruption{d}
}

func (r *Replica) corruptionAtLocked(o stream.Offset) *Corruption {
	for i := range r.corruption {
		if d := r.corruption[i].Range; d.Start <= o && o < d.End {
			return &r.corruption[i]
		}
	}
	return nil
}

// foundCorruption records damage found after recovery and calls the OnCorruption functions. It ignores known damage, holes and
// trimmed records. A range whose read has failed becomes only a doubt, which runRechecks reads again. foundCorruption returns
// the last such range, or nil.
func (l *Log) foundCorruption(r *Replica, found []Corruption) (doubted *Corruption) {
	var fresh []Corruption
	r.mu.Lock()
	first := len(r.unreadableRanges) == 0
	for _, d := range found {
		d.Range.Start = max(d.Range.Start, r.start)
		for _, d.Range = range subtract(d.Range, r.holes, r.corruption) {
			switch {
			case r.dropped:
			case d.unread && !l.cfg.acceptLoss:
				doubted = new(d)
				r.noteUnreadableLocked(d)
			default:
				d.unread = false
				r.addCorruptionLocked(d)
				fresh = append(fresh, d)
			}
		}
	}
	r.mu.Unlock()
	if doubted != nil && first {
		l.logger.Warn("can't read stored records; will retry", slog.String("replica", r.key.String()),
			slog.String("records", doubted.Range.String()), slog.String("file", doubted.File), slog.String("reason", doubted.Reason))
	}
	for _, d := range fresh {
		l.counters.corruption.Add(1)
		l.logger.Error("stored records are corrupt", slog.String("replica", r.key.String()),
			slog.String("records", d.Range.String()), slog.String("file", d.File), slog.Int64("pos", d.Pos), slog.String("reason", d.Reason))
		l.mu.RLock()
		onCorruption := l.onCorruption
		l.mu.RUnlock()
		for _, f := range onCorruption {
			f(d)
		}
	}
	return doubted
}

func (r *Replica) addCorruptionLocked(d Corruption) {
	r.log.suspects.Store(r, nil)
	r.corruption = append(r.corruption, d)
	sort.SliceStable(r.corruption, func(i, j int) bool { return r.corruption[i].Range.Start < r.corruption[j].Range.Start })
}

// suspects is the set of replicas that may have damage or doubts. A replica joins and leaves under its own lock.
type suspects struct {
	sync.Map            // *Replica -> nil
	recovered sync.Once // adds the replicas that recovery has found damaged
}

// Corruption returns all known damage, sorted by replica and offset. It omits holes. Only the first call
// visits healthy replicas.
func (l *Log) Corruption() (all []Corruption) {
	l.suspects.recovered.Do(func() {
		for _, r := range l.Replicas() {
			if r.Corrupt() {
				l.suspects.Store(r, nil)
			}
		}
	})
	for key := range l.suspects.Range {
		r := key.(*Replica)
		present := l.Replica(r.key) == r
		r.mu.Lock()
		if present && len(r.corruption)+len(r.unreadableRanges) > 0 {
			all = append(all, r.corruption...)
		} else {
			l.suspects.Delete(r)
		}
		r.mu.Unlock()
	}
	slices.SortStableFunc(all, func(a, b Corruption) int { return compareKeys(a.Key, b.Key) })
	return all
}

// OnCorruption registers f to receive the damage that the log finds from now on. f
// must not block and must be safe for concurrent use.
func (l *Log) OnCorruption(f func(Corruption)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.onCorruption = append(slices.Clip(l.onCorruption), f)
}

// KnownEnd returns the end of the records whose epochs are known. That is End, unless the journal has lost the replica's last
// records: then it is the start of that damage.
func (r *Replica) KnownEnd() stream.Offset {
	r.mu.Lock()
	defer r.mu.Unlock()
	end := r.end
	for _, d := range slices.Backward(r.corruption) {
		if !d.inSegment() && d.Range.End >= end {
			end = min(end, d.Range.Start)
		}
	}
	return max(end, r.start)
}

// SkipCorruption returns the first offset from o on that is neither in known damage nor in a hole.
func (r *Replica) SkipCorruption(o stream.Offset) stream.Offset {
	r.mu.Lock()
	defer r.mu.Unlock()
	for {
		o = r.skipHolesLocked(o)
		d := r.corruptionAtLocked(o)
		if d == nil {
			return o
		}
		o = d.Range.End
	}
}

// AddLost adds a replica that the journal has lost as a whole, so that an operator can give it up. All
// offsets that the replica may have used are damage (I4). As with other damage, only a checkpoint stores that.
func (l *Log) AddLost(key stream.ReplicaKey) Corruption {
	// The bound is the number of records that fit into the lost frames, or into a whole journal if recovery found no lost
	// frame.
	end := cmp.Or(l.recovery.lostRecords, stream.Offset(l.cfg.JournalBudget/stream.RecordHeaderSize))
	d := Corruption{Key: key, Range: stream.OffsetRange{End: end}, File: l.journalDir(), Reason: "the whole replica is missing; the range is only an upper bound"}
	r := &Replica{log: l, key: key, end: end, durable: end, spilled: end, corruption: []Corruption{d}}
	l.add(r)
	l.suspects.Store(r, nil)
	return d
}

// AcceptLoss durably turns damaged ranges into holes, which reads skip. It ignores damage that a cut or Restart has removed,
// because new records may have the same offsets. It returns NotFound or the error kinds of Create.
func (l *Log) AcceptLoss(ds []Corruption) error {
	for _, d := range ds {
		r := l.Replica(d.Key)
		if r == nil {
			return stream.Errorf(stream.NotFound, "recordlog.GiveUp", "replica %s is not on this node", d.Key)
		}
		if err := r.acceptLoss(d.Range); err != nil {
			return err
		}
	}
	// Ask for a checkpoint: while the journal holds a destroyed frame, each Open reports new damage.
	l.gaveUp.Store(l.recovery.CorruptFrames > 0)
	l.wakeFlusher()
	return l.journal.doUnless(l.journal.starving(), op{})
}

// acceptLoss turns damage into a hole. It holds the lock while it queues the entry,
// so that the journal and memory order the hole and a cut in the same way.
func (r *Replica) acceptLoss(lost stream.OffsetRange) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.dropped || !known(lost, r.corruption, nil) {
		return nil
	}
	if _, err := r.log.journal.push(op{key: r.key, typ: entryHole, base: lost.Start, end: lost.End}); err != nil {
		return err
	}
	r.acceptLossLocked(lost)
	return nil
}

// Skip adds a hole from End to an offset, and waits until the hole is durable. A restore uses it
// for records that the backup lacks. The caller must not append meanwhile.
func (r *Replica) Skip(to stream.Offset) error {
	if err := r.log.journal.do(op{}); err != nil { // earlier batches would lower the durable end again
		return err
	}
	r.mu.Lock()
	hole := stream.OffsetRange{Start: r.end, End: to}
	_, err := r.log.journal.push(op{key: r.key, typ: entryHole, base: hole.Start, end: hole.End})
	if err == nil {
		r.acceptLossLocked(hole)
		r.end, r.durable = to, to
	}
	r.mu.Unlock()
	return errors.Join(err, r.log.journal.do(op{}))
}

// acceptLossLocked adds a hole and removes the damage that the hole covers.
func (r *Replica) acceptLossLocked(hole stream.OffsetRange) {
	if !known(hole, nil, r.holes) {
		r.holes = append(r.holes, hole)
		sort.Slice(r.holes, func(i, j int) bool { return r.holes[i].Start < r.holes[j].Start })
	}
	r.corruption = slices.DeleteFunc(r.corruption, func(d Corruption) bool { return known(d.Range, nil, r.holes) })
}
