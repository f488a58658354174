// Package ledger keeps a leader's in-memory state in a ledger. Queues and the lease store both
// use it. Writer replays, extends and trims one ledger, and Leaders runs a goroutine for each ledger
// that this node leads. Neither knows what the entries mean.
//
// A ledger is an internal stream with one shard, whose records are entries: changes of the state. The owner of a Writer replays
// all entries, and then appends its own. To shorten the ledger, the owner compacts it: it writes its whole state again, and the
// Writer then trims the earlier entries.
package ledger

import (
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"shardstream/broker/replication/replica"
	"shardstream/stream"
)

// Log is the leading replica of a ledger; *replica.Replica implements it.
type Log interface {
	Key() stream.ReplicaKey
	Status() replica.Status
	Read(from stream.Offset, cutoff int64, maxRecords, maxBytes int) (replica.ReadResult, error)
	Append(b stream.Batch, o replica.AppendOptions, done func(error)) (stream.Offset, int64, error)
	TrimTo(stream.Offset)
}

const (
	// maxUncommitted limits the entries on their way to the disks. Later calls share the next entry.
	maxUncommitted = 4
	// These limits bound the time between two checks whether a ledger can be led or replayed.
	minPoll = 2 * time.Millisecond
	maxPoll = 100 * time.Millisecond
)

// poll is the pause between two such checks. It grows, so that a thousand waiting ledgers leave the
// processor to the work that they wait for.
type poll time.Duration

func (p *poll) next() time.Duration {
	pause := min(max(time.Duration(*p+*p/8), minPoll), maxPoll)
	*p = poll(pause)
	return pause
}

// Writer is a ledger in one epoch. Its owner changes the state before it appends an entry, so after
// any error the owner must drop both the state and the Writer. A Writer has no goroutine or clock,
// and is not safe for concurrent use.
type Writer struct {
	log   Log
	epoch stream.Epoch
	wake  func()
	poll  poll

	end         stream.Offset // the state has the entries below this offset
	entries     int           // how many entries the replay has found
	replayed    bool
	ready       bool
	hole        bool
	began       stream.Offset // where the last compaction began
	compacted   bool          // the next entry is the last one of a compaction
	uncommitted []*entry
}

type entry struct {
	answer  func(error)
	trims   bool
	trimTo  stream.Offset
	outcome atomic.Pointer[error] // set by the log
}

// NewWriter returns a Writer that calls wake when RespondToCommitted has work. wake must not wait.
func NewWriter(log Log, epoch stream.Epoch, wake func()) *Writer {
	return &Writer{log: log, epoch: epoch, wake: wake}
}

// Ready reports whether the owner may append. Otherwise the owner must call Replay.
func (w *Writer) Ready() bool { return w.ready }

// HasHole reports whether the ledger has a hole: entries whose loss an operator has accepted. Followers can't copy past a hole,
// and a ledger's entries never expire, so the owner must compact the ledger to remove the hole. It must respond to no call
// meanwhile, because the compaction's entries may commit on a single disk. After the trim, the Writer is not Ready until the
// shard has enough in-sync replicas again.
func (w *Writer) HasHole() bool { return w.hole }

// Replay passes the next entries to apply, which reports whether an entry is valid. It returns the pause before the next call. It
// first waits until the replica leads in the Writer's epoch and has committed its whole log, because the previous leader may have
// responded to the calls of any of those entries.
func (w *Writer) Replay(apply func(entry []byte) bool) (time.Duration, error) {
	const op, part = "ledgerlog.Replay", 256 << 10
	s := w.log.Status()
	switch {
	case s.Epoch > w.epoch:
		return 0, stream.Errorf(stream.NotLeader, op, "epoch %d has ended", w.epoch)
	case s.Epoch < w.epoch || !s.Leading:
		return w.poll.next(), nil
	case s.HighWatermark < s.End: // the previous leader may have answered for these entries (Q2, L2)
		return w.poll.next(), nil
	case w.replayed: // a hole is gone, and the followers catch up
		w.ready = !s.Stranded
		return w.poll.next(), nil
	}
	read, err := w.log.Read(w.end, 0, part, part)
	if err != nil {
		return 0, err
	}
	for _, b := range read.Batches {
		for offset, record := range b.Records() {
			if !apply(record.Data) {
				return 0, stream.Errorf(stream.Corrupt, op, "this release can't read entry %d of ledger %s", offset, b.Shard())
			}
		}
		w.end, w.entries = b.End(), w.entries+b.Count()
	}
	if len(read.Batches) == 0 {
		w.replayed, w.ready, w.end = true, true, s.End
		w.hole = s.Stranded || w.entries < int(s.End-s.Start)
	}
	return 0, nil
}

// HasRoom reports whether the owner may append another entry now. If not, a commit wakes the owner.
func (w *Writer) HasRoom() bool {
	if w.hole { // no entry may follow the compaction before its trim
		return len(w.uncommitted) == 0
	}
	return w.ready && len(w.uncommitted) < maxUncommitted
}

// BeginCompaction notes that the owner writes its whole state again, from the next entry on. It returns that entry's offset.
func (w *Writer) BeginCompaction() stream.Offset {
	w.began = w.end
	return w.began
}

// EndCompaction notes that the next entry completes the state. After that entry's commit, the Writer
// trims the entries before the compaction.
func (w *Writer) EndCompaction() { w.compacted = true }

// Append appends an entry. RespondToCommitted or Close calls answer later. If Append fails, the entry
// has no effect, and nobody calls answer.
func (w *Writer) Append(m proto.Message, answer func(error)) error {
	data, err := proto.Marshal(m)
	if err != nil {
		return err
	}
	size := stream.BatchHeaderSize + stream.RecordHeaderSize + len(data)
	if size > stream.MaxBatchSize {
		return stream.Errorf(stream.Invalid, "ledgerlog.Append", "an entry of %d bytes is too large", size)
	}
	// The batch has no ids, because they would push the ids of puts out of the node's memory (Q10).
	b := stream.NewBatch(make([]byte, 0, size), w.log.Key().Shard, [16]byte{}, [16]byte{}, 0).AppendRecord(stream.Record{Data: data})
	stream.FinishBatch(b, 1)
	e := &entry{answer: answer, trims: w.compacted, trimTo: w.began}
	_, _, err = w.log.Append(b, replica.AppendOptions{Epoch: w.epoch, Rewrite: w.hole}, func(err error) {
		e.outcome.Store(&err)
		w.wake()
	})
	if err == nil {
		w.uncommitted, w.end, w.compacted = append(w.uncommitted, e), w.end+1, false
	}
	return err
}

// RespondToCommitted answers for the committed entries, in order. It fails if an entry has failed.
func (w *Writer) RespondToCommitted() error {
	for len(w.uncommitted) > 0 {
		e := w.uncommitted[0]
		outcome := e.outcome.Load()
		if outcome == nil {
			return nil
		}
		if *outcome != nil {
			return *outcome
		}
		w.uncommitted = w.uncommitted[1:]
		e.answer(nil)
		if e.trims {
			w.log.TrimTo(e.trimTo)
			if w.hole {
				w.hole, w.ready = false, false
				w.wake()
			}
		}
	}
	return nil
}

// Close answers for the remaining entries with err. They may still commit.
func (w *Writer) Close(err error) {
	for _, e := range w.uncommitted {
		e.answer(err)
	}
	w.uncommitted = nil
}
