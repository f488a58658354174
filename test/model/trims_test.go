package model

import (
	"encoding/base64"
	"fmt"
	"slices"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/test/harness/proctest"
)

const (
	trimStream  = "trim a stream"
	trimSource  = "trim a mirror's source"
	limitSize   = "limit a stream's size"
	exceedLimit = "exceed a size limit"
)

// firstTrimSeed is the lowest seed that draws trims, for the same reason as firstFaultSeed.
const firstTrimSeed = 300

// Ordinary records stay far below sizeLimit. A record with the partition key ballastKey has ballastBytes more.
const (
	sizeLimit    = 1 << 20
	ballastKey   = "ballast"
	ballastBytes = 64 << 10
)

// bounds is the part of a stream's model that trims and size limits change.
type bounds struct {
	trimmed  []record // no longer among the stream's records
	maxBytes int64
}

// trims trims streams and the sources of mirrors, and limits sizes. Trimmed records leave the model, so the promises
// of the other features fail if such a record comes back, or if a consumer misses any other.
func trims(w *world) {
	if w.seed < firstTrimSeed {
		return
	}
	trimmable := func(s *stream) bool { return !s.isMirror() && w.readable(s) }
	unlimited := func(s *stream) bool { return trimmable(s) && s.maxBytes == 0 }
	copies := func(s *stream) bool { return s.stage == copying && !s.deleted && w.intact() }

	w.offerOn(trimStream, 3, func(s *stream) bool { return trimmable(s) && len(s.records) > 0 }, func(s *stream) {
		step := s.records[len(s.records)-1].stored
		if w.varies(2) {
			step = w.rand.IntN(w.step() + 1)
		}
		w.note("before step %d", step)
		w.trim(s, w.began[step])
		w.dropTrimmed(s, func(r record) bool { return r.stored < step })
	})
	w.offerOn(limitSize, 1.5, unlimited, func(s *stream) {
		w.use("stream", "retention", s.name, "--max-size", "1MiB", "--yes")
		s.maxBytes = sizeLimit
	})
	w.offerOn(exceedLimit, 2, func(s *stream) bool { return trimmable(s) && s.maxBytes > 0 }, w.exceedLimit)
	w.offerOn(trimSource, 3, copies, w.trimSource)
	w.atEnd(func() { // after the verdict, because the status reports a gap for an hour
		for _, s := range w.where(copies) {
			w.trimAheadOfMirror(s)
		}
	})
	w.promise("a stream keeps its size limit, and a mirror has gaps only for trimmed records that it lacks", func() {
		for _, s := range w.live() {
			if got := w.describe(s).MaxBytes; got != s.maxBytes {
				w.failf("%s has the size limit %d, want %d", s.name, got, s.maxBytes)
			}
			if s.stage == copying {
				w.await(func() error { return w.checkGaps(s) })
			}
		}
	})
}

// trim trims a stream, and waits until the shards that had closed by that time have expired.
func (s *site) trim(of *stream, before time.Time) {
	w := s.w
	s.use("stream", "trim", of.name, "--before", before.Format(time.RFC3339Nano), "--yes")
	if of.origin != nil { // the filter takes the source's closing times, and the trim those of the copy
		return
	}
	filter := &types.ShardFilter{Type: types.ShardFilterTypeFromTimestamp, Timestamp: new(before.Add(-time.Millisecond))}
	w.await(func() error {
		kept, err := s.api.ListShards(w.t.Context(), &kinesis.ListShardsInput{StreamName: &of.name, ShardFilter: filter})
		if err != nil {
			return err
		}
		if all := proctest.Shards(w.t, s.api, of.name); len(all) != len(kept.Shards) {
			return fmt.Errorf("after a trim, %s has the shards %v, want %v", of.name, shardIDs(all), shardIDs(kept.Shards))
		}
		return nil
	})
}

// dropTrimmed removes records from the model.
func (w *world) dropTrimmed(s *stream, isTrimmed func(record) bool) {
	gone := s.filter(isTrimmed)
	s.trimmed = slices.Concat(s.trimmed, gone)
	s.records = s.filter(func(r record) bool { return !isTrimmed(r) })
	w.trimmedRecords += len(gone)
	w.meet("trims", s, values(gone)...)
}

// ballast returns text that compression can shrink by at most a quarter.
func (w *world) ballast() string {
	random := make([]byte, ballastBytes/4*3)
	for i := range random {
		random[i] = byte(w.rand.Uint32())
	}
	return base64.URLEncoding.EncodeToString(random)
}

// exceedLimit puts twice a stream's limit. The stream must keep its newest records, and nearly as many as fit.
func (w *world) exceedLimit(s *stream) {
	const fit = sizeLimit / ballastBytes
	const least, most = fit * 9 / 10, fit * 3 / 2 // the limit counts compressed bytes
	for range 2 * fit {
		w.putKeys(s, []string{ballastKey})
	}
	w.await(func() error {
		if reads, _ := w.read(s); len(reads) > most {
			return fmt.Errorf("%s keeps %d records, and its limit allows at most %d", s.name, len(reads), most)
		}
		return nil
	})
	w.use("stream", "retention", s.name, "--max-size", "off", "--yes")
	s.maxBytes = 0
	w.settle() // all brokers know the last trim
	reads, _ := w.read(s)
	if len(reads) < least {
		w.failf("the limit of %s leaves %d records, want at least %d", s.name, len(reads), least)
	}
	oldest := slices.Index(values(s.records), reads[0].Value)
	older := set{}.with(values(s.records[:max(0, oldest)])...)
	w.dropTrimmed(s, func(r record) bool { return older[r.Value] })
	w.verify(s)

	// The remaining ballast would slow down each later step.
	w.trim(s, time.Now())
	w.dropTrimmed(s, func(record) bool { return true })
	w.put(s, 8)
}

// trimSource trims all records of a source after their copy. The mirror must keep them, and continue after a restart.
func (w *world) trimSource(s *stream) {
	if _, err := w.tryUse("stream", "trim", s.name, "--before", "1h", "--yes"); err == nil {
		w.failf("the mirror %s accepts a trim", s.name)
	}
	o := s.origin
	w.upstream.consume(o.stream, o.app) // the model of a source keeps trimmed records, so its application must not expect them
	w.upstream.trim(o.stream, w.began[w.step()])
	o.cut = true
	w.sourceTrims++
	w.use("mirror", "status", s.name, "--wait")
	w.restart(w.gateway)
	w.put(s, 8)
}

// trimAheadOfMirror trims records and their shards at a source before their copy. The mirror must count a gap in each of
// these shards, and continue.
func (w *world) trimAheadOfMirror(s *stream) {
	o := s.origin
	copied := len(o.records)
	w.stop(w.gateway)
	w.putAtSource(s, 8)
	w.scale(w.upstream, o.stream)
	w.upstream.trim(o.stream, time.Now())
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
