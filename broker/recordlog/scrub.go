package recordlog

import (
	"time"

	"shardstream/broker/recordlog/vfs"
	"shardstream/stream"
)

// scrubRate limits the scrub's reads, in bytes per second.
const scrubRate = 32 << 20

// scrubStep is the number of bytes that the scrub reads between two pauses.
const scrubStep = 1 << 20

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

// scrub verifies all segments once. It returns false if stop closes first.
func (l *Log) scrub(stop <-chan struct{}) bool {
	pace := time.NewTimer(0)
	defer pace.Stop()
	wait := func(bytes int64) bool {
		pace.Reset(time.Duration(float64(bytes) / scrubRate * float64(time.Second)))
		select {
		case <-stop:
			return false
		case <-pace.C:
			return true
		}
	}
	for _, r := range l.Replicas() {
		r.mu.Lock()
		segs, gen := append([]segment(nil), r.segs...), r.gen
		r.mu.Unlock()
		for _, s := range segs {
			damage, ok := l.scrubSegment(r.key, s, wait)
			if !ok {
				return false
			}
			if len(damage) > 0 && r.unchanged(gen, s) {
				l.foundDamage(r, damage)
			}
		}
	}
	return true
}

func (l *Log) scrubSegment(key stream.ReplicaKey, s segment, wait func(int64) bool) (damage []Damage, ok bool) {
	f, err := l.fs.Open(l.segmentPath(key, s.base), vfs.ReadOnly)
	if err != nil {
		return l.openDamage(key, s, err), true
	}
	damage, ok = scrubFile(f, key, s, func(bytes int64) bool {
		l.counters.scrubbedBytes.Add(bytes)
		return wait(bytes)
	})
	for i := range damage {
		damage[i].File = l.segmentPath(key, s.base)
	}
	_ = f.Close() // the file is read-only
	return damage, ok
}

// scrubFile verifies every batch of a segment and returns the damage. It calls
// pace after each scrubStep bytes, and stops if pace returns false.
func scrubFile(f vfs.File, key stream.ReplicaKey, s segment, pace func(bytes int64) bool) (damage []Damage, ok bool) {
	sc := newScanner(f, key, s)
	sc.reuse = true
	last, afterMs := sc.pos, int64(0)
	for {
		step := sc.step()
		if step.lost.Start < step.lost.End {
			d := Damage{Key: key, Range: step.lost, Pos: step.pos, Reason: step.reason, AfterMs: afterMs, BeforeMs: s.lastMs}
			if step.batch != nil {
				d.BeforeMs = step.batch.Arrival()
			}
			damage = append(damage, d)
		}
		if step.batch == nil || sc.pos-last >= scrubStep {
			if !pace(sc.pos - last) {
				return damage, false
			}
			last = sc.pos
		}
		if step.batch == nil {
			return damage, true
		}
		afterMs = step.batch.Arrival()
	}
}
