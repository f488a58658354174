package iosched

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// A readLoad has consumers of several streams beside a journal that writes frames with a pause between them.
type readLoad struct {
	volume     *volume
	callers    []int // by owner
	frameBytes int
	pause      time.Duration

	scheduler *Scheduler
	read      []atomic.Int64 // by owner
	put       atomic.Int64
	slowest   atomic.Int64 // journal write, in nanoseconds
}

// start returns a function that stops the load.
func (l *readLoad) start() (stop func()) {
	l.scheduler, l.read = New(never), make([]atomic.Int64, len(l.callers))
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	for range medianSamples {
		l.write(pageSize)
	}
	running.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(l.pause) {
			l.write(l.frameBytes)
		}
	})
	buffer := make([]byte, 1<<20)
	for owner, callers := range l.callers {
		file := l.scheduler.FileOf(ctx, uint64(owner), volumeFile{volume: l.volume, read: &l.read[owner]}, Replay)
		for range callers {
			running.Go(func() {
				for ctx.Err() == nil {
					_, _ = file.ReadAt(buffer, 0)
					time.Sleep(time.Millisecond) // until the next call
				}
			})
		}
	}
	return func() {
		cancel()
		running.Wait()
	}
}

func (l *readLoad) write(bytes int) {
	l.scheduler.AwaitJournalTurn()
	began := time.Now()
	l.scheduler.BeginJournalWrite(bytes, 1)
	l.volume.transfer(bytes)
	l.scheduler.EndJournalWrite(bytes, time.Since(began))
	l.put.Add(int64(bytes))
	l.slowest.Store(max(l.slowest.Load(), int64(time.Since(began))))
}

// measure returns the shares of the volume's throughput in the next seconds, on the bubble's clock.
func (l *readLoad) measure(length time.Duration) (puts float64, owners []float64) {
	l.put.Store(0)
	l.slowest.Store(0)
	for owner := range l.read {
		l.read[owner].Store(0)
	}
	time.Sleep(length)
	capacity := length.Seconds() * float64(l.volume.bytesPerSecond)
	for owner := range l.read {
		owners = append(owners, float64(l.read[owner].Load())/capacity)
	}
	return float64(l.put.Load()) / capacity, owners
}

func TestOwnersShareBytesHoweverManyCallersTheyHave(t *testing.T) {
	for name, c := range map[string]struct {
		megabytes, frameBytes int
		pause                 time.Duration
		leastPuts             float64
	}{
		"beside an import":  {16, 1500_000, 0, 0.35},
		"beside small puts": {125, pageSize, 10 * time.Millisecond, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				v := &volume{bytesPerSecond: c.megabytes << 20, latency: time.Millisecond}
				l := &readLoad{volume: v, callers: []int{16, 1}, frameBytes: c.frameBytes, pause: c.pause}
				defer l.start()()
				l.measure(3 * time.Second)
				puts, owners := l.measure(10 * time.Second)
				t.Logf("puts get %.2f of the volume, and owners with 16 callers and with one %.2f", puts, owners)
				isEven := min(owners[0], owners[1]) > 0.6*max(owners[0], owners[1])
				if !isEven || puts < c.leastPuts {
					t.Fail()
				}
			})
		})
	}
}

func TestRarePutsFollowTheLatencyOfTheVolume(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := &volume{bytesPerSecond: 125 << 20, latency: time.Millisecond}
		l := &readLoad{volume: v, callers: []int{4}, frameBytes: pageSize, pause: 2 * time.Second}
		defer l.start()()
		for _, phase := range []struct {
			latency time.Duration
			puts    int // until the window has followed
		}{{6 * time.Millisecond, 12}, {time.Millisecond, restartAfter}} {
			latency := phase.latency
			v.setLatency(latency)
			l.measure(time.Duration(phase.puts) * l.pause)
			_, owners := l.measure(10 * time.Second)
			if slowest := time.Duration(l.slowest.Load()); owners[0] < 0.6 || slowest > latency+2*minDelay {
				t.Errorf("at a latency of %s, reads get %.2f of the volume, and a put takes up to %s", latency, owners[0], slowest)
			}
		}
	})
}
