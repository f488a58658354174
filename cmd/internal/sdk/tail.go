package sdk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/internal/recordfilter"
	"shardstream/internal/text"
	"shardstream/internal/values"
	"shardstream/internal/wait"
	"shardstream/stream"
)

// commitGrace is how long a tail waits after Until for records that have arrived, but are not yet readable.
const commitGrace = 500 * time.Millisecond

// Selection is the part of a stream that a tail or a search reads. The zero value selects everything.
type Selection struct {
	Until  time.Time // the last arrival time that is included
	Shards []uint32
	Key    string // a partition key, or a prefix with a final "*"
	// Invert selects the records that fail the conditions on the key and the data, instead of those that pass them all.
	Invert bool
}

// A Visitor gets a record with its sequence number. An error ends the tail or the search.
type Visitor func(sequence string, r stream.Record) error

// Tail prints the records of a stream. Each shard that is being read has its own goroutine, and all end before Run returns.
//
// A split or a merge closes shards, the parents, and opens their children. A child's reader starts only when its ancestors are
// read to the end, so the records of a partition key keep their order. With Last, the tail first finds and prints the newest
// records (tail_last.go), and each shard then continues behind them. A tail fails if records are deleted before it has read them
// (tail_gaps.go).
type Tail struct {
	Client   *kinesis.Client
	Endpoint string // for messages
	Command  string // for messages; "tail" if empty
	Stream   string
	From     values.StreamPosition
	Last     int // start with this many of the newest records; From is then only a lower bound
	Selection
	// Filter, if set, selects records by their data. It implies Deaggregate and Gunzip.
	Filter       *recordfilter.Filter
	Quiet        bool          // leave out the start message, progress, and why nothing has matched
	NoFollow     bool          // stop at the end of every shard
	Deaggregate  bool          // print the parts of KPL aggregates; Key implies it
	Gunzip       bool          // print gzip data decoded
	SplitJSON    bool          // take each of a record's JSON values as a record; a Filter on JSON fields implies it
	JSON         bool          // print JSON objects, not only data
	Count        int64         // stop after this number of records; 0: no limit
	PollInterval time.Duration // pause after an empty answer
	GiveUpAfter  time.Duration // how long a shard may be unreadable; 0: no limit
	Limit        int32         // maximum number of records in one GetRecords
	Log          io.Writer     // gets warnings and hints, and a start message if it is a terminal
	// Visit, if set, gets the records instead of the output, one at a time.
	Visit Visitor

	end      values.StreamPosition // see EndAt
	readers  sync.WaitGroup
	learning sync.Mutex // held during learnChildren, so that one listing serves all readers
	sample   recordfilter.Sample
	matched  atomic.Bool   // a record has passed Filter, even if it was not printed
	walked   atomic.Int64  // records read in the search for the last ones
	skew     time.Duration // of the endpoint's clock against ours; up to a second too small

	mu        sync.Mutex // guards the fields below
	out       *printer
	shards    map[string]*tailShard
	lineage   []*tailShard // the same shards, parents before their children
	stop      context.CancelCauseFunc
	warned    time.Time
	hinted    []string
	undecoded string // the sequence number of a record that the tail had to decode, but could not
}

// errDone ends a tail that has printed Count records.
var errDone = errors.New("done")

// Run prints records to w until ctx ends, Count records are printed, all shards have passed Until, or,
// with NoFollow, all readers have caught up. It returns nil only if it has printed all that was asked for.
func (t *Tail) Run(ctx context.Context, w io.Writer) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	t.stop, t.out, t.shards, t.lineage = stop, newPrinter(w, t.JSON), make(map[string]*tailShard), nil
	t.out.visit = t.Visit
	shards, err := t.open(ctx)
	if err != nil {
		return err
	}
	if t.Filter != nil {
		t.Deaggregate, t.Gunzip = true, true
		defer t.explainFilter(ctx)
	}
	if t.Last == 0 {
		if err := t.checkTimeRange(ctx); err != nil {
			return err
		}
	}
	from := t.From
	if from == Latest || t.Last > 0 {
		for _, s := range shards {
			s.started, s.ended = s.isClosed(), s.isClosed() // a closed shard gets no new records
		}
	}
	if !t.JSON && !t.Quiet && text.IsTerminal(t.Log) {
		fmt.Fprintf(t.Log, "reading %s; Ctrl-C stops\n", t.Stream)
	}
	// A sequence number is a position in one shard only. That shard's descendants are read from their beginning.
	if from.Sequence != "" {
		t.shards[shardOf(from)].from, from = from, TrimHorizon
	}
	if t.Last > 0 {
		// printLast sets the position at which each open shard continues. Shards that appear later start at their beginning.
		t.printLast(ctx, shards)
		from = TrimHorizon
	}
	if t.Last == 0 || !t.NoFollow {
		t.mu.Lock()
		for _, s := range shards {
			t.advanceLocked(ctx, s, from)
		}
		t.mu.Unlock()
		t.readers.Wait()
	}
	// The readers have ended, so the methods named Locked need no lock. A stop after Count records is no failure.
	if err := context.Cause(ctx); err == nil {
		t.explainEnd()
	} else if !t.isFullLocked() {
		return err
	}
	return t.Incomplete()
}

// Incomplete returns an error if Run has met a record that it could not decode.
func (t *Tail) Incomplete() error {
	if t.undecoded == "" {
		return nil
	}
	return fmt.Errorf("the result is incomplete, because some records could not be decoded, such as %s", t.undecoded)
}

// explainEnd prints a hint if a tail has ended although it should follow.
func (t *Tail) explainEnd() {
	if !t.NoFollow && t.Until.IsZero() && len(t.Shards) > 0 {
		t.hintLocked("a split or merge has closed the shards of --shard, so they get no further records")
	}
}

func (t *Tail) hintLocked(hint string) {
	if !slices.Contains(t.hinted, hint) {
		t.hinted = append(t.hinted, hint)
		fmt.Fprintf(t.Log, "shardstream %s: %s\n", cmp.Or(t.Command, "tail"), hint)
	}
}

// now returns a time that the endpoint's clock has reached.
func (t *Tail) now() time.Time { return time.Now().Add(t.skew) }

// advanceLocked moves the tail forward at a shard whose parents have all been passed (see tailShard.passed). It starts the
// reader of a wanted shard. If the shard is not wanted, or is read to its end, advanceLocked marks it as passed and continues
// with its children. from applies to shards without a position of their own.
func (t *Tail) advanceLocked(ctx context.Context, s *tailShard, from values.StreamPosition) {
	waits := slices.ContainsFunc(s.parents, func(index uint32) bool { return !t.lineage[index].passed })
	if waits || s.passed {
		return
	}
	if s.wanted && !s.started {
		s.started, s.from = true, cmp.Or(s.from, from)
		t.readers.Go(func() { t.follow(ctx, s, from) })
	}
	if s.wanted && !s.ended {
		return
	}
	s.passed = true
	for _, child := range s.children {
		t.advanceLocked(ctx, child, from)
	}
}

// follow reads one shard to its end, and then starts the readers of its children. An
// error ends the whole tail.
func (t *Tail) follow(ctx context.Context, s *tailShard, from values.StreamPosition) {
	gaps := t.newGapCheck(s)
	end, err := t.readShard(ctx, s, gaps)
	if err != nil {
		t.stop(err)
		return
	}
	if end == nil {
		return
	}
	learned, err := t.learnChildren(ctx, end.ChildShards)
	if err != nil {
		t.stop(err)
		return
	}
	if from == Latest {
		// All records of a child arrived after the tail started, so read the child from its beginning.
		from = TrimHorizon
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	s.ended, s.progress = true, gaps.readProgress
	for _, s := range append(learned, s) {
		t.advanceLocked(ctx, s, from)
	}
}

// readShard prints the shard's records. It returns the last page of a closed
// shard, and nil if it has passed Until, or has caught up and NoFollow is set.
func (t *Tail) readShard(ctx context.Context, s *tailShard, gaps *gapCheck) (end *recordPage, err error) {
	reader := t.newReader(s, s.from)
	for {
		asked := t.now()
		out, err := reader.next(ctx, t.Limit)
		if err != nil {
			return nil, err
		}
		if err := gaps.check(ctx, out, reader.pageFrom); err != nil {
			return nil, err
		}
		stored, passed := t.cutAtUntil(out.records)
		if err := t.printPage(ctx, s, stored); err != nil || passed {
			return nil, err
		}
		if out.NextShardIterator == nil {
			return out, nil
		}
		if !t.Until.IsZero() && reader.skippedPast(out, t.Until) {
			return nil, nil
		}
		if len(out.Records) > 0 || aws.ToInt64(out.MillisBehindLatest) > 0 {
			continue
		}
		if t.NoFollow {
			return nil, nil
		}
		pause := t.PollInterval
		if !t.Until.IsZero() {
			left := t.Until.Add(commitGrace).Sub(asked)
			if left <= 0 {
				return nil, nil
			}
			pause = min(pause, left)
		}
		if wait.For(ctx, pause) != nil {
			return nil, context.Cause(ctx)
		}
	}
}
