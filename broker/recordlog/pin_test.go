package recordlog

import (
	"os"
	"path/filepath"
	"testing"

	"shardstream/broker/recordlog/vfs"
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
