package model

import (
	"fmt"
	"slices"
	"time"
)

const (
	trimStream = "trim a stream"
	trimSource = "trim a mirror's source"
)

// firstTrimSeed is the lowest seed that draws trims, for the same reason as firstFaultSeed.
const firstTrimSeed = 300

// bounds is the part of a stream's model that trims and size limits change.
type bounds struct {
	trimmed       []record  // no longer among the stream's records
	trimmedBefore time.Time // the latest cutoff that the test has requested
	maxBytes      int64
}

// trims trims streams, mirrors and their sources. Trimmed records leave the model, so the promises of the other
// features fail if such a record comes back, or if a consumer misses any other.
func trims(w *world) {
	if w.seed < firstTrimSeed {
		return
	}
	copies := func(s *stream) bool { return s.stage == copying && !s.deleted && w.intact() }

	w.offerOn(trimStream, 4, func(s *stream) bool { return w.readable(s) && len(s.records) > 0 }, func(s *stream) {
		w.expectAccepted(w.trim(s, w.drawCutoff(s)))
	})
	w.offerOn(trimSource, 3, copies, w.trimSource)
	w.atEnd(func() { // after the verdict, because the status reports a gap for an hour
		for _, s := range w.where(copies) {
			w.trimAheadOfMirror(s)
		}
	})
	w.guarantee("a mirror has gaps only for trimmed records that it lacks", func() {
		for _, s := range w.live() {
			if s.stage == copying {
				w.await(func() error { return w.checkGaps(s) })
			}
		}
	})
}

// drawCutoff returns a time for a trim: the start of a step, a record's arrival time, or the millisecond after that.
func (w *world) drawCutoff(s *stream) time.Time {
	step := w.rand.IntN(w.step() + 1)
	if len(s.records) > 0 {
		if w.varies(3) {
			r, extra := pick(w, s.records), time.Duration(w.rand.IntN(2))*time.Millisecond
			w.note("%v after the arrival of %s", extra, shorten(r.Value))
			return w.arrival(r).Add(extra)
		}
		if !w.varies(2) {
			step = s.records[len(s.records)-1].step
		}
	}
	w.note("before step %d", step)
	return w.began[step].Truncate(time.Millisecond)
}

// nextMillisecond returns a cutoff that covers all records so far.
func nextMillisecond() time.Time { return time.Now().Truncate(time.Millisecond).Add(time.Millisecond) }

// trim trims a stream of production. Only a trim that reports success enters the ledger.
func (w *world) trim(s *stream, before time.Time) error {
	err := w.requestTrim(s, before)
	if err == nil {
		w.bookTrim(s, before)
	}
	return err
}

func (s *modelSite) requestTrim(of *stream, before time.Time) error {
	_, err := s.tryUse("stream", "trim", of.name, "--before", before.Format(time.RFC3339Nano), "--yes")
	return err
}

// trimSource trims all records of a source after their copy. The mirror must keep them, and continue after a restart.
func (w *world) trimSource(s *stream) {
	o := s.origin
	w.upstream.consume(o.stream, o.app) // the model of a source keeps trimmed records, so its application must not expect them
	w.must(w.upstream.requestTrim(o.stream, w.began[w.step()]))
	o.cut = true
	w.sourceChanges++
	w.use("mirror", "status", s.name, "--wait")
	w.restart(w.Gateway)
	w.put(s, 8)
}

// trimAheadOfMirror trims records and their shards at a source before their copy. The mirror must count a gap in each of
// these shards, and continue.
func (w *world) trimAheadOfMirror(s *stream) {
	o := s.origin
	copied := len(o.records)
	w.stop(w.Gateway)
	w.putAtSource(s, 8)
	w.scale(w.upstream, o.stream)
	w.must(w.upstream.requestTrim(o.stream, time.Now()))
	o.records, o.trimmed = slices.Clone(o.records[:copied]), o.records[copied:]
	o.cut = true
	w.start()
	w.put(s, 8)
}

// checkGaps compares a mirror's gaps with the records that its source has trimmed before their copy.
func (w *world) checkGaps(s *stream) error {
	var status struct{ LastGaps []struct{ Shard string } }
	w.useJSON(&status, "mirror", "status", s.name)
	missed := s.origin.trimmed
	var lacking, counted set
	for _, r := range missed {
		lacking = lacking.with(r.ShardID)
	}
	for _, gap := range status.LastGaps {
		counted = counted.with(gap.Shard)
		mayGuess := len(missed) > 0 && s.lastIn(gap.Shard).ShardID == "" // a shard without records has only times to go by
		if !lacking[gap.Shard] && !mayGuess {
			w.failf("the mirror %s counts a gap in %s, but lacks no record", s.name, gap.Shard)
		}
	}
	for shard := range lacking {
		if !counted[shard] {
			return fmt.Errorf("the mirror %s lacks trimmed records of %s, and counts no gap", s.name, shard)
		}
	}
	return nil
}
