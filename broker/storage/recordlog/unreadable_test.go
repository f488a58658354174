package recordlog

import (
	"bytes"
	"errors"
	"maps"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"shardstream/broker/storage/recordlog/vfs"
	"shardstream/stream"
	"shardstream/test/harness/memfs"
)

// givingUp is like small, but what is unreadable counts as destroyed at once.
func givingUp(fs vfs.FS) Config {
	cfg := small(fs)
	cfg.acceptLoss = true
	return cfg
}

// failOn makes an operation fail for all files whose path contains part.
func failOn(fs vfs.FS, failing, part string) (end func()) {
	fs.(*memfs.FS).FailIf(func(op, name string) error {
		if op == failing && strings.Contains(name, part) {
			return unix.EIO
		}
		return nil
	})
	return func() { fs.(*memfs.FS).FailIf(nil) }
}

// inSegments returns a replica whose batches are only in segments that the manifest lists.
func inSegments(t *testing.T, cfg Config) (*Replica, []stream.Batch) {
	t.Helper()
	r := spilledReplica(t, open(t, cfg), 40)
	want, err := readAll(r)
	must(t, err, checkpointNow(r.log))
	r.log.cache.closeAll()
	return r, want
}

// inJournal returns the batches of key(1) in a closed log. Only journal file 1 has them.
func inJournal(t *testing.T, cfg Config) (want []stream.Batch) {
	t.Helper()
	cfg.idleFrame = time.Hour
	r := create(t, open(t, cfg), key(1))
	for range 6 {
		want = append(want, add(t, r, 1, 100))
	}
	must(t, r.log.Close())
	return want
}

func wantRefusal(t *testing.T, cfg Config) {
	t.Helper()
	before := cfg.FS.(*memfs.FS).Files()
	l, err := Open(cfg)
	if err == nil {
		l.Close()
	}
	if !errors.Is(err, stream.Unavailable) || !strings.Contains(err.Error(), "log give-up /data") {
		t.Fatalf("Open: %v", err)
	}
	if after := cfg.FS.(*memfs.FS).Files(); !maps.Equal(before, after) {
		t.Errorf("the files were %v, and are %v", before, after)
	}
}

func TestFailedReadsOfASegment_I27(t *testing.T) {
	for _, op := range []string{"read", "open"} {
		synctest.Test(t, func(t *testing.T) {
			cfg := small(memfs.New())
			r, want := inSegments(t, cfg)
			end := failOn(cfg.FS, op, ".seg")
			_, readErr := readAll(r)
			_, findErr := r.FindTime(1020)
			if !errors.Is(readErr, stream.Unavailable) || !errors.Is(findErr, stream.Unavailable) || r.TrimBefore(1020, r.End()) > 0 || r.Corrupt() {
				t.Fatalf("%s: %v; %v; start %d; damage %v", op, readErr, findErr, r.Start(), r.log.Corruption())
			}
			end()
			wantBatches(t, r, want)
			time.Sleep(time.Second)
			if n := r.log.counters.corruption.Load(); n > 0 {
				t.Errorf("%s: a short error has caused damage", op)
			}

			// An error that lasts is damage, also in the manifest, but only until it ends.
			end = failOn(cfg.FS, op, ".seg")
			r.log.scrub(nil)
			waitFor(t, r.Corrupt)
			must(t, checkpointNow(r.log), r.log.Close())
			end()
			if v, err := Verify(cfg.Dir, cfg.FS, nil); err != nil || !v.OK() {
				t.Errorf("%s: Verify: %+v, %v", op, v, err)
			}
			r = open(t, cfg).Replica(r.key)
			waitFor(t, r.Intact)
			wantBatches(t, r, want)
		})
	}
}

func TestSegmentThatIsPutBack_I27(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := memfs.New()
		r, want := inSegments(t, small(fs))
		name := r.log.segmentPath(r.key, 0)
		must(t, fs.Rename(name, "/away"))
		if lost, err := countLost(r, want); lost != len(want) || err != nil {
			t.Fatal(lost, err)
		}
		must(t, checkpointNow(r.log), fs.Flip("/away", 8*(pageSize+1000)), fs.Rename("/away", name))
		time.Sleep(time.Second)
		if lost, err := countLost(r, want); lost != 1 || err != nil || r.Intact() {
			t.Fatalf("%d batches are lost, want the one with a flipped bit: %v", lost, err)
		}
	})
}

func TestOlderCopyOfASegmentStaysCorrupt_I27(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := memfs.New()
		r, want := inSegments(t, small(fs))
		name := r.log.segmentPath(r.key, 0)
		older := content(t, fs, name)
		must(t, r.log.Adopt([]Adoption{{r.key, 2}}), r.Truncate(39))
		want[39] = add(t, r, 2000, 500)
		onlyOnDisk(t, r)
		must(t, fs.Rename(name, "/away"))
		r.log.scrub(nil)
		must(t, replaceFile(fs, r.log.replicaDir(r.key), segmentName(0, 0), older))
		time.Sleep(time.Second)
		if lost, err := countLost(r, want); lost != 1 || err != nil {
			t.Fatal(lost, err)
		}
	})
}

// A restart forgets damage that no manifest has, and must not end the verdict with that.
func TestIntactVerifiesFirst_I27(t *testing.T) {
	fs := memfs.New()
	r, _ := inSegments(t, small(fs))
	must(t, fs.Flip(r.log.segmentPath(r.key, 0), 8*(pageSize+1000)))
	waitFor(t, func() bool {
		if r.Intact() {
			t.Fatal("the replica counts as sound")
		}
		return r.Corrupt()
	})
}

func TestUnreadablePiecesStay_I27(t *testing.T) {
	for _, acceptLoss := range []bool{false, true} {
		h := newThin(t, 2)
		h.rounds(t, 2)
		r := h.Replica(key(1))
		end := failOn(h.fs, "read", sharedPath("/data", 1))
		if err := moveNow(h.Log); !errors.Is(err, errHeld) {
			t.Fatal(err)
		}
		for range 60 { // twice the journal's budget, so checkpoints must continue
			h.want[r.key] = append(h.want[r.key], add(t, r, r.LastArrival(), 20_000))
		}
		waitFor(t, r.Corrupt)
		if acceptLoss {
			waitFor(t, func() bool {
				must(t, h.AcceptLoss(h.Corruption()))
				return moveNow(h.Log) == nil
			})
			wantBatches(t, r, h.want[r.key][2:])
			continue
		}
		end()
		waitFor(t, r.Intact)
		must(t, moveNow(h.Log))
		wantBatches(t, r, h.want[r.key])
	}
}

func TestFailedReadDuringATruncation_I27(t *testing.T) {
	cfg := small(memfs.New())
	r, want := inSegments(t, cfg)
	end := failOn(cfg.FS, "read", ".seg")
	must(t, r.Truncate(20))
	r.log.flush()
	r.log.Close()
	wantRefusal(t, cfg)
	end()
	wantBatches(t, open(t, cfg).Replica(r.key), want[:20])
}

func TestUnreadableJournalFailsTheStart_I27(t *testing.T) {
	cfg := small(memfs.New())
	want := inJournal(t, cfg)
	end := failOn(cfg.FS, "read", "/J-")
	for _, cfg.Replicated = range []bool{false, true} {
		wantRefusal(t, cfg)
	}
	if v, err := Verify(cfg.Dir, cfg.FS, nil); err != nil || v.OK() {
		t.Errorf("Verify: %+v, %v", v, err)
	}
	// Older releases start, and take each page for a lost frame.
	must(t, open(t, givingUp(cfg.FS)).Close())
	end()
	for range 2 {
		r := open(t, cfg).Replica(key(1))
		want = append(want, add(t, r, 1, 100))
		wantBatches(t, r, want)
		must(t, r.log.Close())
	}
}

func TestBadSectorInTheJournal_I27(t *testing.T) {
	for _, replicated := range []bool{false, true} {
		fs := memfs.New()
		cfg := small(fs)
		want := inJournal(t, cfg)
		fs.BreakBlock(journalPath(1), int64(bytes.Index(content(t, fs, journalPath(1)), want[3])))
		if cfg.Replicated = replicated; !replicated {
			wantRefusal(t, cfg)
			_, err := AcceptUnreadableLoss(cfg.Dir, fs)
			must(t, err)
		}
		if lost, err := countLost(open(t, cfg).Replica(key(1)), want); lost != 1 || err != nil {
			t.Errorf("replicated %v: %d batches are lost: %v", replicated, lost, err)
		}
	}
}

func TestLateMount_I27(t *testing.T) {
	cfg := small(memfs.New())
	r, want := inSegments(t, cfg)
	must(t, r.log.Close(), cfg.FS.Rename("/data/shards/7", "/away"))
	for _, cfg.Replicated = range []bool{true, false} {
		wantRefusal(t, cfg)
	}
	_, err := AcceptUnreadableLoss(cfg.Dir, cfg.FS)
	must(t, err)
	if r = open(t, cfg).Replica(r.key); !r.Corrupt() {
		t.Fatal("nothing is damaged")
	}
	must(t, cfg.FS.Rename("/away", "/data/shards/7"))
	waitFor(t, r.Intact)
	wantBatches(t, r, want)
}

func TestLostEndOfTheJournal_I13(t *testing.T) {
	for _, zeroed := range []bool{false, true} {
		fs := memfs.New()
		cfg := small(fs)
		want := inJournal(t, cfg)
		whole := content(t, fs, journalPath(1))
		rest := bytes.Clone(whole[:bytes.Index(whole, want[3])/pageSize*pageSize])
		if zeroed {
			rest = append(rest, make([]byte, len(whole)-len(rest))...)
		}
		must(t, replaceFile(fs, "/data/journal", journalName(1), rest))
		if v, err := Verify(cfg.Dir, fs, nil); err != nil || len(v.Corruption) == 0 {
			t.Errorf("zeroed %v: Verify: %+v, %v", zeroed, v, err)
		}
		for start := range 2 {
			l := open(t, cfg)
			if lost, err := countLost(l.Replica(key(1)), want); lost != 3 || err != nil {
				t.Errorf("zeroed %v, start %d: %d batches are lost: %v", zeroed, start, lost, err)
			}
			create(t, l, key(2+start))
			must(t, l.Close())
		}
		must(t, replaceFile(fs, "/data/journal", journalName(1), whole))
		l := open(t, cfg)
		wantBatches(t, l.Replica(key(1)), want)
		if len(l.Replicas()) != 3 || len(l.Corruption()) > 0 {
			t.Errorf("with the file put back: %d replicas, damage %v", len(l.Replicas()), l.Corruption())
		}
	}
}

func TestOlderJournalFileAfterAKill_I13(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := memfs.New()
		r := create(t, open(t, small(fs)), key(1))
		want := []stream.Batch{add(t, r, 1, 100)}
		older := content(t, fs, journalPath(1))
		want = append(want, add(t, r, 1, 100))
		time.Sleep(2 * time.Second)
		left := fs.Clone()
		must(t, overwrite(left, journalPath(1), older, 0))
		if lost, err := countLost(open(t, small(left)).Replica(r.key), want); lost != 1 || err != nil {
			t.Fatal(lost, err)
		}
	})
}

func TestLateMountBeforeTheFirstSegment_I27(t *testing.T) {
	cfg := small(memfs.New())
	want := inJournal(t, cfg)
	must(t, cfg.FS.Rename("/data/shards", "/away"))
	wantRefusal(t, cfg)
	must(t, cfg.FS.Mkdir("/data/shards/lost+found"))
	wantRefusal(t, cfg)
	if corruption, err := AcceptUnreadableLoss(cfg.Dir, cfg.FS); err != nil || len(corruption) > 0 {
		t.Fatal(corruption, err)
	}
	wantBatches(t, open(t, cfg).Replica(key(1)), want)
}

// The mover can hold a replica's files for as long as a bad sector blocks its read.
func TestHeldTailIsWrittenOnce_I27(t *testing.T) {
	h := newThin(t, 1, manual)
	h.append(t)
	r := h.Replica(key(0))
	r.files.Lock()
	time.AfterFunc(20*time.Millisecond, r.files.Unlock)
	must(t, h.shareIfHeld(r, errHeld))
	if size := h.Stats().SharedBytes; size != pageSize {
		t.Errorf("one batch takes %d bytes", size)
	}
}

func TestErasureWaitsForALostJournalFile_I27(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := memfs.New()
		cfg := small(fs)
		want := inJournal(t, cfg)
		whole := content(t, fs, journalPath(1))
		must(t, replaceFile(fs, "/data/journal", journalName(1), whole[:bytes.Index(whole, want[3])/pageSize*pageSize]))
		l := open(t, cfg)
		add(t, create(t, l, key(2)), 1, 100)
		must(t, l.Purge([]stream.ReplicaKey{key(2)}))
		time.Sleep(time.Second)
		must(t, l.Close(), replaceFile(fs, "/data/journal", journalName(1), whole))
		l = open(t, cfg)
		wantBatches(t, l.Replica(key(1)), want)
		waitFor(t, func() bool { _, err := fs.Stat(l.purgePath()); return err != nil })
	})
}
