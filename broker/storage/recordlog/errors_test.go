package recordlog

import (
	"bytes"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"shardstream/stream"
	_ "shardstream/test/harness/bubble"
	"shardstream/test/harness/fileerrors"
	"shardstream/test/harness/form"
	"shardstream/test/harness/memfs"
)

// TestSweep fails the file operations of a new log and of a log that has records. Afterwards, a restart
// must find all acknowledged records and no damage (I15, I27). The long form tries every error at every point.
func TestSweep(t *testing.T) {
	run := fileerrors.Run(func(t *testing.T, in *fileerrors.Injector, o *fileerrors.Outcome) {
		synctest.Test(t, func(t *testing.T) {
			fs, s := memfs.New(), newScript()
			fs.FailIf(func(op, name string) error { return in.Check(op, strings.TrimPrefix(name, "/data/")) })
			if s.live(t, fs, in, "first-", s.write); !in.Struck() {
				s.live(t, fs, in, "", s.use)
			}
			for after, left := range map[string]*memfs.FS{"a restart": fs.Clone(), "a power loss": fs.CrashClone(uint64(in.Fault.N), in.Fault.N%2 == 0)} {
				if err := s.check(left); err != nil {
					t.Errorf("after %s: %v", after, err)
					o.Lost, o.Offline = s.losses(left)
				}
			}
			for _, batches := range s.acked {
				o.Acknowledged += len(batches)
			}
		})
	})
	points := run.Points(t)
	n := form.Size(50, len(points)*fileerrors.Variants)
	run.Sweep(t, fileerrors.Plan(t, points, n), runtime.GOMAXPROCS(0))
}

// live opens the log, runs work, and closes the log. Only the injector's fault excuses an error.
func (s *script) live(t *testing.T, fs *memfs.FS, in *fileerrors.Injector, prefix string, work func(*Log) error) {
	excuse := func(err error) {
		if err != nil && !in.Struck() {
			t.Fatalf("without a fault: %v", err)
		}
	}
	in.Phase(prefix + "start")
	l, err := Open(s.config(fs))
	if excuse(err); err != nil {
		return
	}
	defer func() { excuse(l.Close()) }()
	synctest.Wait()
	in.Phase(prefix + "work")
	excuse(work(l))

	// A log that has survived the error continues. The checkpoint makes a wrong conclusion durable.
	in.Phase("")
	time.Sleep(2 * l.cfg.flushTick)
	excuse(checkpointNow(l))
	excuse(s.addToAll(l, 700))
	synctest.Wait()
	in.Phase(prefix + "stop")
}

// addToAll appends a batch to each replica whose state is certain.
func (s *script) addToAll(l *Log, size int) error {
	for _, r := range l.Replicas() {
		if _, ok := s.acked[r.key]; ok && !s.unsure[r.key] {
			if err := s.add(r, size); err != nil {
				return err
			}
		}
	}
	return nil
}

// use does all that reads or deletes the files of script.write. It continues after an error, as a broker does.
func (s *script) use(l *Log) (err error) {
	try := func(failure error) bool {
		if failure != nil {
			err = failure
		}
		synctest.Wait()
		return failure == nil
	}
	read := func() {
		for _, r := range l.Replicas() {
			_, err := r.FindTime(1000 + int64(r.End()) - 2)
			try(err)
			_, err = readAll(r)
			try(err)
		}
	}
	l.AllowSharedFiles()
	read()
	l.scrub(nil)
	l.AllowBlocks()
	for _, r := range l.Replicas() {
		r.SetCompression(true)
	}
	try(l.compressDue(nil))
	try(moveNow(l))

	// Only the segment's file shows where this cut ends.
	s.unsure[key(2)] = true
	if try(l.Replica(key(2)).Truncate(5)) {
		s.acked[key(2)], s.unsure[key(2)] = s.acked[key(2)][:5], false
	}
	for range 2 { // seals a segment
		try(s.add(l.Replica(key(1)), 30_000))
	}
	for i, remove := range []func([]stream.ReplicaKey) error{l.Purge, l.SetAside} {
		k := key(4 + i)
		if try(l.Create([]stream.ReplicaKey{k})) && try(l.Adopt([]Adoption{{k, 1}})) {
			try(appendWait(l.Replica(k), batch(k.Shard, 1, 0, 1000, 1, 9000)))
			if !try(remove([]stream.ReplicaKey{k})) {
				s.leaving = append(s.leaving, k)
			}
		}
	}
	try(checkpointNow(l))
	time.Sleep((purgeTicks + 2) * l.cfg.flushTick) // for the erasure, and for doubts to become damage
	read()
	return err
}

// losses returns the number of acknowledged records that the log in fs does not serve, and the number of its
// replicas that are missing or damaged.
func (s *script) losses(fs *memfs.FS) (records, replicas int) {
	l, err := Open(small(fs))
	if err == nil {
		defer l.Close()
	}
	for k, want := range s.acked {
		var got []stream.Batch
		if err != nil || l.Replica(k) == nil {
			replicas++
		} else if got, _ = readAll(l.Replica(k)); l.Replica(k).Corrupt() {
			replicas++
		}
		for _, b := range want {
			if !s.unsure[k] && b.End() > s.start[k] && !slices.ContainsFunc(got, func(g stream.Batch) bool { return bytes.Equal(g, b) }) {
				records++
			}
		}
	}
	return records, replicas
}
