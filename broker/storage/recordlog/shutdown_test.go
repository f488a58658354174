package recordlog

import (
	"bytes"
	"context"
	"errors"
	"path"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"shardstream/broker/storage/recordlog/vfs"
	"shardstream/stream"
	"shardstream/test/harness/memfs"
)

// journaled is a log that has several journal files and has had no checkpoint. Replica 0 has segments, and replica 1 has only
// a small unflushed tail.
type journaled struct {
	*Log
	disk    *memfs.FS
	batches [2][]stream.Batch
}

func newJournaled(t *testing.T) *journaled {
	j := &journaled{disk: memfs.New()}
	cfg := small(j.disk)
	cfg.JournalBudget = 64 << 20
	j.Log = open(t, cfg)
	for i, size := range []int{5000, 50} {
		r := create(t, j.Log, key(i))
		for range 20 {
			j.batches[i] = append(j.batches[i], add(t, r, 1000, size))
		}
	}
	must(t, j.spill(j.Replica(key(0))))
	return j
}

// reopen checks that a disk has all records.
func (j *journaled) reopen(t *testing.T, disk *memfs.FS) *Log {
	t.Helper()
	cfg := j.cfg
	cfg.FS = disk
	l := open(t, cfg)
	for i, batches := range j.batches {
		wantBatches(t, l.Replica(key(i)), batches)
	}
	must(t, l.Close())
	return l
}

// flipIn flips a bit of a batch in a file.
func (j *journaled) flipIn(t *testing.T, name string, b stream.Batch) (undo func()) {
	at := bytes.Index(content(t, j.disk, name), b)
	if at < 0 {
		t.Fatalf("%s lacks the batch", name)
	}
	flip := func() { must(t, j.disk.Flip(name, 8*int64(at+len(b)-1))) }
	flip()
	return flip
}

func TestFinalCheckpointLeavesNothingToReplay(t *testing.T) {
	j := newJournaled(t)
	j.Replica(key(0)).SetHW(7)
	must(t, j.FinalCheckpoint(t.Context()))
	l := j.reopen(t, j.disk.CrashClone(1, false))
	if s := l.Stats(); s.RecentBytes > 0 || s.Spills > 0 || s.JournalSize > j.cfg.JournalFileSize {
		t.Errorf("the start has replayed the journal: %+v", s)
	}
	_, before := j.Position()
	if _, after := l.Position(); after < before || l.Replica(key(0)).hw != 7 {
		t.Errorf("frame %d after %d, high watermark %d", after, before, l.Replica(key(0)).hw)
	}
}

func TestPowerLossDuringFinalCheckpoint(t *testing.T) {
	j := newJournaled(t)
	must(t, j.Close())
	var mu sync.Mutex
	var disks []*memfs.FS
	j.disk.OnSync(func() {
		mu.Lock()
		defer mu.Unlock()
		disks = append(disks, j.disk.Clone(), j.disk.CrashClone(1, false), j.disk.CrashClone(uint64(len(disks)), true))
	})
	must(t, j.FinalCheckpoint(t.Context()))
	for _, disk := range disks {
		must(t, j.reopen(t, disk).FinalCheckpoint(t.Context()))
		j.reopen(t, disk)
	}
}

func TestFileErrorDuringFinalCheckpoint(t *testing.T) {
	for _, cause := range []error{syscall.EIO, syscall.ENOSPC} {
		for failing := int64(1); ; failing++ {
			j := newJournaled(t)
			must(t, j.Close())
			var operations atomic.Int64
			j.disk.FailIf(func(string, string) error {
				if operations.Add(1) == failing {
					return cause
				}
				return nil
			})
			_ = j.FinalCheckpoint(t.Context())
			j.reopen(t, j.disk.CrashClone(uint64(failing), true))
			if operations.Load() < failing {
				break
			}
		}
	}
}

func TestFinalCheckpointEndsWithItsContext(t *testing.T) {
	j := newJournaled(t)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := j.FinalCheckpoint(ctx); !errors.Is(err, context.Canceled) {
		t.Errorf("FinalCheckpoint: %v", err)
	}
	j.reopen(t, j.disk)
}

func TestFinalCheckpointKeepsACorruptJournal_I27(t *testing.T) {
	j := newJournaled(t)
	must(t, j.Close())
	repair := j.flipIn(t, journalPath(1), j.batches[0][0])
	if open(t, j.cfg).FinalCheckpoint(t.Context()) == nil {
		t.Fatal("the checkpoint has made the loss permanent")
	}
	repair()
	j.reopen(t, j.disk)
}

func TestFinalCheckpointKeepsAJournalThatRepairsSegments(t *testing.T) {
	for name, harm := range map[string]func(j *journaled, segment string){
		"missing": func(j *journaled, segment string) { must(t, j.disk.Remove(segment)) },
		"short": func(j *journaled, segment string) {
			f, err := j.disk.Open(segment, vfs.Write)
			must(t, err)
			must(t, f.Truncate(pageSize), f.Close())
		},
		"silently corrupt": func(j *journaled, segment string) { j.flipIn(t, segment, j.batches[0][0]) },
		"corrupt": func(j *journaled, segment string) {
			j.flipIn(t, segment, j.batches[0][0])
			j.scrub(nil)
		},
	} {
		j := newJournaled(t)
		harm(j, j.segmentPath(key(0), 0))
		if j.FinalCheckpoint(t.Context()) == nil {
			t.Errorf("the checkpoint has accepted a %s segment", name)
		}
		j.reopen(t, j.disk)
	}
}

// Nothing reads the records, and the scrub is off.
func TestStartVerifiesTheRecordsOfTheFinalCheckpoint(t *testing.T) {
	j := newJournaled(t)
	must(t, j.FinalCheckpoint(t.Context()))
	j.flipIn(t, j.segmentPath(key(0), 0), j.batches[0][0])
	j.flipIn(t, sharedPath(j.cfg.Dir, 1), j.batches[1][19])
	l := open(t, j.cfg)
	waitFor(t, func() bool { return len(l.Corruption()) == 2 })
}

// slowVerifyFS delays the verification of the newest records until resume is closed.
type slowVerifyFS struct {
	vfs.FS
	resume <-chan struct{}
}

func (fs slowVerifyFS) Open(name string, mode vfs.Mode) (vfs.File, error) {
	if path.Base(name) == "VERIFY" {
		<-fs.resume
	}
	return fs.FS.Open(name, mode)
}

func TestFinalCheckpointKeepsTheRangesThatAreStillUnverified(t *testing.T) {
	j := newJournaled(t)
	must(t, j.FinalCheckpoint(t.Context()))
	j.flipIn(t, j.segmentPath(key(0), 0), j.batches[0][0])

	resume := make(chan struct{})
	cfg := j.cfg
	cfg.FS = slowVerifyFS{j.disk, resume}
	interrupted := open(t, cfg)
	go func() {
		<-interrupted.stop
		close(resume)
	}()
	for len(interrupted.journal.filesNow()) == 1 {
		add(t, interrupted.Replica(key(1)), 1000, 5000)
	}
	must(t, interrupted.FinalCheckpoint(t.Context()))

	l := open(t, j.cfg)
	waitFor(t, func() bool { return len(l.Corruption()) == 1 })
}
