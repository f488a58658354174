package broker

import (
	"context"
	"errors"
	"path"
	"strings"
	"testing"

	"shardstream/broker/storage/datadir"
	"shardstream/broker/storage/recordlog/vfs"
	"shardstream/test/harness/testkit"
)

// hookedDisk calls a function before it opens a segment or a shared file.
type hookedDisk struct {
	vfs.Disk
	beforeOpen func() error
}

func (d hookedDisk) Open(name string, mode vfs.Mode) (vfs.File, error) {
	if ext := path.Ext(name); ext == ".seg" || ext == ".tails" {
		if err := d.beforeOpen(); err != nil {
			return nil, err
		}
	}
	return d.Disk.Open(name, mode)
}

func beforeSegmentOpens(f func() error) func(*Config) {
	return func(cfg *Config) { cfg.recordsFS = hookedDisk{beforeOpen: f} }
}

// withJournaledRecord returns a data directory whose next clean stop must checkpoint the record "a" of the stream "s".
func withJournaledRecord(t *testing.T) string {
	dir := t.TempDir()
	b := open(t, dir)
	put(t, b, streamNamed(t, b, "s", 1), 0, "a")
	must(t, b.shutDown(t.Context()))
	return dir
}

func expectJournaledRecord(t *testing.T, dir string) {
	b := open(t, dir)
	defer closeBroker(t, b)
	awaitRead(t, b, streamNamed(t, b, "s", 1), 0, "[a]")
}

func TestCloseAbandonsAHungCheckpoint(t *testing.T) {
	dir := withJournaledRecord(t)
	ctx, timeOut := context.WithCancel(t.Context())
	defer timeOut()
	hung := make(chan struct{})
	b := open(t, dir, beforeSegmentOpens(func() error {
		timeOut()
		<-hung
		return nil
	}))
	must(t, b.Close(ctx))
	isUnlocked := func() bool {
		locked, err := datadir.Lock(dir)
		return err == nil && locked.Close() == nil
	}
	if isUnlocked() {
		t.Error("the directory is unlocked while the checkpoint can still write")
	}
	close(hung)
	testkit.Eventually(t, "the directory is unlocked", isUnlocked)
	expectJournaledRecord(t, dir)
}

func TestCloseSucceedsIfTheCheckpointFails(t *testing.T) {
	dir := withJournaledRecord(t)
	closeBroker(t, open(t, dir, beforeSegmentOpens(func() error { return errors.New("the disk is broken") })))
	expectJournaledRecord(t, dir)
}

func TestFailedNodeMakesNoCheckpoint(t *testing.T) {
	b := open(t, withJournaledRecord(t))
	b.fail(errors.New("another process has replaced this node"))
	<-b.Failed()
	closeBroker(t, b)
	if b.records.Stats().Checkpoints > 0 {
		t.Error("the node has made a checkpoint")
	}
}

func TestCaughtUpWaitsForDeduplication(t *testing.T) {
	dir := withJournaledRecord(t)
	closeBroker(t, open(t, dir))
	slow := make(chan struct{})
	b := open(t, dir, beforeSegmentOpens(func() error {
		<-slow
		return nil
	}))
	defer closeBroker(t, b)
	if err := b.CaughtUp(DefaultCatchUpLimit); err == nil || !strings.Contains(err.Error(), "deduplicate") {
		t.Errorf("before the node has read its recent records, CaughtUp returns %v", err)
	}
	close(slow)
	testkit.Eventually(t, "the node has caught up", func() bool { return b.CaughtUp(DefaultCatchUpLimit) == nil })
}
