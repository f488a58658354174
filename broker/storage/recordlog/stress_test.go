package recordlog

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"shardstream/broker/storage/recordlog/vfs"
	"shardstream/stream"
	"shardstream/test/harness/form"
	"shardstream/test/harness/memfs"
)

// busyFS calls meanwhile before each change to a segment, so that a test can
// modify replicas in the middle of the flusher's work.
type busyFS struct {
	*memfs.FS
	meanwhile func()
}

type busyFile struct {
	vfs.File
	meanwhile func()
}

func holdsBatches(name string) bool {
	return strings.HasSuffix(name, ".seg") || strings.HasSuffix(name, ".tails")
}

func (b busyFS) Open(name string, mode vfs.Mode) (vfs.File, error) {
	f, err := b.FS.Open(name, mode)
	if err == nil && holdsBatches(name) {
		f = busyFile{f, b.meanwhile}
	}
	return f, err
}

func (b busyFS) Rename(from, to string) error {
	if holdsBatches(from) {
		b.meanwhile()
	}
	return b.FS.Rename(from, to)
}

func (f busyFile) WriteAt(p []byte, off int64) (int, error) {
	f.meanwhile()
	return f.File.WriteAt(p, off)
}

func (f busyFile) Truncate(size int64) error {
	f.meanwhile()
	return f.File.Truncate(size)
}

func (f busyFile) Sync() error {
	f.meanwhile()
	return f.File.Sync()
}

// stressed is a replica with its model.
type stressed struct {
	r   *Replica
	rng *rand.Rand

	writing sync.Mutex // serializes changes to the replica
	pending sync.WaitGroup

	mu        sync.Mutex // guards the model
	want      modelReplica
	committed stream.Offset // the test never cuts below this offset (I7)
	restarts  int
}

// ask records a step in the model and returns the step's callback.
func (s *stressed) ask(step modelStep) func(error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := s.want.do(step)
	s.pending.Add(1)
	return func(err error) {
		defer s.pending.Done()
		s.mu.Lock()
		defer s.mu.Unlock()
		if err == nil {
			s.want.acked = n
		}
	}
}

// write runs a few random steps, and sometimes waits until they are durable.
func (s *stressed) write() error {
	for range s.rng.IntN(6) {
		if err := s.step(); err != nil {
			return fmt.Errorf("replica %s: %w", s.r.key, err)
		}
	}
	if s.rng.IntN(3) > 0 {
		s.pending.Wait()
	}
	return nil
}

func (s *stressed) step() error {
	r, now := s.r, &s.want.now
	switch what := s.rng.IntN(40); {
	case what < 8:
		to := s.committed
		if n := len(now.batches); n > 0 {
			to = max(to, now.batches[s.rng.IntN(n)].End())
		}
		return r.TruncateAsync(to, s.ask(modelStep{what: entryTruncate, at: to}))
	case what == 8:
		at := stream.Offset(s.rng.IntN(int(now.end()) + 3))
		s.mu.Lock()
		s.committed = at
		s.restarts++
		s.mu.Unlock()
		return r.Restart(at, s.ask(modelStep{what: entryRestart, at: at}))
	case what == 9:
		s.mu.Lock()
		defer s.mu.Unlock()
		s.committed = max(s.committed, (s.committed+r.DurableEnd())/2)
	case what == 10:
		s.mu.Lock()
		defer s.mu.Unlock()
		if to := (s.want.start() + s.committed) / 2; to > s.want.start() {
			r.TrimTo(to)
			s.want.trim = r.Start()
		}
	case what == 11:
		s.pending.Wait()
		epoch := now.epoch + 1
		err := r.Adopt(epoch, s.ask(modelStep{what: entryAdopt, epoch: epoch}))
		s.pending.Wait()
		return err
	default:
		s.want.time++
		b := batch(r.key.Shard, now.epoch, now.end(), s.want.time, 1, s.rng.IntN(2000)>>s.rng.IntN(8))
		before := *now
		err := r.Append(b, s.ask(modelStep{what: entryAppend, batch: b}))
		if errors.Is(err, stream.DiskFull) {
			s.mu.Lock()
			s.want.now, s.want.steps = before, s.want.steps[:len(s.want.steps)-1]
			s.mu.Unlock()
			s.pending.Done()
			return nil
		}
		return err
	}
	return nil
}

// compare pauses writes and checks the whole replica against the model.
func (s *stressed) compare() error {
	s.writing.Lock()
	defer s.writing.Unlock()
	got, err := readAll(s.r)
	if err == nil {
		err = equal(got, s.want.now.from(s.want.start()))
	}
	if err != nil {
		return fmt.Errorf("replica %s: %w", s.r.key, err)
	}
	return nil
}

// read checks committed records against the model during concurrent appends and
// cuts.
func (s *stressed) read(rng *rand.Rand) error {
	s.mu.Lock()
	committed, all, floor, restarts := s.committed, s.want.now.batches, s.want.now.floor, s.restarts
	s.mu.Unlock()
	if committed <= floor {
		return nil
	}
	got, err := s.r.Read(floor+stream.Offset(rng.IntN(int(committed-floor))), committed, 10_000)
	if err != nil || len(got) == 0 {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.restarts != restarts {
		return nil
	}
	at := slices.IndexFunc(all, func(b stream.Batch) bool { return b.Base() == got[0].Base() })
	if at < 0 {
		return fmt.Errorf("nothing was ever committed at %d", got[0].Base())
	}
	return equal(got, all[at:min(at+len(got), len(all))])
}

// TestStress runs appends, cuts, trims, reads, spills, moves, scrubs and checkpoints
// concurrently, on a disk that is sometimes full. It compares the log with the
// model before and after a crash.
func TestStress(t *testing.T) {
	rounds := 8
	if form.Long() {
		rounds = 3000
	}
	for round := range rounds {
		// A test's cleanups keep its logs in memory, so each round is a subtest.
		passed := t.Run(fmt.Sprint(round), func(t *testing.T) {
			if err := stress(t, uint64(round)); err != nil {
				t.Fatal(err)
			}
		})
		if !passed {
			return
		}
	}
}

func stress(t *testing.T, seed uint64) error {
	var replicas []*stressed
	errs := make(chan error, 100)
	fail := func(err error) {
		if err != nil && !errors.Is(err, errFull) {
			select {
			case errs <- err:
			default:
			}
		}
	}
	fs := memfs.New()
	cfg := small(busyFS{fs, func() {
		for _, s := range replicas {
			if s.writing.TryLock() {
				fail(s.write())
				s.writing.Unlock()
			}
		}
	}})
	cfg.SegmentSize = 16 << 10 << (seed % 5)
	cfg.TailCache = 1 // forces reads of spilled batches to use the segments
	cfg.HasSpareCPU = func() bool { return rand.IntN(2) == 0 }
	cfg.Now = time.Now // all segments are quiet
	l := open(t, cfg)
	defer l.Close()
	for i := range 3 {
		replicas = append(replicas, &stressed{
			r: create(t, l, key(i)), rng: rand.New(rand.NewPCG(seed, uint64(i))),
			want: modelReplica{base: modelState{epoch: 1}, now: modelState{epoch: 1}},
		})
	}
	replicas[1].r.SetCompression(true)
	replicas[2].r.SetCompression(true)
	stop := make(chan struct{})
	var readers sync.WaitGroup
	background := func(f func() error) {
		readers.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
					fail(f())
					runtime.Gosched()
				}
			}
		})
	}
	background(func() error { l.scrub(stop); return nil })
	if seed%3 > 0 {
		background(func() error { return l.compressDue(nil) })
	}
	if seed%4 >= 2 {
		background(func() error { return checkpointNow(l) })
	}
	if seed%8 >= 6 {
		background(func() error { return moveNow(l) })
	}
	if seed%2 == 1 {
		background(func() error { // simulates other programs that fill and free the disk
			fs.SetCapacity(fs.Used() + rand.Int64N(200_000))
			for range 1000 {
				runtime.Gosched()
			}
			fs.SetCapacity(0)
			for range 3000 {
				runtime.Gosched()
			}
			return nil
		})
	}
	reads := rand.New(rand.NewPCG(seed, 98))
	background(func() error { return replicas[reads.IntN(len(replicas))].read(reads) })
	rng := rand.New(rand.NewPCG(seed, 99))
	for range 100 {
		s := replicas[rng.IntN(len(replicas))]
		s.writing.Lock()
		fail(s.write())
		s.writing.Unlock()
		switch what := rng.IntN(20); {
		case what == 0:
			fail(checkpointNow(l))
		case what == 1:
			fail(moveNow(l))
		case what < 2+int(seed%3)*8:
			fail(l.share(l.Replicas()))
		default:
			fail(l.spill(s.r))
		}
		l.flushMu.Lock()
		l.evict()
		l.flushMu.Unlock()
		if rng.IntN(5) == 0 {
			fail(s.compare())
		}
	}
	close(stop)
	readers.Wait()
	m := &model{replicas: map[stream.ReplicaKey]*modelReplica{}}
	for _, s := range replicas {
		m.replicas[s.r.key] = &s.want
		s.writing.Lock() // stops all further writes
		s.pending.Wait()
		fail(flushNow(s.r))
		dropTail(s.r)
	}
	select {
	case err := <-errs:
		return err
	default:
	}
	if err := m.compare(l); err != nil {
		return fmt.Errorf("read from the files: %w", err)
	}
	cfg.FS = fs.CrashClone(seed, seed%2 == 0)
	again, err := Open(cfg)
	if err != nil {
		return err
	}
	return errors.Join(m.adopt(again), again.Close())
}

// TestBusyReplicas appends whenever the flusher writes to a segment. The flusher must still evict
// batches from memory.
func TestBusyReplicas(t *testing.T) {
	for _, n := range []int64{1, 2} {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			const enough = 1000
			var busy atomic.Bool
			var writes, most atomic.Int64
			var l *Log
			var appending sync.Mutex
			cfg := small(busyFS{memfs.New(), func() {
				appending.Lock()
				defer appending.Unlock()
				if !busy.Load() || writes.Load() == enough {
					return
				}
				r := l.Replica(key(int(writes.Add(1) % n)))
				most.Store(max(most.Load(), l.recentBytes.Load()))
				if err := appendWait(r, batch(r.key.Shard, 1, r.End(), 1, 1, 10_000)); err != nil {
					t.Error(err)
				}
			}})
			cfg.SegmentSize = 1 << 30
			l = open(t, cfg)
			for i := range n {
				create(t, l, key(int(i)))
			}
			busy.Store(true)
			add(t, l.Replica(key(0)), 1, 10_000)
			waitFor(t, func() bool { return writes.Load() == enough })
			if most.Load() > 4*cfg.TailCache {
				t.Errorf("%d bytes are in memory, with a tail cache of %d", most.Load(), cfg.TailCache)
			}
		})
	}
}
