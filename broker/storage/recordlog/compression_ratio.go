package recordlog

import (
	"slices"
	"sort"

	"shardstream/stream"
)

// This file estimates how large a range of records is without the gateways' compression. Only each batch
// states its uncompressed size. So a replica sums up in memory the batches that it appends, and reads
// samples of those that it had before the process started. Samples can miss a few large records.

const (
	// A tally covers about 1/talliesPerSegment of a full segment. Sample reads sampleBytes at up to samplesPerRange places.
	talliesPerSegment = 4
	samplesPerRange   = 16
	sampleBytes       = 64 << 10
)

// compressionTally sums up consecutive batches. Its average also stands for the records up to the next tally.
type compressionTally struct {
	base, end    stream.Offset
	uncompressed int64 // size of the batches without the gateways' compression
	saved        int64 // how much smaller that compression has made them
	headers      int64 // the part of uncompressed that is neither data nor partition keys
	firstMs      int64
}

func (t *compressionTally) add(b stream.Batch) {
	n := b.UncompressedLen()
	t.end = b.End()
	t.uncompressed += int64(n)
	t.saved += int64(max(0, n-len(b)))
	t.headers += int64(n - b.DataBytes())
}

// compressionTallies is sorted by base.
type compressionTallies []compressionTally

// around returns the index of the first tally that begins after o, and that tally's base. If there is none, it returns len(ts)
// and the largest offset.
func (ts compressionTallies) around(o stream.Offset) (next int, base stream.Offset) {
	next = sort.Search(len(ts), func(i int) bool { return ts[i].base > o })
	if next < len(ts) {
		return next, ts[next].base
	}
	return next, ^stream.Offset(0)
}

// correctionAt returns the bytes to add to the batches' size, for each record in [o, until), to get the size in measure m. The
// result is negative if the headers that asPut omits outweigh the savings of compression.
func (ts compressionTallies) correctionAt(o stream.Offset, m measure) (bytes float64, until stream.Offset) {
	next, until := ts.around(o)
	if next == 0 || m == onDisk || m == asBatches {
		return 0, until
	}
	t := &ts[next-1]
	total := t.saved
	if m == asPut {
		total -= t.headers
	}
	return float64(total) / float64(t.end-t.base), until
}

// tallyLocked counts an appended batch. It also forgets the tallies of trimmed and cut batches.
func (r *Replica) tallyLocked(b stream.Batch) {
	if n := len(r.tallies); n > 0 {
		t := &r.tallies[n-1]
		hasRoom := t.uncompressed < r.log.cfg.SegmentSize/talliesPerSegment
		if t.end == b.Base() && hasRoom && b.Arrival()-t.firstMs < r.segmentAge().Milliseconds() {
			t.add(b)
			return
		}
	} else if !b.Compressed() {
		return // with thousands of active shards, a tally costs each append a cache miss
	}
	// Begin a new tally. Keep the one that covers the log's start, and those after it that begin before b.
	next, _ := r.tallies.around(r.start)
	kept := r.tallies[max(0, next-1):]
	for len(kept) > 0 && kept[len(kept)-1].base >= b.Base() {
		kept = kept[:len(kept)-1]
	}
	t := compressionTally{base: b.Base(), firstMs: b.Arrival()}
	t.add(b)
	r.tallies = append(kept, t)
}

// Sample prepares UncompressedSpan and PutBytes for [from, to): it reads some batches wherever the replica knows too little
// about that range. It asks mayRead before each read, and reports whether it has all samples.
func (r *Replica) Sample(from, to stream.Offset, mayRead func() bool) bool {
	stride := (to - from) / samplesPerRange
	for o := from; o < to; o += stride + 1 {
		r.mu.Lock()
		next, limit := r.tallies.around(o)
		// A tally that covers o, or ends less than half a stride before it, makes a sample unnecessary.
		isKnown := next > 0 && o < r.tallies[next-1].end+stride/2
		gen := r.gen
		r.mu.Unlock()
		if isKnown {
			continue
		}
		if !mayRead() {
			return false
		}
		batches, err := r.Read(o, limit, sampleBytes)
		if err != nil {
			return false
		}
		if len(batches) > 0 {
			r.addSample(batches, gen)
		}
	}
	return true
}

// addSample adds a tally of batches, unless a truncation or another tally has come first.
func (r *Replica) addSample(batches []stream.Batch, gen uint32) {
	t := compressionTally{base: batches[0].Base(), firstMs: batches[0].Arrival()}
	for _, b := range batches {
		t.add(b)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if next, _ := r.tallies.around(t.base); r.gen == gen && (next == 0 || r.tallies[next-1].end <= t.base) {
		r.tallies = slices.Insert(r.tallies, next, t)
	}
}
