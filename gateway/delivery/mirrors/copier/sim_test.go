package copier

import (
	"flag"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"shardstream/internal/ownstore/mirrorstate"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
	"shardstream/test/harness/form"
)

var (
	runs = flag.Int("runs", form.Size(80, 2000), "how many random schedules TestSchedules runs")
	from = flag.Uint64("from", 0, "the first seed")
)

const tick = time.Second / 2

// A story is what happens between two busy phases of a schedule.
var stories = []struct {
	name string
	tell func(*world)
}{
	{"outage", (*world).outage},
	{"idle", (*world).idleDays},
	{"expiry", (*world).expiry},
	{"backlog", (*world).oldBacklog},
	{"replaced", func(w *world) { w.disaster((*remote).create) }},
	{"restored", func(w *world) {
		w.disaster(func(r *remote) { r.restore(max(w.lossMs(), r.shards[0].madeMs+1)) })
	}},
	{"recovered", func(w *world) { w.disaster(func(r *remote) { pick(w, r.open()...).cut(w.lossMs()) }) }},
	{"promoted", (*world).takeOver},
	{"clock", (*world).wrongClock},
	{"trim-copied", (*world).trimCaughtUp},
	{"trim-limit", (*world).trimToLimit},
	{"trim-ahead", (*world).trimAhead},
	{"trim-lost", (*world).trimRestored},
	{"late", (*world).lateChildren},
	{"resumed", (*world).resumeTooEarly},
	{"source-promoted", (*world).promoteSource},
}

// TestSchedules runs gateways whose calls fail, come late, pause and kill them, while the source takes records,
// reshards and throttles. Each schedule also tells one story. The world checks M1 to M9, and the status.
func TestSchedules(t *testing.T) {
	form.Slow(t)
	for seed := *from; seed < *from+uint64(*runs); seed++ {
		story := stories[int(seed)%len(stories)]
		t.Run(fmt.Sprint(story.name, "/seed=", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t, seed)
				if strings.HasPrefix(story.name, "trim-") { // only Shardstream trims
					w.source.dense, w.source.renews, w.source.stride = true, false, 0
				}
				w.begin()
				w.busy(20 + int(seed%7)*10)
				story.tell(w)
				w.busy(60)
				w.settle()
				w.rest()
			})
		})
		if t.Failed() {
			return
		}
	}
}

// TestSourceWithAnHourOfRetention_M1 lets records expire at the source while no gateway runs. That must not break the
// mirror, and the world checks that each lost record is in a gap.
func TestSourceWithAnHourOfRetention_M1(t *testing.T) {
	for seed := range uint64(8) {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, seed)
			w.source.dense, w.source.renews, w.source.stride = true, false, 0
			w.begin()
			w.busy(20)
			w.settle()
			w.Do(func() { w.source.setRetention(1) })
			if seed%2 == 0 {
				w.produce()
			}
			w.halt()
			w.mayGap = true
			time.Sleep(2 * time.Hour)
			w.busy(40)
			w.settle()
			w.rest()
		})
	}
}

// begin gives the source a past, and creates the mirror. No record is then close to the trim horizon.
func (w *world) begin() {
	r := w.source
	for _, pause := range []time.Duration{10 * time.Hour, 10 * time.Hour, 23 * time.Hour, 20 * time.Minute, time.Minute} {
		if r.put(pick(w, 0, 3, 100)); w.Chance(30) {
			r.reshard()
		}
		time.Sleep(pause)
	}
	w.createMirror(pick(w, 0, 0, 0, nowMs(), nowMs()-10*60_000), pick[uint32](w, 200, 1000, 1000, 1000, 4900, 12_000))
	if w.Faults = pick(w, 0, 1, 3, 6); w.Faults == 0 {
		w.calmSinceMs = nowMs()
	}
}

func (w *world) setFaults(faults int) {
	if w.Faults, w.calmSinceMs = faults, 0; faults == 0 {
		w.calmSinceMs = nowMs() + 60_000 // pauses and cuts end, and beats lapse
	}
}

// run lets ticks pass while the cluster works. It calls each with the lock, and stops if that returns true.
func (w *world) run(ticks int, each func() bool) (done bool) {
	for ; ticks > 0 && !done && !w.T.Failed(); ticks-- {
		w.after(tick, func() {
			for i, p := range w.gateways {
				if p != nil && w.Faults > 0 && w.Rand.IntN(200) == 0 {
					p.cutUntilMs = nowMs() + 40_000
				}
				if p != nil && (p.Dead || w.Faults > 0 && w.Rand.IntN(200) == 0) {
					p.cancel()
					p = nil
				}
				if p == nil {
					w.gateways[i] = w.start(i == 0)
				}
			}
			w.control()
			w.checkShown()
			done = each()
		})
	}
	return done
}

// busy runs while the source's clients work.
func (w *world) busy(ticks int) {
	w.run(ticks, func() bool {
		if r := w.source; nowMs() >= r.downUntilMs {
			if r.put(2); w.Chance(2) {
				r.reshard()
			}
			r.consume()
		}
		return false
	})
}

// settle ends the faults, and requires that the copy completes or the mirror stops.
func (w *world) settle() {
	var sinceMs int64
	w.Do(func() {
		w.setFaults(0)
		sinceMs = nowMs() + 10_000 // late packets have arrived
	})
	if w.run(1200, func() bool { return w.isSettled(sinceMs) }) {
		w.Do(w.checkSettled)
	} else if !w.T.Failed() {
		w.Do(func() {
			w.T.Errorf("M1, M7: the mirror neither completes nor stops. Contradicted: %t. Status: %v", w.contradicts(), w.saved().MirrorStatus)
		})
	}
}

// rest requires that a settled mirror proposes nothing, and calls its source at a bounded rate, whether that is up or down.
func (w *world) rest() {
	const seconds = 20
	var commands, calls int
	w.run(200, func() bool {
		if nowMs() < w.calmSinceMs {
			return false
		}
		commands, calls = w.commands, w.source.calls
		w.source.downUntilMs = nowMs() + pick[int64](w, 0, seconds*1000)
		return true
	})
	w.run(2*seconds, func() bool { return false })
	w.Do(func() {
		commands, calls = w.commands-commands, w.source.calls-calls
		if !w.T.Failed() && metadata.MirrorRuns(w.stream()) && !w.mayBreak() && (commands > 0 || calls > 2*seconds*(2+5*len(w.source.open()))) {
			w.T.Errorf("M8: a mirror with nothing to copy has made %d commands and %d calls in %d s", commands, calls, seconds)
		}
	})
}

// halt stops all gateways. The next run starts new ones.
func (w *world) halt() {
	for i, p := range w.gateways {
		if p != nil {
			p.stop()
		}
		w.gateways[i] = nil
	}
}

func (w *world) outage() {
	var ticks int
	w.Do(func() {
		ticks = pick(w, 10, 80, 240)
		w.source.downUntilMs = nowMs() + int64(ticks)*tick.Milliseconds()
	})
	w.busy(ticks)
}

// wrongClock puts the cluster's time an hour ahead, and corrects it. The source is idle until the gateways have noticed.
func (w *world) wrongClock() {
	w.settle()
	w.Do(func() { w.mayBeAhead = true })
	for _, ahead := range []time.Duration{time.Hour, 0} {
		w.aheadMs.Store(ahead.Milliseconds())
		w.run(150, func() bool { return false })
	}
	w.Do(func() { w.mayBeAhead = false })
}

// idleDays lets the last records of idle shards expire at both sites, while the source's retention changes. The mirror
// is never behind by as much as a day, so it must neither break nor count a gap.
func (w *world) idleDays() {
	for range 3 {
		w.settle()
		w.Do(func() { w.source.setRetention(pick[uint32](w, 24, 24, 48, 168)) })
		w.settle()
		w.halt()
		time.Sleep(13 * time.Hour)
		w.Do(func() { w.source.put(pick(w, 0, 3)) })
	}
	w.Do(func() { w.setFaults(pick(w, 0, 3)) })
}

// produce writes a burst of records while no gateway runs.
func (w *world) produce() {
	w.halt()
	for range 100 {
		w.after(tick, func() {
			if w.source.put(6); w.Rand.IntN(400) == 0 {
				w.source.reshard()
			}
		})
	}
	w.mayGap = true
}

// expiry resumes the copy about when a backlog expires. An operator may raise the retention too late.
func (w *world) expiry() {
	w.produce()
	r := w.source
	time.Sleep(time.Duration(r.retentionHours)*time.Hour + time.Duration(r.lazyMs)*time.Millisecond +
		pick(w, -time.Minute, -50*time.Second, -40*time.Second, -20*time.Second, time.Hour))
	if w.Chance(25) {
		r.setRetention(2 * r.retentionHours)
	}
}

// oldBacklog lowers the source's retention while the mirror copies records that are older than the new one.
func (w *world) oldBacklog() {
	w.Do(func() { w.source.setRetention(168) })
	w.settle()
	w.produce()
	time.Sleep(30 * time.Hour)
	w.source.put(100)
	w.setFaults(pick(w, 0, 3))
	w.run(1+w.Rand.IntN(8), func() bool { return false })
	w.Do(func() { w.source.setRetention(24) })
}

// lossMs returns a time from which a disaster loses records.
func (w *world) lossMs() int64 {
	return nowMs() - pick[int64](w, 13_000, 20_000, 40_000, 3600_000, 30*3600_000)
}

// disaster takes the source down for a short time, and changes it. The gateways may be paused meanwhile, and see no error.
func (w *world) disaster(change func(*remote)) {
	const down = 12 * time.Second
	ticks := 0
	w.Do(func() {
		if w.Chance(50) { // the mirror is then in the middle of a reshard
			w.source.reshard()
			ticks = 3 + w.Rand.IntN(8)
		}
	})
	w.run(ticks, func() bool { return false })
	w.Do(func() {
		if w.source.downUntilMs = nowMs() + down.Milliseconds(); w.Chance(50) {
			for _, p := range w.gateways {
				if p != nil {
					p.PausedUntil = time.Now().Add(down + 4*time.Second)
				}
			}
			w.setFaults(w.Faults)
		}
	})
	w.run(int(down/tick)-1, func() bool { return false })
	w.Do(func() {
		change(w.source)
		w.source.put(pick(w, 0, 100))
	})
	w.busy(60)
}

// takeOver releases the table just before a write to it, if one comes. It then promotes the mirror by force. Most
// promotions keep the shards open.
func (w *world) takeOver() {
	clientWrites := func() bool {
		item := &pb.Item{Attributes: []*pb.Attribute{text("checkpoint", "LATEST"), text("leaseKey", stream.ShardName(999))}}
		return w.execute(&pb.LeaseRequest{Call: &pb.LeaseRequest_Write{Write: &pb.WriteItems{
			Writes: []*pb.WriteItem{{Kind: pb.WriteItem_KIND_PUT, Table: leaseTable, Item: item}},
		}}}).Failure == nil
	}
	unlock := func() {
		if !w.unlocked && clientWrites() {
			w.T.Error("M5: a client writes to a table that the mirror copies")
		}
		if err := mirrorstate.Store(w.store()).Copy(mirrorID, leaseTable).Unlock(w.T.Context()); err != nil || !clientWrites() {
			w.T.Errorf("M5: a client can't write to a released table: %v", err)
		}
		w.unlocked = true
	}
	w.Do(func() {
		w.onCopy = func() {
			w.commit(&pb.Command{Op: &pb.Command_FollowSource{FollowSource: &pb.FollowSource{StreamId: w.ID, Release: leaseTable}}})
			unlock()
		}
	})
	w.busy(20)
	promote := &pb.Command{Op: &pb.Command_FollowSource{FollowSource: &pb.FollowSource{StreamId: w.ID, Promote: true}}}
	w.Do(func() {
		if w.Chance(25) {
			promote.Op = &pb.Command_Reshard{Reshard: &pb.Reshard{StreamId: w.ID, Kind: pb.ReshardKind_RESHARD_KIND_PROMOTE}}
		}
	})
	if !w.run(200, func() bool {
		w.onCopy = nil
		w.source.put(2) // so that appends are under way
		isAccepted := w.commit(promote).Error == pb.ErrorKind_ERROR_KIND_NONE
		w.checkShards()
		return isAccepted
	}) && !w.T.Failed() {
		w.T.Error("M6: the metadata refuses the promotion")
	}
	w.Do(unlock)
	w.settle()
	w.Do(func() {
		if w.checkShards(); !w.promoted && !w.T.Failed() {
			w.T.Error("M6: the stream is still a mirror")
		}
	})
}
