package recordlog

import (
	"encoding/binary"
	"errors"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"shardstream/broker/storage/recordlog/vfs"
	"shardstream/internal/wait"
	"shardstream/stream"
	"shardstream/test/harness/memfs"
)

// thin is a log whose replicas get one small batch each in a round.
type thin struct {
	*Log
	fs   *memfs.FS
	now  atomic.Int64
	want map[stream.ReplicaKey][]stream.Batch
}

// newThin returns a log on which only the test writes shared files and runs checkpoints.
func newThin(t *testing.T, replicas int, change ...func(*Config)) *thin {
	t.Helper()
	h := &thin{fs: memfs.New(), want: map[stream.ReplicaKey][]stream.Batch{}}
	cfg := small(h.fs)
	cfg.JournalBudget, cfg.JournalFileSize, cfg.TailCache, cfg.SegmentSize = 64<<20, 64<<10, 32<<20, 64<<20
	cfg.Now = func() time.Time { return time.UnixMilli(h.now.Load()) }
	for _, f := range change {
		f(&cfg)
	}
	h.Log = open(t, cfg)
	var keys []stream.ReplicaKey
	var adoptions []Adoption
	for i := range replicas {
		keys, adoptions = append(keys, key(i)), append(adoptions, Adoption{key(i), 1})
	}
	must(t, h.Create(keys), h.Adopt(adoptions))
	return h
}

func (h *thin) append(t *testing.T) {
	t.Helper()
	var wg sync.WaitGroup
	for _, r := range h.Replicas() {
		b := batch(r.key.Shard, 1, r.End(), h.now.Load(), 1, 1000)
		must(t, r.Append(b, succeeds(t, &wg)))
		h.want[r.key] = append(h.want[r.key], b)
	}
	wg.Wait()
}

// rounds gives each replica n pieces, and removes the batches from memory.
func (h *thin) rounds(t *testing.T, n int) {
	t.Helper()
	for range n {
		h.append(t)
		must(t, h.share(h.Replicas()))
	}
	for _, r := range h.Replicas() {
		dropTail(r)
	}
}

// files returns the number and the size of the files whose path has a part.
func (h *thin) files(part string) (n int, bytes int64) {
	for name, size := range h.fs.Files() {
		if strings.Contains(name, part) {
			n, bytes = n+1, bytes+size
		}
	}
	return n, bytes
}

func (h *thin) waitUntilMoved(t *testing.T) {
	t.Helper()
	waitFor(t, func() bool { return h.Stats().SharedBytes == 0 })
	if n, _ := h.files("/shared/"); n > 0 {
		t.Errorf("%d shared files remain", n)
	}
}

// check compares all replicas with what was appended, before and after a power loss.
func (h *thin) check(t *testing.T) {
	t.Helper()
	cfg := h.cfg
	cfg.FS = h.fs.CrashClone(1, false)
	for _, l := range []*Log{h.Log, open(t, cfg)} {
		for _, r := range l.Replicas() {
			wantBatches(t, r, h.want[r.key])
		}
	}
}

func TestSmallTailsShareOneWriteAndSync(t *testing.T) {
	cost := map[int]int64{}
	for _, n := range []int{100, 1000} {
		h := newThin(t, n)
		h.append(t)
		for active := h.journal.active(); h.journal.active() == active; { // a checkpoint keeps the active file
			must(t, h.journal.do(op{key: key(0), typ: entryCreate}))
		}
		waitIdle(t, h.Log)
		waitForStandbys(t, h.Log)
		var calls atomic.Int64
		h.fs.FailIf(func(op, name string) error {
			if (op == "write" || op == "sync") && path.Base(name) != endName { // a timer writes that file
				calls.Add(1)
			}
			return nil
		})
		must(t, checkpointNow(h.Log))
		cost[n] = calls.Load()
		stored := h.Stats().AppendBytes
		if files, bytes := h.files("/shards/"); files != 2 || bytes < stored || bytes > stored+pageSize { // one file is MountMarkerName
			t.Errorf("%d replicas: %d bytes are in %d files of %d bytes", n, stored, files, bytes)
		}
		h.check(t)
	}
	if cost[1000] > cost[100]+4 {
		t.Errorf("writes and syncs of a checkpoint by replicas: %v", cost)
	}
}

func TestSmallTailsLeaveMemoryWithoutATick(t *testing.T) {
	h := newThin(t, 100, func(c *Config) { c.TailCache, c.JournalFileSize, c.flushTick = 1<<20, 8<<20, time.Hour })
	for range 5 {
		h.append(t)
	}
	waitFor(t, func() bool { return !h.crowded() })
	if n, _ := h.files(".seg"); n > 0 {
		t.Errorf("%d segments", n)
	}
}

func TestOneReadCoversManyPieces(t *testing.T) {
	h := newThin(t, 3)
	h.rounds(t, 20)
	h.append(t)
	r, want := h.Replica(key(1)), h.want[key(1)]
	for maxBytes, n := range map[int]int{1 << 20: 21, 5 * len(want[0]): 5, 5*len(want[0]) - 1: 4, 1: 1} {
		got, err := r.Read(0, r.End(), maxBytes)
		must(t, err, equal(got, want[:n]))
	}
}

func TestLostSharedFile_I13(t *testing.T) {
	for _, restart := range []bool{false, true} {
		h := newThin(t, 3)
		h.rounds(t, 2)
		must(t, checkpointNow(h.Log))
		h.cache.closeAll()
		must(t, h.fs.Remove(sharedPath("/data", 1)))
		if restart {
			must(t, h.Close())
			h.cfg.acceptLoss = true
			h.Log = open(t, h.cfg)
		}
		h.rounds(t, 1)
		if err := moveNow(h.Log); !errors.Is(err, errHeld) {
			t.Errorf("the mover must keep the pieces: %v", err)
		}
		for _, r := range h.Replicas() {
			if lost, err := countLost(r, h.want[r.key]); lost != 2 || err != nil {
				t.Errorf("restart %v: %d batches are lost: %v", restart, lost, err)
			}
		}
	}
}

func TestSharedFilesWithoutAManifest_I16(t *testing.T) {
	h := newThin(t, 1)
	h.rounds(t, 1)
	must(t, h.Close(), removeDir(h.fs, h.journalDir()))
	if _, err := Open(h.cfg); !errors.Is(err, stream.Corrupt) {
		t.Errorf("Open: %v", err)
	}
}

func TestSetAsideKeepsPieces(t *testing.T) {
	h := newThin(t, 2)
	h.rounds(t, 10)
	must(t, h.SetAside([]stream.ReplicaKey{key(0)}))
	if bytes := asideBytes(h.fs); bytes < 10_000 {
		t.Errorf("trash/ has %d bytes", bytes)
	}
}

// TestFormatStaysUntilSharingIsAllowed checks what an older release needs to open the directory.
func TestFormatStaysUntilSharingIsAllowed(t *testing.T) {
	h := newThin(t, 100)
	h.shared.allowed.Store(false)
	h.compression.allowed.Store(false)
	version := func() uint32 {
		h.append(t)
		h.append(t)
		must(t, checkpointNow(h.Log), h.Close())
		var err error
		h.Log, err = Open(h.cfg)
		must(t, err)
		t.Cleanup(func() { h.Close() })
		return binary.LittleEndian.Uint32(content(t, h.fs, path.Join(h.journalDir(), manifestNames[0]))[4:])
	}
	if v := version(); v != 1 || h.Stats().SharedBytes > 0 || h.shared.allowed.Load() {
		t.Errorf("before: version %d, %d bytes in shared files", v, h.Stats().SharedBytes)
	}
	h.AllowSharedFiles()
	if v := version(); v != 2 || h.Stats().SharedBytes == 0 || !h.shared.allowed.Load() {
		t.Errorf("after: version %d, %d bytes in shared files", v, h.Stats().SharedBytes)
	}
	h.check(t)
}

// TestCarriedBatches opens a journal in which an older release has written old batches again.
func TestCarriedBatches(t *testing.T) {
	h := newThin(t, 1)
	h.append(t)
	h.append(t)
	r := h.Replica(key(0))
	carried := appendOp(r, h.want[r.key][0], nil)
	carried.gen++ // leaves the durable end alone
	must(t, h.journal.do(carried))
	h.append(t)
	h.check(t)
}

// hangingFS blocks the syncs of one file.
type hangingFS struct {
	*memfs.FS
	name       string
	hung, gate chan struct{}
}

type hangingFile struct {
	vfs.File
	fs *hangingFS
}

func (h *hangingFS) Open(name string, mode vfs.Mode) (vfs.File, error) {
	f, err := h.FS.Open(name, mode)
	if err == nil && strings.Contains(name, h.name) {
		f = hangingFile{f, h}
	}
	return f, err
}

func (f hangingFile) Sync() error {
	wait.Wake(f.fs.hung)
	<-f.fs.gate
	return f.File.Sync()
}

func TestSpillsContinueDuringACheckpoint(t *testing.T) {
	fs := &hangingFS{memfs.New(), key(0).String(), make(chan struct{}, 1), make(chan struct{})}
	h := newThin(t, 2, func(c *Config) { c.FS, c.spillAt = fs, 1<<20 })
	defer close(fs.gate)
	add(t, h.Replica(key(0)), 0, 50_000)
	add(t, h.Replica(key(0)), 0, 50_000)
	h.background.Go(func() { _ = checkpointNow(h.Log) })
	<-fs.hung
	spills := h.Stats().Spills
	add(t, h.Replica(key(1)), 0, 1<<20)
	waitFor(t, func() bool { return h.Stats().Spills > spills })
}

func TestSegmentsFollowTheRetention(t *testing.T) {
	const day = 24 * time.Hour
	for retention, want := range map[time.Duration]int{0: 32, day: 32, 8 * day: 4} {
		h := newThin(t, 1)
		r := h.Replica(key(0))
		r.SetRetention(retention)
		for range 32 {
			h.append(t)
			must(t, flushNow(r))
			h.now.Add((3 * time.Hour).Milliseconds())
		}
		if n, _ := h.files(".seg"); n != want {
			t.Errorf("a retention of %v: %d segments in four days, want %d", retention, n, want)
		}
	}
}

func TestTrimmedRunsAreForgotten(t *testing.T) {
	h := newThin(t, 100, manual)
	for range 30 {
		h.append(t)
		must(t, h.share(h.Replicas()))
		for _, r := range h.Replicas() {
			r.TrimTo(r.End())
		}
		h.catchUp()
	}
	h.queueMu.Lock()
	defer h.queueMu.Unlock()
	if len(h.cached) > 200 {
		t.Errorf("%d entries for %d bytes in memory", len(h.cached), h.recentBytes.Load())
	}
}

func TestIdleReplicaKeepsNoDroppedReplicasInMemory(t *testing.T) {
	l := open(t, small(memfs.New()))
	for i := range 50 {
		k := key(1)
		k.Shard.Number = uint32(i)
		r := create(t, l, k)
		add(t, r, 1000, 10)
		must(t, l.flushReplica(r))
		if i > 0 {
			must(t, l.Drop([]stream.ReplicaKey{k}))
		}
		l.flush()
	}
	l.queueMu.Lock()
	defer l.queueMu.Unlock()
	if len(l.cached) > 5 || l.recentBytes.Load() == 0 {
		t.Errorf("%d entries for %d bytes in memory", len(l.cached), l.recentBytes.Load())
	}
}

func TestAgeSealsALedgerOnlyAfterATrim(t *testing.T) {
	h := newThin(t, 1)
	r := h.Replica(key(0))
	r.SetRetention(UntilTrimmed)
	for want := 1; want <= 2; want++ {
		for range 5 {
			add(t, r, h.now.Add(h.cfg.SegmentAge.Milliseconds()), 100)
			must(t, flushNow(r))
		}
		if files, _ := h.files(".seg"); files != want {
			t.Fatalf("%d segments, want %d", files, want)
		}
		r.TrimTo(r.End() - 1)
	}
}
