//go:build linux

package run

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"shardstream/internal/wait"
	"shardstream/test/faults/chaos/lab"
	"shardstream/test/faults/chaos/powerfs"
	"shardstream/test/harness/datadir"
)

// fileNemeses returns nemeses whose faults a cluster can overlook, or take for worse than they are.
func fileNemeses() []Nemesis {
	quickCopies := []string{"--journal-budget", "8388608"}
	quickFlushes := []string{"--journal-budget", "2097152"}
	return []Nemesis{
		{Name: "older-disk", Args: quickCopies, Strike: olderDisk, What: "all brokers are killed, and one returns early with a disk that is a second older"},
		{Name: "removed-files", Strike: removeFiles, What: "the data directory of a running broker is removed, or a folder of it; the broker must stop"},
		{Name: "removed-all", Strike: removeAll, What: "the data directories of all running brokers are swapped for copies, and then removed"},
		{
			Name: "read-errors", Needs: Disks, Padding: 2 << 10, Args: append([]string{"--scrub-interval", "2s"}, thinArgs...), Strike: failReads,
			What: "one or all brokers can't read their records for a while, at work or at a start",
		},
		{Name: "late-mount", Padding: 2 << 10, Args: thinArgs, Strike: mountLate, What: "shards/ is empty at one start of one or all brokers, and back at the next"},
		{
			Name: "power-compress", Needs: Disks, Padding: 2 << 10, Args: quickFlushes, Unencrypted: true, Strike: cutPowerDuringCompression,
			What: "all brokers lose power while they compress segments that were stored plain",
		},
		{Name: "journal-end", Strike: cutJournal, What: "the journal of one broker loses its end after an orderly stop"},
		{Name: "linked-copy", Args: quickCopies, Strike: startLinkedCopy, What: "a copy of a directory with a linked journal starts beside the original; the copy must stop"},
		{Name: "full-disks", Needs: Disks, Strike: fillDisks, What: "all brokers restart on full disks, and puts fail for more than 30 s"},
		{Name: "long-outage", What: "a majority of the brokers is down until clients have failed for more than 30 s", Strike: func(ctx context.Context, w *World) error {
			w.kill(w.some(len(w.Brokers)-w.minority()), nil)
			return errors.Join(w.holdOutage(ctx), w.revive(ctx))
		}},
	}
}

// noticeTime is how long a process may run on files that it must not use.
const noticeTime = 10 * time.Second

// ends reports whether all brokers end by themselves within d, even if ctx ends.
func (w *World) ends(ctx context.Context, d time.Duration, brokers ...*lab.Broker) bool {
	ctx, cancel := w.within(ctx, d)
	defer cancel()
	for slices.ContainsFunc(brokers, (*lab.Broker).Running) {
		if wait.For(ctx, 50*time.Millisecond) != nil {
			return false
		}
	}
	return true
}

// linger waits until the pace clock has advanced by d, even if ctx ends.
func (w *World) linger(ctx context.Context, d time.Duration) {
	ctx, cancel := w.within(ctx, d)
	defer cancel()
	<-ctx.Done()
}

// afflict records a fault with which a broker can't serve, and may end by itself.
func (w *World) afflict(what string, b *lab.Broker) {
	w.Events.Add(what, b.Name)
	w.impair(b)
	w.ended = append(w.ended, b.Process)
}

// revive starts the brokers that have ended or still do so, and waits until the cluster is healthy.
func (w *World) revive(ctx context.Context) error {
	ctx, cancel := w.within(ctx, w.cfg.Healing)
	defer cancel()
	return w.awaitHealthy(ctx)
}

// olderDisk must be quick: every 10 s, the metadata notes how far each disk is, and then recognises the copy.
func olderDisk(ctx context.Context, w *World) error {
	all, err := w.leaderFirst(ctx)
	if err != nil {
		return err
	}
	older, dir := all[0], all[0].Disk.Path()
	older.Pause()
	err = datadir.Copy(dir, dir+"-older")
	older.Resume()
	if err != nil {
		return err
	}
	wait.For(context.WithoutCancel(ctx), time.Second)
	// Both other disks must get all that this one forgets. Otherwise --acknowledge two may lose records.
	w.Pause(true)
	w.linger(ctx, 400*time.Millisecond)
	older.Pause()
	wait.For(context.WithoutCancel(ctx), 100*time.Millisecond)
	w.kill(all, nil)
	w.Pause(false)
	w.Events.Add("older disk", older.Name)
	w.impair(older)
	if err := errors.Join(datadir.Replace(dir, dir+"-older"), w.start(all[:len(all)-1])); err != nil {
		return err
	}
	w.linger(ctx, w.span(2*time.Second, 4*time.Second))
	return w.revive(ctx)
}

func removeFiles(ctx context.Context, w *World) error {
	if err := w.revive(ctx); err != nil {
		return err
	}
	b, folder := w.anyBroker(), w.anyOf([]string{".", "journal", "shards", "raft"})
	w.afflict("removed "+folder+"/", b)
	path := filepath.Join(b.Disk.Path(), folder)
	if os.RemoveAll(path) != nil { // the broker has added a file meanwhile
		if err := os.RemoveAll(path); err != nil {
			return err
		}
	}
	if !w.ends(ctx, noticeTime, b) {
		return fmt.Errorf("%s still runs without %s", b.Name, path)
	}
	return errors.Join(w.wipe([]*lab.Broker{b}), w.revive(ctx))
}

// removeAll removes the files noticeTime after their move. So only a broker that goes on loses records.
func removeAll(ctx context.Context, w *World) error {
	remove, restore := make([]func() error, len(w.Brokers)), make([]func() error, len(w.Brokers))
	w.Pause(true) // otherwise a broker would soon need a new file, and fail for that reason
	err := w.eachFrozen(func(i int) (err error) {
		w.afflict("directory swapped", w.Brokers[i])
		remove[i], restore[i], err = datadir.Swap(w.Brokers[i].Disk.Path())
		return err
	})
	w.ends(ctx, noticeTime, w.Brokers...)
	err = errors.Join(err, w.eachFrozen(func(i int) error { return remove[i]() }))
	w.Pause(false)
	w.ends(ctx, 3*time.Second, w.Brokers...)
	w.kill(w.Brokers, nil)
	for _, f := range restore {
		err = errors.Join(err, f())
	}
	return errors.Join(err, w.revive(ctx))
}

// eachFrozen calls f with the index of each broker, while all brokers are paused.
func (w *World) eachFrozen(f func(int) error) (err error) {
	for _, b := range w.Brokers {
		b.Pause()
		defer b.Resume()
	}
	for i := range w.Brokers {
		err = errors.Join(err, f(i))
	}
	return err
}

// oneOrAll returns one broker, whose fault the others can repair, or all brokers.
func (w *World) oneOrAll() []*lab.Broker {
	return w.some([]int{1, len(w.Brokers)}[w.Rand.IntN(2)])
}

func failReads(ctx context.Context, w *World) (err error) {
	w.linger(ctx, 2*time.Second) // until there are segments
	victims := w.oneOrAll()
	for _, b := range victims {
		w.afflict("failing reads", b)
		for _, files := range []string{"J-*.log", "*.seg", "*.tails"} {
			err = errors.Join(err, disk(b).Fail(powerfs.Failure{Op: powerfs.OpRead, Pattern: files, Skip: w.Rand.IntN(3), Count: w.Rand.IntN(2)}))
		}
	}
	if w.Rand.IntN(2) == 0 {
		w.kill(victims, nil)
		err = errors.Join(err, w.start(victims))
	}
	w.ends(ctx, w.span(2*time.Second, 5*time.Second), victims...)
	return errors.Join(err, w.healDisks(), w.revive(ctx))
}

func (w *World) healDisks() (err error) {
	for _, b := range w.Brokers {
		err = errors.Join(err, heal(b.Disk))
	}
	w.Events.Add("heal", "disks")
	return err
}

func mountLate(ctx context.Context, w *World) error {
	w.linger(ctx, 2*time.Second) // until there are segments
	victims := w.oneOrAll()
	w.kill(victims, nil)
	var mounts []func() error
	for _, b := range victims {
		w.afflict("shards/ is empty", b)
		mount, err := datadir.Unmount(b.Disk.Path(), "shards")
		if err != nil {
			return err
		}
		mounts = append(mounts, mount)
	}
	err := w.start(victims)
	w.ends(ctx, 4*time.Second, victims...)
	w.kill(victims, nil)
	for _, mount := range mounts {
		err = errors.Join(err, mount())
	}
	return errors.Join(err, w.revive(ctx))
}

// stop ends a broker with SIGTERM, even if ctx ends.
func (w *World) stop(ctx context.Context, b *lab.Broker) error {
	w.Events.Add("SIGTERM", b.Name)
	ctx, cancel := w.within(ctx, time.Minute)
	defer cancel()
	return b.Stop(ctx)
}

func cutJournal(ctx context.Context, w *World) error {
	b := w.anyBroker()
	unblock, err := datadir.BlockFinalCheckpoint(b.Disk.Path())
	if err := errors.Join(err, w.stop(ctx, b), unblock(), w.killAndAwaitCopies(ctx, b)); err != nil {
		return err
	}
	w.Events.Add("journal cut", b.Name)
	w.impair(b)
	return errors.Join(datadir.TruncateJournal(b.Disk.Path(), w.Rand.IntN(2) == 0), w.revive(ctx))
}

func startLinkedCopy(ctx context.Context, w *World) error {
	b := w.anyBroker()
	dir, copied := b.Disk.Path(), b.Disk.Path()+"-copy"
	if err := w.stop(ctx, b); err != nil {
		return err
	}
	unlink, err := datadir.LinkJournal(dir)
	if err := errors.Join(err, datadir.Copy(dir, copied), w.revive(ctx)); err != nil {
		return err
	}
	w.Events.Add("start a copy", b.Name)
	twin := w.Twin(b, copied)
	if err = twin.Start(); !w.ends(ctx, noticeTime, twin) || !strings.Contains(twin.LastLines(1), "journal") {
		err = fmt.Errorf("a copy of %s does not refuse the journal: %s", b.Name, twin.LastLines(1))
	}
	twin.Kill()
	return errors.Join(err, w.stop(ctx, b), unlink(), os.RemoveAll(copied), w.revive(ctx))
}

func fillDisks(ctx context.Context, w *World) (err error) {
	w.kill(w.Brokers, nil)
	for _, b := range w.Brokers {
		w.Events.Add("full disk", b.Name)
		w.impair(b)
		err = errors.Join(err, disk(b).Full(0))
	}
	return errors.Join(err, w.start(w.Brokers), w.holdOutage(ctx), w.healDisks(), w.revive(ctx))
}

// cutPowerDuringCompression lets plain segments grow, and stops the writers so that the brokers catch up on them.
func cutPowerDuringCompression(ctx context.Context, w *World) error {
	ctx = context.WithoutCancel(ctx) // this fault needs its full time to have an effect
	rewritten := func() (paths []string) {
		for _, b := range w.Brokers {
			paths = append(paths, datadir.Rewritten(b.Disk.Path())...)
		}
		return paths
	}
	if err := w.SetCompression(ctx, stream, "off"); err != nil {
		return err
	}
	wait.For(ctx, w.span(8*time.Second, 12*time.Second))
	w.Pause(true)
	defer w.Pause(false)
	before := rewritten()
	if err := w.SetCompression(ctx, stream, "fast"); err != nil {
		return err
	}
	isNew := func(path string) bool { return !slices.Contains(before, path) }
	for began := time.Now(); !slices.ContainsFunc(rewritten(), isNew); wait.For(ctx, 5*time.Millisecond) {
		if time.Since(began) > time.Minute {
			return errors.New("no broker has begun to compress a segment")
		}
	}
	wait.For(ctx, w.span(0, 200*time.Millisecond))
	return w.powerLoss(ctx, w.Brokers, w.Rand.IntN(2) == 0, 0)
}
