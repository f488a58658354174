package recordlog

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"shardstream/stream"
	"shardstream/test/harness/memfs"
)

// results records the names and errors of callbacks in the order in which they
// run.
type results struct {
	mu  sync.Mutex
	all []string
	wg  sync.WaitGroup
}

func (x *results) want(name string) func(error) {
	x.wg.Add(1)
	return func(err error) {
		x.mu.Lock()
		defer x.mu.Unlock()
		x.all = append(x.all, fmt.Sprint(name, " ", err))
		x.wg.Done()
	}
}

// TestAsyncOrder checks that asynchronous calls return at once while the disk hangs, and that their
// callbacks later run in the order of the calls.
func TestAsyncOrder(t *testing.T) {
	fs := memfs.New()
	l := open(t, small(fs))
	r := create(t, l, key(1))
	for range 4 {
		add(t, r, 1000, 100)
	}
	release := holdSyncs(fs)
	defer release()
	var x results
	shard := r.key.Shard
	must(t, r.Append(batch(shard, 1, 4, 1001, 2, 10), x.want("append 4")))
	if b, err := r.Read(4, r.End(), 1000); err != nil || len(b) != 1 || b[0].Base() != 4 {
		t.Fatalf("Read did not return the unsynced batch: %v %v", b, err)
	}
	must(t, r.TruncateAsync(2, x.want("cut 2")))
	if r.End() != 2 || r.DurableEnd() != 2 {
		t.Fatalf("after the cut: end %d, durable end %d", r.End(), r.DurableEnd())
	}
	must(t, r.Append(batch(shard, 1, 2, 1001, 1, 10), x.want("append 2")))
	must(t, r.TruncateAsync(3, x.want("cut at the end")))
	must(t, r.Adopt(1, x.want("adopt 1")))
	must(t, r.Append(batch(shard, 1, 3, 1001, 1, 10), x.want("append 3")))
	must(t, r.Restart(50, x.want("restart 50")))
	must(t, r.Append(batch(shard, 1, 50, 500, 1, 10), x.want("append 50")))
	must(t, r.Adopt(3, x.want("adopt 3")))
	if err := r.Append(batch(shard, 1, 51, 500, 1, 10), nil); !errors.Is(err, stream.Stale) {
		t.Fatalf("a batch of the previous epoch after Adopt: %v (I6)", err)
	}
	if err := r.Adopt(2, nil); !errors.Is(err, stream.Stale) {
		t.Fatalf("back to epoch 2: %v (I6)", err)
	}
	must(t, r.Adopt(3, x.want("adopt 3 again")))
	if r.Epoch() != 1 {
		t.Fatal("the epoch is adopted before it is durable (I6)")
	}
	release()
	x.wg.Wait()
	want := []string{"append 4 <nil>", "cut 2 <nil>", "append 2 <nil>", "cut at the end <nil>", "adopt 1 <nil>", "append 3 <nil>", "restart 50 <nil>", "append 50 <nil>", "adopt 3 <nil>", "adopt 3 again <nil>"}
	if !slices.Equal(x.all, want) {
		t.Fatalf("callbacks %q\nwant %q", x.all, want)
	}
	if r.Start() != 50 || r.End() != 51 || r.DurableEnd() != 51 || r.Epoch() != 3 {
		t.Fatalf("[%d,%d) durable to %d in epoch %d", r.Start(), r.End(), r.DurableEnd(), r.Epoch())
	}
}

// TestEpochOfBatches checks that a batch's epoch may be old, but must not decrease.
func TestEpochOfBatches(t *testing.T) {
	l := open(t, small(memfs.New()))
	r := create(t, l, key(1))
	must(t, l.Adopt([]Adoption{{r.key, 9}}))
	shard := r.key.Shard
	for _, c := range []struct {
		epoch stream.Epoch
		kind  stream.Kind
	}{{3, 0}, {3, 0}, {2, stream.Stale}, {5, 0}, {10, stream.Stale}, {4, stream.Stale}, {9, 0}} {
		err := appendWait(r, batch(shard, c.epoch, r.End(), 1, 1, 10))
		if got := stream.KindOf(err); err != nil && got != c.kind || err == nil && c.kind != 0 {
			t.Fatalf("a batch of epoch %d: %v, want kind %d", c.epoch, err, c.kind)
		}
	}
	want := []EpochStart{{3, 0}, {5, 2}, {9, 3}}
	if got := r.EpochTable(); !slices.Equal(got, want) {
		t.Fatalf("epochs %v, want %v", got, want)
	}
	for o, e := range []stream.Epoch{0, 3, 3, 5, 9, 0} {
		if got := r.EpochOf(stream.Offset(o)); got != e {
			t.Errorf("EpochOf(%d) is %d, want %d", o, got, e)
		}
	}
}

func TestAdoptionsShareFrames(t *testing.T) {
	fs := memfs.New()
	l := open(t, small(fs))
	var keys []stream.ReplicaKey
	for i := range 5000 {
		keys = append(keys, key(i))
	}
	must(t, l.Create(keys))
	before := l.Stats().Fdatasyncs
	release := holdSyncs(fs) // simulates a slow sync of the first frame
	defer release()
	var wg sync.WaitGroup
	for _, k := range keys {
		must(t, l.Replica(k).Adopt(4, succeeds(t, &wg)))
	}
	release()
	wg.Wait()
	if n := l.Stats().Fdatasyncs - before; n > 4 {
		t.Fatalf("%d fdatasyncs for 5000 adoptions", n)
	}
	l.Close()
	l = open(t, small(fs))
	for _, k := range keys {
		if e := l.Replica(k).Epoch(); e != 4 {
			t.Fatalf("%s has epoch %d (I6)", k, e)
		}
	}
}

// TestFrameOfManyEntries checks that a frame stays within maxFrame, even if many entries have queued
// up on a full disk.
func TestFrameOfManyEntries(t *testing.T) {
	var f frameBuf
	for range maxFrame / entrySize {
		if f.hasRoom(0) {
			f.add(op{typ: entryAdopt})
		}
	}
	frame, _ := f.finish(head{version: formatVersion})
	if _, ok, _ := getHead(frame, headMagic); !ok {
		t.Errorf("a frame of %d bytes can't be read", len(frame))
	}
}

// TestTruncationIntoFile cuts among batches that are only on disk. Each case then runs
// an operation before the flusher has located the cut.
func TestTruncationIntoFile(t *testing.T) {
	for _, then := range []string{"read", "find", "append", "cut", "checkpoint", "crash", "checkpoint and crash", "roll, checkpoint and crash", "restart", "trim"} {
		t.Run(then, func(t *testing.T) {
			fs := memfs.New()
			cfg := small(fs)
			cfg.SegmentSize = 1 << 20
			l := open(t, cfg)
			must(t, l.Create([]stream.ReplicaKey{key(2)}))
			r := spilledReplica(t, l, 60)
			all, err := readAll(r)
			must(t, err)
			l.pause() // blocks the flusher
			unlock := sync.OnceFunc(l.resume)
			defer unlock()
			done := make(chan error, 1)
			must(t, r.TruncateAsync(37, func(err error) { done <- err }))
			r.mu.Lock()
			pending := r.beforeTruncation != nil
			r.mu.Unlock()
			if !pending {
				t.Fatal("the test does not reach a cut whose place is unknown")
			}
			want := all[:37]
			more := batch(r.key.Shard, 1, 37, 1036, 2, 700)
			switch then {
			case "find":
				if o, err := r.FindTime(1036); err != nil || o != 36 {
					t.Fatal(o, err)
				}
				if o, err := r.FindTime(1040); err != nil || o != 37 {
					t.Fatal(o, err)
				}
			case "append":
				must(t, appendWait(r, more))
				want = append(want[:37:37], more)
				must(t, l.flushReplica(r))
			case "cut":
				must(t, r.TruncateAsync(20, func(error) {}))
				want = all[:20]
			case "restart":
				must(t, r.Restart(20, func(error) {}))
				want = nil
			case "trim":
				r.TrimTo(37)
				want = nil
			case "roll, checkpoint and crash":
				// Fill more journal files, so that only the cut pins the old file.
				must(t, <-done)
				done <- nil
				must(t, l.Adopt([]Adoption{{key(2), 1}}))
				other, file := l.Replica(key(2)), l.journal.active()
				for l.journal.active() < file+2 {
					must(t, appendWait(other, batch(other.key.Shard, 1, other.End(), 1, 1, 5000)))
				}
				must(t, l.checkpoint(0))
			case "checkpoint", "checkpoint and crash":
				must(t, l.checkpoint(0))
			}
			must(t, <-done)
			if strings.HasSuffix(then, "crash") {
				unlock()
				l = crashed(t, l, cfg)
				cfg.FS, fs = l.fs, l.fs.(*memfs.FS)
				r = l.Replica(key(1))
			}
			wantBatches(t, r, want)
			unlock()
			if then != "restart" && then != "cut" && then != "trim" && then != "append" {
				if at := r.LastArrival(); at != 1036 {
					t.Fatalf("last arrival %d", at)
				}
			}
			for range 2 {
				must(t, l.Close())
				v, err := Verify("/data", fs.Clone(), nil)
				if err != nil || len(v.Corruption) > 0 {
					t.Fatalf("%v %+v", err, v)
				}
				l = open(t, cfg)
				wantBatches(t, l.Replica(key(1)), want)
			}
		})
	}
}

func TestTruncationDuringSpill(t *testing.T) {
	for _, fresh := range []bool{true, false} {
		for _, to := range []stream.Offset{0, 5, 10, 13, 20} {
			t.Run(fmt.Sprint(fresh, to), func(t *testing.T) {
				fs := memfs.New()
				cfg := small(fs)
				cfg.spillAt, cfg.TailCache, cfg.JournalBudget = 1<<30, 8<<20, 8<<20 // prevents background spills
				if !fresh {
					cfg.SegmentSize = 1 << 20
				}
				l := open(t, cfg)
				r := create(t, l, key(1))
				var want []stream.Batch
				spill := func() {
					t.Helper()
					if err := flushNow(r); err != nil && !errors.Is(err, errTruncated) {
						t.Fatal(err)
					}
				}
				fill := func(n, size int) {
					for range n {
						want = append(want, add(t, r, 1000+int64(r.End()), size))
					}
				}
				fill(10, 7000)
				spill()
				fill(10, 7000)
				waitIdle(t, l)
				done := make(chan error, 1)
				var once sync.Once
				fs.OnWrite(func() {
					once.Do(func() {
						if err := r.TruncateAsync(to, func(err error) { done <- err }); err != nil {
							done <- err
						}
						want = want[:to]
					})
				})
				spill()
				must(t, <-done)
				fill(12, 3000)
				spill()
				wantBatches(t, r, want)
				dropTail(r)
				for range 2 {
					wantBatches(t, l.Replica(key(1)), want)
					l.Close()
					l = open(t, cfg)
				}
			})
		}
	}
}

func TestFilesWaitForTheTruncation(t *testing.T) {
	for _, to := range []stream.Offset{0, 3, 12, 25} {
		fs := memfs.New()
		cfg := small(fs)
		cfg.SegmentSize = 10_000
		l := open(t, cfg)
		r := create(t, l, key(1))
		var want []stream.Batch
		for i := range 40 {
			want = append(want, add(t, r, int64(i), 1000))
		}
		l.pause()
		must(t, l.checkpoint(0))
		must(t, l.flushReplica(r))
		must(t, l.checkpoint(0))
		l.resume()
		waitIdle(t, l)
		gate := make(chan struct{})
		fs.OnWrite(func() { <-gate })
		done := make(chan error, 1)
		must(t, r.TruncateAsync(to, func(err error) { done <- err }))
		l.pause()
		must(t, l.truncateFiles(r))
		left := fs.Clone()
		l.resume()
		fs.OnWrite(nil)
		close(gate)
		must(t, <-done)
		cfg.FS = left
		wantBatches(t, open(t, cfg).Replica(key(1)), want) // killed before the cut was durable
	}
}

// TestIndexAfterTruncation checks that reads do not use the index entries of removed batches.
func TestIndexAfterTruncation(t *testing.T) {
	cfg := small(memfs.New())
	cfg.SegmentSize = 4 << 20
	l := open(t, cfg)
	r := create(t, l, key(1))
	var want []stream.Batch
	for i := range 400 {
		want = append(want, add(t, r, int64(i), 1000))
	}
	onlyOnDisk(t, r)
	must(t, r.Truncate(100))
	want = want[:100]
	for i := range 900 {
		want = append(want, add(t, r, int64(400+i), 300))
	}
	onlyOnDisk(t, r)
	for _, b := range want {
		if got, err := r.Read(b.Base(), b.End(), 1); err != nil || len(got) != 1 || got[0].Base() != b.Base() {
			t.Fatalf("at %d: %d batches, %v", b.Base(), len(got), err)
		}
		if o, err := r.FindTime(b.Arrival()); err != nil || o != b.Base() {
			t.Fatalf("FindTime(%d) = %d, %v", b.Arrival(), o, err)
		}
	}
}

// TestTruncationInsideBatchInFile cuts inside a batch that is only on disk, which TruncateAsync cannot detect.
// Read must report the rest of the batch as damage.
func TestTruncationInsideBatchInFile(t *testing.T) {
	l := open(t, small(memfs.New()))
	r := create(t, l, key(1))
	for i := range 10 {
		must(t, appendWait(r, batch(r.key.Shard, 1, r.End(), int64(i), 3, 100)))
	}
	if err := r.TruncateAsync(10, func(error) {}); !errors.Is(err, stream.Invalid) {
		t.Fatalf("a cut inside of a batch in memory: %v", err)
	}
	onlyOnDisk(t, r)
	must(t, r.TruncateAsync(10, func(error) {}))
	if _, err := r.Read(9, 10, 1000); !errors.Is(err, stream.Corrupt) {
		t.Fatalf("the part of a batch before the cut: %v", err)
	}
	if got, err := r.Read(0, 9, 10_000); err != nil || len(got) != 3 {
		t.Fatal(len(got), err)
	}
	if d := l.Corruption(); len(d) != 1 || d[0].Range != (stream.OffsetRange{Start: 9, End: 10}) {
		t.Fatalf("damage %v", d)
	}
}

// TestHighWatermarkHint checks that the high watermark causes no sync, never exceeds the durable
// end, and drops at a cut.
func TestHighWatermarkHint(t *testing.T) {
	fs := memfs.New()
	l := open(t, small(fs))
	r := create(t, l, key(1))
	for range 10 {
		add(t, r, 1, 10)
	}
	r.SetHW(99)
	if r.HW() != 10 {
		t.Fatalf("HW %d", r.HW())
	}
	waitIdle(t, l)
	syncs := l.Stats().Fdatasyncs
	r.SetHW(100)
	waitIdle(t, l)
	if n := l.Stats().Fdatasyncs - syncs; n != 0 {
		t.Fatalf("%d fdatasyncs for a hint", n)
	}
	must(t, r.Truncate(6))
	for range 3 {
		add(t, r, 1, 10)
	}
	if r.HW() != 6 {
		t.Fatalf("HW %d after a cut to 6", r.HW())
	}
	r.SetHW(8)
	add(t, r, 1, 10)
	left := fs.CrashClone(0, false)
	fs.Kill()
	l = open(t, small(left))
	if hw := l.Replica(key(1)).HW(); hw != 8 {
		t.Fatalf("HW %d after a crash, want 8 from the last frame", hw)
	}
	r = l.Replica(key(1))
	r.SetHW(9)
	must(t, checkpointNow(l))
	left = left.CrashClone(0, false)
	if hw := open(t, small(left)).Replica(key(1)).HW(); hw != 9 {
		t.Fatalf("HW %d after a checkpoint, want 9", hw)
	}
}

func TestRecentStartAndBytes(t *testing.T) {
	l := open(t, small(memfs.New()))
	r := create(t, l, key(1))
	if r.RecentStart() != 0 || r.Bytes() != 0 {
		t.Fatal(r.RecentStart(), r.Bytes())
	}
	size := int64(0)
	for i := range 40 {
		size += int64(len(add(t, r, int64(i), 1000)))
	}
	near := func(want int64) {
		t.Helper()
		if got := r.Bytes(); got < want*9/10 || got > want*3/2 {
			t.Fatalf("Bytes %d, want about %d", got, want)
		}
	}
	near(size)
	must(t, flushNow(r))
	near(size)
	r.mu.Lock()
	r.dropRecentLocked(len(r.recent) - 3)
	r.mu.Unlock()
	if r.RecentStart() != 37 {
		t.Fatalf("RecentStart %d", r.RecentStart())
	}
	r.TrimTo(20)
	near(size / 2)
	r.TrimTo(40)
	if r.RecentStart() != 40 || r.Bytes() != 0 {
		t.Fatal(r.RecentStart(), r.Bytes())
	}
}

// TestAdmit checks that callers queue in order, and that unused admissions block nobody.
func TestAdmit(t *testing.T) {
	fs := memfs.New()
	cfg := small(fs)
	cfg.inFlight, cfg.admitWait = 10_000, time.Minute
	l := open(t, cfg)
	r := create(t, l, key(1))
	waitIdle(t, l)
	release := holdSyncs(fs)
	defer release()
	var x results
	admit := func(bytes int) {
		t.Helper()
		must(t, l.Admit(t.Context(), bytes))
	}
	admit(6000)
	must(t, r.Append(batch(r.key.Shard, 1, 0, 1, 1, 5900), x.want("first")))
	var waiting sync.WaitGroup
	for i, bytes := range []int{9000, 100} {
		waiting.Go(func() {
			if err := l.Admit(t.Context(), bytes); err != nil {
				t.Error(err)
			}
		})
		// The small append would fit, but must queue behind the large append.
		waitFor(t, func() bool {
			l.journal.mu.Lock()
			defer l.journal.mu.Unlock()
			return len(l.journal.gate.queue) == i+1
		})
	}
	// Append never blocks. It fails at twice the limit.
	must(t, r.Append(batch(r.key.Shard, 1, 1, 1, 1, 9000), x.want("second")))
	if err := r.Append(batch(r.key.Shard, 1, 2, 1, 1, 9000), nil); !errors.Is(err, stream.Throttled) {
		t.Fatalf("an append above the hard limit: %v", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := l.Admit(ctx, 100); !errors.Is(err, stream.Throttled) {
		t.Fatalf("Admit with a context that has ended: %v", err)
	}
	release()
	waiting.Wait()
	x.wg.Wait()
	// Admitted callers that never append must not block others.
	for range 20 {
		admit(9000)
	}
	admit(50_000)
	l.Close()
	if err := l.Admit(t.Context(), 1); !errors.Is(err, stream.Unavailable) {
		t.Fatalf("Admit of a closed log: %v", err)
	}
}

func TestAdmitTimesOut(t *testing.T) {
	fs := memfs.New()
	cfg := small(fs)
	cfg.inFlight, cfg.admitWait = 1000, 5*time.Millisecond
	l := open(t, cfg)
	r := create(t, l, key(1))
	release := holdSyncs(fs)
	defer release()
	var x results
	must(t, r.Append(batch(r.key.Shard, 1, 0, 1, 1, 900), x.want("")))
	if err := l.Admit(t.Context(), 900); !errors.Is(err, stream.Throttled) {
		t.Fatal(err)
	}
	if l.Stats().Throttled != 1 {
		t.Fatal("Stats does not count the throttled call")
	}
	release()
	x.wg.Wait()
}

// TestReaderFromBeforeATruncation looks up a sealed segment before a cut and opens it afterwards. The
// flusher must still be able to append to the cached file.
func TestReaderFromBeforeATruncation(t *testing.T) {
	cfg := small(memfs.New())
	cfg.SegmentSize = 16 << 10
	l := open(t, cfg)
	r := spilledReplica(t, l, 100)
	sealed := r.segs[0]
	if !sealed.sealed {
		t.Fatal("the first segment is not full")
	}
	must(t, r.Truncate(sealed.end-3))
	l.catchUp()
	if _, _, err := l.readSegment(readOptions{ctx: t.Context()}, r.key, sealed, 0, 1, 1); err != nil {
		t.Fatal(err)
	}
	add(t, r, 5000, 500)
	must(t, flushNow(r))
}
