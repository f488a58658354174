package model

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"syscall"
	"time"

	"shardstream/test/harness/datadir"
	"shardstream/test/harness/verdict"
)

const (
	removedFiles = "fault: the data directories are removed"
	readErrors   = "fault: reads fail at a start"
	lateMount    = "fault: shards/ is mounted late"
	journalEnd   = "fault: a journal loses its end"
	olderDisk    = "fault: a disk is a moment older"
	linkedCopy   = "fault: a copy with a linked journal starts"
	fullDisks    = "fault: the disks are full"
)

// firstFaultSeed is the lowest seed that draws faults. The mutants and the short form depend on the steps
// of lower seeds.
const firstFaultSeed = 100

// faults adds the faults that a broker can overlook, or take for worse than they are.
func faults(w *world) {
	offer := func(name string, drawn bool, run func(*stream)) {
		w.offer(name, 0.5, func() bool { return drawn && w.seed >= firstFaultSeed && w.intact() && w.live() != nil }, func() {
			s := pick(w, w.live())
			w.note("%s", s.name)
			w.cured() // a second fault could be one too many
			run(s)
			w.launch(slices.DeleteFunc(w.Nodes(), (*node).Running)...)
			w.cured()
			w.start()
			w.verify(s)
			w.put(s, 4)
		})
	}
	offer(removedFiles, true, w.removeFiles)
	offer(readErrors, true, w.failReads)
	offer(lateMount, true, w.mountLate)
	offer(journalEnd, w.isCluster(), w.cutJournal) // the model can't say what is left of a single node's ledgers
	offer(olderDisk, w.isCluster(), w.returnOlder)
	offer(linkedCopy, true, w.startLinkedCopy)
	offer(fullDisks, true, w.fillDisks)
}

// endBrokers kills the brokers that still run.
func (w *world) endBrokers() {
	for _, n := range w.Brokers {
		n.End()
	}
	w.HTTP.CloseIdleConnections()
}

// whileFrozen calls f while the running brokers among nodes are paused.
func (w *world) whileFrozen(nodes []*node, f func()) {
	for _, n := range nodes {
		n.Send(syscall.SIGSTOP)
		defer n.Send(syscall.SIGCONT)
	}
	f()
}

// removeFiles swaps the directories for copies. When the brokers have had time to notice that, it removes
// the originals. So only brokers that go on lose records.
func (w *world) removeFiles(s *stream) {
	var removes, restores []func() error
	w.whileFrozen(w.Brokers, func() {
		for _, n := range w.Brokers {
			remove, restore, err := datadir.Swap(n.Dir)
			w.must(err)
			removes, restores = append(removes, remove), append(restores, restore)
		}
	})
	noticing, cancel := context.WithTimeout(w.t.Context(), verdict.MaxSilence)
	defer cancel()
	for _, n := range w.Brokers {
		select {
		case <-n.Exited:
		case <-noticing.Done():
		}
	}
	w.whileFrozen(w.Brokers, func() {
		for _, remove := range removes {
			w.must(remove())
		}
	})
	if slices.ContainsFunc(w.Brokers, (*node).Running) {
		_, err := w.tryPut(s, []string{"key-0"})
		w.note("a broker goes on; error of a put: %v", err)
	}
	w.reported(s) // puts fail, or their records are lost
	w.endBrokers()
	for _, restore := range restores {
		w.must(restore())
	}
}

// startImpaired starts the brokers during a fault, and kills them again. Each may refuse to start. If
// a stream is then unreadable, the cluster must report that.
func (w *world) startImpaired(s *stream) {
	w.launch(w.Brokers...)
	w.await(func() error {
		if slices.ContainsFunc(w.Brokers, (*node).Running) {
			if _, err := w.status(); err != nil {
				return err
			}
			if _, ok := w.readWithin(s, 3*time.Second); ok {
				w.note("readable")
				w.verify(s)
				return nil
			}
		}
		ctx, cancel := context.WithTimeout(w.t.Context(), time.Second)
		defer cancel()
		return w.watcher.AwaitReport(ctx, s.name+"/")
	})
	w.endBrokers()
}

func (w *world) mountLate(s *stream) {
	w.endBrokers()
	for _, n := range w.Brokers {
		mount, err := datadir.Unmount(n.Dir, "shards")
		w.must(err)
		defer func() { w.must(mount()) }()
	}
	w.startImpaired(s)
}

// cutJournal costs a cluster nothing. A single node must report the loss, and advise a cure.
func (w *world) cutJournal(s *stream) {
	for range 20 {
		w.put(s, 1)
	}
	n := pick(w, w.Brokers)
	unblock, err := datadir.BlockFinalCheckpoint(n.Dir)
	w.must(err)
	w.stop(n)
	w.must(unblock())
	w.must(datadir.TruncateJournal(n.Dir, w.chance(2)))
	if w.isCluster() {
		return
	}
	w.launch(n)
	w.follow("cluster recover", func(args []string) error {
		w.reported(s)
		var found struct{ Damage []struct{ Records uint64 } }
		w.must(w.ask(&found, args...))
		var records uint64
		for _, d := range found.Damage {
			records += d.Records
		}
		_, err := w.operate(append(args, "--accept-loss", fmt.Sprint(records))...)
		return err
	})
	for _, shard := range w.openShards(s) {
		w.note("%d records lost", w.dropLost(s, *shard.ShardId))
	}
}

// returnOlder takes the disk of a shard's first replica back, and lets that broker win the election.
func (w *world) returnOlder(s *stream) {
	shards := w.describe(s).ShardList
	var order []*node
	for _, r := range shards[len(shards)-1].Replicas {
		order = append(order, w.Brokers[slices.IndexFunc(w.Brokers, func(n *node) bool { return n.Name == r.Node })])
	}
	older := order[0]
	w.note("%s", older.Name)
	w.whileFrozen(order[:1], func() { w.must(datadir.Copy(older.Dir, older.Dir+"-older")) })
	for range 5 {
		w.put(s, 10)
	}
	w.settle()
	w.KillNodes(w.Brokers...)
	w.must(datadir.Replace(older.Dir, older.Dir+"-older"))
	w.launch(order[2], older)
	// If the metadata shows that the disk is old, these two have no majority.
	for end := time.Now().Add(5 * time.Second); time.Now().Before(end); {
		if _, ok := w.readWithin(s, time.Second); ok {
			break
		}
	}
}

func (w *world) startLinkedCopy(s *stream) {
	n, trial := pick(w, w.Brokers), newSite(w, w.newName("trial"), w.isCluster())
	defer trial.Close()
	twin := trial.Brokers[0]
	twin.Name, twin.Dir = n.Name, n.Dir+"-trial"
	w.stop(n)
	unlink, err := datadir.LinkJournal(n.Dir)
	w.must(errors.Join(err, datadir.Copy(n.Dir, twin.Dir)))
	w.start()
	trial.launch(twin)
	w.put(s, 8)
	w.await(func() error {
		if twin.Running() {
			return errors.New("the copy runs on the original's journal")
		}
		return nil
	})
	w.stop(n)
	w.must(errors.Join(unlink(), os.RemoveAll(twin.Dir)))
}
