package recordlog

import (
	"errors"
	"strings"
	"testing"

	"shardstream/broker/storage/recordlog/vfs"
	"shardstream/stream"
	"shardstream/test/harness/memfs"
)

// TestLostTruncationHidesRemovedBatches_I13 destroys the frame of a cut that no checkpoint includes. Readers
// must not get the removed batches instead of their replacements, even after the damage is given up.
func TestLostTruncationHidesRemovedBatches_I13(t *testing.T) {
	for _, lostAdoption := range []bool{false, true} {
		cfg := small(memfs.New())
		l := open(t, cfg)
		r := create(t, l, key(1))
		committed := []stream.Batch{add(t, r, 1, 100), add(t, r, 1, 100)}
		r.SetHW(r.End())
		add(t, r, 1, 100)
		add(t, r, 1, 100)
		_, from := l.Position()
		must(t, l.Adopt([]Adoption{{r.key, 2}}))
		if !lostAdoption {
			_, from = l.Position()
		}
		must(t, r.Truncate(2))
		_, to := l.Position()
		add(t, r, 1, 100)
		waitIdle(t, l)
		left := l.fs.(*memfs.FS).Clone()
		destroyFrames(t, left, from+1, to)
		cfg.FS = left
		l = open(t, cfg)
		r = l.Replica(r.key)
		if got, err := readAll(r); !errors.Is(err, stream.Corrupt) || equal(got, committed) != nil {
			t.Errorf("lost adoption %v: read %d batches and %v, want the committed ones and an error", lostAdoption, len(got), err)
		}
		must(t, l.AcceptLoss(l.Corruption()))
		l.catchUp()
		wantBatches(t, crashed(t, l, cfg).Replica(r.key), committed)
	}
}

// TestLostRestart_I13 destroys the frame in which an empty replica went back to a lower offset. The
// replica must be damaged, and not take the records below its previous start for trimmed.
func TestLostRestart_I13(t *testing.T) {
	for _, lostRecords := range []int{1, 2} {
		cfg := small(memfs.New())
		l := open(t, cfg)
		r := create(t, l, key(1))
		must(t, r.Restart(10, func(error) {}), l.journal.barrier())
		_, from := l.Position()
		must(t, r.Restart(8, func(error) {}), l.journal.barrier())
		_, to := l.Position()
		for i := range 4 {
			if add(t, r, 1, 100); i < lostRecords {
				_, to = l.Position()
			}
		}
		waitIdle(t, l)
		left := l.fs.(*memfs.FS).Clone()
		destroyFrames(t, left, from+1, to)
		cfg.FS = left
		r = open(t, cfg).Replica(r.key)
		if !r.Corrupt() {
			t.Errorf("%d records destroyed: the log begins at %d, and nothing is damaged", lostRecords, r.Start())
		}
		if _, err := r.Read(8, 12, 1); lostRecords == 1 && !errors.Is(err, stream.Corrupt) {
			t.Errorf("a read has skipped the destroyed record: %v", err)
		}
	}
}

// TestLostLastJournalFile_I13 deletes or empties the newest journal file, as an operator may do with a
// large file whose name ends in .log. The log must not open without its records.
func TestLostLastJournalFile_I13(t *testing.T) {
	fs := memfs.New()
	cfg := small(fs)
	l := open(t, cfg)
	r := create(t, l, key(1))
	for l.journal.active() < 2 {
		add(t, r, 1, 9000)
	}
	must(t, l.Close())
	last := journalPath(l.journal.active())
	for _, emptied := range []bool{false, true} {
		cfg.FS = fs.Clone()
		must(t, cfg.FS.Remove(last))
		if emptied {
			_, err := cfg.FS.Open(last, vfs.Write|vfs.Create)
			must(t, err)
		}
		l, err := Open(cfg)
		if err == nil {
			t.Errorf("emptied %v: the log has opened, and ends at %d instead of %d", emptied, l.Replica(r.key).End(), r.End())
			l.Close()
		} else if !errors.Is(err, stream.Corrupt) || !strings.Contains(err.Error(), last) {
			t.Errorf("emptied %v: %v", emptied, err)
		}
	}
}
