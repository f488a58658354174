package model

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
)

// disks restarts and kills processes, loses their disks, and starts them from old copies.
func disks(w *world) {
	w.offer("restart a process", 1, always, func() {
		n := pick(w, w.Nodes())
		w.note("%s", n.Name)
		if n == w.Gateway && !w.intact() {
			w.KillNodes(n) // it would wait for the reads that it retries
			w.start()
		} else {
			w.restart(n)
		}
	})
	w.offerOn("kill -9 during puts", 2, anyStream, w.crash)
	w.offer("lose one disk", 1, w.isCluster, func() {
		n := pick(w, w.Brokers)
		w.note("%s", n.Name)
		w.loseDisks(n)
		w.start()
	})
	w.offer("lose two disks, and recover", 1, func() bool { return w.isCluster() && w.straggler == nil }, w.forceMajority)

	age := func() int { return w.returns + w.giveUps + w.sourceChanges } // the operator discards the copy after these events
	// Producers continue at once, so that the two histories have different records at the same offsets.
	resume := func() {
		w.start()
		for _, s := range w.live() {
			w.put(s, 8)
		}
	}
	var copied struct {
		dir    string
		age    int
		goBack func()
	}
	w.offer("copy the data directories", 2, func() bool { return w.intact() && len(w.streams) > 0 && (copied.goBack == nil || copied.age < age()) }, func() {
		w.killAll()
		copied.dir, copied.age, copied.goBack = w.Path(w.newName("copy")), age(), w.snapshot()
		for _, n := range w.Brokers {
			w.copyMissing(n.Dir, copied.dir+n.Name)
		}
		resume()
	})
	w.offer("mistake: start from the old copy", 2, func() bool { return w.intact() && copied.goBack != nil && copied.age == age() }, func() {
		w.killAll()
		w.wipe(w.Brokers...)
		for _, n := range w.Brokers {
			w.must(os.Rename(copied.dir+n.Name, n.Dir))
		}
		copied.goBack()
		w.rollbacks++
		for _, s := range w.streams {
			w.meet("old copy", s, values(s.records)...)
			if s.origin != nil && s.origin.replaced {
				s.breakMirror()
			}
		}
		resume()
	})
}

// crash kills one broker or all processes while a producer puts.
func (w *world) crash(s *stream) {
	victims := w.Nodes()
	if !w.chance(3) {
		victims = []*node{pick(w, w.Brokers)}
	}
	w.note("%d processes, first %s", len(victims), victims[0].Name)
	keys := []string{"key-0", "key-1", "key-2", "key-3"}
	began := make(chan struct{})
	var producer sync.WaitGroup
	defer producer.Wait()
	producer.Go(func() {
		for i := range 8 {
			if _, err := w.tryPut(s, keys); i == 0 {
				close(began)
			} else if err != nil {
				return
			}
		}
	})
	<-began
	w.KillNodes(victims...)
	if slices.Contains(victims, w.Gateway) {
		producer.Wait()
	}
	w.start()
	producer.Wait()
	w.putKeys(s, keys)
	w.meet("kill -9", s, values(s.records)...)
}

// loseDisks waits until the metadata has all its voters, which takes half a minute after a restore. Then
// it kills brokers, and deletes their data.
func (w *world) loseDisks(nodes ...*node) {
	w.await(func() error {
		st, err := w.status()
		if warnsOf(st, "voter") {
			return fmt.Errorf("cluster status: %v", st.Findings)
		}
		return err
	})
	w.settle()
	w.KillNodes(nodes...)
	w.wipe(nodes...)
}

// forceMajority destroys two disks of a cluster whose replicas are in sync. That must lose nothing.
func (w *world) forceMajority() {
	survivor := pick(w, w.Brokers)
	gone := slices.DeleteFunc(slices.Clone(w.Brokers), func(n *node) bool { return n == survivor })
	w.note("%s is left", survivor.Name)
	w.loseDisks(gone...)
	w.returns++
	for _, s := range w.streams {
		w.meet("recovery", s, values(s.records)...)
		s.breakMirror()
	}
	w.follow("cluster recover --gone "+gone[0].Name+" --gone "+gone[1].Name, func(recovery []string) error {
		w.await(func() error { // the survivor may still believe in the raft leader
			out, err := w.operate(append(recovery, "--json")...)
			if !strings.Contains(out, `"founder"`) {
				return fmt.Errorf("cluster recover: %s%v", out, err)
			}
			return nil
		})
		w.await(func() error {
			_, err := w.operate(append(recovery, "--accept-loss", "quorum,0")...)
			return err
		})
		w.start()
		return nil
	})
}
