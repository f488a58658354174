package recordlog

import (
	"os"
	"path/filepath"
	"testing"

	"shardstream/broker/storage/recordlog/vfs"
)

func TestReplacedJournalAcknowledgesNothing_I28(t *testing.T) {
	for _, resumed := range []bool{false, true} {
		cfg := small(vfs.Disk{})
		cfg.Dir, cfg.Lazy = t.TempDir(), true
		l := open(t, cfg)
		r := create(t, l, key(0))
		if resumed {
			must(t, l.Close())
			l = open(t, cfg)
			r = l.Replica(key(0))
		}
		add(t, r, 1, 100)
		name := filepath.Join(l.journalDir(), journalName(l.journal.active()))
		must(t, os.WriteFile(name+".new", nil, 0o600), os.Rename(name+".new", name))
		if appendWait(r, batch(r.key.Shard, r.Epoch(), r.End(), 2, 1, 100)) == nil {
			t.Errorf("resumed %v: the append succeeded", resumed)
		}
	}
}

// A checkpoint must not free the journal's copy of records whose segment has no name.
func TestRemovedSegmentStopsTheLog_I28(t *testing.T) {
	cfg := small(vfs.Disk{})
	cfg.Dir = t.TempDir()
	l := open(t, cfg)
	r := create(t, l, key(0))
	add(t, r, 1, 10<<10)
	must(t, flushNow(r), os.RemoveAll(l.replicaDir(r.key)))
	add(t, r, 2, 10<<10)
	if err := flushNow(r); l.journal.err() == nil {
		t.Errorf("the log still writes; the flush returned %v", err)
	}
}
