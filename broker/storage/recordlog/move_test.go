package recordlog

import (
	"strings"
	"testing"
	"time"

	"shardstream/stream"
)

// manual keeps the mover and the flusher from starting by themselves.
func manual(c *Config) { c.flushTick, c.spillAt = time.Hour, 1<<30 }

func TestMoverCountsThePagesOfNewSegments(t *testing.T) {
	h := newThin(t, 500, manual, func(c *Config) { c.JournalFileSize = 8 << 20 })
	h.rounds(t, 1)
	waitForStandbys(t, h.Log)
	h.now.Add(h.cfg.SegmentAge.Milliseconds())
	const free = 2 << 20
	h.fs.SetCapacity(h.fs.Used() + free)
	h.shardsDisk.free.Store(free)
	before := h.fs.Used()
	err := h.moveAll(h.moveDue(), nil)
	if used := h.fs.Used() - before; used > free/2 {
		t.Errorf("the round used %d of %d free bytes for %d shared bytes: %v; disk full: %v", used, free, h.Stats().SharedBytes, err, h.DiskFull())
	}
}

func TestUnusedSharedFilesLeaveAFullDisk(t *testing.T) {
	h := newThin(t, 100, manual, func(c *Config) { c.SegmentSize, c.sharedBudget = 1, 8<<20 })
	h.rounds(t, 1)
	for range 20 { // only the second half of the replicas goes on
		for _, r := range h.Replicas()[50:] {
			add(t, r, 0, 1000)
		}
		must(t, h.share(h.Replicas()))
	}
	var keys []stream.ReplicaKey
	for _, r := range h.Replicas()[50:] {
		keys = append(keys, r.key)
	}
	must(t, h.Drop(keys))
	h.now.Add(h.cfg.SegmentAge.Milliseconds())
	for range 3 {
		h.catchUp()
		h.shardsDisk.free.Store(100_000)
		if below := h.moveDue(); below > 0 {
			must(t, h.moveAll(below, nil))
		}
	}
	if n, bytes := h.files("/shared/"); n > 2 {
		t.Errorf("%d shared files of %d bytes remain, and only one has pieces", n, bytes)
	}
}

func TestCorruptSharedFileIsKeptAfterARestart(t *testing.T) {
	h := newThin(t, 3, manual)
	h.rounds(t, 2)
	r := h.Replica(key(1))
	must(t, h.fs.Flip(sharedPath("/data", 1), 8*int64(r.segs[0].pos+500)))
	must(t, flushNow(r), checkpointNow(h.Log), h.Close())
	h.Log = open(t, h.cfg)
	must(t, moveNow(h.Log))
	if n, _ := h.files("/trash/"); n != 1 {
		t.Errorf("%d files in trash/; damage: %v", n, h.Corruption())
	}
}

func TestSharedCopyOfALostBatchIsKept_I16(t *testing.T) {
	h := newThin(t, 1, manual, func(c *Config) { c.JournalFileSize = 8 << 20 })
	h.rounds(t, 1)
	must(t, checkpointNow(h.Log))
	add(t, h.Replica(key(0)), 0, 1234)
	must(t, h.share(h.Replicas()))
	waitIdle(t, h.Log)
	seq := h.journal.active()
	must(t, h.Close())
	b := batch(key(0).Shard, 1, 1, 0, 1, 1234)
	at := strings.Index(string(content(t, h.fs, journalPath(seq))), string(b))
	must(t, overwrite(h.fs, journalPath(seq), []byte("broken"), int64(at+500)))
	h.Log = open(t, h.cfg)
	if len(h.Corruption()) == 0 {
		t.Fatal("no damage")
	}
	must(t, moveNow(h.Log))
	if n, _ := h.files("/trash/shared"); n != 1 {
		t.Errorf("the shared file had the only good copy and is deleted: %v", h.Corruption())
	}
}

func TestTruncationAfterMovedCorruption(t *testing.T) {
	for _, move := range []bool{false, true} {
		h := newThin(t, 1, manual)
		h.rounds(t, 4)
		r := h.Replica(key(0))
		must(t, h.fs.Flip(sharedPath("/data", 1), 8*int64(r.segs[1].pos+500)))
		if move {
			must(t, moveNow(h.Log))
		}
		if err := r.Truncate(2); err != nil {
			t.Errorf("moved %v: %v", move, err)
		}
	}
}

func TestMoverEmptiesFullSharedFiles(t *testing.T) {
	h := newThin(t, 20, func(c *Config) { c.sharedBudget = 16 << 20 })
	h.rounds(t, 10)
	if below := h.moveDue(); below != 0 {
		t.Fatalf("a move of the files below %d is due", below)
	}
	must(t, checkpointNow(h.Log), h.Close())
	cfg := h.cfg
	cfg.sharedBudget = 200 << 10
	h.Log = open(t, cfg)
	h.waitUntilMoved(t)
	if files, _ := h.files(".seg"); files != 20 || h.Stats().Spills != 20 {
		t.Errorf("%d segments from %d writes, want one for each replica", files, h.Stats().Spills)
	}
	h.check(t)
}

func TestMoverEmptiesOldSharedFiles(t *testing.T) {
	h := newThin(t, 20)
	h.rounds(t, 3)
	h.now.Add(h.cfg.SegmentAge.Milliseconds())
	h.waitUntilMoved(t)
	h.check(t)
}

// TestExpiryFreesSharedFiles keeps one replica, as if its stream had a longer retention.
func TestExpiryFreesSharedFiles(t *testing.T) {
	for _, remove := range []func(*Replica){
		func(r *Replica) { r.TrimTo(r.End()) },
		func(r *Replica) { must(t, r.log.Drop([]stream.ReplicaKey{r.key})) },
	} {
		h := newThin(t, 50, func(c *Config) { c.sharedBudget = 8 << 20 })
		h.rounds(t, 5)
		for _, r := range h.Replicas()[1:] {
			remove(r)
			h.want[r.key] = nil
		}
		h.waitUntilMoved(t)
		waitFor(t, func() bool { _, bytes := h.files("/shards/"); return bytes <= 3*pageSize })
		must(t, checkpointNow(h.Log))
		h.check(t)
	}
}

func TestMoverLeavesSpace(t *testing.T) {
	h := newThin(t, 100, func(c *Config) { c.SegmentSize, c.flushTick = 1, time.Hour })
	h.rounds(t, 4) // a file for each round
	h.now.Add(h.cfg.SegmentAge.Milliseconds())
	_, bytes := h.files("/shared/")
	const pages = 2 * 100 * moveOverhead
	for free, want := range map[int64]uint32{pages: 0, pages + bytes: 3, pages + 2*bytes: 5} {
		h.shardsDisk.free.Store(free)
		if below := h.moveDue(); below != want {
			t.Errorf("with %d bytes free, it moves the files below %d, want %d", free, below, want)
		}
	}
}

// TestCorruptPiece_I13 checks that the mover neither copies nor hides damage, and saves the rest.
func TestCorruptPiece_I13(t *testing.T) {
	h := newThin(t, 3)
	h.append(t)
	h.append(t)
	h.rounds(t, 2)
	r := h.Replica(key(1))
	must(t, h.fs.Flip(sharedPath("/data", 1), 8*int64(r.segs[0].pos+1500)))
	must(t, moveNow(h.Log))
	if n, _ := h.files("/trash/"); n != 1 {
		t.Errorf("%d files in trash/, want the damaged one", n)
	}
	cfg := h.cfg
	cfg.FS = h.fs.CrashClone(1, false)
	for _, l := range []*Log{h.Log, open(t, cfg)} {
		if d := l.Corruption(); len(d) != 1 || d[0].Key != r.key || d[0].Range != (stream.OffsetRange{Start: 1, End: 2}) {
			t.Fatalf("damage: %v", d)
		}
		if lost, err := countLost(l.Replica(r.key), h.want[r.key]); lost != 1 || err != nil {
			t.Errorf("%d batches are lost: %v", lost, err)
		}
		wantBatches(t, l.Replica(key(2)), h.want[key(2)])
	}
}
