package broker

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"shardstream/broker/control/controller"
	"shardstream/broker/control/recall"
	"shardstream/broker/membership/link"
	"shardstream/broker/storage/datadir"
	"shardstream/broker/storage/diskhealth"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
	"shardstream/test/harness/form"
)

// After a fault, each shard must accept writes again within these times. Fake time stands
// still while code runs, so the results do not depend on the machine.
const (
	afterKill    = time.Second
	afterSilence = 2 * time.Second
	// These times are added if the failed node was the raft leader.
	raftKill    = 700 * time.Millisecond
	raftSilence = 2500 * time.Millisecond
	// Peers notice a node that can send but not receive only when that node has heard nothing from
	// raft for one or two of raft's timeouts.
	afterDeafness = 3 * time.Second
	// After a restart, the cluster must be healthy within this time.
	afterRestart = 3 * time.Second
)

// inLoadedCluster runs f with a cluster under load. Afterwards, it checks what must be true
// after any fault: the cluster becomes healthy without help, no acknowledged record is
// lost, stored twice or in the wrong order, and all replicas have the same records.
func inLoadedCluster(t *testing.T, nodes int, f func(c *bubbleCluster, l *bubbleLoad), options ...func(*bubbleCluster)) {
	t.Helper()
	t.Parallel()
	inBubbleCluster(t, nodes, func(c *bubbleCluster) {
		l := c.load(6)
		c.awaitHealthy()
		time.Sleep(300 * time.Millisecond)
		f(c, l)
		l.slow.Store(true)
		healed := c.awaitHealthy()
		// Give the brokers time for late decisions.
		time.Sleep(2 * time.Second)
		c.awaitHealthy()
		for _, v := range l.finish(time.Minute) {
			t.Error(v)
		}
		l.awaitEqualCopies()
		t.Logf("healthy after %v, %d records acknowledged", healed, l.acknowledged())
	}, options...)
}

// expectWritesWithin waits until each shard accepts writes after a fault, and checks how
// long that took.
func (l *bubbleLoad) expectWritesWithin(fault time.Time, bound time.Duration) {
	l.c.t.Helper()
	took := slices.Max(slices.Collect(maps.Values(l.awaitWrites(fault))))
	if took > bound {
		l.c.t.Errorf("a shard accepted writes only after %v, want %v", took, bound)
	}
	l.slow.Store(true)
	l.c.t.Logf("all shards accepted writes after %v", took)
}

// longUnless skips a test that is not quick, unless SHARDSTREAM_LONG is set.
func longUnless(t *testing.T, quick bool) {
	if !quick {
		form.LongOnly(t)
	}
}

var victims = []struct {
	name   string
	leads  bool // whether the node is the raft leader
	choose func(*bubbleCluster) *bubbleNode

	afterKill, afterSilence time.Duration
}{
	{"of a raft follower", false, (*bubbleCluster).follower, afterKill, afterSilence},
	{"of the raft leader", true, (*bubbleCluster).raftLeader, afterKill + raftKill, afterSilence + raftSilence},
}

func TestBubbleKill(t *testing.T) {
	for _, v := range victims {
		for _, nodes := range []int{3, 4} {
			t.Run(fmt.Sprint(v.name, ", ", nodes, " nodes"), func(t *testing.T) {
				longUnless(t, v.leads == (nodes == 3))
				inLoadedCluster(t, nodes, func(c *bubbleCluster, l *bubbleLoad) {
					n := v.choose(c)
					fault := time.Now()
					n.kill()
					l.expectWritesWithin(fault, v.afterKill)
					bringUp(n)
					if took := c.awaitHealthy(); took > afterRestart {
						t.Errorf("the cluster was healthy only %v after the restart, want %v", took, afterRestart)
					}
				})
			})
		}
	}
}

func TestBubblePowerCut(t *testing.T) {
	for _, v := range victims {
		for _, keep := range []bool{false, true} {
			t.Run(fmt.Sprint(v.name, ", keep ", keep), func(t *testing.T) {
				longUnless(t, v.leads != keep)
				inLoadedCluster(t, 3, func(c *bubbleCluster, l *bubbleLoad) {
					n := v.choose(c)
					fault := time.Now()
					n.cutPower(1, keep)
					l.expectWritesWithin(fault, v.afterSilence)
					bringUp(n)
					if took := c.awaitHealthy(); took > afterRestart {
						t.Errorf("the cluster was healthy only %v after the restart, want %v", took, afterRestart)
					}
				})
			})
		}
	}
}

// cutPowerOfAll cuts the power of all nodes at the same time, and then restarts them.
func cutPowerOfAll(c *bubbleCluster, seed uint64, keep bool) {
	for _, n := range c.nodes {
		n.cluster.net.powerOff(n.machine)
	}
	for i, n := range c.nodes {
		n.cutPower(seed+uint64(i), keep)
	}
	for _, n := range c.nodes {
		n.restart()
	}
}

func TestSmokeBubblePowerCutOfAll_I1(t *testing.T) {
	for _, keep := range []bool{false, true} {
		t.Run(fmt.Sprint("keep ", keep), func(t *testing.T) {
			inLoadedCluster(t, 3, func(c *bubbleCluster, l *bubbleLoad) {
				for seed := range uint64(3) {
					cutPowerOfAll(c, 10*seed, keep)
					for _, n := range c.nodes {
						n.awaitUp()
					}
					l.awaitWrites(time.Now())
				}
			})
		})
	}
}

// TestBubbleMutantNoSync checks that a power cut loses records if disks ignore fsync.
// Otherwise, the other tests would prove nothing.
func TestBubbleMutantNoSync(t *testing.T) {
	inBubbleCluster(t, 3, func(c *bubbleCluster) {
		for _, n := range c.nodes {
			n.disk.IgnoreSync(true)
		}
		l := c.load(6)
		c.awaitHealthy()
		time.Sleep(time.Second)
		cutPowerOfAll(c, 1, false)
		for _, n := range c.nodes {
			n.expectErrors()
		}
		violations := l.finish(30 * time.Second)
		if len(violations) == 0 {
			t.Fatal("the disks ignored fsync, but the checks found nothing")
		}
		t.Logf("%d violations, the first: %s", len(violations), violations[0])
	})
}

func TestSmokeBubblePartition(t *testing.T) {
	ways := []struct {
		name     string
		to, from bool
	}{{"both ways", true, true}, {"nothing comes in", true, false}, {"nothing goes out", false, true}}
	for _, v := range victims {
		for _, way := range ways {
			t.Run(fmt.Sprint(v.name, ", ", way.name), func(t *testing.T) {
				longUnless(t, way.to && v.leads == way.from)
				inLoadedCluster(t, 3, func(c *bubbleCluster, l *bubbleLoad) {
					n, bound := v.choose(c), v.afterSilence
					if !v.leads && !way.from {
						bound = afterDeafness
					}
					fault := time.Now()
					n.partition(way.to, way.from, true)
					ctx, cancel := context.WithCancel(context.Background())
					stale := make(chan []string)
					// The node may answer reads for ReadLease after its last answered beat or ping.
					go func() { stale <- l.writeThrough(ctx, n, fault.Add(link.ReadLease+link.HeartbeatEvery)) }()
					l.expectWritesWithin(fault, bound)
					time.Sleep(3 * time.Second)
					cancel()
					for _, read := range <-stale {
						t.Errorf("%v after the partition: %s", link.ReadLease, read)
					}
					n.partition(way.to, way.from, false)
				})
			})
		}
	}
}

func TestBubblePause(t *testing.T) {
	for _, v := range victims {
		for _, silence := range []time.Duration{200 * time.Millisecond, 3 * time.Second, time.Minute} {
			t.Run(fmt.Sprint(v.name, ", ", silence), func(t *testing.T) {
				longUnless(t, !v.leads && silence == 3*time.Second)
				inLoadedCluster(t, 3, func(c *bubbleCluster, l *bubbleLoad) {
					n := v.choose(c)
					fault := time.Now()
					resumed := time.AfterFunc(silence, func() { n.stall(false) })
					defer resumed.Stop()
					n.stall(true)
					l.expectWritesWithin(fault, v.afterSilence)
					time.Sleep(time.Until(fault.Add(silence)) + time.Millisecond)
				})
			})
		}
	}
}

// TestBubbleDiskHangs_I15 checks that a node whose disk hangs gives up its leaderships and later exits.
func TestBubbleDiskHangs_I15(t *testing.T) {
	for _, v := range victims {
		t.Run(v.name, func(t *testing.T) {
			longUnless(t, v.leads)
			inLoadedCluster(t, 3, func(c *bubbleCluster, l *bubbleLoad) {
				n := v.choose(c)
				hang := make(chan struct{})
				disk, fault := n.disk, time.Now()
				n.expectErrors()
				disk.OnSync(func() { <-hang })
				given := c.await("the node leads no shard", func() bool {
					return len(leads(c.state(), l.stream.Id, n.name)) == 0
				})
				if most := diskhealth.StallNoticed + 2*diskhealth.CheckEvery + 500*time.Millisecond; given > most {
					t.Errorf("the node gave away its leaderships after %v, want %v", given, most)
				}
				l.expectWritesWithin(fault, diskhealth.StallNoticed+afterSilence)
				c.await("the node ends", func() bool { return n.died() != nil })
				if after := time.Since(fault); after < diskhealth.StallFatal || after > diskhealth.StallFatal+2*diskhealth.CheckEvery+50*time.Millisecond {
					t.Errorf("the node ended after %v", after)
				}
				n.kill()
				disk.OnSync(nil)
				close(hang)
				bringUp(n)
			})
		})
	}
}

// TestBubbleSyncFails_I15 checks that a node exits after a failed fsync, and that its peers continue.
func TestBubbleSyncFails_I15(t *testing.T) {
	for _, v := range victims {
		t.Run(v.name, func(t *testing.T) {
			longUnless(t, !v.leads)
			inLoadedCluster(t, 3, func(c *bubbleCluster, l *bubbleLoad) {
				n := v.choose(c)
				fault := time.Now()
				n.expectErrors()
				n.disk.FailSync(1, syscall.EIO)
				c.await("the node ends", func() bool { return n.died() != nil })
				l.expectWritesWithin(fault, v.afterKill)
				for _, o := range c.nodes {
					if err := o.died(); o != n && err != nil {
						t.Errorf("%s ended too: %v", o.name, err)
					}
				}
				n.cutPower(1, false) // the data of the failed fsync is lost
				bringUp(n)
			})
		})
	}
}

// TestBubbleReplacement keeps a node down for longer than ReplaceAfter. Other nodes must take over
// its replicas.
func TestBubbleReplacement(t *testing.T) {
	longUnless(t, false)
	inLoadedCluster(t, 4, func(c *bubbleCluster, l *bubbleLoad) {
		n := c.follower()
		n.kill()
		c.await("no shard has a replica on the dead node", func() bool {
			for _, shard := range c.state().Shards(l.stream.Id) {
				if slices.ContainsFunc(shard.Replicas, func(r *pb.Replica) bool { return r.NodeId == n.name }) {
					return false
				}
			}
			return true
		})
		bringUp(n)
	}, func(c *bubbleCluster) { c.replaceAfter = 5 * time.Second })
}

// TestBubbleShortOutageIsNoAbsence stops all nodes for longer than ReplaceAfter, but too briefly for the
// metadata to record a time gap. The node that stopped first starts last, and must keep its replicas.
func TestBubbleShortOutageIsNoAbsence(t *testing.T) {
	inBubbleCluster(t, 4, func(c *bubbleCluster) {
		c.ensureStream("s", 4)
		late := c.node(allShards(c.state())[0].Replicas[2].NodeId)
		late.kill()
		time.Sleep(time.Second)
		c.downFor(11 * time.Minute)
		for _, n := range c.nodes {
			if n != late {
				n.restart()
			}
		}
		time.Sleep(15 * time.Second)
		if !holdsReplicas(c.state(), late.name) {
			t.Error("other nodes have copied its replicas at once")
		}
		c.await("the node is given up", func() bool { return !holdsReplicas(c.state(), late.name) })
	}, func(c *bubbleCluster) { c.replaceAfter = 20 * time.Second })
}

var errKilledThere = errors.New("killed at this step")

// restartInSteps restarts the node repeatedly. It kills the first start at its first durable step,
// the next one at its second step, and so on, until a start has no more steps. After each kill, the
// next start must succeed. prepare runs before each restart, while the node is up. prepare returns
// a function that may change the disk when the node is down.
func (n *bubbleNode) restartInSteps(prepare func() (change func()), check func()) {
	defer datadir.OnDurableStep.Store(nil)
	for last := 1; ; last += form.Size(4, 1) {
		change := prepare()
		n.killAndWait()
		change()
		var steps atomic.Int64
		var where atomic.Pointer[string]
		kill := func(path string) error {
			if !strings.HasPrefix(path, n.dir+"/") || steps.Add(1) < int64(last) {
				return nil
			}
			if where.CompareAndSwap(nil, &path) {
				n.kill()
			}
			return errKilledThere
		}
		datadir.OnDurableStep.Store(&kill)
		n.restart()
		n.expectErrors()
		n.cluster.await("the node is killed or up", func() bool { return where.Load() != nil || n.broker() != nil })
		datadir.OnDurableStep.Store(nil)
		if where.Load() == nil {
			n.cluster.t.Logf("%d steps", last-1)
			if last < 4 {
				n.cluster.t.Error("a start must have more steps")
			}
			return
		}
		n.process.Wait()
		n.restart()
		n.expectErrors()
		from := time.Now()
		for n.broker() == nil {
			if time.Since(from) > time.Minute || n.died() != nil {
				n.cluster.t.Fatalf("the node was killed at step %d, %s, and does not start again: %v", last, filepath.Base(*where.Load()), n.died())
			}
			time.Sleep(time.Millisecond)
		}
		check()
	}
}

// TestBubbleKilledWhileStarting_I8 kills a node at each durable step of its start. The next
// start must succeed, and no replica on its intact disk may be declared lost.
func TestBubbleKilledWhileStarting_I8(t *testing.T) {
	inBubbleCluster(t, 3, func(c *bubbleCluster) {
		c.ensureStream("s", 2)
		c.awaitHealthy()
		replicas := func() (ids []uint64) {
			for _, shard := range c.state().Shards(c.state().StreamByName("s").Id) {
				for _, r := range shard.Replicas {
					ids = append(ids, r.Id)
				}
			}
			slices.Sort(ids)
			return ids
		}
		want := replicas()
		c.follower().restartInSteps(func() func() { return func() {} }, func() {
			c.awaitHealthy()
			if got := replicas(); !slices.Equal(got, want) {
				t.Fatalf("replicas %v became %v, so an intact disk was declared lost", want, got)
			}
		})
	})
}

// TestBubbleKilledWhileFounding kills a node at each durable step of its first start, while
// the nodes form their cluster. All nodes must end up in one cluster.
func TestBubbleKilledWhileFounding(t *testing.T) {
	longUnless(t, false)
	for _, name := range []string{"n1", "n2"} { // the founder and another voter
		for last := int64(1); ; last++ {
			var steps atomic.Int64
			inBubbleCluster(t, 3, func(c *bubbleCluster) {
				time.Sleep(20 * time.Second) // because some steps come after Open has returned
				c.await("all nodes are up", func() bool {
					return !slices.ContainsFunc(c.nodes, func(n *bubbleNode) bool { return n.broker() == nil })
				})
				for _, n := range c.nodes {
					if got, want := n.broker().identity.ClusterID, c.state().Cluster().GetId(); got != want {
						t.Errorf("%s belongs to cluster %s, but its metadata to %s", n.name, got, want)
					}
				}
				c.ensureStream("s", 2)
				c.awaitHealthy()
			}, func(c *bubbleCluster) {
				c.killsWhileFounding = true
				kill := func(path string) error {
					if !strings.Contains(path, "/"+name+"/") || steps.Add(1) < last {
						return nil
					}
					if steps.Load() == last {
						n := c.node(name)
						n.kill()
						go func() {
							datadir.OnDurableStep.Store(nil)
							n.restart()
							n.expectErrors()
						}()
					}
					return errKilledThere
				}
				datadir.OnDurableStep.Store(&kill)
			})
			datadir.OnDurableStep.Store(nil)
			if t.Failed() {
				t.Fatalf("%s was killed at step %d", name, last)
			}
			if steps.Load() < last {
				t.Logf("%s: %d steps", name, last-1)
				break
			}
		}
	}
}

// TestBubbleFounderLosesItsDisk empties the founder's disk after another voter has learned of the
// cluster, and before raft's first election. The founder must join that cluster as a new disk.
func TestBubbleFounderLosesItsDisk(t *testing.T) {
	inBubbleCluster(t, 3, func(c *bubbleCluster) {
		c.await("n2 starts raft", func() bool {
			_, err := os.Stat(filepath.Join(c.node("n2").dir, "raft"))
			return err == nil
		})
		c.node("n1").join()
		for _, n := range c.nodes {
			n.awaitUp()
		}
		c.ensureStream("s", 2)
		c.awaitHealthy()
	}, func(c *bubbleCluster) { c.killsWhileFounding = true })
}

// TestBubbleNoLeaderDuringRegistration cuts all links while a node registers, for longer
// than a call waits. The start must continue when there is a raft leader again.
func TestBubbleNoLeaderDuringRegistration(t *testing.T) {
	inBubbleCluster(t, 3, func(c *bubbleCluster) {
		n := c.follower()
		n.kill()
		cut := func(on bool) {
			for _, o := range c.nodes {
				if o != n {
					o.partition(true, true, on)
				}
			}
		}
		var once sync.Once
		step := func(path string) error {
			if strings.HasPrefix(path, filepath.Join(n.dir, incarnationFile)) {
				once.Do(func() {
					cut(true)
					time.AfterFunc(3*link.ProposeTimeout, func() { cut(false) })
				})
			}
			return nil
		}
		datadir.OnDurableStep.Store(&step)
		defer datadir.OnDurableStep.Store(nil)
		bringUp(n)
		c.awaitHealthy()
	})
}

// TestBubbleKilledWhileStartingAnew_I18 restores a data directory from an old copy, which the node
// turns into a new disk in several steps. The process is killed at each step. The copy has the
// current incarnation, so only the journal's position shows that the copy is old.
func TestBubbleKilledWhileStartingAnew_I18(t *testing.T) {
	inBubbleCluster(t, 3, func(c *bubbleCluster) {
		l := c.load(2)
		l.slow.Store(true)
		c.awaitHealthy()
		n := c.follower()
		n.restartInSteps(func() func() {
			synctest.Wait() // so that no file changes while it is copied
			restore := n.copyData()
			time.Sleep(2*recall.SaveEvery + time.Second) // until the peers know the journal's new position
			return restore
		}, func() { c.awaitHealthy() })
		for _, v := range l.finish(time.Minute) {
			t.Error(v)
		}
	})
}

// TestBubbleNoRoomToRemember checks that nodes continue if the disk has no room for
// peers.json, and write the file when there is room again.
func TestBubbleNoRoomToRemember(t *testing.T) {
	inBubbleCluster(t, 3, func(c *bubbleCluster) {
		c.load(2).slow.Store(true)
		c.awaitHealthy()
		full := func(path string) error {
			if filepath.Base(path) == recall.FileName {
				return syscall.ENOSPC
			}
			return nil
		}
		datadir.OnDurableStep.Store(&full)
		defer datadir.OnDurableStep.Store(nil)
		n := c.follower()
		n.kill()
		bringUp(n)
		time.Sleep(2 * recall.SaveEvery)
		for _, o := range c.nodes {
			if err := o.died(); err != nil {
				t.Errorf("%s ended: %v", o.name, err)
			}
		}
		datadir.OnDurableStep.Store(nil)
		time.Sleep(2 * recall.SaveEvery)
		for _, o := range c.nodes {
			r, err := recall.Load(o.dir)
			if got, want := r.Get(n.name).Incarnation, c.state().Broker(n.name).Incarnation; err != nil || got != want {
				t.Errorf("%s remembers incarnation %d of %s, which has %d: %v", o.name, got, n.name, want, err)
			}
		}
	})
}

// TestBubbleVoterWithoutItsRaftDirectory_I18 deletes a voter's raft directory. The node has
// forgotten its votes and what it acknowledged, so it must become a new raft server.
func TestBubbleVoterWithoutItsRaftDirectory_I18(t *testing.T) {
	inBubbleCluster(t, 3, func(c *bubbleCluster) {
		c.load(2).slow.Store(true)
		c.awaitHealthy()
		n := c.follower()
		before := n.broker().meta.ID()
		n.killAndWait()
		must(t, os.RemoveAll(filepath.Join(n.dir, "raft")))
		n.restartAsNewServer(before)
	})
}

// TestBubbleRaftDirectoryFromACopy_I18 restores only a voter's raft directory, from a copy that is
// older than the voter's last start. The node must become a new raft server.
func TestBubbleRaftDirectoryFromACopy_I18(t *testing.T) {
	inBubbleCluster(t, 3, func(c *bubbleCluster) {
		c.load(2).slow.Store(true)
		c.awaitHealthy()
		n := c.follower()
		n.killAndWait()
		saved, raftDir := t.TempDir(), filepath.Join(n.dir, "raft")
		must(t, os.CopyFS(saved, os.DirFS(raftDir)))
		bringUp(n)
		c.awaitHealthy()
		before := n.broker().meta.ID()
		n.killAndWait()
		must(t, errors.Join(os.RemoveAll(raftDir), os.CopyFS(raftDir, os.DirFS(saved))))
		n.restartAsNewServer(before)
	})
}

// TestBubbleCorruptFile checks that a node starts although peers.json or incarnation.json
// is damaged, because the other brokers know its content.
func TestBubbleCorruptFile(t *testing.T) {
	for _, file := range []string{recall.FileName, incarnationFile} {
		t.Run(file, func(t *testing.T) {
			inBubbleCluster(t, 3, func(c *bubbleCluster) {
				c.load(2).slow.Store(true)
				c.awaitHealthy()
				n := c.follower()
				n.killAndWait()
				path := filepath.Join(n.dir, file)
				must(t, os.WriteFile(path, []byte(`{"damaged`), 0o644))
				n.restart()
				n.expectErrors()
				n.awaitUp()
				c.awaitHealthy()
				time.Sleep(recall.SaveEvery + time.Second)
				if text, err := os.ReadFile(path); err != nil || !json.Valid(text) {
					t.Errorf("%s is still damaged: %q, %v", file, text, err)
				}
				if _, err := n.broker().recalls.Respond(c.raftLeader().name); err != nil {
					t.Errorf("the node does not answer what it remembers: %v", err)
				}
			})
		})
	}
}

// TestBubbleOnlyVoterFromACopy_I18 restores the data directory of the only voter from an
// old copy, while another broker has newer metadata. The voter must not start, because the
// metadata would go back to the time of the copy.
func TestBubbleOnlyVoterFromACopy_I18(t *testing.T) {
	inBubbleCluster(t, 2, func(c *bubbleCluster) {
		c.load(2).slow.Store(true)
		c.awaitHealthy()
		c.await("one voter is left", func() bool { return strings.Contains(c.raftServers(), "[") })
		only := c.raftLeader()
		other := c.follower()
		only.killAndWait()
		restore := only.copyData()
		bringUp(only)
		c.awaitHealthy()
		c.ensureStream("later", 2)
		time.Sleep(2*recall.SaveEvery + time.Second) // until the other broker knows the journal's new position
		only.killAndWait()
		restore()
		only.restart()
		only.expectErrors()
		c.await("the start ends", func() bool { return only.broker() != nil || only.died() != nil })
		if err := only.died(); stream.KindOf(err) != stream.WrongState {
			t.Errorf("the voter must not start, because %s has newer metadata: %v", other.name, err)
		}
	})
}

// TestBubblePreviousOnlyVoterFromACopy_I18 restores a broker's data directory from a time when
// it was the only voter. Now other brokers vote too, so the broker must become a new disk. In
// the second case, the copy is from a time before the broker had peers, so it knows no voters.
func TestBubblePreviousOnlyVoterFromACopy_I18(t *testing.T) {
	t.Run("only voter", func(t *testing.T) { testPreviousOnlyVoter(t, false) })
	t.Run("no peers", func(t *testing.T) { testPreviousOnlyVoter(t, true) })
}

func testPreviousOnlyVoter(t *testing.T, noPeers bool) {
	inBubbleCluster(t, 2, func(c *bubbleCluster) {
		c.load(2).slow.Store(true)
		c.awaitHealthy()
		c.await("one voter is left", func() bool { return strings.Contains(c.raftServers(), "[") })
		only := c.raftLeader()
		time.Sleep(recall.SaveEvery + time.Second) // until the node has saved that it is the only voter
		only.killAndWait()
		restore := only.copyData()
		bringUp(only)
		c.nodes[2].join()
		c.nodes[2].awaitUp()
		c.awaitRaftServers("n1 n2 n3")
		c.awaitHealthy()
		before := only.broker().meta.ID()
		only.killAndWait()
		restore()
		if noPeers {
			must(t, os.Remove(filepath.Join(only.dir, recall.FileName)))
		}
		only.restartAsNewServer(before)
	}, spares(1))
}

// TestBubbleCorruptCopyAtTheFloor_I13 reports all replicas of followers as damaged. The shards have
// no third replica, so a damaged replica stays in the in-sync set until its node has a new replica.
func TestBubbleCorruptCopyAtTheFloor_I13(t *testing.T) {
	inLoadedCluster(t, 2, func(c *bubbleCluster, l *bubbleLoad) {
		state := c.state()
		suspects := make(map[string][]*pb.ReplicaRef)
		for _, shard := range allShards(state) {
			for _, r := range shard.Replicas {
				if r.Id != shard.Leader {
					suspects[r.NodeId] = append(suspects[r.NodeId], &pb.ReplicaRef{StreamId: shard.StreamId, Shard: shard.Number, ReplicaId: r.Id})
				}
			}
		}
		ctx, cancel := context.WithTimeout(context.Background(), bubbleTimeout)
		defer cancel()
		for node, refs := range suspects {
			result, err := c.node(node).broker().control.Propose(ctx, &pb.Command{Op: &pb.Command_MarkSuspect{MarkSuspect: &pb.MarkSuspect{
				NodeId: node, Incarnation: state.Broker(node).Incarnation, Replicas: refs,
			}}})
			if err != nil || result.Error != 0 {
				t.Fatal(result, err)
			}
		}
		replaced := c.await("new replicas are in sync", func() bool {
			for node, refs := range suspects {
				for _, ref := range refs {
					shard := c.state().Shard(ref.StreamId, ref.Shard)
					if r := metadata.ReplicaOn(shard, stream.NodeID(node)); r.Id == ref.ReplicaId || !slices.Contains(shard.InSync, r.Id) {
						return false
					}
				}
			}
			return true
		})
		t.Logf("replaced after %v", replaced)
		l.expectWritesWithin(time.Now(), afterRestart)
	})
}

// TestBubbleCaughtUp checks that CaughtUp returns nil when the replicas of a restarted node
// have caught up, and after DefaultCatchUpLimit in any case.
func TestBubbleCaughtUp(t *testing.T) {
	inLoadedCluster(t, 3, func(c *bubbleCluster, _ *bubbleLoad) {
		n := c.follower()
		n.kill()
		time.Sleep(2 * time.Second)
		bringUp(n)
		must(t, n.broker().CaughtUp(0)) // one caller's limit must not end another's wait
		if err := n.broker().CaughtUp(DefaultCatchUpLimit); err == nil {
			t.Error("CaughtUp returns nil as soon as the node serves")
		}
		c.await("the node has caught up", func() bool { return n.broker().CaughtUp(DefaultCatchUpLimit) == nil })
		if late := controller.Behind(c.state(), nil, n.name); late > 0 {
			t.Errorf("%d replicas are not in sync", late)
		}
		n.broker().caughtUp.Store(false)
		n.partition(true, true, true)
		c.await("the node is not in sync", func() bool { return controller.Behind(c.state(), nil, n.name) > 0 })
		n.partition(true, true, false)
		n.broker().opened = time.Now().Add(-DefaultCatchUpLimit)
		if err := n.broker().CaughtUp(DefaultCatchUpLimit); err != nil {
			t.Errorf("after DefaultCatchUpLimit, CaughtUp returns: %v", err)
		}
	})
}

// TestBubbleCrashLoopIsReplaced kills a process again and again, soon after each start. After
// ReplaceAfter, other nodes must get its replicas, as if it had been down all the time.
func TestBubbleCrashLoopIsReplaced(t *testing.T) {
	const patience = 30 * time.Second
	inLoadedCluster(t, 4, func(c *bubbleCluster, l *bubbleLoad) {
		l.slow.Store(true)
		n := c.follower()
		if !holdsReplicas(c.state(), n.name) {
			t.Fatal("nothing to replace")
		}
		for began := time.Now(); holdsReplicas(c.state(), n.name); {
			if time.Since(began) > 2*patience {
				t.Fatalf("after %v, the node still has replicas", time.Since(began))
			}
			n.kill()
			time.Sleep(2 * time.Second)
			bringUp(n)
			time.Sleep(5 * time.Second) // too short for the node to lead shards again
		}
	}, func(c *bubbleCluster) { c.replaceAfter = patience })
}

// TestBubbleSilentConnectionDelaysNoStop stops a broker with connections that never sent a byte.
// Port scanners and power cuts leave such connections.
func TestBubbleSilentConnectionDelaysNoStop(t *testing.T) {
	inBubbleCluster(t, 2, func(c *bubbleCluster) {
		n := c.follower()
		for _, port := range []string{":7070", ":7071"} {
			if _, err := c.net.dialer(bubbleClientMachine)(c.t.Context(), n.machine+port); err != nil {
				c.t.Fatal(err)
			}
		}
		time.Sleep(time.Second)
		began := time.Now()
		n.opening() // ends the process, and leaves the network as it is
		n.process.Wait()
		if took := time.Since(began); took > 10*time.Second {
			t.Errorf("the stop took %v", took)
		}
	})
}

// TestBubbleRaftLeaderIsFenced lets a raft leader commit a command that fences its own node. That
// can happen if its successor proposed the command, and the old leader then leads raft again.
func TestBubbleRaftLeaderIsFenced(t *testing.T) {
	inBubbleCluster(t, 3, func(c *bubbleCluster) {
		leader := c.raftLeader()
		c.ensureStream("s", 3)
		c.awaitHealthy()
		fenced := &pb.Command{Op: &pb.Command_FenceBroker{FenceBroker: &pb.FenceBroker{NodeId: leader.name, Incarnation: 1, Reason: "it was cut off"}}}
		if r, err := leader.broker().controller.Propose(context.Background(), fenced); err != nil || r.Error != 0 {
			t.Fatal(r, err)
		}
		c.awaitHealthy()
	})
}

// TestBubbleWatchersLearnOfACut cuts a broker off from the others. The broker must continue to send
// heartbeats, and set Leaderless in them until it hears from the raft leader again.
func TestBubbleWatchersLearnOfACut(t *testing.T) {
	inBubbleCluster(t, 3, func(c *bubbleCluster) {
		t := c.t
		for _, n := range c.nodes {
			ctx, cancel := context.WithCancel(t.Context())
			w, err := n.broker().Cluster().WatchMetadata(ctx, gatewayWatch())
			must(t, err)
			healed := false
			awaitLeaderless := func(leaderless bool) (after time.Duration) {
				for from := time.Now(); ; after = time.Since(from) {
					e, err := w.Recv()
					if err != nil || after > time.Minute {
						t.Fatalf("%s does not send Leaderless=%v within %v: %v", n.name, leaderless, after, err)
					}
					// After the cut, delayed beats can make the time wrong for a moment.
					off := time.Duration(time.Now().UnixMilli()-e.ClusterMs) * time.Millisecond
					if off.Abs() > time.Second && !healed {
						t.Errorf("%s sends a time that is off by %v, %v after the last change", n.name, off, after)
					}
					if e.Leaderless == leaderless {
						return after
					}
				}
			}
			awaitLeaderless(false)
			n.partition(true, true, true)
			if after := awaitLeaderless(true); after < leaderlessAfter-time.Second || after > leaderlessAfter+time.Second {
				t.Errorf("%s sends Leaderless only after %v", n.name, after)
			}
			n.partition(true, true, false)
			healed = true
			awaitLeaderless(false)
			cancel()
			c.awaitHealthy()
			time.Sleep(time.Second) // simulated; the delayed beats affect the time of all nodes
		}
	})
}
