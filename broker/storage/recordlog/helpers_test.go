package recordlog

import (
	"errors"
	"fmt"
	"path"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"shardstream/broker/storage/recordlog/vfs"
	"shardstream/stream"
	"shardstream/test/harness/memfs"
	"shardstream/test/harness/testkit"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var must = testkit.Must

// small returns a configuration in which little data causes rolls, spills and
// checkpoints.
func small(fs vfs.FS) Config {
	return Config{
		Dir: "/data", FS: fs, JournalBudget: 512 << 10, JournalFileSize: 64 << 10, SegmentSize: 64 << 10,
		TailCache: 64 << 10, MaxOpenFiles: 4, DiskReserve: -1, spillAt: 8 << 10, flushTick: 20 * time.Millisecond,
		shareBelow: 8 << 10, sharedBudget: 64 << 20, journalBlocks: true, Now: func() time.Time { return time.UnixMilli(10_000) },
	}
}

func open(t testing.TB, cfg Config) *Log {
	t.Helper()
	l, err := Open(cfg)
	if err != nil {
		t.Fatalf("Open: %v", err)
	}
	l.AllowSharedFiles()
	l.AllowBlocks()
	t.Cleanup(func() { l.Close() })
	return l
}

func key(shard int) stream.ReplicaKey {
	return stream.ReplicaKey{Shard: stream.ShardID{Stream: 7, Number: uint32(shard)}, Replica: stream.ReplicaID(100 + shard)}
}

// create returns a new replica that has adopted epoch 1.
func create(t testing.TB, l *Log, k stream.ReplicaKey) *Replica {
	t.Helper()
	if err := l.Create([]stream.ReplicaKey{k}); err != nil {
		t.Fatalf("Create: %v", err)
	}
	if err := l.Adopt([]Adoption{{k, 1}}); err != nil {
		t.Fatalf("Adopt: %v", err)
	}
	return l.Replica(k)
}

func batch(shard stream.ShardID, epoch stream.Epoch, base stream.Offset, arrival int64, records, size int) stream.Batch {
	b := stream.NewBatch(nil, shard, [16]byte{1}, [16]byte{}, 0)
	data := make([]byte, size)
	for i := range records {
		copy(data, fmt.Sprintf("%d:%d:%d ", shard.Number, epoch, base+stream.Offset(i)))
		for j := 24; j < size; j++ {
			data[j] = byte(int(base) + i*j)
		}
		b = b.AppendRecord(stream.Record{PartitionKey: []byte("key"), Data: data, Ordinal: uint16(i)})
	}
	stream.FinishBatch(b, records)
	b.Stamp(epoch, base, arrival)
	return b
}

// add appends a batch of one record and waits until it is durable.
func add(t testing.TB, r *Replica, arrival int64, size int) stream.Batch {
	t.Helper()
	b := batch(r.key.Shard, r.Epoch(), r.End(), arrival, 1, size)
	if err := r.log.Admit(t.Context(), len(b)); err != nil {
		t.Fatalf("Admit: %v", err)
	}
	if err := appendWait(r, b); err != nil {
		t.Fatalf("Append: %v", err)
	}
	return b
}

func appendWait(r *Replica, b stream.Batch) error {
	done := make(chan error, 1)
	if err := r.Append(b, func(err error) { done <- err }); err != nil {
		return err
	}
	return <-done
}

// Truncate calls TruncateAsync and waits until the cut is durable.
func (r *Replica) Truncate(to stream.Offset) error {
	done := make(chan error, 1)
	if err := r.TruncateAsync(to, func(err error) { done <- err }); err != nil {
		return err
	}
	return <-done
}

// readAll reads a replica from its start to its end, in small steps.
func readAll(r *Replica) (all []stream.Batch, err error) {
	from := r.Start()
	for {
		got, err := r.Read(from, r.End(), 10_000)
		if err != nil || len(got) == 0 {
			return all, err
		}
		for _, b := range got {
			if b.Base() < from && len(all) > 0 {
				return all, errors.New("a batch was read twice")
			}
			from = b.End()
		}
		all = append(all, got...)
	}
}

// wantBatches checks that a replica has exactly these batches.
func wantBatches(t testing.TB, r *Replica, want []stream.Batch) {
	t.Helper()
	got, err := readAll(r)
	must(t, err, equal(got, want))
}

// succeeds returns a callback that must not get an error. wg waits for the callback.
func succeeds(t testing.TB, wg *sync.WaitGroup) func(error) {
	wg.Add(1)
	return func(err error) {
		if err != nil {
			t.Error(err)
		}
		wg.Done()
	}
}

// pause stops the flusher and checkpoints until resume.
func (l *Log) pause() {
	l.flushMu.Lock()
	l.checkpointMu.Lock()
}

func (l *Log) resume() {
	l.checkpointMu.Unlock()
	l.flushMu.Unlock()
}

// catchUp does the background work that is due.
func (l *Log) catchUp() {
	l.flush()
	l.checkpointIfDue()
}

// moveNow empties the shared files.
func moveNow(l *Log) error { return l.moveAll(l.shared.current.Load()+1, nil) }

func checkpointNow(l *Log) error {
	l.checkpointMu.Lock()
	defer l.checkpointMu.Unlock()
	return l.checkpoint(0)
}

// flushNow writes a replica's batches to its segments.
func flushNow(r *Replica) error {
	return r.log.flushReplica(r)
}

// dropTail removes a replica's batches from memory, so that reads use the segments.
func dropTail(r *Replica) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.dropRecentLocked(len(r.recent))
}

// holdSyncs blocks every sync until the test calls release.
func holdSyncs(fs *memfs.FS) (release func()) {
	gate := make(chan struct{})
	fs.OnSync(func() { <-gate })
	return sync.OnceFunc(func() {
		fs.OnSync(nil)
		close(gate)
	})
}

// onlyOnDisk moves a replica's batches from memory to its segments.
func onlyOnDisk(t testing.TB, r *Replica) {
	t.Helper()
	r.log.pause()
	defer r.log.resume()
	must(t, r.log.flushReplica(r))
	dropTail(r)
}

// spilledReplica returns a replica with n batches in segments and none in
// memory.
func spilledReplica(t *testing.T, l *Log, n int) *Replica {
	t.Helper()
	r := create(t, l, key(1))
	for i := range n {
		add(t, r, int64(1000+i), 500)
		if i%25 == 24 { // a late flusher would write all batches at once, to one segment of any size
			onlyOnDisk(t, r)
		}
	}
	onlyOnDisk(t, r)
	return r
}

// waitIdle waits until the journal has written the empty frame after its last
// op.
func waitIdle(t *testing.T, l *Log) {
	t.Helper()
	waitFor(t, l.journal.empty.Load)
}

// waitFor polls until ok returns true. The timeout is long, so that a busy
// machine does not fail the test.
func waitFor(t *testing.T, ok func() bool) {
	t.Helper()
	testkit.Eventually(t, "the condition holds", ok)
}

// crashed reopens the log after a power loss that discards all unsynced writes.
func crashed(t *testing.T, l *Log, cfg Config) *Log {
	t.Helper()
	fs := cfg.FS.(*memfs.FS)
	left := fs.CrashClone(1, false)
	fs.Kill()
	l.Close()
	cfg.FS = left
	return open(t, cfg)
}

func content(t *testing.T, fs *memfs.FS, name string) []byte {
	t.Helper()
	b, err := readFile(fs, name)
	must(t, err)
	return b
}

func overwrite(fs vfs.FS, name string, data []byte, pos int64) error {
	f, err := fs.Open(name, vfs.Write)
	if err == nil {
		_, err = f.WriteAt(data, pos)
	}
	return err
}

func (l *Log) segmentPath(key stream.ReplicaKey, base stream.Offset) string {
	return l.pathOf(key, segment{base: base})
}

func journalPath(seq uint64) string { return path.Join("/data/journal", journalName(seq)) }

// active returns the number of the current journal file. Ops pushed from now on go to this file or a
// later file.
func (j *journal) active() uint64 {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.files[len(j.files)-1].seq
}
