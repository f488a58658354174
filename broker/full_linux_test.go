//go:build !portable

package broker

import (
	"crypto/rand"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"shardstream/broker/storage/ballast"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// smallDisk mounts a file system at a directory. fill takes all its free space, as another program would.
func smallDisk(t *testing.T, dir string) (fill func()) {
	t.Helper()
	must(t, os.MkdirAll(dir, 0o700))
	if err := syscall.Mount("shardstream-test", dir, "tmpfs", 0, "size=48m"); err != nil {
		t.Skipf("SKIPPED: can't mount a small file system: %v", err)
	}
	filler, err := os.CreateTemp(dir, "")
	must(t, err)
	must(t, os.Remove(filler.Name()))
	t.Cleanup(func() { must(t, errors.Join(filler.Close(), syscall.Unmount(dir, syscall.MNT_DETACH))) })
	return func() {
		for chunk := make([]byte, 1<<20); ; {
			if _, err := filler.Write(chunk); err != nil {
				return
			}
		}
	}
}

func forSmallDisk(c *Config) { c.DiskReserve, c.JournalBudget, c.TailCache = 4<<20, 4<<20, 1<<20 }

// reportsFullDisk reports whether `cluster status` has the finding of a full disk.
func reportsFullDisk(t *testing.T, b *Broker) bool {
	t.Helper()
	return findingWith(t, b, "is almost full").What != ""
}

func setRetention(s *pb.Stream, hours uint32, increase bool) *pb.Command {
	return &pb.Command{Op: &pb.Command_SetRetention{SetRetention: &pb.SetRetention{StreamId: s.Id, Hours: hours, Increase: increase}}}
}

// TestFullDiskIsCurable_I30 keeps the slow shards of two streams in the same shared files.
func TestFullDiskIsCurable_I30(t *testing.T) {
	const shards, rounds = 60, 30
	// The broker could compress other records before the disk fills, and their deletion would then free too little.
	record := func() string {
		data := make([]byte, 4000)
		rand.Read(data)
		return string(data)
	}
	for _, cure := range []string{"deletion", "purge", "retention"} {
		t.Run(cure, func(t *testing.T) {
			dir := t.TempDir()
			fill := smallDisk(t, dir)
			synctest.Test(t, func(t *testing.T) {
				var aheadMs atomic.Int64
				config := func(c *Config) {
					c.wall = func() int64 { return time.Now().UnixMilli() + aheadMs.Load() }
					if c.JournalBudget = 8 << 20; cure == "purge" {
						c.KeepDeleted = time.Hour
					}
				}
				b := open(t, dir, forSmallDisk, config)
				defer func() {
					if b != nil {
						closeBroker(t, b)
					}
				}()
				keep, drop := streamNamed(t, b, "keep", shards), streamNamed(t, b, "drop", shards)
				propose(t, b, setRetention(keep, 48, true))
				propose(t, b, setRetention(drop, 48, true))
				for i := range uint32(shards * rounds) {
					put(t, b, keep, i%shards, record())
					put(t, b, drop, i%shards, record())
				}
				restartAndRead := func(fill func()) {
					closeBroker(t, b)
					b = nil
					fill()
					b = open(t, dir, forSmallDisk, config)
					for shard := range uint32(shards) {
						if got, kind := readAll(t, b, keep, shard); len(got) != rounds {
							t.Fatalf("shard %d has %d records: %v", shard, len(got), kind)
						}
					}
				}
				restartAndRead(fill)
				restartAndRead(fill)
				for time.Duration(aheadMs.Add(10*60_000))*time.Millisecond < 25*time.Hour { // each command records the time
					propose(t, b, &pb.Command{Op: &pb.Command_ProtectStream{ProtectStream: &pb.ProtectStream{Name: "keep", Protected: aheadMs.Load()%(20*60_000) == 0}}})
					synctest.Wait() // or a command of the controller could arrive hours late, and cause a gap
				}
				if cure == "purge" {
					propose(t, b, &pb.Command{Op: &pb.Command_DeleteStream{DeleteStream: &pb.DeleteStream{Name: "drop"}}})
				}
				time.Sleep(70 * time.Second)
				fill()
				if r := put(t, b, keep, 0, record()); stream.Kind(r.Error) != stream.DiskFull || !reportsFullDisk(t, b) {
					t.Fatalf("before the cure, a put gets %v; finding: %v", r, reportsFullDisk(t, b))
				}
				propose(t, b, map[string]*pb.Command{
					"deletion":  {Op: &pb.Command_DeleteStream{DeleteStream: &pb.DeleteStream{Name: "drop"}}},
					"purge":     {Op: &pb.Command_PurgeStream{PurgeStream: &pb.PurgeStream{StreamId: drop.Id}}},
					"retention": setRetention(drop, 24, false),
				}[cure])
				time.Sleep(80 * time.Second)
				if reportsFullDisk(t, b) {
					t.Fatalf("the finding remains: %+v; gaps %v", b.records.Stats(), b.meta.State().Cluster().GetGapsMs())
				}
				if info, err := os.Stat(string(ballast.In(dir))); err != nil || info.Size() != 1<<20 {
					t.Errorf("the ballast is not whole again: %v, %v", info, err)
				}
				restartAndRead(func() {})
				if r := put(t, b, keep, 0, record()); r.Error != 0 {
					t.Errorf("after the cure, a put gets %v", r)
				}
			})
		})
	}
}

func TestStartsWithAFolderOnAFullDisk_I30(t *testing.T) {
	for _, folder := range []string{"raft", "journal", "shards"} {
		t.Run(folder, func(t *testing.T) {
			dir := t.TempDir()
			fill := smallDisk(t, filepath.Join(dir, folder))
			synctest.Test(t, func(t *testing.T) {
				for start := range 8 { // enough to fill a journal file
					b := open(t, dir, forSmallDisk, func(c *Config) { c.JournalBudget = 512 << 10 })
					s := streamNamed(t, b, "s", 1)
					if start == 0 {
						put(t, b, s, 0, "record")
					}
					streamNamed(t, b, strings.Repeat("n", start+1), 10)
					awaitRead(t, b, s, 0, "[record]")
					synctest.Wait()
					closeBroker(t, b)
					spares, _ := filepath.Glob(filepath.Join(dir, "journal", "spare-*"))
					for _, name := range spares {
						must(t, os.Remove(name))
					}
					fill()
				}
			})
		})
	}
}

func TestEphemeralNodeHasNoBallast(t *testing.T) {
	dir := t.TempDir()
	closeBroker(t, open(t, dir, forSmallDisk, func(c *Config) { c.Ephemeral = true }))
	if _, err := os.Stat(string(ballast.In(dir))); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the ballast exists: %v", err)
	}
}

func TestSegmentsTakeAQuarterOfTheOpenFiles(t *testing.T) {
	var limit syscall.Rlimit
	must(t, syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit))
	must(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Cur: 256, Max: limit.Max}))
	defer func() { must(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &limit)) }()
	synctest.Test(t, func(t *testing.T) {
		b := open(t, t.TempDir(), forSmallDisk)
		defer closeBroker(t, b)
		s := streamNamed(t, b, "s", 100)
		for shard := range uint32(100) {
			put(t, b, s, shard, strings.Repeat("x", 70_000))
		}
		synctest.Wait()
		if n := b.records.Stats().OpenSegments; n != 64 {
			t.Errorf("%d segments are open, want 64", n)
		}
	})
}
