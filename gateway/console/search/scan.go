package search

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"math"

	"shardstream/gateway/console/tail"
	"shardstream/internal/payload"
	"shardstream/internal/recordfilter"
	"shardstream/internal/rpc"
	"shardstream/internal/shardread"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

const (
	// readBytes is the size of one read, and so the length of a turn.
	readBytes   = 1 << 20
	readRecords = 10_000

	// An answer is full at its limit of records, or when its records have reached these sizes.
	defaultLimit, maxLimit        = 500, 10_000
	answerBytes, wholeAnswerBytes = 768 << 10, 4 << 20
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
	loan    rpc.Loan  // has the batches of a read from another process
	space   rpc.Space // has those from this process
	counted Totals    // what the scanner adds to the totals
	expired uint64
	values  *recordfilter.Counter // adds to the step's counts

	skippedKey *string // the first partition key that did not match
}

// scan advances in a shard until its range ends or the step is stopped.
func (s *step) scan(ctx context.Context, sh *shard) (err error) {
	if sh.stage != placed {
		err = s.place(ctx, sh)
	}
	w := &scanner{step: s, shard: sh, turn: turn{budget: s.budget}}
	if s.counts != nil {
		w.values = s.counts.NewCounter()
	}
	defer w.close()
	for err == nil && !sh.isFinished() && w.turn.take(ctx.Done()) && !s.stopped.Load() {
		err = w.advance(ctx)
		w.turn.pass()
	}
	return err
}

func (w *scanner) close() {
	w.turn.pass()
	w.call.CountRead(w.stream.Name, int(w.counted.ScannedBytes))
	w.mu.Lock()
	defer w.mu.Unlock()
	w.answer.Scanned += w.counted.Scanned
	w.answer.ScannedBytes += w.counted.ScannedBytes
	w.answer.Undecoded += w.counted.Undecoded
	w.answer.Expired += w.expired
	w.otherKey = cmp.Or(w.otherKey, w.skippedKey)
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
	defer w.loan.Return()
	defer w.space.Return()
	var run shardread.Page
	var err error
	w.turn.during(func() { run, err = w.read(ctx) })
	if err != nil || !w.turn.take(ctx.Done()) {
		return err
	}
	if w.call.Payer().ChargeRead(run.Bytes) != nil {
		w.pause()
		return nil
	}
	w.skipDeleted(run.From)
	for _, b := range run.Batches {
		for o, r := range b.Records() {
			if uint64(o) < run.From || uint64(o) >= run.End {
				continue
			}
			if w.skipTo(uint64(o)); w.shard.isFinished() {
				return nil
			}
			w.shard.atOldest = false
			if whole, err := w.examineRecord(ctx, b.Origin(o), r); !whole {
				return err
			}
			w.shard.next, w.shard.part = w.shard.next+1, 0
			w.counted.Scanned++
			w.counted.ScannedBytes += uint64(len(r.PartitionKey) + len(r.Data))
			if w.stopped.Load() {
				return nil
			}
		}
	}
	w.skipTo(run.End)
	return nil
}

// read returns the shard's next records, verified and decrypted.
func (w *scanner) read(ctx context.Context) (shardread.Page, error) {
	sh, limit := w.shard, int(min(w.shard.end-w.shard.next, readRecords))
	var stored shardread.Response
	err := w.atLeader(ctx, sh, func(ctx context.Context, data pb.DataClient) (_ pb.ErrorKind, _ string, err error) {
		request := shardread.Request{Shard: w.target(sh.Shard).ID(), From: sh.next, Records: limit, Bytes: w.call.Payer().ReadLimit(readBytes)}
		request.Counted = true
		stored, err = shardread.Read(ctx, data, request, w.loan.Option(), &w.space)
		return 0, "", err
	})
	if err := cmp.Or(err, stored.Reaches(sh.next)); errors.Is(err, shardread.ErrLost) {
		return shardread.Page{From: sh.end, End: sh.end}, w.confirmLeader(ctx)
	} else if err != nil {
		return shardread.Page{}, err
	}
	// Leaders send whole batches. The rest of a batch would have to be read again, so no size limits the run.
	return stored.Open(sh.next, shardread.Limits{Records: limit, Epoch: sh.Epoch}, func(b stream.Batch) (stream.Batch, error) {
		return w.call.Keys.Decrypt(ctx, w.view, w.stream, b)
	})
}

// confirmLeader fails if the shard has a newer leader than the step knows. A deposed leader answers until its read
// lease ends, and lacks records that exist.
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
	if w.skipTo(start); !sh.atOldest {
		w.expired += sh.next - before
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

// examineRecord examines the record at the shard's position, and reports whether it has reached the
// record's end. A step can stop inside an aggregate.
func (w *scanner) examineRecord(ctx context.Context, origin stream.Origin, r stream.Record) (whole bool, err error) {
	if !payload.LooksAggregated(r.Data) { // spares other records the cost of an iterator
		return w.examine(ctx, origin, r.PartitionKey, r.Data, -1)
	}
	content, first := payload.Open(r), w.shard.part
	if !content.IsAggregate() {
		if !w.filter.key.Matches(r.PartitionKey) {
			w.counted.Undecoded++ // one of its parts may have the key
		}
		return w.examine(ctx, origin, r.PartitionKey, r.Data, -1)
	}
	for i, part := range content.Parts {
		if uint64(i) > first && w.stopped.Load() {
			return false, nil
		}
		if uint64(i) >= first {
			if done, err := w.examine(ctx, origin, part.PartitionKey, part.Data, int(i)); !done {
				return false, err
			}
			w.shard.part++
		}
	}
	return true, nil
}

// examine adds a record or a part to the answer if it matches. part is -1 for a record. done is false
// if a later step must examine it again.
func (w *scanner) examine(ctx context.Context, origin stream.Origin, key, stored []byte, part int) (done bool, err error) {
	w.turn.spend(len(stored))
	hasKey, invert := w.filter.key.Matches(key), w.request.Invert
	if !hasKey && !invert {
		if w.skippedKey == nil {
			w.skippedKey = new(string(key))
		}
		return true, nil
	}
	data, isGzip := payload.Gunzip(stored, payload.MaxSearched)
	if isGzip {
		w.turn.spend(len(data))
	}
	passes := false
	if hasKey {
		w.sample.Add(data)
		if passes, err = w.filter.Match(ctx, data, &w.scratch); err != nil {
			return false, err
		}
	}
	switch {
	case passes == invert:
	case w.values != nil:
		if !w.count(data) {
			return false, nil
		}
	case !w.add(w.newRecord(ctx, origin, key, data, isGzip, part)):
		return false, nil
	}
	if payload.IsPacked(data) {
		w.counted.Undecoded++
	}
	return true, nil
}

// count counts a match, and reports whether the request's limit had room for it.
func (w *scanner) count(data []byte) bool {
	n, limit := w.matches.Add(1), cmp.Or(int64(w.request.Limit), math.MaxInt64)
	if n <= limit {
		w.values.Add(data)
	}
	if n >= limit || w.counts.Size() >= fullCountBytes {
		w.stopped.Store(true)
	}
	return n <= limit
}

// newRecord copies the data, because the batches are on loan.
func (w *scanner) newRecord(ctx context.Context, origin stream.Origin, key, data []byte, isGzip bool, part int) *Record {
	sh, size := w.shard, len(data)
	var match *recordfilter.Excerpt
	// The page marks other matches itself. It can't run the regular expression, because a browser may backtrack for hours.
	if w.request.Locate && !w.request.Invert && (w.request.Regexp != "" || size > tail.MaxData) {
		match = w.filter.Locate(ctx, data)
	}
	if !w.request.Whole {
		data = data[:min(size, tail.MaxData)]
	}
	sh.order = max(sh.order, origin.ArrivalMs)
	r := &Record{
		Shard: sh.Number, ArrivalMs: origin.ArrivalMs, Match: match, order: sh.order,
		Sequence: origin.Sequence(sh.Number, metadata.CreatedSecond(sh.Shard)).String(),
		Payload:  tail.Payload{Key: string(key), Data: bytes.Clone(data), Size: size, Gzip: isGzip},
	}
	if part >= 0 {
		r.Part = &part
	}
	return r
}

func (s *step) isFull() bool {
	return len(s.answer.Records) >= min(cmp.Or(s.request.Limit, defaultLimit), maxLimit) ||
		s.weight >= wholeAnswerBytes || s.weight >= answerBytes && !s.request.Whole
}

// add adds a match to the answer, and reports whether there was room.
func (s *step) add(r *Record) bool {
	s.matches.Add(1)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.isFull() {
		return false
	}
	s.answer.Records, s.weight = append(s.answer.Records, r), s.weight+r.Weight()
	if m := r.Match; m != nil {
		s.weight += len(m.Before) + len(m.Text) + len(m.After)
	}
	if s.isFull() {
		s.stopped.Store(true)
	}
	if len(s.answer.Records) == 1 {
		s.linger.Reset(lingerTime)
	}
	return true
}
