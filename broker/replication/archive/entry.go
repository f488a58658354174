package archive

import (
	"container/list"
	"iter"
	"sort"
	"time"

	"shardstream/broker/replication/archive/spill"
	"shardstream/internal/wait"
	"shardstream/stream"
)

const (
	// failureLife is how long readers get the error of a failed load, before the next load begins.
	failureLife = time.Second
	// pageLife is how long a listing is reused.
	pageLife = time.Minute
	// unfinishedLife is how long a chunk waits for its reader's next call. A shard iterator is valid for as long.
	unfinishedLife = 5 * time.Minute
	// finishedLife is how long a chunk stays after a reader has reached its end, for retries and other readers.
	finishedLife = time.Minute
)

// entry is a chunk or a page of a listing. The fields after done are valid when done is closed.
type entry struct {
	key   string
	dir   string // set for a page
	began time.Time

	// Guarded by cache.mu.
	size     int64         // of its memory
	place    *list.Element // nil after the eviction
	usedAt   time.Time
	finished bool // the last reader has reached the chunk's end

	done    chan struct{}
	ended   time.Time
	batches []stream.Batch // nil if file has them
	file    *spill.File
	bytes   int // of the unpacked batches
	objects []object
	err     error
}

func (e *entry) loaded() bool { return wait.IsClosed(e.done) }

func (e *entry) isPage() bool { return e.dir != "" }

func (e *entry) isOnDisk() bool { return e.loaded() && e.file != nil }

func (e *entry) outdated() bool {
	switch {
	case !e.loaded():
		return false
	case e.err != nil:
		return time.Since(e.ended) >= failureLife
	case e.isPage():
		return time.Since(e.ended) >= pageLife
	case e.finished:
		return time.Since(e.usedAt) >= finishedLife
	}
	return time.Since(e.usedAt) >= unfinishedLife
}

// pinned reports whether the entry must keep its memory. The readers of a slow load have given up, and
// need time to ask again. Otherwise busy readers would evict each other's loads forever.
func (e *entry) pinned() bool {
	if !e.loaded() {
		return true
	}
	wasSlow := e.ended.Sub(e.began) >= readerWait
	return wasSlow && time.Since(e.ended) < readerWait
}

// read returns a loaded chunk's wanted batches in order. An error ends the sequence.
func (e *entry) read(wants spill.Start) iter.Seq2[stream.Batch, error] {
	if e.file != nil {
		return e.file.Batches(wants)
	}
	return func(yield func(stream.Batch, error) bool) {
		first := sort.Search(len(e.batches), func(i int) bool { return wants(e.batches[i].End(), e.batches[i].Arrival()) })
		for _, b := range e.batches[first:] {
			if !yield(b, nil) {
				return
			}
		}
	}
}

// first returns a loaded chunk's first wanted batch, or nil.
func (e *entry) first(wants spill.Start) (stream.Batch, error) {
	for b, err := range e.read(wants) {
		return b, err
	}
	return nil, nil
}

func fromOffset(o uint64) spill.Start {
	return func(end stream.Offset, _ int64) bool { return uint64(end) > o }
}

func fromTime(ms int64) spill.Start {
	return func(_ stream.Offset, arrivalMs int64) bool { return arrivalMs >= ms }
}
