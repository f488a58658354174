package iosched

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"shardstream/broker/storage/recordlog/vfs"
)

// volume serves requests in their order of arrival, on the simulated clock.
type volume struct {
	bytesPerSecond int

	mu      sync.Mutex
	latency time.Duration
	freeAt  time.Time
}

func (v *volume) setLatency(latency time.Duration) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.latency = latency
}

func (v *volume) transfer(bytes int) {
	v.mu.Lock()
	queued := max(time.Until(v.freeAt), 0) + time.Duration(bytes)*time.Second/time.Duration(v.bytesPerSecond)
	v.freeAt = time.Now().Add(queued)
	took := queued + v.latency
	v.mu.Unlock()
	time.Sleep(took)
}

type volumeFile struct {
	vfs.File
	volume *volume
	read   *atomic.Int64
}

func (f volumeFile) ReadAt(b []byte, _ int64) (int, error) {
	f.volume.transfer(len(b))
	f.read.Add(int64(len(b)))
	return len(b), nil
}

func never() bool { return false }

// runLoad writes the journal continuously beside callers of each class. It returns the journal's p99 latency, and each
// class's share of the volume's throughput.
func runLoad(v *volume, callers [classes]int) (p99 time.Duration, shares [classes]float64) {
	const warmUp, length = 15 * time.Second, 5 * time.Second
	s := New(never)
	ctx, stop := context.WithCancel(context.Background())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	var read [classes]atomic.Int64
	buffer := make([]byte, 1<<20)
	for class, n := range callers {
		file := s.File(volumeFile{volume: v, read: &read[class]}, Class(class))
		for range n {
			running.Go(func() {
				for ctx.Err() == nil {
					_, _ = file.ReadAt(buffer, 0)
				}
			})
		}
	}
	writeFor := func(length time.Duration) (times []time.Duration) {
		for began := time.Now(); time.Since(began) < length; {
			s.BeginJournalWrite(pageSize, 1)
			at := time.Now()
			v.transfer(pageSize)
			times = append(times, time.Since(at))
			s.EndJournalWrite(pageSize, time.Since(at))
		}
		return times
	}
	writeFor(warmUp)
	for class := range read {
		read[class].Store(0)
	}
	times := writeFor(length)
	for class := range read {
		shares[class] = float64(read[class].Load()) / length.Seconds() / float64(v.bytesPerSecond)
	}
	slices.Sort(times)
	return times[len(times)*99/100], shares
}

func TestReplayFillsTheVolumeWithoutDelayingTheJournal(t *testing.T) {
	for name, c := range map[string]struct {
		readers, megabytes int
		latency, maxP99    time.Duration
	}{
		"cloud volume":      {32, 125, time.Millisecond, 10 * time.Millisecond},
		"one reader":        {1, 125, time.Millisecond, 10 * time.Millisecond},
		"very many readers": {320, 125, time.Millisecond, 10 * time.Millisecond},
		"fast volume":       {32, 1000, time.Millisecond, 10 * time.Millisecond},
		"distant volume":    {32, 125, 15 * time.Millisecond, 60 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p99, shares := runLoad(&volume{bytesPerSecond: c.megabytes << 20, latency: c.latency}, [classes]int{Replay: c.readers})
				if p99 > c.maxP99 || shares[Replay] < 0.7 {
					t.Errorf("the journal's p99 is %s, and the replay uses %.2f of the volume", p99, shares[Replay])
				}
			})
		})
	}
}

func TestRepairComesBeforeReplayAndNothingStarves(t *testing.T) {
	for _, callers := range [][classes]int{{Repair: 1, Replay: 32}, {Flush: 16, Repair: 8, Replay: 1}} {
		synctest.Test(t, func(t *testing.T) {
			_, shares := runLoad(&volume{bytesPerSecond: 125 << 20, latency: time.Millisecond}, callers)
			if shares[Repair] < 1.5*shares[Replay] || shares[Replay] < 0.1 {
				t.Errorf("the callers %v get the shares %.2f", callers, shares)
			}
		})
	}
}

func TestWhoWaitsForAFullWindow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		isUrgent := false
		s := New(func() bool { return isUrgent })
		wantWait := func(situation string, class Class, want time.Duration) {
			t.Helper()
			before := s.Waited()
			s.Admit(class, maxWindow) // never ends
			if got := s.Waited() - before; got != want {
				t.Errorf("%s: waited for %s, want %s", situation, got, want)
			}
		}
		wantWait("an idle disk", Flush, 0)
		wantWait("the first of its class", Replay, 0)
		wantWait("behind a hung request", Flush, hungAfter)
		isUrgent = true
		wantWait("an urgent flush", Flush, 0)
	})
}

func TestIdleJournalLeavesTheWholeDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New(never)
		s.BeginJournalWrite(pageSize, 1)
		s.EndJournalWrite(pageSize, time.Millisecond)
		s.Admit(Replay, minWindow)
		for range 10 {
			s.BeginJournalWrite(pageSize, 1)
			s.EndJournalWrite(pageSize, time.Second)
		}
		busy := s.Window()
		time.Sleep(2 * idleAfter)
		if busy != minWindow || s.Window() != maxWindow {
			t.Errorf("the window is %d beside slow writes, and %d without writes", busy, s.Window())
		}
	})
}

func TestLargePutsDoNotShrinkTheWindow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New(never)
		s.BeginJournalWrite(pageSize, 1)
		s.EndJournalWrite(pageSize, time.Millisecond)
		s.Admit(Replay, initialWindow/2)
		s.BeginJournalWrite(pageSize, 1)
		s.EndJournalWrite(1500_000, 15*time.Millisecond) // both at 125 MB/s
		if s.Window() <= initialWindow {
			t.Errorf("the window is %d", s.Window())
		}
	})
}

func TestOwnersTakeTurnsByBytes(t *testing.T) {
	costs := []int{4 * minCost, minCost, 2 * minCost} // by owner
	var q queue
	for _, owner := range append(make([]uint64, 100), 1, 2) {
		q.add(&request{owner: owner, cost: costs[owner]})
	}
	var bytes [3]int
	for range 300 {
		r := q.take()
		bytes[r.owner] += r.cost
		q.add(r)
	}
	if slices.Max(bytes[:])-slices.Min(bytes[:]) > slices.Max(costs) {
		t.Errorf("owners with 100, 1 and 1 callers get %v bytes", bytes)
	}
}

func TestCatchUpAloneLearnsThatItsDiskIsSlow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const syncTime = 100 * time.Millisecond
		s := New(func() bool { return false })
		for range 50 {
			bytes := s.Slice(CatchUp)
			done := s.Admit(CatchUp, bytes)
			s.BeginJournalWrite(pageSize, 1)
			time.Sleep(syncTime) // of the bubble's clock
			s.EndJournalWrite(bytes, syncTime)
			done()
		}
		if s.Window() < 2*initialWindow {
			t.Errorf("the window has %d bytes, although its size does not delay the journal", s.Window())
		}
	})
}

func TestOneStallDoesNotOpenTheWindow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New(never)
		write := func(milliseconds time.Duration) {
			s.BeginJournalWrite(pageSize, 1)
			s.EndJournalWrite(pageSize, milliseconds*time.Millisecond)
		}
		for _, milliseconds := range []time.Duration{3, 3, 3, 40} {
			write(milliseconds)
		}
		s.Admit(Replay, initialWindow)
		write(10)
		if s.Window() >= initialWindow {
			t.Errorf("the window has %d bytes, although it triples the journal's usual latency", s.Window())
		}
	})
}

// Large calls are rare, so a window that needed several writes to shrink would delay puts for seconds.
func TestOneLongDelayClosesTheWindow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New(never)
		s.BeginJournalWrite(pageSize, 1)
		s.EndJournalWrite(pageSize, 2*time.Millisecond)
		s.Admit(Replay, initialWindow)
		s.BeginJournalWrite(pageSize, 1)
		s.EndJournalWrite(pageSize, 160*time.Millisecond)
		if s.Window() != minWindow {
			t.Errorf("the window has %d bytes after it made a write 80 times as slow", s.Window())
		}
	})
}

func TestDelayOfLargeWritesCountsInFull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const large = 1500 << 10
		s := New(never)
		s.BeginJournalWrite(large, 1)
		s.EndJournalWrite(large, 90*time.Millisecond)
		s.Admit(Replay, initialWindow)
		s.BeginJournalWrite(large, 1)
		s.EndJournalWrite(large, 90*time.Millisecond+2*maxDelay)
		if s.Window() >= initialWindow {
			t.Errorf("the window has %d bytes, although it adds twice the allowed delay", s.Window())
		}
	})
}

func TestCatchUpBesidePutsDoesNotBecomeTheBaseline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New(never)
		s.BeginJournalWrite(pageSize, 1)
		s.EndJournalWrite(pageSize, 3*time.Millisecond)
		s.Admit(CatchUp, 2*minWindow)
		for range 20 {
			s.BeginJournalWrite(pageSize, 1)
			s.EndJournalWrite(pageSize, 25*time.Millisecond)
		}
		if s.Window() != minWindow {
			t.Errorf("the window has %d bytes, although the catch-up delays the journal", s.Window())
		}
	})
}

func TestCatchUpBesideFlushesDoesNotBecomeTheBaseline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New(never)
		for range 20 {
			flushed, appended := s.Admit(Flush, minWindow), s.Admit(CatchUp, minWindow)
			s.BeginJournalWrite(minWindow, 1)
			s.EndJournalWrite(minWindow, 15*time.Millisecond)
			flushed()
			appended()
		}
		if s.Window() != minWindow {
			t.Errorf("the window has %d bytes, although the flushes delay the journal", s.Window())
		}
	})
}

func TestRoundTripsOfNewJournalFilesDoNotRaiseTheBaseline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New(never)
		s.BeginJournalWrite(pageSize, 3)
		s.EndJournalWrite(pageSize, 6*time.Millisecond)
		s.Admit(Replay, initialWindow)
		s.BeginJournalWrite(pageSize, 1)
		s.EndJournalWrite(pageSize, 8*time.Millisecond)
		if s.Window() >= initialWindow {
			t.Errorf("the window has %d bytes, although it makes a round trip four times as slow", s.Window())
		}
	})
}

func TestOnlyAWindowInUseStaysLarge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New(never)
		// Half of the journal's writes meet a read.
		run := func(readBytes func() int) {
			for range 100 {
				done := s.Admit(Replay, readBytes())
				s.BeginJournalWrite(pageSize, 1)
				s.EndJournalWrite(pageSize, time.Millisecond)
				done()
				s.BeginJournalWrite(pageSize, 1)
				s.EndJournalWrite(pageSize, time.Millisecond)
				time.Sleep(unusedAfter / 10) // of the bubble's clock
			}
		}
		run(func() int { return s.Slice(Replay) })
		if s.Window() != maxWindow {
			t.Errorf("a fast reader has a window of %d bytes", s.Window())
		}
		run(func() int { return pageSize })
		if s.Window() != smallWindow {
			t.Errorf("the next replay would start with a window of %d bytes", s.Window())
		}
	})
}

func TestRoundTripsDoNotExcuseTheTransferTimeOfCatchUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const latency, liveBytes = 3 * time.Millisecond, 256 << 10
		s := New(never)
		write := func(bytes, roundTrips int) time.Duration {
			took := time.Duration(roundTrips)*latency + time.Duration(bytes)*time.Second/(16<<20)
			s.BeginJournalWrite(bytes, roundTrips)
			s.EndJournalWrite(bytes, took)
			return took
		}
		var alone, catchUp time.Duration
		for range 10 {
			write(pageSize, 1)
			write(liveBytes, 1)
			alone = write(liveBytes, 1)
		}
		for range 100 {
			bytes := s.Window()
			done := s.Admit(CatchUp, bytes)
			catchUp = write(bytes, 3)
			done()
		}
		if catchUp > 2*alone {
			t.Errorf("a put takes %s alone, and waits for writes of catch-up that take %s", alone, catchUp)
		}
	})
}
