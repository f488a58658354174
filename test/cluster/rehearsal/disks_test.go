//go:build linux

package rehearsal

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"shardstream/internal/wait"
	"shardstream/test/faults/chaos/powerfs"
	"shardstream/test/harness/cluster"
	"shardstream/test/harness/testkit"
)

const (
	slowSync = 300 * time.Millisecond
	// refillAbove is half of the brokers' --disk-reserve. The space below it is what a broker frees to keep running.
	refillAbove = 4 << 20
)

// mountSlowDisk puts a file system whose syncs can be delayed on top of a broker's disk. That file system takes over the size
// limit, because its backing directory keeps deleted files until their directory is synced.
func (s *deployment) mountSlowDisk(n *cluster.Node) {
	backing := n.Dir + "-backing"
	testkit.Must(s.t, errors.Join(n.ResizeDisk(16*diskSize), os.Mkdir(n.Dir, 0o700), os.Mkdir(backing, 0o700)))
	var err error
	s.slowDisk, err = powerfs.New(n.Dir, backing)
	testkit.Must(s.t, err)
	s.t.Cleanup(func() { testkit.Must(s.t, s.slowDisk.Close()) })
	s.slowDisk.Resize(diskSize)
	s.onSlowDisk = n
}

func (s *deployment) resizeDisk(n *cluster.Node, bytes int64) error {
	if n != s.onSlowDisk {
		return n.ResizeDisk(bytes)
	}
	s.slowDisk.Resize(bytes)
	return nil
}

func (w week) slowDownDisk(ctx context.Context) error {
	broker := w.schedule.slowDisk
	slow := symptom{"the disk of " + broker + " is slow", "broker " + broker + " is slow.*fsync"}
	return w.hold(ctx, func(*machines) { w.slowDisk.Slow(slowSync) }, func(*machines) { w.slowDisk.Slow(0) }, slow)
}

// fillDisk plays another program whose log file takes the last byte of a broker's disk. The file also takes the space that
// the broker frees, until the status has reported the full disk and the operator has enlarged it.
func (w week) fillDisk(ctx context.Context) error {
	broker := w.broker(w.schedule.fullDisk)
	file, err := os.Create(filepath.Join(filepath.Dir(broker.Dir), "other-program.log"))
	if err != nil {
		return err
	}
	defer os.Remove(file.Name())
	defer file.Close()

	began := time.Now()
	reported := func() bool {
		return w.log.reportedSince(began, "critical the disk of broker "+broker.Name+" is almost full")
	}
	var filledBlocks uint64 // the size of the disk when it was last filled
	for wait.For(ctx, 100*time.Millisecond) == nil {
		var disk syscall.Statfs_t
		if err := syscall.Statfs(file.Name(), &disk); err != nil {
			return err
		}
		enlarged := filledBlocks > 0 && disk.Blocks > filledBlocks
		if enlarged && reported() || disk.Bavail*uint64(disk.Bsize) <= refillAbove {
			continue
		}
		if err := writeUntilFull(file); err != nil {
			return err
		}
		filledBlocks = disk.Blocks
	}
	if !reported() {
		return fmt.Errorf("the status has never reported the disk of %s as full", broker.Name)
	}
	return nil
}

func writeUntilFull(file *os.File) error {
	block := make([]byte, 1<<20)
	for {
		if _, err := file.Write(block); errors.Is(err, syscall.ENOSPC) {
			return nil
		} else if err != nil {
			return err
		}
	}
}
