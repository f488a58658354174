package search

import (
	"context"
	"errors"

	"shardstream/gateway/cluster/reader"
	"shardstream/gateway/kinesis"
	"shardstream/internal/recordfilter"
	"shardstream/internal/shardread"
	"shardstream/stream"
)

const (
	// readBytes is the size of one read, and so the length of a turn.
	readBytes, minReadBytes = 1 << 20, 32 << 10
	readRecords             = 10_000

	// A step stops when its counted values need fullCountBytes. Each step sends its values anew, so small steps are slow.
	// maxCountBytes leaves room for the records that the workers are counting then.
	fullCountBytes, maxCountBytes = 12 << 20, 32 << 20
)

// scanner reads and examines one shard.
type scanner struct {
	*step
	shard   *shard
	turn    turn
	scratch []byte
	buffer  reader.Buffer
	values  *recordfilter.Counter // adds to the step's counts

	readSize   int
	share      int // of the response, in bytes
	foundBytes int // the weight of shard.found
}

// scan makes one read in a shard. A count needs no order, so it continues until the range ends or the step is stopped.
func (w *scanner) scan(ctx context.Context, sh *shard) (err error) {
	if sh.stage != placed {
		err = w.place(ctx, sh)
	}
	if w.counts != nil {
		w.values = w.counts.NewCounter()
	}
	defer w.close()
	for err == nil && !sh.isFinished() && w.turn.take(ctx.Done()) && !w.stopped.Load() {
		err = w.advance(ctx)
		w.turn.pass()
		if w.counts == nil {
			break
		}
	}
	return err
}

// mustStop reports whether the step is stopped, or the shard's matches alone fill a response.
func (w *scanner) mustStop() bool {
	return w.stopped.Load() || len(w.shard.found) >= w.request.maxRecords() || w.foundBytes >= w.request.maxBytes()
}

func (w *scanner) close() {
	w.turn.pass()
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.values != nil {
		w.values.Flush()
		if w.counts.Size() >= fullCountBytes {
			w.stopped.Store(true)
		}
	}
}

// advance makes one read, and examines its records.
func (w *scanner) advance(ctx context.Context) error {
	memory := w.call.ReadMemory.Reads.For(w.call.Owner)
	if !memory.TryAcquire(readBytes) { // consumers need the memory more
		w.pause()
		return nil
	}
	defer memory.Release(readBytes)
	defer w.buffer.Release()
	var run reader.Page
	var err error
	w.turn.during(func() { run, err = w.read(ctx) })
	if _, isOverQuota := errors.AsType[*kinesis.Error](err); isOverQuota || errors.Is(err, shardread.ErrNoMemory) {
		w.pause()
		return nil
	}
	if err != nil || !w.turn.take(ctx.Done()) {
		return err
	}
	sh := w.shard
	if sh.late {
		sh.late = false
		w.resumed.Store(true)
	}
	w.skipDeleted(run.From)
	for _, b := range run.Batches {
		for o, r := range b.Records() {
			if uint64(o) < run.From || uint64(o) >= run.End {
				continue
			}
			w.skipTo(uint64(o))
			if sh.isFinished() {
				return nil
			}
			origin := b.Origin(o)
			if origin.ArrivalMs > sh.timeMs {
				sh.timeMs = origin.ArrivalMs
				if w.foundBytes > w.share { // records with equal times are returned together, so only this place saves work
					return nil
				}
			}
			if whole, err := w.examineRecord(ctx, origin, r); !whole {
				return err
			}
			sh.next, sh.part, sh.atOldest = sh.next+1, 0, false
			sh.scanned++
			sh.scannedBytes += uint64(len(r.PartitionKey) + len(r.Data))
			if w.mustStop() {
				return nil
			}
		}
	}
	w.skipTo(run.End)
	return nil
}

// read returns the shard's next records, verified and decrypted.
func (w *scanner) read(ctx context.Context) (reader.Page, error) {
	sh, limit := w.shard, int(min(w.shard.end-w.shard.next, readRecords))
	query := reader.Query{
		From: sh.next, Committed: true, Payment: reader.CountLater,
		Fetch: reader.Size{Records: limit, Bytes: w.readSize},
		Cut:   reader.Size{Records: limit}, // with a limit in bytes, the rest of a batch would have to be read again
	}
	page, err := w.call.Reader(w.stream.Name).Read(ctx, w.target(sh.Shard), query, &w.buffer)
	if errors.Is(err, shardread.ErrLost) {
		return reader.Page{From: sh.end, End: sh.end}, w.confirmLeader(ctx)
	}
	return page, err
}

// confirmLeader fails if the shard has a newer leader than the step knows. read calls it before it gives up the rest of a range
// as lost, because a deposed leader responds until its read lease ends, and lacks records that exist.
func (w *scanner) confirmLeader(ctx context.Context) error {
	m, err := w.call.Metacache.Linearizable(ctx)
	if err != nil {
		return err
	}
	if v := m.Stream(w.stream.Id); v == nil || v.Shard(w.shard.Number).GetEpoch() != w.shard.Epoch {
		return stream.Errorf(stream.NotLeader, "search", "the shard has a new leader")
	}
	return nil
}

// skipDeleted passes over the records before the shard's start, which have expired or were trimmed.
func (w *scanner) skipDeleted(start uint64) {
	sh := w.shard
	before := sh.next
	w.skipTo(start)
	if !sh.atOldest {
		sh.expired += sh.next - before
	}
}

// skipTo passes over offsets without records, such as those whose loss an operator has accepted.
func (w *scanner) skipTo(o uint64) {
	if sh := w.shard; o > sh.next {
		sh.next, sh.part = min(o, sh.end), 0
	}
}

// pause stops the step, because the tenant's read rate or the gateway's memory for reads is used up.
func (s *step) pause() {
	s.stopped.Store(true)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.answer.PauseMs = pauseMs
}
