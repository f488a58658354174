package copier

import (
	"maps"
	"math"
	"slices"

	"google.golang.org/protobuf/proto"

	"shardstream/admin/lag"
	"shardstream/admin/mirrorcheck"
	"shardstream/internal/leasestore"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

func (w *world) isFirst(shard uint32) bool {
	return slices.ContainsFunc(w.first, func(sh *pb.SourceShard) bool { return sh.Number == shard })
}

// covers reports whether a shard is one of the first, or came later.
func (w *world) covers(shard uint32) bool {
	return w.isFirst(shard) || shard > w.first[len(w.first)-1].Number
}

// lacks reports whether the mirror should have a record, but has neither the record nor a gap in its place.
func (w *world) lacks(rec *record) bool {
	if rec.batch != nil || rec.lost || !w.covers(rec.Number.Shard) {
		return false
	}
	at, before := place{shard: rec.Number.Shard}, rec.previous
	for before != nil && before.batch == nil {
		before = before.previous
	}
	if before != nil {
		// A copier that finds no record names the offset that it knows. A late batch can still land there.
		if g := w.gaps[place{at.shard, int(before.batch.Base())}]; g != nil && g.Before == "" && g.AtMs-before.batch.Arrival() < 60_000 && rec.writtenMs < g.AtMs {
			return false
		}
		at.offset = before.offset + 1
	} else if rec.raisedMs < w.mirror.FromMs || w.isFirst(at.shard) && rec.writtenMs <= w.mirror.CreatedMs && w.source.hasExpired(rec) {
		return false // the copy starts after it
	}
	return w.gaps[at] == nil
}

// checkHas requires the records of some shards that the source took before a time.
func (w *world) checkHas(claim string, beforeMs int64, shards ...*remoteShard) {
	for _, sh := range shards {
		for _, rec := range sh.records {
			if rec.writtenMs < beforeMs && w.lacks(rec) {
				w.T.Errorf("%s, but the mirror lacks the record %d of shard %d, which is %d ms old. Status: %v",
					claim, rec.Number.Counter, sh.Number, nowMs()-rec.writtenMs, w.saved().MirrorStatus)
				return
			}
		}
	}
}

func (w *world) lastOf(shard uint32) *record {
	if l := w.Logs[shard]; l != nil && len(l.Records) > 0 {
		return l.Records[len(l.Records)-1]
	}
	return nil
}

// isMissed reports whether the source has lost a record in a way that does not look like expiry.
func (w *world) isMissed(rec *record) bool {
	if rec == nil || !rec.lost {
		return false
	}
	before := rec.previous
	for before != nil && before.lost {
		before = before.previous
	}
	return nowMs()-rec.writtenMs < 22*3600_000 || before != nil && !w.source.hasExpired(before)
}

// checkNext checks a record that is about to enter its shard.
func (w *world) checkNext(rec *record, arrivalMs int64) {
	shard := rec.Number.Shard
	last, before := w.lastOf(shard), rec.previous
	for ; before != nil && before != last; before = before.previous {
		if w.lacks(before) {
			w.T.Errorf("M1: shard %d skips the record %d, and no gap is counted", shard, before.Number.Counter)
			return
		}
	}
	switch {
	case w.promoted:
		w.T.Errorf("M6: shard %d takes a record after the promotion", shard)
	case w.source.createdMs != w.stream().CreatedMs && rec.Number.Created >= w.source.createdMs/1000:
		w.T.Errorf("M7: shard %d takes a record of a new stream", shard)
	case before != last && w.isMissed(last):
		w.T.Errorf("M7: shard %d continues after a record that the source has lost", shard)
	case before != last && !last.lost:
		w.T.Errorf("M1, M3: shard %d takes the record %d after the record %d", shard, rec.Number.Counter, last.Number.Counter)
	case arrivalMs < rec.ArrivalMs || arrivalMs > rec.raisedMs || last != nil && arrivalMs < last.batch.Origin(stream.Offset(last.offset)).ArrivalMs:
		w.T.Errorf("M2: the record %d of shard %d has the time %d instead of %d", rec.Number.Counter, shard, arrivalMs, rec.raisedMs)
	}
}

// original returns the source's shard of which sh is a copy, or nil.
func (w *world) original(sh *pb.Shard) *remoteShard {
	if there := w.source.shard(sh.Number); there != nil && there.CreatedS == metadata.CreatedSecond(sh) {
		return there
	}
	return nil
}

// contradicts reports whether the source has visibly lost a shard of the mirror, or the last copied record of an open shard.
func (w *world) contradicts() bool {
	return slices.ContainsFunc(w.State.Shards(w.ID), func(sh *pb.Shard) bool {
		return sh.Mirrored && (w.original(sh) == nil || sh.State == pb.ShardState_SHARD_STATE_OPEN && w.isMissed(w.lastOf(sh.Number)))
	})
}

// mayBreak adds the losses that a mirror need not notice.
func (w *world) mayBreak() bool {
	return w.contradicts() || w.source.staleUntilMs != 0 || slices.ContainsFunc(w.source.shards, func(sh *remoteShard) bool {
		last := w.lastOf(sh.Number)
		return last != nil && last.lost || w.covers(sh.Number) && !w.source.isListed(sh) && w.State.Shard(w.ID, sh.Number).GetState() != pb.ShardState_SHARD_STATE_CLOSED
	})
}

// checkCommand checks a command that the metadata has accepted.
func (w *world) checkCommand(c *pb.Command, before *pb.Stream) {
	if why := c.GetFollowSource().GetBroken(); why != "" && metadata.MirrorRuns(before) && !w.mayBreak() {
		w.T.Errorf("M7: a healthy source has broken the mirror: %s", why)
	}
	if f := c.GetFollowSource(); f.GetBroken() != "" && !f.Resumable {
		w.T.Error("M7: the source has broken the mirror, and an operator can't resume it")
	}
	if w.stream().RetentionHours < before.RetentionHours {
		w.T.Error("M7: the mirror has lowered its retention")
	}
	for number, end := range c.GetReshard().GetSourceEnds() {
		there := w.original(w.State.Shard(w.ID, number))
		if there == nil || w.contradicts() && there.end() != end {
			continue // the command is older than the source's restore
		}
		if w.checkHas("M1, M4: a shard closes", math.MaxInt64, there); there.closedMs == 0 {
			w.T.Errorf("M4: shard %d closes, but is open at the source", number)
		}
		if w.isMissed(w.lastOf(number)) && there.end() == end {
			w.T.Errorf("M4, M7: shard %d follows a restore that has lost its last record", number)
		}
	}
}

// checkShards runs when a reshard may have ended.
func (w *world) checkShards() {
	w.promoted = w.stream().Mirror == nil
	newest := int64(0)
	for _, sh := range w.State.Shards(w.ID) {
		there, isOpen := w.original(sh), sh.State == pb.ShardState_SHARD_STATE_OPEN
		switch {
		case isOpen && slices.ContainsFunc(sh.Parents, func(p uint32) bool {
			return w.covers(p) && w.State.Shard(w.ID, p).GetState() != pb.ShardState_SHARD_STATE_CLOSED
		}):
			w.T.Errorf("M4: shard %d is open before its parents are closed", sh.Number)
		case sh.Mirrored && there != nil && (!proto.Equal(sh.Range, there.Range) || !slices.Equal(sh.Parents, there.Parents)):
			w.T.Errorf("M2: the shard %v differs from the source's %v", sh, there.SourceShard)
		case sh.Mirrored && isOpen && w.promoted:
			w.checkPromoted(sh)
		case sh.Mirrored:
			if newest = max(newest, metadata.CreatedSecond(sh)); w.lastOf(sh.Number) != nil {
				newest = max(newest, w.lastOf(sh.Number).Number.Created)
			}
		case isOpen && metadata.CreatedSecond(sh) <= newest:
			w.T.Errorf("M6: the numbers of shard %d are not higher than all copied ones", sh.Number)
		}
	}
}

// checkPromoted checks a mirrored shard that has stayed open.
func (w *world) checkPromoted(sh *pb.Shard) {
	if metadata.TakesCopies(sh) {
		w.T.Errorf("M6: shard %d takes copies after the promotion", sh.Number)
	}
	own := stream.SequenceNumber{Created: metadata.PromotedSecond(sh), Shard: sh.Number}
	for _, rec := range w.Logs[sh.Number].Records {
		if rec.Number.Created >= own.Created || rec.Number.Compare(own) >= 0 {
			w.T.Errorf("M6: shard %d has a copied number of the second %d, and is promoted in the second %d", sh.Number, rec.Number.Created, own.Created)
			return
		}
	}
}

func get(item *pb.Item, name string) string { return string(leasestore.Get(item, name).GetScalar()) }

// checkWrites checks what the lease store has accepted from a gateway.
func (w *world) checkWrites(writes []*pb.WriteItem) {
	for _, write := range writes {
		switch {
		case write.Table == leaseTable && w.unlocked:
			w.T.Error("M5: the mirror writes to a released table")
		case write.Table == leaseTable && write.Kind == pb.WriteItem_KIND_PUT:
			w.checkLease(write.Item)
		case get(write.Item, "group") == "mirrors" && !w.mayBeAhead:
			w.checkStatus(w.saved().MirrorStatus)
		}
	}
}

func (w *world) checkLease(item *pb.Item) {
	shard, _ := stream.ParseShardName(get(item, "leaseKey"))
	checkpoint, state := get(item, "checkpoint"), w.State.Shard(w.ID, shard).GetState()
	n, _ := stream.ParseSequence(checkpoint)
	switch rec := w.source.written[n.SequenceNumber]; {
	case get(item, "leaseOwner") != "":
		w.T.Errorf("M5: the lease of shard %d has its owner", shard)
	case !w.covers(shard) || w.source.hasForgotten:
	case state != pb.ShardState_SHARD_STATE_CLOSED && (checkpoint == shardEnd || state != pb.ShardState_SHARD_STATE_OPEN && state != pb.ShardState_SHARD_STATE_SEALING):
		w.T.Errorf("M5: shard %d is %v, and has a lease at %s", shard, state, checkpoint)
	case rec != nil && w.lacks(rec):
		w.T.Errorf("M5: the lease of shard %d is ahead of the copy", shard)
	}
}

func (w *world) checkStatus(s *pb.MirrorStatus) {
	if s.Gaps < w.savedGaps {
		w.T.Errorf("M1: the count of gaps falls from %d to %d", w.savedGaps, s.Gaps)
	}
	w.savedGaps = s.Gaps
	for _, g := range s.LastGaps {
		w.gaps[place{g.Shard, int(g.Offset)}] = g
		if records := w.Logs[g.Shard].Records; !w.mayGap && (g.Offset == 0 || !records[g.Offset-1].lost) {
			w.T.Errorf("M1: a healthy source has caused the gap %v", g)
		}
	}
	// through_ms can be an arrival time, so it has the errors of the source's clock.
	// It also counts the polls of an empty shard whose number the source has used again, until the mirror breaks.
	if !slices.ContainsFunc(w.State.Shards(w.ID), func(sh *pb.Shard) bool { return sh.Mirrored && w.original(sh) == nil }) {
		w.checkHas("M1: through_ms has passed a record", s.ThroughMs-max(0, w.source.skewMs), w.source.shards...)
	}
	if s.ThroughMs > nowMs() {
		w.T.Errorf("M5: through_ms is %d ms in the future, and hides as much lag", s.ThroughMs-nowMs())
	}
	w.checkHas("M1: checked_ms has passed a record", s.CheckedMs-max(0, w.source.skewMs), w.source.shards...)
	w.checkHas("M1, M5: complete_ms has passed a record", s.CompleteMs, w.source.shards...)
	for _, sh := range w.source.shards {
		if sh.madeMs < s.CompleteMs && w.covers(sh.Number) && w.State.Shard(w.ID, sh.Number) == nil {
			w.T.Errorf("M5: complete_ms has passed the creation of shard %d, which the mirror lacks", sh.Number)
		}
	}
	if s.WrittenAfterMs > w.source.lastPutMs {
		w.T.Errorf("written_after_ms is %d ms after the source's last record", s.WrittenAfterMs-w.source.lastPutMs)
	}
}

// troubles omits gaps, which are no reason to wait.
func (w *world) troubles() []lag.Trouble {
	return slices.DeleteFunc(mirrorcheck.MirrorOf(&metadata.Stream{Stream: w.stream()}, w.saved(), nil, nowMs()).Troubles, func(t lag.Trouble) bool { return t.Reason == lag.Expired })
}

// checkShown requires that a mirror with a bad source shows a trouble. While its gateways fail, that may be only the lag.
func (w *world) checkShown() {
	if !metadata.MirrorRuns(w.stream()) || nowMs() >= w.source.downUntilMs && !w.contradicts() {
		w.badSinceMs = 0
		return
	}
	if w.badSinceMs == 0 {
		w.badSinceMs = nowMs()
	}
	pollMs := int64(w.mirror.PollMs)
	dueMs := w.badSinceMs + 70_000 + 2*pollMs
	if w.calmSinceMs != 0 && w.source.quirks == 0 { // a throttle has a grace of its own
		dueMs = min(dueMs, max(w.badSinceMs, w.calmSinceMs)+25_000+pollMs)
	}
	if nowMs() > dueMs && len(w.troubles()) == 0 {
		w.T.Errorf("M7: the source has been bad for %d ms, and the mirror looks healthy: %v", nowMs()-w.badSinceMs, w.saved().MirrorStatus)
	}
}

// checkpoints returns the content of the local table.
func (w *world) checkpoints() map[uint32]string {
	all := map[uint32]string{}
	for _, encoded := range w.execute(&pb.LeaseRequest{Call: &pb.LeaseRequest_Search{Search: &pb.SearchItems{Table: leaseTable}}}).Items {
		var item pb.Item
		if err := proto.Unmarshal(encoded, &item); err != nil {
			w.T.Error(err)
		}
		shard, _ := stream.ParseShardName(get(&item, "leaseKey"))
		all[shard] = get(&item, "checkpoint")
	}
	return all
}

// isSettled reports whether the mirror has stopped, or has the source's retention and all that the source had at a time.
func (w *world) isSettled(sinceMs int64) bool {
	s := w.saved()
	copiesTable := slices.Contains(w.stream().GetMirror().GetTables(), leaseTable)
	return w.stream().Reshard == nil && (!metadata.MirrorRuns(w.stream()) || !w.contradicts() && len(w.troubles()) == 0 &&
		w.stream().RetentionHours >= w.source.retentionHours &&
		min(s.GetCompleteMs(), s.GetThroughMs()) > sinceMs && (!copiesTable || s.Tables[leaseTable].GetScannedMs() > sinceMs))
}

// checkSettled compares a mirror that still runs with its source.
func (w *world) checkSettled() {
	if !metadata.MirrorRuns(w.stream()) {
		return
	}
	w.checkHas("M1: the copy is complete", math.MaxInt64, w.source.shards...)
	for _, sh := range w.source.shards {
		if here := w.State.Shard(w.ID, sh.Number); w.covers(sh.Number) && (here == nil || here.SourceEnd != sh.end()) {
			w.T.Errorf("M2: the source's shard %d has the end %q, and the mirror has %v", sh.Number, sh.end(), here)
		}
	}
	if got := w.checkpoints(); len(w.stream().Mirror.Tables) > 0 && !maps.Equal(got, w.source.leases) {
		w.T.Errorf("M5: the table has %v instead of %v", got, w.source.leases)
	}
}
