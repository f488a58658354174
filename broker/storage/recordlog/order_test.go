package recordlog

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"shardstream/stream"
	"shardstream/test/harness/memfs"
)

// TestTrimBeforeARestartOfTheLog calls Restart with a lower offset while the flusher deletes trimmed
// segments. Recovery must not apply the old trim to the new records.
func TestTrimBeforeARestartOfTheLog(t *testing.T) {
	cfg := small(memfs.New())
	l := open(t, cfg)
	first, second := create(t, l, key(1)), create(t, l, key(2))
	for _, r := range []*Replica{first, second} {
		for i := range 40 {
			add(t, r, int64(i), 5000)
		}
	}
	l.pause()
	for _, r := range []*Replica{first, second} {
		must(t, l.flushReplica(r))
		r.TrimTo(r.End())
	}
	second.mu.Lock() // blocks deleteTrimmed after the first replica
	done := make(chan error, 1)
	go func() { done <- l.deleteTrimmed() }()
	waitFor(t, func() bool {
		first.mu.Lock()
		defer first.mu.Unlock()
		return first.logged == first.start
	})
	restarted := make(chan error, 1)
	must(t, first.Restart(3, func(err error) { restarted <- err }))
	second.mu.Unlock()
	must(t, <-done)
	l.resume()
	must(t, <-restarted)
	want := []stream.Batch{add(t, first, 50, 10), add(t, first, 50, 10)}
	r := crashed(t, l, cfg).Replica(first.key)
	wantBatches(t, r, want)
}

func TestAcceptLossAfterATruncation(t *testing.T) {
	cfg := small(memfs.New())
	cfg.SegmentSize = 1 << 20
	l := open(t, cfg)
	r := spilledReplica(t, l, 20)
	l.cache.closeAll()
	must(t, cfg.FS.Remove(l.segmentPath(r.key, 0)))
	if _, err := r.Read(0, 20, 1); err == nil {
		t.Fatal("the damage is not found")
	}
	corruption := l.Corruption()
	must(t, r.Truncate(0))
	want := []stream.Batch{add(t, r, 5000, 10), add(t, r, 5000, 10)}
	must(t, l.AcceptLoss(corruption))
	for range 2 {
		wantBatches(t, r, want)
		if r.End() != 2 {
			t.Fatalf("the log ends at %d", r.End())
		}
		l = crashed(t, l, cfg)
		cfg.FS = l.fs
		r = l.Replica(r.key)
	}
}

// TestLostSegmentDoesNotExpire_I17 checks that retention does not trim a lost segment that has
// unexpired records. Followers copy their leader's log start and would lose those records too.
func TestLostSegmentDoesNotExpire_I17(t *testing.T) {
	cfg := small(memfs.New())
	cfg.SegmentSize = 1 << 20
	l := open(t, cfg)
	r := spilledReplica(t, l, 20)
	l.cache.closeAll()
	must(t, cfg.FS.Remove(l.segmentPath(r.key, 0)))
	if start := r.TrimBefore(1010, r.End()); start > 10 {
		t.Errorf("the log begins at %d, and the record at 10 has not expired", start)
	}
	if o, err := r.FindTime(1010); !errors.Is(err, stream.Corrupt) {
		t.Errorf("FindTime = %d, %v, want Corrupt", o, err)
	}
	if len(l.Corruption()) != 1 {
		t.Errorf("damage %v", l.Corruption())
	}
}

// TestRetentionPassesALostSegment loses a replica's last segment. When the segment's records have
// expired, retention removes them and everything before them.
func TestRetentionPassesALostSegment(t *testing.T) {
	cfg := small(memfs.New())
	cfg.SegmentSize = 8 << 10
	l := open(t, cfg)
	r := spilledReplica(t, l, 60)
	l.cache.closeAll()
	must(t, cfg.FS.Remove(l.segmentPath(r.key, r.segs[len(r.segs)-1].base)))
	l.scrub(nil)
	if !r.Corrupt() {
		t.Fatal("the damage is not found")
	}
	if start := r.TrimBefore(r.LastArrival()+1, r.End()); start != r.End() {
		t.Errorf("the log begins at %d and ends at %d", start, r.End())
	}
}

// TestDropStaysDropped checks that a dropped replica's directory does not reappear after a
// checkpoint and a power loss. Recovery would keep the directory in trash/ forever.
func TestDropStaysDropped(t *testing.T) {
	for _, restarted := range []bool{false, true} {
		t.Run(fmt.Sprintf("restarted %v", restarted), func(t *testing.T) {
			cfg := small(memfs.New())
			l := open(t, cfg)
			gone := spilledReplica(t, l, 100)
			elsewhere := key(2)
			elsewhere.Shard.Stream++
			create(t, l, elsewhere)
			must(t, checkpointNow(l))
			must(t, l.Drop([]stream.ReplicaKey{gone.key}))
			if restarted {
				must(t, l.Close())
				l = open(t, cfg)
			}
			for range 60 {
				add(t, l.Replica(elsewhere), 1, 3000)
			}
			must(t, checkpointNow(l))
			l = crashed(t, l, cfg)
			for name := range l.cfg.FS.(*memfs.FS).Files() {
				if strings.HasPrefix(name, "/data/trash/") {
					t.Error(name)
				}
			}
		})
	}
}

// TestDropOfAForgottenReplica replays the drop of a replica that the manifest already omits, as
// after a checkpoint during the drop. Recovery must still delete the files.
func TestDropOfAForgottenReplica(t *testing.T) {
	s := state{
		scan: &journalScan{}, fileHas: map[uint64]uint64{},
		replicas: map[stream.ReplicaKey]*rebuilt{}, dropped: map[stream.ReplicaKey]bool{},
	}
	s.applyFrame(&scannedFrame{file: &scanFile{}, entries: []entry{{key: key(1), typ: entryDrop}}})
	if !s.dropped[key(1)] {
		t.Error("the dropped replica's files would go to trash/")
	}
}

// TestHoleSurvivesRecovery checks that reads skip a hole even if recovery finds its records in the
// journal. Other readers have already skipped those records.
func TestHoleSurvivesRecovery(t *testing.T) {
	cfg := small(memfs.New())
	l := open(t, cfg)
	r := spilledReplica(t, l, 20)
	must(t, cfg.FS.(*memfs.FS).Flip(l.segmentPath(r.key, 0), r.segs[0].bytes/2*8))
	l.scrub(nil)
	if len(l.Corruption()) != 1 {
		t.Fatalf("damage %v", l.Corruption())
	}
	must(t, l.AcceptLoss(l.Corruption()))
	want, err := readAll(r)
	if err != nil || len(want) != 19 {
		t.Fatalf("%d batches: %v", len(want), err)
	}
	wantBatches(t, crashed(t, l, cfg).Replica(r.key), want)
}

// TestManifestCopyAfterACrash simulates a crash between the writes of the two
// manifest copies. It damages the newer copy after the next start.
func TestManifestCopyAfterACrash(t *testing.T) {
	fs := memfs.New()
	cfg := small(fs)
	l := open(t, cfg)
	r := create(t, l, key(1))
	for i := range 60 {
		add(t, r, int64(i), 3000)
	}
	older := content(t, fs, "/data/journal/MANIFEST.copy")
	must(t, checkpointNow(l))
	must(t, l.Close())
	must(t, replaceFile(fs, "/data/journal", "MANIFEST.copy", older))
	must(t, open(t, cfg).Close())
	must(t, fs.Flip("/data/journal/MANIFEST", 800))
	if l = open(t, cfg); l.Replica(r.key).End() != 60 || len(l.Corruption()) > 0 {
		t.Errorf("the log ends at %d, damage %v", l.Replica(r.key).End(), l.Corruption())
	}
}

// TestLastFrameBeforeAStop_I13 checks that recovery reports a damaged, acknowledged last record as
// damage, not as a torn tail (I13).
func TestLastFrameBeforeAStop_I13(t *testing.T) {
	for name, restart := range map[string]func(t *testing.T, l *Log, cfg Config) *memfs.FS{
		"stopped": func(t *testing.T, l *Log, _ Config) *memfs.FS {
			must(t, l.Close())
			return l.fs.(*memfs.FS)
		},
		"crashed, and idle since": func(t *testing.T, l *Log, cfg Config) *memfs.FS {
			l = crashed(t, l, cfg)
			waitIdle(t, l)
			return l.fs.(*memfs.FS).Clone()
		},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := small(memfs.New())
			l := open(t, cfg)
			r := create(t, l, key(1))
			add(t, r, 1, 500)
			add(t, r, 1, 500)
			left := restart(t, l, cfg)
			journal := journalPath(1)
			last := int64(bytes.LastIndex(content(t, left, journal), batchMagic))
			must(t, left.Flip(journal, (last+200)*8))
			cfg.FS = left
			l = open(t, cfg)
			if d := l.Corruption(); len(d) != 1 || d[0].Range.Start != 1 || l.Replica(r.key).End() != 2 {
				t.Errorf("the log ends at %d, damage: %v", l.Replica(r.key).End(), d)
			}
		})
	}
}

// TestLostTruncation_I5 destroys the frames that cut and rewrote a follower's log. The next record follows
// the old records without a gap, but the old records differ from the leader's. Recovery must report
// damage.
func TestLostTruncation_I5(t *testing.T) {
	cfg := small(memfs.New())
	l := open(t, cfg)
	r := create(t, l, key(1))
	for range 10 {
		add(t, r, 1, 500)
	}
	_, from := l.Position()
	must(t, l.Adopt([]Adoption{{r.key, 2}}))
	must(t, r.Truncate(5))
	for range 5 {
		add(t, r, 1, 600)
	}
	_, to := l.Position()
	add(t, r, 1, 600)
	waitIdle(t, l)
	left := l.fs.(*memfs.FS).Clone()
	destroyFrames(t, left, from+1, to)
	cfg.FS = left
	l = open(t, cfg)
	r = l.Replica(r.key)
	if r.Epoch() < 2 {
		t.Errorf("the adopted epoch is %d, want 2 (I6)", r.Epoch())
	}
	if !r.Corrupt() {
		got, err := readAll(r)
		t.Errorf("nothing is damaged, and the log has %d batches: %v", len(got), err)
	}
}

// destroyFrames overwrites frames of the first journal file with zeros.
func destroyFrames(t *testing.T, fs *memfs.FS, from, to uint64) {
	t.Helper()
	name := journalPath(1)
	journal := content(t, fs, name)
	for at := 0; at < len(journal); at += pageSize {
		if h, ok, _ := getHead(journal[at:], headMagic); ok && from <= h.frame && h.frame <= to {
			must(t, overwrite(fs, name, make([]byte, h.length), int64(at)))
		}
	}
}

// TestAcceptLossOfADroppedReplica gives up a replica's damage while the journal writes the replica's
// drop. Recovery must not bring the replica back.
func TestAcceptLossOfADroppedReplica(t *testing.T) {
	cfg := small(memfs.New())
	l := open(t, cfg)
	r := spilledReplica(t, l, 20)
	must(t, cfg.FS.(*memfs.FS).Flip(l.segmentPath(r.key, 0), r.segs[0].bytes/2*8))
	l.scrub(nil)
	corruption := l.Corruption()
	waitIdle(t, l)
	release := holdSyncs(cfg.FS.(*memfs.FS))
	defer release()
	dropped := make(chan error, 1)
	go func() { dropped <- l.Drop([]stream.ReplicaKey{r.key}) }()
	waitFor(t, func() bool {
		r.mu.Lock()
		defer r.mu.Unlock()
		return r.dropped
	})
	must(t, r.acceptLoss(corruption[0].Range))
	release()
	must(t, <-dropped, l.journal.barrier())
	if crashed(t, l, cfg).Replica(r.key) != nil {
		t.Error("the replica is back")
	}
}

// TestTwoLostFrames_I4 destroys two frames with records of the same replica. The
// replica must not reuse the offsets of either frame.
func TestTwoLostFrames_I4(t *testing.T) {
	cfg := small(memfs.New())
	cfg.JournalBudget, cfg.JournalFileSize = 16<<20, 1<<20
	l := open(t, cfg)
	r, other := create(t, l, key(1)), create(t, l, key(2))
	var lost []uint64
	for range 2 {
		must(t, appendWait(r, batch(r.key.Shard, 1, r.End(), 1, 5000, 0)))
		_, frame := l.Position()
		lost = append(lost, frame)
		add(t, other, 1, 10)
	}
	waitIdle(t, l)
	left := l.fs.(*memfs.FS).Clone()
	for _, frame := range lost {
		destroyFrames(t, left, frame, frame)
	}
	cfg.FS = left
	if end := open(t, cfg).Replica(r.key).End(); end < r.End() {
		t.Errorf("the log ended at %d, and continues at %d", r.End(), end)
	}
}

// TestPositionAfterABadLastSector loses the empty frame at the end of an idle journal. If the
// position went back, the cluster would mistake the disk for a restored backup and discard all its
// replicas.
func TestPositionAfterABadLastSector(t *testing.T) {
	fs := memfs.New()
	cfg := givingUp(fs)
	l := open(t, cfg)
	add(t, create(t, l, key(1)), 1, 500)
	waitIdle(t, l)
	_, before := l.Position()
	fs.BreakBlock(journalPath(1), l.journal.pos-1)
	cfg.idleFrame = time.Hour
	l = crashed(t, l, cfg)
	if _, after := l.Position(); after < before || len(l.Corruption()) > 0 {
		t.Errorf("the position is %d and was %d, damage: %v", after, before, l.Corruption())
	}
}

// TestLostFrameIsGivenUpOnce reopens a log after an operator has given up a destroyed frame. The
// replica must not be damaged again.
func TestLostFrameIsGivenUpOnce(t *testing.T) {
	cfg := small(memfs.New())
	l := open(t, cfg)
	r := create(t, l, key(1))
	add(t, r, 1, 500)
	waitIdle(t, l)
	_, lost := l.Position()
	must(t, l.Close())
	destroyFrames(t, cfg.FS.(*memfs.FS), lost, lost)
	l = open(t, cfg)
	if len(l.Corruption()) == 0 {
		t.Fatal("the damage is not found")
	}
	must(t, l.AcceptLoss(l.Corruption()))
	add(t, l.Replica(r.key), 1, 500)
	l.catchUp()
	if d := crashed(t, l, cfg).Corruption(); len(d) > 0 {
		t.Error(d)
	}
}

// TestLostCreation_I13 destroys the frames with a replica's creation and its only record. A later
// frame mentions the replica, which must not come back empty and healthy.
func TestLostCreation_I13(t *testing.T) {
	cfg := small(memfs.New())
	l := open(t, cfg)
	r := create(t, l, key(1))
	add(t, r, 1, 500)
	waitIdle(t, l)
	_, lost := l.Position()
	r.SetHW(1)
	must(t, l.Close())
	destroyFrames(t, cfg.FS.(*memfs.FS), 1, lost)
	if r = open(t, cfg).Replica(r.key); !r.Corrupt() {
		t.Errorf("the log ends at %d, and nothing is damaged", r.End())
	}
}

// TestPositionIncludesAcknowledgedAppends reads the position at the moment of an acknowledgement. An older position would
// hide a rollback of the disk to just before that append.
func TestPositionIncludesAcknowledgedAppends(t *testing.T) {
	l := open(t, small(memfs.New()))
	r := create(t, l, key(1))
	waitIdle(t, l)
	_, before := l.Position()
	acknowledged := make(chan uint64, 1)
	must(t, r.Append(batch(r.key.Shard, r.Epoch(), r.End(), 1, 1, 100), func(error) {
		_, frame := l.Position()
		acknowledged <- frame
	}))
	if frame := <-acknowledged; frame <= before {
		t.Errorf("the position is %d at the acknowledgement, and was %d before the append", frame, before)
	}
}
