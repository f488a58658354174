package rounds

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"shardstream/gateway/cluster/reader"
	"shardstream/gateway/delivery/deliveryroles"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
	"shardstream/test/harness/form"
	"shardstream/test/harness/simworld"
)

var (
	runs = flag.Int("runs", form.Size(60, 2000), "how many random schedules TestEachRecordOnce runs")
	from = flag.Uint64("from", 0, "the first seed")
)

// TestEachRecordOnce runs three gateways whose calls fail, lose their answers, pause and kill them, while
// shards split, records expire, and recoveries reuse offsets. The world checks D1, D2, D3 and D5.
func TestEachRecordOnce(t *testing.T) {
	form.Slow(t)
	for seed := *from; seed < *from+uint64(*runs); seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) { synctest.Test(t, func(t *testing.T) { runSchedule(t, seed) }) })
		if t.Failed() {
			return
		}
	}
}

func runSchedule(t *testing.T, seed uint64) {
	w := newWorld(t, seed)
	w.create("lake", 1)
	w.Faults = 1 + w.Rand.IntN(6)
	w.estimates = seed%4 == 3
	gateways := make([]*process, 3)
	for range 300 {
		w.replaceDead(gateways)
		w.Do(func() {
			sh := w.openShard()
			for range w.Rand.IntN(4) {
				w.put(sh, w.Chance(95))
			}
			l, cursor := w.Logs[sh.Number], w.channel("lake").Cursors[sh.Number].GetOffset()
			switch end := uint64(len(l.Records)); {
			case w.Chance(1):
				w.Split(sh)
			case seed%3 > 0 && w.Chance(5):
				w.Expire(sh.Number, min(end, cursor+w.Rand.Uint64N(4)))
			case seed%3 > 1 && w.Chance(4):
				w.Recover(sh, end-min(end, w.Rand.Uint64N(8)))
			}
		})
		time.Sleep(time.Second / 2)
	}
	w.Do(func() {
		w.Faults = 0
		w.start()
	})
	w.after(3*time.Minute, func() { w.checkDelivered("lake") })
}

// replaceDead starts a gateway for each one that is missing or dead.
func (w *world) replaceDead(gateways []*process) {
	for i, p := range gateways {
		var dead bool
		w.Do(func() {
			if dead = p == nil || p.Dead; dead {
				gateways[i] = w.start()
			}
		})
		if dead && p != nil {
			go p.stop() // the world's cleanup waits for it
		}
	}
}

// after lets simulated time pass, and then runs f under the world's lock.
func (w *world) after(d time.Duration, f func()) {
	time.Sleep(d)
	w.Do(f)
}

// scenario runs f in a world with one gateway, an ACTIVE channel "lake", and no random faults.
func scenario(t *testing.T, freshness uint32, f func(*world, *process)) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1)
		w.create("lake", freshness)
		var p *process
		w.Do(func() { p = w.start() })
		w.after(time.Second, func() { w.expectStatus("lake", pb.ChannelStatus_CHANNEL_STATUS_ACTIVE) })
		f(w, p)
	})
}

func (w *world) expectStatus(name string, want pb.ChannelStatus) {
	w.T.Helper()
	if c := w.channel(name); c.Status != want {
		w.T.Errorf("want %v, got %v", want, c)
	}
}

func TestFreshnessAndIdleChannel(t *testing.T) {
	scenario(t, 300, func(w *world, _ *process) {
		w.Do(func() {
			w.commands = 0
			w.start()
			w.put(w.openShard(), true)
		})
		w.after(299*time.Second, func() {
			if len(w.objects) > 0 {
				w.T.Error("a record was delivered before its freshness")
			}
		})
		w.after(2*time.Second, func() { w.checkDelivered("lake") })
		w.after(time.Hour, func() {
			if w.commands > 3 { // the second gateway may propose a plan too
				w.T.Errorf("one round and an idle hour took %d commands", w.commands)
			}
		})
	})
}

func TestBackfillDoesNotWaitForFreshness(t *testing.T) {
	scenario(t, 900, func(w *world, _ *process) {
		w.Do(func() {
			sh := w.openShard()
			for range 10 * 16 {
				w.put(sh, true)
			}
		})
		w.after(maxPollPause+5*time.Second, func() { w.checkDelivered("lake") })
	})
}

func TestRefusingStoreGetsOneAttemptPerMinute(t *testing.T) {
	const callsPerAttempt = 3
	scenario(t, 1, func(w *world, _ *process) {
		w.Do(func() {
			w.refusal = fs.ErrPermission
			w.start()
			w.put(w.openShard(), true)
		})
		w.after(2*time.Minute, func() { w.calls = 0 })
		w.after(10*time.Minute, func() {
			if e := w.channel("lake").Error; w.calls < 9*callsPerAttempt || w.calls > 10*callsPerAttempt || e.GetText() != "permission denied" {
				w.T.Errorf("got %d calls in 10 minutes, and the error %v", w.calls, e)
			}
			w.refusal = nil
		})
		w.after(maxBackoff+time.Second, func() { w.checkDelivered("lake") })
	})
}

func TestOnlyDefiniteRefusalFailsNewChannel(t *testing.T) {
	scenario(t, 1, func(w *world, _ *process) {
		w.Do(func() {
			w.refusal = errors.New("connection refused")
			w.create("new", 1)
		})
		w.after(time.Hour, func() {
			w.expectStatus("new", pb.ChannelStatus_CHANNEL_STATUS_CREATING)
			if e := w.channel("new").Error; e.GetText() != "connection refused" || e.Failures > 70 {
				w.T.Errorf("got the error %v", e)
			}
			w.refusal = fs.ErrNotExist
		})
		w.after(maxBackoff+time.Second, func() {
			w.expectStatus("new", pb.ChannelStatus_CHANNEL_STATUS_FAILED)
			late := &pb.ChannelFail{From: pb.ChannelStatus_CHANNEL_STATUS_CREATING}
			w.Apply(&pb.Command{Op: &pb.Command_ChangeChannel{ChangeChannel: &pb.ChangeChannel{StreamId: w.ID, ChannelId: "lake", Change: &pb.ChangeChannel_Fail{Fail: late}}}})
			w.expectStatus("lake", pb.ChannelStatus_CHANNEL_STATUS_ACTIVE)
		})
	})
}

func TestGatewayWithoutRoleIsLastResort(t *testing.T) {
	scenario(t, 1, func(w *world, good *process) {
		w.Do(func() {
			w.start(func(w *worker) { w.Destinations = func() *deliveryroles.Set { return &deliveryroles.Set{} } })
		})
		for range 100 {
			w.after(time.Second, func() { w.put(w.openShard(), true) })
		}
		good.stop()
		w.Do(func() {
			if e := w.channel("lake").Error; e != nil {
				w.T.Errorf("the gateway without the role has disturbed the other one: %v", e)
			}
			w.put(w.openShard(), true)
		})
		w.after(time.Minute, func() {
			if e := w.channel("lake").Error; !strings.Contains(e.GetText(), "does not know the role") {
				w.T.Errorf("got the error %v", e)
			}
			w.start()
		})
		w.after(10*time.Second, func() { w.checkDelivered("lake") })
	})
}

func TestHangingStoresDoNotStarveOtherChannels(t *testing.T) {
	scenario(t, 1, func(w *world, _ *process) {
		w.Do(func() {
			for i := range 4 {
				w.create(fmt.Sprint("hung", i), 1)
			}
		})
		w.after(time.Second, func() {
			w.hanging = "hung"
			w.put(w.openShard(), true)
		})
		time.Sleep(maxStall + time.Minute) // the first attempts take all slots
		for range 20 {
			w.after(time.Minute, func() { w.put(w.openShard(), true) })
			w.after(3*time.Second, func() { w.checkDelivered("lake") })
		}
		w.Do(func() {
			if e := w.channel("hung0").Error; e.GetText() != errStalled.Error() {
				w.T.Errorf("got the error %v", e)
			}
		})
	})
}

func TestSlowAttemptKeepsItsAssignmentUntilShutdown(t *testing.T) {
	scenario(t, 1, func(w *world, first *process) {
		w.Do(func() {
			w.hanging = "lake"
			w.put(w.openShard(), true)
		})
		w.after(2*time.Second, func() { w.start() })
		w.after(time.Minute, func() {
			if r := w.channel("lake").Round; r.GetAttempt() != 1 {
				w.T.Errorf("got the round %v", r)
			}
			w.hanging = ""
		})
		first.stop()
		w.after(2*maxPause, func() { w.checkDelivered("lake") })
	})
}

// After the cluster's time was ahead, a shard's arrival times stay in the future (I20).
func TestRecordsFromTheFutureKeepTheFreshness(t *testing.T) {
	scenario(t, 60, func(w *world, _ *process) {
		for range 5 * 6 {
			w.after(10*time.Second, func() {
				w.put(w.State.Shard(w.ID, 0), true)
				w.all[len(w.all)-1].arrival = time.Now().AddDate(1, 0, 0).UnixMilli()
			})
		}
		w.after(61*time.Second, func() {
			if w.checkDelivered("lake"); len(w.objects) > 7 {
				w.T.Errorf("6 minutes made %d objects", len(w.objects))
			}
		})
	})
}

// A round must finish even if a pass over all its ranges almost never succeeds.
func TestManyRangesAndUnreliableStore(t *testing.T) {
	scenario(t, 1, func(w *world, _ *process) {
		w.Do(func() {
			for range 150 {
				w.Split(slices.MaxFunc(w.State.Shards(w.ID), func(a, b *pb.Shard) int { return cmp.Compare(width(a), width(b)) }))
			}
			for _, sh := range w.State.Shards(w.ID) {
				if width(sh) > 0 {
					w.put(sh, true)
				}
			}
			w.unreliable = 10
		})
		w.after(10*time.Minute, func() { w.checkDelivered("lake") })
	})
}

// width returns about how many hash keys a shard takes records for.
func width(sh *pb.Shard) uint64 {
	if sh.State != pb.ShardState_SHARD_STATE_OPEN {
		return 0
	}
	return sh.Range.EndHi - sh.Range.StartHi
}

// An error can quote what a table's other writers have chosen, such as a file's name.
func TestHugeErrorIsShortenedBeforeRaft(t *testing.T) {
	scenario(t, 1, func(w *world, _ *process) {
		w.Do(func() {
			w.refusal = errors.New(strings.Repeat("€", 1<<20))
			w.put(w.openShard(), true)
		})
		w.after(3*time.Second, func() {
			if w.channel("lake").Error == nil || len(describe(w.refusal)) > 4<<10 {
				w.T.Error("the error is missing or too long")
			}
		})
	})
}

// withAccount gives a worker's readers another account.
func withAccount(account reader.Account) func(*worker) {
	return func(w *worker) {
		open := w.Reader
		w.Reader = func(v *metadata.Stream, c *pb.Channel) reader.Reader {
			r := open(v, c)
			r.Account = account
			return r
		}
	}
}

type countingAccount struct {
	simworld.OpenAccount
	bytes atomic.Int64
}

func (a *countingAccount) Count(bytes int) { a.bytes.Add(int64(bytes)) }

func TestDeniedChannelWaitsAndResumesSoon(t *testing.T) {
	scenario(t, 1, func(w *world, other *process) {
		other.stop()
		account := &simworld.DeniedAccount{}
		w.Do(func() {
			w.start(withAccount(account))
			w.put(w.openShard(), true)
		})
		w.after(10*time.Minute, func() {
			c := w.State.Stream(w.ID).Channels[0]
			if c.Rounds > 0 || stream.UnreadableOf(c.Error.GetText()) != stream.DeniedByPolicy {
				w.T.Errorf("after %d rounds: %v", c.Rounds, c.Error)
			}
			account.Lifted.Store(true)
		})
		w.after(3*maxBlockedBackoff, func() { w.checkDelivered("lake") })
	})
}

func TestRetriesOfARoundDoNotCountAsReads(t *testing.T) {
	scenario(t, 1, func(w *world, uncounted *process) {
		uncounted.stop()
		counted := &countingAccount{}
		w.Do(func() {
			w.start(withAccount(counted))
			w.unreliable = 70
			for range 10 {
				w.put(w.openShard(), true)
			}
		})
		w.after(time.Hour, func() { w.unreliable = 0 })
		w.after(time.Hour, func() {
			if got, want := counted.bytes.Load(), int64(10*len("k0")); got != want {
				w.T.Errorf("counted %d bytes, want %d", got, want)
			}
		})
	})
}
