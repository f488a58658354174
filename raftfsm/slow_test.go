package raftfsm

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"shardstream/test/harness/form"
)

// slowBolt delays each transaction by two syncs, because bbolt syncs twice.
type slowBolt struct {
	boltStore
	sync time.Duration
}

func (s slowBolt) StoreLogs(logs []*raft.Log) error {
	time.Sleep(2 * s.sync)
	return s.boltStore.StoreLogs(logs)
}

func (s slowBolt) Set(k, v []byte) error {
	time.Sleep(2 * s.sync)
	return s.boltStore.Set(k, v)
}

func (s slowBolt) DeleteRange(lo, hi uint64) error {
	time.Sleep(2 * s.sync)
	return s.boltStore.DeleteRange(lo, hi)
}

type slowMark struct {
	markDisk
	sync time.Duration
}

func (s slowMark) Sync() error {
	time.Sleep(s.sync)
	return s.markDisk.Sync()
}

// pacedMark is like slowMark, but a test can change the delay at any time.
type pacedMark struct {
	markDisk
	pace *atomic.Int64
}

func (p pacedMark) Sync() error { return slowMark{p.markDisk, time.Duration(p.pace.Load())}.Sync() }

// TestSlowDisksElectALeader checks that a cluster on slow disks replaces a dead leader and keeps the
// new leader. Cloud disks can be slow for minutes.
func TestSlowDisksElectALeader(t *testing.T) {
	for _, sync := range []time.Duration{1, 50, 100, 150, 300, 500} {
		sync *= time.Millisecond
		if !form.Long() && sync != 300*time.Millisecond {
			continue
		}
		t.Run(fmt.Sprint(sync), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newTrio(t, 3)
				for i := range c.nodes {
					c.config[i].onStore = func(s *store) {
						s.bolt, s.mark.file = slowBolt{s.bolt, sync}, slowMark{s.mark.file, sync}
					}
					c.open(i)
				}
				began := time.Now()
				lead := c.otherThan(nil)
				first := time.Since(began)
				mustPropose(t, lead, initCmd())
				var worst, sum time.Duration
				for range 5 {
					gone := c.index(lead)
					c.stop(gone)
					began := time.Now()
					lead = c.otherThan(nil)
					took := time.Since(began)
					worst, sum = max(worst, took), sum+took
					c.open(gone)
					c.reach(c.nodes[gone], mustPropose(t, lead, register("x", "d")).GetIndex())
				}
				term := lead.Status().Term
				for range 60 {
					mustPropose(t, lead, register("x", "d"))
					time.Sleep(time.Second) // simulated time
				}
				if got := lead.Status().Term; got != term || !lead.IsLeader() {
					t.Errorf("term %d after %d: the leader did not stay", got, term)
				}
				if worst > 6*time.Second+10*sync {
					t.Errorf("an election took %v", worst)
				}
				t.Logf("sync %v: first leader after %v; after a death %v, at worst %v", sync, first, sum/5, worst)
			})
		})
	}
}

// TestTransferMayTakeLongOnSlowDisks checks that a transfer does not count as stuck within raft's
// extended timeouts.
func TestTransferMayTakeLongOnSlowDisks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const pace = 700 * time.Millisecond
		c := newTrio(t, 3)
		for i := range c.nodes {
			c.config[i].onStore = func(s *store) {
				s.bolt, s.mark.file = slowBolt{s.bolt, pace}, slowMark{s.mark.file, pace}
			}
			c.open(i)
		}
		lead := c.otherThan(nil)
		mustPropose(t, lead, initCmd())
		time.Sleep(2 * followDiskEvery)
		c.net.loseVotes(true)
		var others sync.WaitGroup
		others.Go(func() { _, _ = lead.Propose(t.Context(), register("x", "d")) }) // delays the successor, which must store this entry
		others.Go(func() {                                                         // partitions the successor when it becomes a candidate
			for _, i := range c.followers(lead) {
				follower := c.nodes[i] // stopAll clears the entry
				others.Go(func() {
					for follower.raft.State() == raft.Follower {
						time.Sleep(time.Millisecond)
					}
					c.net.silence(c.addrs[i], true)
				})
			}
		})
		time.Sleep(pace / 2)
		if err := lead.TransferLeadership(t.Context()); err == nil || errors.Is(err, errStuck) {
			t.Errorf("the transfer to a node that dies ended with %v", err)
		}
		c.net.loseVotes(false)
		c.stopAll()
		others.Wait()
	})
}

// TestSyncTimeFollowsTheDisk checks that syncTime ignores one outlier but follows a lasting change.
func TestSyncTimeFollowsTheDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openTestStore(t, t.TempDir())
		defer s.Close()
		disk := s.mark.file
		term := uint64(0)
		vote := func(times int, sync time.Duration) {
			s.mark.file = slowMark{disk, sync}
			for range times {
				term++
				must(t, s.SetUint64([]byte("LastVoteTerm"), term), s.Set([]byte("LastVoteCand"), []byte("n")))
			}
		}
		vote(1, 9*time.Second)
		if got := s.syncTime(); got > time.Millisecond {
			t.Errorf("%v after one slow sync", got)
		}
		vote(2, 300*time.Millisecond)
		if got := s.syncTime(); got < 300*time.Millisecond {
			t.Errorf("%v on a disk that has become slow", got)
		}
		vote(recentSyncs, time.Millisecond)
		if got := s.syncTime(); got > time.Millisecond {
			t.Errorf("%v on a disk that is fast again", got)
		}
	})
}

func TestLeaderOnASaturatedDiskStaysAndConfirmsReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const sync = 5 * time.Second // longer than longestElection
		var pace atomic.Int64
		c := newTrio(t, 3)
		for i := range c.nodes {
			c.config[i].onStore = func(s *store) { s.mark.file = pacedMark{s.mark.file, &pace} }
			c.config[i].SyncTolerance = func() time.Duration { return time.Duration(pace.Load()) }
			c.open(i)
		}
		lead := c.otherThan(nil)
		mustPropose(t, lead, initCmd())
		time.Sleep(time.Second) // simulated time
		term, ended := lead.Status().Term, make(chan struct{})
		pace.Store(int64(sync))
		go func() {
			defer close(ended)
			_, _ = lead.Propose(t.Context(), register("x", "d"))
		}()
		for began := time.Now(); time.Since(began) < sync-stallTick; time.Sleep(stallTick) {
			asked := time.Now()
			if _, err := lead.ReadIndex(t.Context()); err != nil || time.Since(asked) > raftTimeout/2 {
				t.Fatalf("a read took %v; error: %v", time.Since(asked), err)
			}
			if stalled := lead.StoreStalled(); stalled > 0 {
				t.Fatalf("the store has stalled for %v", stalled)
			}
		}
		time.Sleep(2 * stallTick)
		pace.Store(0)
		<-ended
		time.Sleep(sync)
		if got := lead.Status().Term; got != term || !lead.IsLeader() {
			t.Errorf("term %d after %d: the leader did not stay", got, term)
		}
	})
}
