package copier

import (
	"testing"
	"testing/synctest"
	"time"

	"shardstream/admin/mirrorcheck"
	"shardstream/gateway/delivery/outcall/source"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

const day = 24 * time.Hour

// atAWS runs a test in a world without faults, whose source has the habits of AWS and some empty shards.
func atAWS(t *testing.T, shards int, test func(*world, *remote)) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1)
		r := &remote{w: w, spread: 1000, retentionHours: 24, createdMs: nowMs(), written: map[stream.SequenceNumber]*record{}}
		r.stride, r.pageCap = 560*time.Second, maxPage
		for _, keys := range stream.UniformRanges(shards) {
			r.add(keys)
		}
		w.source, w.latenciesMs = r, []int{5}
		test(w, r)
	})
}

// write adds n records of a size to a shard. They have arrived at even intervals, the first one some time ago.
func (r *remote) write(sh *remoteShard, n, size int, ago, every time.Duration) {
	data := make([]byte, size)
	for i := range n {
		atMs := nowMs() + (time.Duration(i)*every - ago).Milliseconds()
		rec := &record{writtenMs: atMs, raisedMs: atMs, Record: source.Record{ArrivalMs: atMs, Key: []byte("k"), Data: data}}
		rec.Number = stream.SequenceNumber{Created: max(sh.CreatedS, sh.renewedS), Shard: sh.Number, Counter: uint64(len(sh.records) + 1), Arrival: atMs / 1000}
		if !r.dense {
			rec.Number.Counter *= r.spread
		}
		if len(sh.records) > 0 {
			rec.previous = sh.records[len(sh.records)-1]
		}
		sh.records, r.written[rec.Number], r.lastPutMs = append(sh.records, rec), rec, nowMs()
	}
}

func (w *world) pass(d time.Duration) { w.run(int(d/tick), func() bool { return false }) }

func (w *world) copied(sh *remoteShard) (n int) {
	w.Do(func() { n = len(w.Logs[sh.Number].Records) })
	return n
}

// expectCopy requires that the mirror has a shard's last record within some simulated time.
func (w *world) expectCopy(sh *remoteShard, within time.Duration) {
	w.T.Helper()
	if !w.run(int(within/tick), func() bool { return w.lastOf(sh.Number) == sh.records[len(sh.records)-1] }) {
		w.T.Fatalf("after %v, the mirror lacks the last record of shard %d", within, sh.Number)
	}
}

func TestAWSFirstCopyOutrunsTheTrimHorizon(t *testing.T) {
	for name, c := range map[string]struct{ perSecond, size, pageCap, seconds int }{
		"small records":        {800, 10, maxPage, 15},
		"short pages":          {400, 10, 200, 5},
		"above the usual rate": {16, 100 << 10, 100, 36}, // producers can exceed the limit for a while
	} {
		t.Run(name, func(t *testing.T) {
			atAWS(t, 1, func(w *world, r *remote) {
				time.Sleep(30 * day)
				sh := r.shards[0]
				sh.renewedS, r.pageCap = nowMs()/1000-25*3600, c.pageCap
				r.write(sh, c.perSecond*c.seconds, c.size, day, time.Second/time.Duration(c.perSecond))
				w.createMirror(0, 1000)
				w.expectCopy(sh, time.Minute) // the world reports a gap
			})
		})
	}
}

func TestAWSQuietShardIsNotSearchedAgain(t *testing.T) {
	for name, age := range map[string]time.Duration{"old record": 20 * time.Hour, "expired record": 30 * time.Hour} {
		t.Run(name, func(t *testing.T) {
			atAWS(t, 1, func(w *world, r *remote) {
				sh := r.shards[0]
				r.write(sh, 1, 10, 0, 0)
				w.createMirror(0, 1000)
				w.settle()
				for range age / (10 * time.Hour) {
					w.halt()
					time.Sleep(10 * time.Hour)
					w.settle()
				}
				for _, interrupt := range []func(){w.halt, func() { w.Do(func() { r.downUntilMs = nowMs() + 1100 }) }} {
					interrupt()
					var pages int
					w.Do(func() { pages = r.pages })
					w.pass(15 * time.Second)
					w.Do(func() {
						if s := w.saved(); s.CompleteMs < nowMs()-8000 || r.pages-pages > 25 {
							t.Errorf("after %d pages, the copy is complete up to %d ms ago", r.pages-pages, nowMs()-s.CompleteMs)
						}
					})
				}
				w.halt()
				r.write(sh, 1, 10, 0, 0)
				w.expectCopy(sh, 8*time.Second)
			})
		})
	}
}

func TestAWSSkipIgnoresAClusterTimeThatWasAhead_M1(t *testing.T) {
	atAWS(t, 1, func(w *world, r *remote) {
		sh := r.shards[0]
		r.write(sh, 1, 10, 0, 0)
		time.Sleep(2 * time.Hour)
		w.createMirror(0, 1000)
		w.mayBeAhead = true
		w.aheadMs.Store(time.Hour.Milliseconds())
		w.pass(30 * time.Second)
		w.halt()
		w.aheadMs.Store(0)
		r.write(sh, 1, 10, 0, 0)
		time.Sleep(2 * time.Hour) // so the saved times no longer look wrong
		w.expectCopy(sh, 30*time.Second)
	})
}

func TestAWSBacklogLeavesRoomForAConsumerAndShrinks(t *testing.T) {
	const size, seconds = 64 << 10, 20
	atAWS(t, 1, func(w *world, r *remote) {
		sh := r.shards[0]
		time.Sleep(time.Minute)
		r.write(sh, 16*30, size, 30*time.Second, time.Second/16)
		r.pageCap = 32
		w.createMirror(0, 1000)
		w.pass(2 * time.Second)
		before, throttled := w.copied(sh), 0
		for range seconds {
			w.pass(time.Second)
			w.Do(func() { // a consumer that reads half a MiB a second
				if sh.admit() {
					sh.bytes.ReserveN(time.Now(), 512<<10)
				} else {
					throttled++
				}
			})
		}
		if perSecond := (w.copied(sh) - before) * size / seconds; throttled > 1 || perSecond <= 1<<20 || perSecond > 3<<20/2 {
			t.Errorf("the mirror copies %d bytes a second, and %d of %d polls of a consumer are throttled", perSecond, throttled, seconds)
		}
	})
}

func TestAWSRateDoesNotSlowShardstream(t *testing.T) {
	atAWS(t, 1, func(w *world, r *remote) {
		r.dense, r.stride = true, 0
		r.write(r.shards[0], 1000, 16<<10, 0, 0)
		w.createMirror(0, 1000)
		w.expectCopy(r.shards[0], 3*time.Second)
	})
}

func TestAWSRateAndPollIntervalFollowAnUpdate(t *testing.T) {
	atAWS(t, 1, func(w *world, r *remote) {
		sh := r.shards[0]
		r.stride, r.pageCap = 0, 100
		r.write(sh, 1000, 10_000, 0, 0)
		w.createMirror(0, 1000)
		w.update(&pb.MirrorUpdate{ShardRate: new(int64(1000))})
		if w.pass(time.Minute); w.copied(sh) != 100 {
			t.Errorf("at a low rate, the mirror has %d records, want one page", w.copied(sh))
		}
		w.Do(func() { w.update(&pb.MirrorUpdate{ShardRate: new(int64(-1)), PollMs: new(uint32(4000))}) })
		w.expectCopy(sh, 3*time.Second)
		var pages int
		w.after(2*time.Second, func() { pages = r.pages })
		w.after(40*time.Second, func() {
			if r.pages-pages != 10 {
				t.Errorf("the mirror has polled %d times in 40 s, want 10", r.pages-pages)
			}
		})
	})
}

func TestAWSIdleMirrorRarelyDescribes(t *testing.T) {
	atAWS(t, 1, func(w *world, r *remote) {
		w.createMirror(0, 1000)
		w.pass(100 * time.Second)
		w.Do(func() {
			if r.describes > 4 || w.saved().CompleteMs < nowMs()-10_000 {
				t.Errorf("after %d descriptions in 100 s, the status is %v", r.describes, w.saved().MirrorStatus)
			}
			r.isMirror = true
			r.setRetention(48)
		})
		w.pass(40 * time.Second)
		w.Do(func() {
			if w.stream().RetentionHours != 48 || !w.saved().SourceIsMirror {
				t.Errorf("the mirror has missed a new description: %v", w.saved().MirrorStatus)
			}
		})
	})
}

func TestAWSPageCrossesASlowLinkOnce(t *testing.T) {
	for _, pageTime := range []time.Duration{3 * time.Second, 8 * time.Second} {
		atAWS(t, 1, func(w *world, r *remote) {
			r.pageCap, r.transferTime = 100, pageTime/100
			r.write(r.shards[0], 1000, 100, 0, 0)
			w.createMirror(0, 1000)
			w.expectCopy(r.shards[0], 25*pageTime)
			w.Do(func() {
				if r.served > 1020 {
					t.Errorf("with %v for a page, the source has sent %d records for 1000", pageTime, r.served)
				}
			})
		})
	}
}

// splitAll splits each open shard, and returns the children.
func (r *remote) splitAll() []*remoteShard {
	old := len(r.shards)
	r.listings = append(r.listings, listing{nowMs(), r.list()})
	for _, sh := range r.open() {
		keys := sh.keys()
		at := stream.HashKey{Hi: keys.Start.Hi/2 + keys.End.Hi/2}
		r.add(stream.HashRange{Start: keys.Start, End: at.Prev()}, sh)
		r.add(stream.HashRange{Start: at, End: keys.End}, sh)
	}
	return r.shards[old:]
}

func TestAWSChildrenAreCopiedHoweverLateTheyAreListed(t *testing.T) {
	for _, late := range []time.Duration{8 * time.Second, 3 * time.Minute} {
		atAWS(t, 2, func(w *world, r *remote) {
			w.createMirror(0, 1000)
			w.settle()
			var children []*remoteShard
			w.Do(func() {
				children = r.splitAll()
				for _, sh := range children[:2] {
					sh.hiddenUntilMs = nowMs() + late.Milliseconds()
					r.write(sh, 1, 10, 0, 0)
				}
			})
			w.expectCopy(children[0], late+15*time.Second)
			w.settle()
		})
	}
}

func TestAWSSkippedShardNumberOnlyDelaysAReshard(t *testing.T) {
	atAWS(t, 1, func(w *world, r *remote) {
		w.createMirror(0, 1000)
		r.next += 2
		child := r.splitAll()[0]
		r.write(child, 1, 10, 0, 0)
		w.expectCopy(child, maxListingLag+15*time.Second)
	})
}

func TestAWSOldListingBreaksAMirrorLateAndUntilItIsResumed(t *testing.T) {
	for stale, breaks := range map[time.Duration]bool{30 * time.Second: false, 100 * time.Second: true} {
		atAWS(t, 1, func(w *world, r *remote) {
			w.createMirror(0, 1000)
			child := r.splitAll()[0]
			w.settle()
			w.Do(func() { r.staleUntilMs = nowMs() + stale.Milliseconds() })
			w.pass(stale + 15*time.Second)
			w.Do(func() {
				if metadata.MirrorRuns(w.stream()) == breaks {
					t.Errorf("after a listing that was old for %v, the mirror is %v", stale, w.stream().Mirror)
				}
				w.update(&pb.MirrorUpdate{Resume: true})
				r.write(child, 1, 10, 0, 0)
			})
			w.expectCopy(child, 10*time.Second)
			w.settle()
		})
	}
}

func TestAWSQuietShardHidesNoLag(t *testing.T) {
	atAWS(t, 2, func(w *world, r *remote) {
		r.retentionHours = 168
		time.Sleep(6 * day)
		r.write(r.shards[0], 6*24*10, 10, 6*day, 6*time.Minute)
		w.createMirror(0, 1000)
		w.pass(10 * time.Second)
		w.Do(func() {
			if m := mirrorcheck.MirrorOf(&metadata.Stream{Stream: w.stream()}, w.saved(), nil, nowMs()); m.LagSeconds < (5*day).Seconds() || m.LagSeconds > (7*day).Seconds() {
				t.Errorf("the lag is %.0f s, want about 6 days", m.LagSeconds)
			}
		})
	})
}
