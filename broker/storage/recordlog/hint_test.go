package recordlog

import (
	"testing"
	"testing/synctest"
	"time"

	"shardstream/test/harness/memfs"
)

// TestLateHintIsStored_I29 raises the high watermark after the empty frame, as the last put of a shard does on a follower.
func TestLateHintIsStored_I29(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := memfs.New()
		r := create(t, open(t, small(fs)), key(1))
		add(t, r, 1, 10)
		time.Sleep(30 * time.Millisecond)
		r.SetHW(1)
		time.Sleep(100 * time.Millisecond)
		if hw := open(t, small(fs.CrashClone(0, false))).Replica(key(1)).HW(); hw != 1 {
			t.Errorf("the high watermark is %d after a crash", hw)
		}
	})
}
