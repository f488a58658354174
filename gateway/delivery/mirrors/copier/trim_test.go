package copier

import (
	"time"

	"shardstream/gateway/kinesis"
	"shardstream/metadata"
)

// trim deletes the records above an age. It needs a dense source.
func (r *remote) trim(age time.Duration) {
	r.trimmedMs = max(r.trimmedMs, r.nowMs()-age.Milliseconds())
}

// reportTrim returns what a Shardstream gateway adds to an iterator's page.
func (r *remote) reportTrim(it iterator) kinesis.Trim {
	if r.trimmedMs == 0 {
		return kinesis.Trim{}
	}
	t := kinesis.Trim{BeforeMs: r.trimmedMs, AgeMs: r.nowMs() - r.trimmedMs, Offset: it.from.Counter}
	if t.Offset > 0 && !it.from.Behind {
		t.Offset--
	}
	if sh := it.shard; sh.promotedS != 0 {
		t.Mirrored, t.PromotedS, t.Offset = true, sh.promotedS, 0
		for t.Offset < uint64(len(sh.records)) && sh.records[t.Offset].Number.Compare(it.from) < 0 {
			t.Offset++
		}
	}
	for records := it.shard.records; t.Offset < uint64(len(records)) && r.hasExpired(records[t.Offset]); t.Offset++ {
		t.Skipped = true
	}
	return t
}

// trimCaughtUp trims all records after their copy. New gateways must join the log without a gap.
func (w *world) trimCaughtUp() {
	w.settle()
	trimmed := time.Now()
	w.settle() // a shard without records has only the saved status to go by
	w.Do(func() { w.source.trim(time.Since(trimmed)) })
	w.run(20, func() bool { return false })
	w.halt()
	w.settle()
	w.Do(func() { w.setFaults(pick(w, 0, 3)) })
}

// trimToLimit trims a busy source all the time, but only behind the copy. That must cause no gap.
func (w *world) trimToLimit() {
	w.settle()
	for range 100 {
		w.busy(2)
		w.Do(func() {
			lag := time.Duration(nowMs()-w.saved().GetCompleteMs()) * time.Millisecond
			w.source.trim(lag + 30*time.Second)
		})
	}
}

// trimAhead trims records before their copy: first under running iterators, and then while no gateway runs.
func (w *world) trimAhead() {
	w.Do(func() { w.mayGap = true })
	for range 3 {
		w.Do(func() { w.source.put(400) })
		w.busy(3)
		w.Do(func() { w.source.trim(metadata.TrimLag) })
		w.settle()
	}
	w.produce()
	w.after(2*time.Second, func() { w.source.trim(pick(w, metadata.TrimLag, 20*time.Second)) })
}

// trimRestored loses copied records in a restore, and trims past them. The trim must not hide the restore.
func (w *world) trimRestored() {
	w.settle()
	w.busy(20)
	w.Do(func() { w.mayGap = true })
	w.disaster(func(r *remote) {
		r.restore(nowMs() - 20_000)
		r.trim(metadata.TrimLag)
	})
}
