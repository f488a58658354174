package recordlog

import (
	"testing"
	"testing/synctest"
	"time"

	"shardstream/test/harness/memfs"
)

// scrub verifies all segments once, at full speed.
func (l *Log) scrub(stop <-chan struct{}) { l.newScrubber(stop).run(true) }

const (
	scrubbedSegments = 20
	scrubbedRecord   = 40_000 // fills a segment
)

// scrubbedLog writes four replicas with five segments each. It returns the closed log, and a configuration with which one
// segment is due every minute.
func scrubbedLog(t *testing.T, fs *memfs.FS) (*Log, Config) {
	cfg := small(fs)
	cfg.Now, cfg.flushTick = time.Now, time.Minute
	l := open(t, cfg)
	for i := range 4 {
		r := create(t, l, key(i))
		for range scrubbedSegments / 4 {
			add(t, r, 1, scrubbedRecord)
			onlyOnDisk(t, r)
		}
	}
	must(t, checkpointNow(l), l.Close())
	cfg.ScrubInterval = scrubbedSegments * time.Minute
	return l, cfg
}

// scrubbedIn runs a log for some simulated time, and returns the number of segments that it has scrubbed.
func scrubbedIn(t *testing.T, cfg Config, d time.Duration) int64 {
	l := open(t, cfg)
	time.Sleep(d)
	synctest.Wait()
	must(t, l.Close())
	return l.Stats().ScrubbedBytes / scrubbedRecord
}

func TestScrubKeepsItsSchedule(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, cfg := scrubbedLog(t, memfs.New())
		expect := func(when string, got, want int64) {
			if got != want {
				t.Errorf("%s: scrubbed %d segments, want %d", when, got, want)
			}
		}
		expect("in a quarter of the interval", scrubbedIn(t, cfg, 330*time.Second), 5)
		expect("after a restart", scrubbedIn(t, cfg, time.Second), 0)
		time.Sleep(10 * cfg.ScrubInterval)
		expect("after a long downtime", scrubbedIn(t, cfg, 30*time.Second), scrubbedSegments)
		cfg.Now = func() time.Time { return time.Now().AddDate(-1, 0, 0) }
		expect("after the clock was set back", scrubbedIn(t, cfg, 90*time.Second), 1)
	})
}

// Each process runs for less than one segment's share of the interval. The corrupt segment is the last of the pass.
func TestScrubContinuesAfterARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := memfs.New()
		l, cfg := scrubbedLog(t, fs)
		must(t, fs.Flip(l.segmentPath(key(3), 0), 8*10_000))
		for began := time.Now(); len(l.Corruption()) == 0; {
			if time.Since(began) > cfg.ScrubInterval+time.Minute {
				t.Fatal("no scrub gets to the last segment")
			}
			l = open(t, cfg)
			time.Sleep(40 * time.Second)
			must(t, l.Close())
		}
	})
}

func TestScrubLeavesAGrowingReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := memfs.New()
		l, cfg := scrubbedLog(t, fs)
		must(t, fs.Flip(l.segmentPath(key(3), 0), 8*10_000))
		l = open(t, cfg)
		for range scrubbedSegments * 4 {
			add(t, l.Replica(key(0)), 1, scrubbedRecord)
			time.Sleep(15 * time.Second)
		}
		if len(l.Corruption()) == 0 {
			t.Error("the scrub has not reached the last replica")
		}
	})
}

// The scrub resumes inside replica 1, so the corrupt segments lie on both sides of its position.
func TestScrubRunsAtFullSpeedForRecovery(t *testing.T) {
	for name, trigger := range map[string]func(*testing.T, *Log){
		"on request":       func(t *testing.T, l *Log) { l.CompleteScan(t.Context()) },
		"after corruption": func(_ *testing.T, l *Log) { _, _ = readAll(l.Replica(key(0))) },
	} {
		synctest.Test(t, func(t *testing.T) {
			fs := memfs.New()
			l, cfg := scrubbedLog(t, fs)
			scrubbedIn(t, cfg, 450*time.Second)
			for i := range 4 {
				must(t, fs.Flip(l.segmentPath(key(i), 0), 8*10_000), fs.Flip(l.segmentPath(key(i), 3), 8*10_000))
			}
			l = open(t, cfg)
			began := time.Now()
			trigger(t, l)
			<-l.scan.complete
			scrubbed := l.Stats().ScrubbedBytes / scrubbedRecord
			if found := len(l.Corruption()); found != 8 || scrubbed != scrubbedSegments || time.Since(began) > time.Second {
				t.Errorf("%s: found %d ranges in %d segments after %v", name, found, scrubbed, time.Since(began))
			}
		})
	}
}
