package recordlog

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"pgregory.net/rapid"

	"shardstream/stream"
	"shardstream/test/harness/memfs"
)

// model is a simple reference implementation of the log.
type model struct {
	mu       sync.Mutex
	replicas map[stream.ReplicaKey]*modelReplica
}

// modelReplica holds the operations on a replica. A crash may undo any suffix of
// the unacknowledged operations.
type modelReplica struct {
	base  modelState
	steps []modelStep
	acked int // number of acknowledged steps
	now   modelState
	trim  stream.Offset // log start that the last trim requested
	time  int64
}

type modelStep struct {
	what  entryType
	batch stream.Batch
	at    stream.Offset
	epoch stream.Epoch
}

// modelState is the expected state of a replica.
type modelState struct {
	batches []stream.Batch // includes trimmed batches
	floor   stream.Offset  // log start, ignoring trims
	epoch   stream.Epoch
	hw      stream.Offset
}

func (s *modelState) end() stream.Offset {
	if len(s.batches) == 0 {
		return s.floor
	}
	return s.batches[len(s.batches)-1].End()
}

// lastEpoch returns the lowest epoch that the next batch may have.
func (s *modelState) lastEpoch() stream.Epoch {
	if len(s.batches) == 0 {
		return 0
	}
	return s.batches[len(s.batches)-1].Epoch()
}

func (s *modelState) boundary(o stream.Offset) bool {
	return o == s.floor || slices.ContainsFunc(s.batches, func(b stream.Batch) bool { return b.End() == o })
}

func (s *modelState) apply(step modelStep) {
	switch step.what {
	case entryAppend:
		s.batches = append(slices.Clip(s.batches), step.batch)
	case entryTruncate:
		n := 0
		for n < len(s.batches) && s.batches[n].End() <= step.at {
			n++
		}
		s.batches, s.hw = s.batches[:n], min(s.hw, step.at)
	case entryRestart:
		s.batches, s.floor, s.hw = nil, step.at, step.at
	case entryAdopt:
		s.epoch = max(s.epoch, step.epoch)
	case entryHW:
		s.hw = max(s.hw, step.at)
	}
}

func (d *modelReplica) do(step modelStep) int {
	d.steps = append(d.steps, step)
	d.now.apply(step)
	if step.what == entryRestart {
		d.trim = step.at
	}
	return len(d.steps)
}

func (d *modelReplica) end() stream.Offset { return d.now.end() }

// start returns the first visible offset.
func (d *modelReplica) start() stream.Offset { return max(d.now.floor, d.trim) }

func (s *modelState) from(o stream.Offset) []stream.Batch {
	i := slices.IndexFunc(s.batches, func(b stream.Batch) bool { return b.End() > o })
	if i < 0 {
		return nil
	}
	return s.batches[i:]
}

func (d *modelReplica) before(ms int64) stream.Offset {
	for _, b := range d.now.batches {
		if b.Arrival() >= ms {
			return b.Base()
		}
	}
	return d.end()
}

// compare checks a running log against the model.
func (m *model) compare(l *Log) error {
	if len(l.Replicas()) != len(m.replicas) {
		return fmt.Errorf("%d replicas, want %d", len(l.Replicas()), len(m.replicas))
	}
	if d := l.Corruption(); len(d) > 0 {
		return fmt.Errorf("damage: %v", d)
	}
	for k, d := range m.replicas {
		r := l.Replica(k)
		if r == nil {
			return fmt.Errorf("replica %s is missing", k)
		}
		if r.Start() != d.start() || r.End() != d.end() {
			return fmt.Errorf("replica %s has [%d,%d), want [%d,%d)", k, r.Start(), r.End(), d.start(), d.end())
		}
		if hw, durable := r.HW(), r.DurableEnd(); hw > durable || hw > max(d.now.hw, r.Start()) {
			return fmt.Errorf("replica %s has high watermark %d, want at most %d (SetHW) and %d (durable end)", k, hw, d.now.hw, durable)
		}
		got, err := readAll(r)
		if err != nil {
			return err
		}
		if err := equal(got, d.now.from(d.start())); err != nil {
			return fmt.Errorf("replica %s: %w", k, err)
		}
		if err := d.checkEpochs(r); err != nil {
			return fmt.Errorf("replica %s: %w", k, err)
		}
	}
	return nil
}

// checkEpochs compares the epoch table with the visible batches.
func (d *modelReplica) checkEpochs(r *Replica) error {
	table := r.EpochTable()
	for _, b := range d.now.from(d.start()) {
		i := 0
		for i < len(table)-1 && table[i+1].First <= b.Base() {
			i++
		}
		if i >= len(table) || table[i].Epoch != b.Epoch() {
			return fmt.Errorf("epoch table %v, but the batch at %d has epoch %d", table, b.Base(), b.Epoch())
		}
		if e := r.EpochOf(b.End()); e != b.Epoch() {
			return fmt.Errorf("EpochOf(%d) is %d, want %d", b.End(), e, b.Epoch())
		}
	}
	if e := r.EpochOf(r.End()); e != 0 && e != d.now.lastEpoch() {
		return fmt.Errorf("EpochOf(%d) is %d, the last batch had %d", r.End(), e, d.now.lastEpoch())
	}
	return nil
}

func equal(got, want []stream.Batch) error {
	for i := range max(len(got), len(want)) {
		if i >= len(got) || i >= len(want) || !bytes.Equal(got[i], want[i]) {
			return fmt.Errorf("%d batches, want %d, and number %d differs", len(got), len(want), i)
		}
	}
	return nil
}

// adopt resets the model to a recovered log. It fails unless each replica
// reflects all acknowledged steps and a prefix of the other steps.
func (m *model) adopt(l *Log) error {
	for k, d := range m.replicas {
		r := l.Replica(k)
		if r == nil {
			return fmt.Errorf("replica %s is lost", k)
		}
		if err := d.adopt(r); err != nil {
			return fmt.Errorf("replica %s [%d,%d) of epoch %d: %w", k, r.Start(), r.End(), r.Epoch(), err)
		}
	}
	return m.compare(l)
}

func (d *modelReplica) adopt(r *Replica) error {
	got, err := readAll(r)
	if err != nil {
		return err
	}
	s, told := d.base, stream.Offset(0)
	for _, step := range d.steps[d.acked:] {
		if step.what == entryHW {
			told = max(told, step.at)
		}
	}
	why := errors.New("no prefix of the steps produces this state")
	for n := 0; n <= len(d.steps); n++ {
		if n > 0 {
			s.apply(d.steps[n-1])
		}
		if n < d.acked {
			continue
		}
		switch {
		case r.Epoch() != s.epoch:
			why = fmt.Errorf("want epoch %d (I6)", s.epoch)
		case r.End() != s.end() || r.Start() < s.floor:
			why = fmt.Errorf("with %d of %d steps acknowledged it should end at %d (I2)", d.acked, len(d.steps), s.end())
		case r.HW() > max(s.hw, told, r.Start()):
			why = fmt.Errorf("high watermark %d, want at most max(%d, %d) (I7)", r.HW(), s.hw, told)
		case equal(got, s.from(r.Start())) != nil:
			why = equal(got, s.from(r.Start()))
		default:
			s.hw = max(s.hw, told)
			if d.trim < r.Start() || !s.boundary(d.trim) {
				d.trim = r.Start() // the crash may have undone a cut or Restart
			}
			d.settle(s)
			r.TrimTo(d.trim)
			return nil
		}
	}
	return why
}

func (d *modelReplica) settle(s modelState) {
	s.batches = slices.Clip(s.batches)
	d.base, d.now, d.steps, d.acked = s, s, nil, 0
}

// TestModel compares the log with the model under random operations and crashes.
func TestModel(t *testing.T) { rapid.Check(t, modelRun(false)) }

func modelRun(mutant bool) func(t *rapid.T) {
	return func(t *rapid.T) {
		fs := memfs.New()
		cfg := small(fs)
		cfg.mutantNoSync = mutant
		cfg.MaxOpenFiles = 2
		cfg.TailCache = rapid.SampledFrom([]int64{1, 64 << 10, 1 << 20}).Draw(t, "cache")
		cfg.spillAt = rapid.SampledFrom([]int64{8 << 10, 64 << 10}).Draw(t, "spill at")
		cfg.shareBelow, cfg.sharedBudget = cfg.spillAt, rapid.SampledFrom([]int64{64 << 10, 64 << 20}).Draw(t, "shared")
		var isBusy atomic.Bool
		isBusy.Store(rapid.Bool().Draw(t, "busy"))
		cfg.HasSpareCPU = func() bool { return !isBusy.Load() }
		hasBlocks := rapid.IntRange(0, 3).Draw(t, "blocks") > 0
		m := &model{replicas: map[stream.ReplicaKey]*modelReplica{}}
		l, err := Open(cfg)
		must(t, err)
		sharing := rapid.IntRange(0, 3).Draw(t, "sharing") > 0
		defer func() {
			if l != nil {
				l.Close()
			}
		}()
		pick := func(t *rapid.T) (*Replica, *modelReplica) {
			if len(m.replicas) == 0 {
				t.Skip("no replica")
			}
			rs := l.Replicas()
			r := rs[rapid.IntRange(0, len(rs)-1).Draw(t, "replica")]
			return r, m.replicas[r.key]
		}
		var pending sync.WaitGroup
		next := 0
		// ask records a step in the model and returns the step's callback.
		ask := func(t *rapid.T, d *modelReplica, step modelStep) func(error) {
			m.mu.Lock()
			defer m.mu.Unlock()
			n := d.do(step)
			pending.Add(1)
			return func(err error) {
				defer pending.Done()
				m.mu.Lock()
				defer m.mu.Unlock()
				if err == nil && d.acked >= n {
					panic("callbacks ran out of order")
				}
				if err == nil {
					d.acked = n
				}
			}
		}
		settle := func() {
			pending.Wait()
			for _, d := range m.replicas {
				d.settle(d.now)
			}
		}
		push := func(t *rapid.T, r *Replica, d *modelReplica) {
			d.time += int64(rapid.IntRange(0, 3).Draw(t, "time"))
			epoch := r.Epoch()
			if last := d.now.lastEpoch(); last > epoch || epoch != d.now.epoch {
				return
			} else if rapid.IntRange(0, 9).Draw(t, "old") == 0 {
				epoch = last // a follower that catches up appends batches of old epochs
			}
			b := batch(r.key.Shard, epoch, d.end(), d.time, rapid.IntRange(1, 4).Draw(t, "records"), rapid.IntRange(0, 5000).Draw(t, "size"))
			must(t, r.Append(b, ask(t, d, modelStep{what: entryAppend, batch: b})))
		}
		truncation := func(t *rapid.T, r *Replica, d *modelReplica) (to stream.Offset) {
			visible := d.now.from(d.start())
			to = d.start()
			if n := rapid.IntRange(0, len(visible)).Draw(t, "n"); n > 0 {
				to = max(to, visible[n-1].End())
			}
			return to
		}
		// burst starts several operations without waiting for them.
		burst := func(t *rapid.T, r *Replica, d *modelReplica) {
			for range rapid.IntRange(1, 8).Draw(t, "n") {
				switch rapid.IntRange(0, 11).Draw(t, "what") {
				case 0, 1:
					to := truncation(t, r, d)
					must(t, r.TruncateAsync(to, ask(t, d, modelStep{what: entryTruncate, at: to})))
				case 2:
					at := d.end() + stream.Offset(rapid.IntRange(-5, 20).Draw(t, "at"))
					if int64(at) < 0 {
						at = 0
					}
					must(t, r.Restart(at, ask(t, d, modelStep{what: entryRestart, at: at})))
				case 3:
					e := d.now.epoch + stream.Epoch(rapid.IntRange(0, 1).Draw(t, "epochs"))
					must(t, r.Adopt(e, ask(t, d, modelStep{what: entryAdopt, epoch: e})))
				case 4, 5:
					if hw := r.DurableEnd(); hw <= d.end() {
						r.SetHW(hw)
						m.mu.Lock()
						d.do(modelStep{what: entryHW, at: hw})
						m.mu.Unlock()
					}
				default:
					push(t, r, d)
				}
			}
		}
		// reopen recovers the log from the file system left, and sometimes crashes again during
		// recovery.
		reopen := func(t *rapid.T, left *memfs.FS, acked func()) {
			fs.Kill()
			l.Close()
			pending.Wait()
			acked()
			again := rapid.IntRange(0, 40).Draw(t, "crash again")
			if again > 0 && again < 20 {
				var once sync.Once
				seed, n := rapid.Uint64().Draw(t, "seed"), 0
				var second *memfs.FS
				left.OnSync(func() {
					if n++; n == again {
						once.Do(func() { second = left.CrashClone(seed, true); left.Kill() })
					}
				})
				c := cfg
				c.FS = left
				if half, err := Open(c); err == nil {
					half.Close()
				}
				left.OnSync(nil)
				if second != nil {
					left = second
				}
			}
			fs = left
			cfg.FS = fs
			l, err = Open(cfg)
			must(t, err)
			must(t, m.adopt(l))
		}
		t.Repeat(map[string]func(*rapid.T){
			"create": func(t *rapid.T) {
				if len(m.replicas) > 5 {
					t.Skip("enough")
				}
				k := key(next)
				next++
				must(t, l.Create([]stream.ReplicaKey{k}))
				must(t, l.Adopt([]Adoption{{k, 1}}))
				m.replicas[k] = &modelReplica{base: modelState{epoch: 1}, now: modelState{epoch: 1}, time: 1000}
			},
			"append": func(t *rapid.T) {
				r, d := pick(t)
				for range rapid.IntRange(1, 20).Draw(t, "n") {
					push(t, r, d)
				}
				settle()
			},
			"burst": func(t *rapid.T) {
				r, d := pick(t)
				burst(t, r, d)
				settle()
				if r.DurableEnd() != d.end() || r.Epoch() != d.now.epoch {
					t.Fatalf("durable to %d in epoch %d, want %d in %d", r.DurableEnd(), r.Epoch(), d.end(), d.now.epoch)
				}
			},
			"adopt": func(t *rapid.T) {
				r, d := pick(t)
				epoch := d.now.epoch + stream.Epoch(rapid.IntRange(0, 2).Draw(t, "epochs"))
				must(t, l.Adopt([]Adoption{{r.key, epoch}}))
				if epoch > 0 && !errors.Is(l.Adopt([]Adoption{{r.key, epoch - 1}}), stream.Stale) {
					t.Fatal("an epoch went back (I6)")
				}
				d.now.epoch = epoch
				settle()
			},
			"trim": func(t *rapid.T) {
				r, d := pick(t)
				ms := int64(rapid.IntRange(1000, int(d.time)+1).Draw(t, "ms"))
				d.trim = max(d.start(), d.before(ms))
				if got := r.TrimBefore(ms, ^stream.Offset(0)); got != d.trim {
					t.Fatalf("TrimBefore = %d, want %d", got, d.trim)
				}
			},
			"find": func(t *rapid.T) {
				r, d := pick(t)
				ms := int64(rapid.IntRange(1000, int(d.time)+1).Draw(t, "ms"))
				if got, err := r.FindTime(ms); err != nil || got != max(d.start(), d.before(ms)) {
					t.Fatalf("FindTime = %d, %v, want %d", got, err, max(d.start(), d.before(ms)))
				}
			},
			"cut": func(t *rapid.T) {
				r, d := pick(t)
				to := truncation(t, r, d)
				must(t, r.Truncate(to))
				d.now.apply(modelStep{what: entryTruncate, at: to})
				settle()
				if d.end() != to {
					t.Fatal("the model can't cut there")
				}
			},
			"drop": func(t *rapid.T) {
				r, _ := pick(t)
				must(t, l.Drop([]stream.ReplicaKey{r.key}))
				delete(m.replicas, r.key)
			},
			"flush": func(t *rapid.T) { l.catchUp() },
			"share": func(t *rapid.T) {
				for _, r := range l.Replicas() {
					for range rapid.IntRange(0, 3).Draw(t, "n") {
						push(t, r, m.replicas[r.key])
					}
				}
				settle()
				if sharing {
					l.AllowSharedFiles()
				}
				must(t, l.share(l.Replicas()))
			},
			"move": func(t *rapid.T) {
				must(t, l.moveAll(rapid.Uint32Range(1, l.shared.current.Load()+1).Draw(t, "below"), nil))
			},
			"load": func(t *rapid.T) { isBusy.Store(rapid.Bool().Draw(t, "busy")) },
			"compress": func(t *rapid.T) {
				due, _ := l.findUntried()
				for _, w := range due {
					must(t, l.compressSegment(w, nil))
				}
			},
			"checkpoint": func(t *rapid.T) {
				must(t, checkpointNow(l))
			},
			"power loss": func(t *rapid.T) {
				if rapid.Bool().Draw(t, "busy") && len(m.replicas) > 0 {
					r, d := pick(t)
					burst(t, r, d)
				}
				m.mu.Lock()
				acked := map[*modelReplica]int{}
				for _, d := range m.replicas {
					acked[d] = d.acked
				}
				m.mu.Unlock()
				left := fs.CrashClone(rapid.Uint64().Draw(t, "seed"), rapid.Bool().Draw(t, "keep"))
				full := rapid.IntRange(0, 3).Draw(t, "full") == 0
				if full {
					left.SetCapacity(left.Used())
				}
				reopen(t, left, func() {
					for d, n := range acked {
						d.acked = n // ignore acknowledgements after the power loss
					}
				})
				if full {
					fs.SetCapacity(0)
					for l.DiskFull() {
						time.Sleep(time.Millisecond) // wait for the flusher's next space check
					}
				}
			},
			"kill": func(t *rapid.T) { reopen(t, fs.Clone(), func() {}) },
			"stop": func(t *rapid.T) {
				must(t, l.Close())
				if rapid.Bool().Draw(t, "final checkpoint") {
					if err := l.FinalCheckpoint(t.Context()); !errors.Is(err, errFull) {
						must(t, err)
					}
				}
				l, err = Open(cfg)
				must(t, err)
			},
			"": func(t *rapid.T) {
				must(t, m.compare(l))
				if hasBlocks {
					l.AllowBlocks()
				}
				for _, r := range l.Replicas() {
					r.SetCompression(true)
				}
			},
		})
	}
}
