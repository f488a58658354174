package iosched

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"shardstream/test/harness/form"
)

// A mix is a load on a volume. Its journal writes continuously, or at putRate. The flusher writes each put once more.
type mix struct {
	volume     *volume
	frameBytes int
	putRate    float64 // as a fraction of the volume's throughput; 0 means full speed
	flushBytes int
	callers    [classes]int // of CatchUp, Repair and Replay
	maxBytes   [classes]int // a caller's requests have random sizes up to this
	isReserved bool
	seed       uint64
}

// logUniform returns each order of magnitude equally often.
func logUniform(random *rand.Rand, least, most int) int {
	return int(float64(least) * math.Pow(float64(most)/float64(least), random.Float64()))
}

func randomMix(seed uint64) mix {
	random := rand.New(rand.NewPCG(seed, 0))
	m := mix{
		volume:     &volume{bytesPerSecond: logUniform(random, 8<<20, 125<<20), latency: time.Millisecond},
		frameBytes: logUniform(random, 4<<10, 4<<20), flushBytes: logUniform(random, 64<<10, 4<<20), seed: seed,
	}
	for _, class := range []Class{CatchUp, Repair, Replay} {
		m.callers[class] = []int{0, 1, 1, 4, 32}[random.IntN(5)]
		m.maxBytes[class] = logUniform(random, 256<<10, 10<<20)
	}
	return m
}

type outcome struct {
	puts        float64          // as a fraction of the volume's throughput
	shares      [classes]float64 // likewise
	yielded     time.Duration
	isSaturated bool
}

func (m mix) run() (o outcome) {
	const warmUp, length, tailCache = 5 * time.Second, 15 * time.Second, 16 << 20
	var unflushed, puts, yielded atomic.Int64
	var transferred [classes]atomic.Int64
	s := New(func() bool { return unflushed.Load() > tailCache*3/4 })
	ctx, stop := context.WithCancel(context.Background())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	repeat := func(step func()) {
		running.Go(func() {
			for ctx.Err() == nil {
				step()
			}
		})
	}
	repeat(func() {
		if unflushed.Load() > tailCache {
			time.Sleep(time.Millisecond)
			return
		}
		if m.isReserved {
			s.ReserveRepairShare()
		}
		due := time.Now()
		s.AwaitJournalTurn()
		yielded.Add(int64(time.Since(due)))
		began := time.Now()
		s.mu.Lock()
		bytes := m.frameBytes + s.classes[CatchUp].inFlight // which its callers transfer
		s.mu.Unlock()
		s.BeginJournalWrite(bytes, 1)
		m.volume.transfer(m.frameBytes)
		s.EndJournalWrite(bytes, time.Since(began))
		puts.Add(int64(m.frameBytes))
		unflushed.Add(int64(m.frameBytes))
		if m.putRate > 0 {
			interval := float64(m.frameBytes) / m.putRate / float64(m.volume.bytesPerSecond)
			time.Sleep(time.Until(due.Add(time.Duration(interval * float64(time.Second)))))
		}
	})
	buffer := make([]byte, 10<<20)
	fileOf := func(class Class) file {
		return s.FileOf(ctx, 0, volumeFile{volume: m.volume, read: &transferred[class]}, class).(file)
	}
	repeat(func() {
		if unflushed.Load() < int64(m.flushBytes) {
			time.Sleep(time.Millisecond)
			return
		}
		_, _ = fileOf(Flush).ReadAt(buffer[:m.flushBytes], 0)
		unflushed.Add(-int64(m.flushBytes))
	})
	for class, callers := range m.callers {
		for caller := range callers {
			random := rand.New(rand.NewPCG(m.seed, uint64(class<<8+caller)))
			repeat(func() {
				if Class(class) == CatchUp { // a follower does not wait for its writes
					bytes := min(logUniform(random, pageSize, m.maxBytes[class]), s.Slice(CatchUp))
					done := s.Admit(CatchUp, bytes)
					running.Go(func() {
						defer done()
						m.volume.transfer(bytes)
						transferred[CatchUp].Add(int64(bytes))
					})
					return
				}
				_, _ = fileOf(Class(class)).ReadAt(buffer[:logUniform(random, pageSize, m.maxBytes[class])], 0)
			})
		}
	}
	time.Sleep(warmUp)
	puts.Store(0)
	for class := range transferred {
		transferred[class].Store(0)
	}
	time.Sleep(length)
	capacity := length.Seconds() * float64(m.volume.bytesPerSecond)
	for class := range transferred {
		o.shares[class] = float64(transferred[class].Load()) / capacity
	}
	o.puts, o.yielded = float64(puts.Load())/capacity, time.Duration(yielded.Load())
	s.mu.Lock()
	defer s.mu.Unlock()
	o.isSaturated = s.load.isSaturated()
	return o
}

func TestEveryClassGetsItsShareForAnyMixOfSizes(t *testing.T) {
	const tolerance = 0.7 // for the start and the end of the run, and for the cost of small requests
	seeds := 100
	if !form.Long() {
		seeds = 25
	}
	for seed := range uint64(seeds) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := randomMix(seed)
				o := m.run()
				t.Logf("%d MiB/s, frames of %d bytes, callers %v: puts get %.2f, and the classes %.2f",
					m.volume.bytesPerSecond>>20, m.frameBytes, m.callers, o.puts, o.shares)
				competing := 0.0
				for class, callers := range m.callers {
					competing += weights[class] * float64(min(callers, 1))
				}
				for class, callers := range m.callers {
					due := weights[class] * min(maxWeight/competing, 1) * o.puts
					if callers > 0 && o.shares[class] < tolerance*due {
						t.Errorf("class %d gets less than %.2f", class, due)
					}
				}
				// Small frames are limited by the latency of each write, and not by a share.
				if m.frameBytes >= 1<<20 && (o.puts < 0.12 || o.shares[Flush] < 0.6*o.puts) {
					t.Error("puts or their flushes get too little")
				}
			})
		})
	}
}

func largePuts() mix {
	return mix{volume: &volume{bytesPerSecond: 16 << 20, latency: time.Millisecond}, frameBytes: 1500_000, flushBytes: 1 << 20}
}

func TestJournalNeverYieldsBelowSaturation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := largePuts()
		m.putRate, m.isReserved = 0.2, true
		m.callers[Replay], m.maxBytes[Replay] = 32, 1<<20
		if o := m.run(); o.yielded > 0 || o.puts < 0.19 {
			t.Errorf("%+v", o)
		}
	})
}

func TestPutsFillTheVolumeUnlessAShareIsReserved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if o := largePuts().run(); o.yielded > 0 || o.puts < 0.47 || !o.isSaturated {
			t.Errorf("alone: %+v", o)
		}
		m := largePuts()
		m.isReserved = true
		if o := m.run(); o.puts < 0.24 || o.puts > 0.35 {
			t.Errorf("beside a reservation: %+v", o)
		}
	})
}

func TestSmallWritesDoNotSaturateADistantVolume(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := mix{volume: &volume{bytesPerSecond: 125 << 20, latency: 15 * time.Millisecond}, frameBytes: pageSize, flushBytes: 1 << 20}
		if o := m.run(); o.isSaturated {
			t.Errorf("%+v", o)
		}
	})
}

func TestRoundTripsOfNewJournalFilesDoNotSaturateAVolume(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const latency, period = 2 * time.Millisecond, 16 * time.Millisecond
		s := New(never)
		write := func(bytes, roundTrips int) {
			took := time.Duration(roundTrips)*latency + time.Duration(bytes)*time.Second/(16<<20)
			s.BeginJournalWrite(bytes, roundTrips)
			time.Sleep(took) // of the bubble's clock
			s.EndJournalWrite(bytes, took)
			time.Sleep(period - took)
		}
		write(pageSize, 1)
		for range 500 {
			write(52<<10, 3)
		}
		if s.IsSaturated() {
			t.Error("puts that need 40 % of the throughput saturate the volume")
		}
	})
}

// cachedFile has its first bytes in the page cache.
type cachedFile struct {
	volumeFile
	cached int
}

func (f cachedFile) Cached(pos int64, size int) int { return min(max(f.cached-int(pos), 0), size) }

func TestOnlyColdBytesWaitAndOnlyUntilTheDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const cached, timeout = 1 << 20, hungAfter / 4
		s := New(never)
		done := s.Admit(Replay, maxWindow)
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		defer cancel()
		f := s.FileOf(ctx, 0, cachedFile{volumeFile{volume: &volume{bytesPerSecond: math.MaxInt}, read: new(atomic.Int64)}, cached}, Replay)
		if n, err := f.ReadAt(make([]byte, cached), 0); n != cached || err != nil || s.Waited() > 0 {
			t.Errorf("a cached read returned %d bytes and the error %v after %s", n, err, s.Waited())
		}
		if n, err := f.ReadAt(make([]byte, 2*cached), 0); n != cached || !errors.Is(err, ErrCanceled) || s.Waited() != timeout {
			t.Errorf("a partly cached read returned %d bytes and the error %v after %s", n, err, s.Waited())
		}
		done()
		if s.inFlightLocked() != 0 {
			t.Error("the canceled request has started")
		}
	})
}

func TestLargestReadsFinishOneAfterAnother(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New(never)
		s.BeginJournalWrite(pageSize, 1)
		s.EndJournalWrite(pageSize, time.Millisecond)
		ctx, cancel := context.WithTimeout(t.Context(), 9*time.Second)
		defer cancel()
		f := s.FileOf(ctx, 0, volumeFile{volume: &volume{bytesPerSecond: 8 << 20}, read: new(atomic.Int64)}, Replay)
		buffer := make([]byte, 10<<20)
		var finished atomic.Int64
		var readers sync.WaitGroup
		for range 50 {
			time.Sleep(time.Microsecond) // of the bubble's clock
			readers.Go(func() {
				if _, err := f.ReadAt(buffer, 0); err == nil {
					finished.Add(1)
				}
			})
		}
		readers.Wait()
		if finished.Load() < 3 {
			t.Errorf("%d reads have finished, although the volume had time for 7", finished.Load())
		}
	})
}

func TestSmallWritesBetweenLargePutsDoNotOpenTheWindow(t *testing.T) {
	const largePut = 1500_000
	w := window{size: smallWindow}
	w.endWrite(90*time.Millisecond, largePut, largePut)
	for range 20 {
		w.beginWrite(w.size)
		w.endWrite(60*time.Millisecond, pageSize, pageSize)
	}
	if w.size > smallWindow {
		t.Errorf("the window has grown to %d bytes", w.size)
	}
}

func TestFollowerOfASaturatedLeaderGivesCatchUpItsShare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const live = 1 << 20
		s := New(never)
		defer s.Admit(CatchUp, pageSize)()
		s.AssumeSaturated()
		s.BeginJournalWrite(live, 1)
		s.EndJournalWrite(live, time.Millisecond)
		if slice := s.Slice(CatchUp); slice < live || s.IsSaturated() {
			t.Errorf("a slice has %d bytes, and the follower's own puts saturate it: %v", slice, s.IsSaturated())
		}
		time.Sleep(reserveFor)
		if slice := s.Slice(CatchUp); slice >= live {
			t.Errorf("later, a slice still has %d bytes", slice)
		}
	})
}
