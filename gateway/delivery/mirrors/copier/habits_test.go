package copier

import (
	"slices"
	"time"

	"golang.org/x/time/rate"

	"shardstream/gateway/delivery/outcall/source"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// This file gives the simulated source the limits, the empty pages and the lagging listings of AWS, and has their stories.

// awsHabits is the part of a remote that can resemble AWS.
type awsHabits struct {
	// stride is the arrival time that one GetRecords searches. If it is set, the shards also have AWS's limits.
	stride       time.Duration
	pageCap      int           // the most records in a page
	transferTime time.Duration // of a record; constant while gateways run
	staleUntilMs int64         // until then, listings are those from before the first reshard

	isMirror                 bool
	describes, pages, served int
}

// awsShard is the part of a remoteShard that can resemble AWS.
type awsShard struct {
	reads, bytes  *rate.Limiter // nil before the first read
	hiddenUntilMs int64         // listings lack the shard
	renewedS      int64         // the second of creation in the numbers that write makes, or 0
}

const shardReadBytes = 2 << 20

// admit applies the limits of a shard to a call. A large page makes it refuse calls for some seconds.
func (sh *remoteShard) admit() bool {
	if sh.reads == nil {
		sh.reads, sh.bytes = rate.NewLimiter(5, 5), rate.NewLimiter(shardReadBytes, shardReadBytes)
	}
	return sh.bytes.Tokens() >= 0 && sh.reads.Allow()
}

// serve is GetRecords.
func (r *remote) serve(it iterator, limit int) (p source.Page, _ error) {
	switch {
	case r.stride == 0:
		p = r.page(it, limit)
	case it.shard.admit():
		p = r.search(it, limit)
		for _, rec := range p.Records {
			it.shard.bytes.ReserveN(time.Now(), len(rec.Data))
		}
	default:
		return p, errThrottled
	}
	r.pages++
	r.served += len(p.Records)
	return p, nil
}

// search returns a page that has only the records of one stride.
func (r *remote) search(it iterator, limit int) (p source.Page) {
	sh := it.shard
	reachMs := min(r.nowMs(), max(it.atMs, sh.CreatedS*1000, r.horizonMs())+r.stride.Milliseconds())
	left := slices.DeleteFunc(slices.Clone(sh.records), func(rec *record) bool { return rec.Number.Compare(it.from) < 0 || r.hasExpired(rec) })
	reached := slices.IndexFunc(left, func(rec *record) bool { return rec.raisedMs > reachMs })
	if reached < 0 {
		reached = len(left)
	}
	switch {
	case reachMs == r.nowMs() || sh.closedMs != 0 && reachMs >= sh.closedMs:
		p = r.page(it, limit)
	case reached == 0:
		p = source.Page{Next: r.issue(sh, it.from), BehindMs: r.nowMs() - reachMs}
	default:
		p = r.page(it, min(limit, reached))
		p.BehindMs = max(p.BehindMs, r.nowMs()-reachMs)
	}
	if len(p.Records) < len(left) {
		reachMs = min(reachMs, left[len(p.Records)].raisedMs)
	}
	if p.Next != "" {
		r.iterators[len(r.iterators)-1].atMs = reachMs
	}
	return p
}

func (r *remote) withoutHidden(listed []source.Shard) []source.Shard {
	return slices.DeleteFunc(slices.Clone(listed), func(l source.Shard) bool {
		sh := r.shard(l.Number)
		return sh != nil && nowMs() < sh.hiddenUntilMs
	})
}

// lateChildren reshards twice, and lists the first reshard's children later than those of the second.
func (w *world) lateChildren() {
	w.settle()
	w.Do(func() {
		r := w.source
		old := len(r.shards)
		r.dense = false // a Shardstream source has no such listings
		r.reshard()
		for _, sh := range r.shards[old:] {
			sh.hiddenUntilMs = nowMs() + pick[int64](w, 8000, 30_000)
		}
		r.reshard()
	})
	w.busy(60)
}

// update does what `mirror update` does.
func (w *world) update(u *pb.MirrorUpdate) {
	w.Must(&pb.Command{Op: &pb.Command_FollowSource{FollowSource: &pb.FollowSource{StreamId: w.ID, Update: u}}})
}

// resumeTooEarly resumes a mirror whose source still contradicts the copy. It must store nothing wrong, and stop again.
func (w *world) resumeTooEarly() {
	w.disaster(pick(w, (*remote).create, func(r *remote) { pick(w, r.open()...).cut(w.lossMs()) }))
	w.settle()
	w.Do(func() {
		if !metadata.MirrorRuns(w.stream()) {
			w.update(&pb.MirrorUpdate{Resume: true})
		}
	})
}

// promoteSource makes the source a promoted mirror. Its numbers jump to a later second, in which a counter is the offset plus one.
// A trim behind the copy must then cause no gap.
func (w *world) promoteSource() {
	w.settle()
	r := w.source
	w.after(time.Second, func() {
		r.dense, r.renews, r.stride = true, false, 0
		for _, sh := range r.open() {
			sh.promotedS = r.nowMs()/1000 + 1
		}
		w.setFaults(pick(w, 0, 3))
	})
	w.busy(20)
	w.Do(func() { // the offset of a copied record would be unknown
		for slices.ContainsFunc(r.open(), func(sh *remoteShard) bool {
			return len(sh.records) > 0 && sh.records[len(sh.records)-1].Number.Created < sh.promotedS
		}) {
			r.put(1)
		}
	})
	w.trimCaughtUp()
}
