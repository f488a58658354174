package sdk

import (
	"cmp"
	"context"
	"io"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"

	"shardstream/internal/text"
	"shardstream/internal/values"
	"shardstream/stream"
)

// The Kinesis API reads only forwards, from a time or from a known record. So a tail finds the last
// records by walking back through each shard in windows of time. A window starts at a time and ends
// at the oldest record that the walk has seen, so windows leave no gaps and do not overlap. Windows
// grow while they are empty. If a window has more records than its budget, the walk drops the window
// and bisects it. All times are Unix milliseconds.
//
// For example, a walk reads the last second and finds nothing. It then reads the 8 seconds before that, and then the 64 seconds
// before those. If that window is crowded, the walk reads only its newer part next.
//
// The walks of all shards add their records to one collection. Once that has enough records, its oldest one is the floor, and no
// walk needs to go back further. A parent's walk starts after those of its children, because its records are older.
const (
	// MaxLast bounds the records that a tail keeps in memory.
	MaxLast = 100_000

	firstWindow          = 1000
	windowGrowth         = 8
	minBudget, maxBudget = 32, 50_000 // records in a window
	parallelWalks        = 32
)

// newest collects the newest records of all walks.
type newest struct {
	mu      sync.Mutex
	want    int
	records []ranked // in their order, once there are enough
}

// ranked is a record with its place among the records of all shards.
type ranked struct {
	record
	// order is the arrival time, or earlier if a later record of the shard or of its children has an
	// earlier time. So wrong clocks do not reorder the records of a key.
	order int64
	back  int // how many selected records follow in the shard; it orders records with the same time
}

func compareRanked(a, b ranked) int {
	return cmp.Or(cmp.Compare(a.order, b.order), strings.Compare(a.shard, b.shard), cmp.Compare(b.back, a.back))
}

func (n *newest) add(records []ranked) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.records = append(n.records, records...)
	if len(n.records) >= n.want && len(records) > 0 {
		slices.SortFunc(n.records, compareRanked)
		n.records = slices.Delete(n.records, 0, len(n.records)-n.want)
	}
}

// floor returns the time before which no record can be among the newest, or 0 if that is unknown.
func (n *newest) floor() int64 {
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(n.records) < n.want {
		return 0
	}
	return n.records[0].order
}

// walk goes back through one shard.
type walk struct {
	tail     *Tail
	shard    *tailShard
	children []*walk
	done     chan struct{}

	oldest string // the sequence number of the oldest record seen
	order  int64  // the highest order that the shard's earlier records and its parents' records can have
	seen   int    // stored records
	found  int
}

// printLast prints the newest records, and sets the position at which each shard continues. An error
// ends the whole tail.
func (t *Tail) printLast(ctx context.Context, shards []*tailShard) {
	walks := make([]*walk, len(shards))
	for i, s := range shards {
		walks[i] = &walk{tail: t, shard: s, done: make(chan struct{}), order: math.MaxInt64}
		for _, parent := range s.parents {
			walks[parent].children = append(walks[parent].children, walks[i])
		}
	}
	all, turns := &newest{want: t.Last}, make(chan struct{}, parallelWalks)
	progress := t.Log
	if t.Quiet {
		progress = io.Discard
	}
	stopProgress := text.Progress(progress, func(time.Duration) string {
		return "looking for the newest records; read " + text.Count(t.walked.Load())
	})
	for _, w := range walks {
		t.readers.Go(func() {
			defer close(w.done)
			for _, child := range w.children {
				<-child.done
				w.order = min(w.order, child.order)
			}
			turns <- struct{}{}
			defer func() { <-turns }()
			// Skip a closed shard whose records are all too old. An open shard always needs a walk, which sets the position at
			// which the tail follows it.
			if w.shard.wanted && (w.order > all.floor() || !w.shard.isClosed()) {
				if err := w.run(ctx, all); err != nil {
					t.stop(err)
				}
			}
		})
	}
	t.readers.Wait()
	stopProgress()
	if ctx.Err() != nil {
		t.hintLocked("the search for the newest records is not complete, so none are printed")
		return
	}
	if len(all.records) < t.Last { // otherwise the deleted records are older than the wanted ones
		if err := t.checkTimeRange(ctx); err != nil {
			t.stop(err)
			return
		}
	}
	slices.SortFunc(all.records, compareRanked)
	records := make([]record, len(all.records))
	for i, r := range all.records {
		records[i] = r.record
	}
	if err := t.print(records); err != nil {
		t.stop(err)
	}
}

// run walks back through the shard, and adds its newest records to all. It ends at the start of the shard, at From, at the
// floor, or when the shard alone has enough records. Each round reads the window from start to end, and an accepted window's
// start becomes the next end.
func (w *walk) run(ctx context.Context, all *newest) error {
	t := w.tail
	end := t.now().UnixMilli()
	if !t.Until.IsZero() {
		end = min(end, t.Until.UnixMilli())
	}
	earliest := max(0, t.From.At.UnixMilli())
	first, _ := stream.ParseSequence(aws.ToString(w.shard.SequenceNumberRange.StartingSequenceNumber))
	// While the walk bisects, crowded is the arrival time of the last record of the dropped window.
	width, crowded := int64(firstWindow), int64(0)
	for {
		start, floor := end-width, all.floor()
		if crowded > 0 {
			start = end - (end-crowded)/2
		} else if floor > 0 && w.seen == 0 {
			start = floor // other shards have set the floor; one window usually shows that this shard has nothing newer
		}
		// A window reaches back no further than the floor, but covers at least 1 ms, unless From forbids that. A window of 1 ms
		// can't be bisected, so it is read in full however many records it has. A window that reaches the shard's creation is
		// the last one, and starts at the oldest record.
		start = max(min(max(start, floor), end-1), earliest)
		from, canShrink := values.StreamPosition{At: time.UnixMilli(start)}, start < end-1
		if canShrink && start <= first.Created*1000 && crowded == 0 && earliest == 0 {
			from = TrimHorizon
		}
		win, err := w.read(ctx, from, end, canShrink)
		if err != nil {
			return err
		}
		if win.isCrowded {
			crowded = max(start, arrivalOf(win.last).UnixMilli(), 1)
			continue
		}
		// The tail later follows the shard from behind its newest record, or from the start of the empty windows.
		if w.seen == 0 {
			w.shard.from = from
			if win.count > 0 {
				w.shard.from = afterSequence(*win.last.SequenceNumber)
			}
		}
		all.add(w.accept(win))
		if from == TrimHorizon || start <= max(earliest, all.floor()) || w.found >= t.Last {
			return nil
		}
		// The bisection ends when it has found records, or has covered the time up to the dropped records.
		if win.count > 0 || start <= crowded {
			crowded = 0
		}
		// The next window aims at half of its budget.
		growth := min(windowGrowth, float64(w.budget())/2/float64(max(win.count, 1)))
		width, end = max(1, int64(float64(end-start)*growth)), start
	}
}

// budget grows with the records seen, so dropped windows cost little compared with the whole walk.
func (w *walk) budget() int { return min(max(2*w.seen, minBudget), maxBudget) }

// window is a run of stored records.
type window struct {
	first, last pageRecord
	count       int
	records     []record // the newest of those to print
	isCrowded   bool     // the window has more records than were read
}

// read reads one window: from a position to the oldest record seen, or else to Until or the end of the shard. The walk has seen
// all records from the time end on. With mayDrop, read stops early at a window that exceeds the budget, and marks it as crowded.
func (w *walk) read(ctx context.Context, from values.StreamPosition, end int64, mayDrop bool) (win window, err error) {
	t := w.tail
	reader := t.newReader(w.shard, from)
	for {
		// The pages grow with the window, so that a large window that can't be dropped takes few calls.
		limit := int32(min(max(w.budget(), 4*win.count), int(t.Limit)))
		out, err := reader.next(ctx, limit)
		if err != nil {
			return win, err
		}
		t.walked.Add(int64(len(out.Records)))
		page, passed := t.cutAtUntil(out.records)
		if i := slices.IndexFunc(page, w.hasSeen); i >= 0 {
			page, passed = page[:i], true
		}
		if len(page) > 0 {
			if win.count == 0 {
				win.first = page[0]
			}
			win.last, win.count = page[len(page)-1], win.count+len(page)
			for r := range t.matches(ctx, w.shard, page) {
				win.records = append(win.records, r)
				win.records = dropOldest(win.records, t.Last)
			}
		}
		// AWS rounds MillisBehindLatest, so a full page may have successors although it is 0.
		isAtTip := aws.ToInt64(out.MillisBehindLatest) == 0 && len(out.Records) < int(limit)
		atEnd := out.NextShardIterator == nil || isAtTip
		if passed || atEnd || reader.skippedPast(out, time.UnixMilli(end)) {
			return win, nil
		}
		win.isCrowded = mayDrop && win.count >= w.budget()
		if win.isCrowded {
			return win, nil
		}
	}
}

func (w *walk) hasSeen(r pageRecord) bool {
	return w.oldest != "" && compareSequences(*r.SequenceNumber, w.oldest) >= 0
}

// accept moves the walk to the start of a window, and returns the window's records.
func (w *walk) accept(win window) (records []ranked) {
	for _, r := range slices.Backward(win.records) {
		w.order = min(w.order, r.arrival.UnixMilli())
		records = append(records, ranked{record: r, order: w.order, back: w.found})
		w.found++
	}
	if win.count > 0 {
		w.oldest, w.seen = *win.first.SequenceNumber, w.seen+win.count
		w.order = min(w.order, arrivalOf(win.first).UnixMilli())
	}
	return records
}
