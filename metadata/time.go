package metadata

import (
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// The cluster's time (now_ms) is the time of the last command. The raft leader
// stamps commands with the median of the nodes' clocks, which can be wrong,
// especially after a restart. Two rules make jumps harmless:
//   - Retention counts only the time in which the cluster was running. The
//     controller refreshes the time often, so a step of more than MaxStep means
//     an outage or a clock jump. Apply records the step as a gap, and a
//     record's age excludes gaps.
//   - If the time was ahead by mistake, turnBack corrects it. Times that
//     clients have seen never go back: a shard's new records and children
//     always come after its existing records.

const (
	// MaxStep is the longest step of the cluster's time that is not a gap. The
	// controller must refresh the time more often than this.
	MaxStep = 15 * time.Minute
	// TimeSlack is how far a command's time may lag the cluster's time without
	// turning it back. Clocks always differ a little.
	TimeSlack = time.Minute
	// maxGaps limits the gaps that the metadata stores. withGap merges gaps beyond that.
	maxGaps = 64
)

// setTime moves the draft to the command's time. If the time has jumped,
// setTime records a gap or calls turnBack.
func (d *draft) setTime(c *pb.Command) {
	before, at := d.State.now(), c.GetTimeMs()
	d.now = max(before, at)
	d.mayJump = c.GetTimeMayJump()
	switch {
	case !d.mayJump || before == 0 || at <= 0:
	case at-before > MaxStep.Milliseconds():
		d.editCluster().GapsMs = withGap(d.cluster.GetGapsMs(), before, at, retentionsOf(d.brokers))
	case before-at > TimeSlack.Milliseconds():
		d.now = at
		d.turnBack(before, at)
	}
}

// ExpiredBefore returns the arrival time (Unix ms) before which a stream's records have expired.
// nowMs is in the cluster's time. The result is 0 if the retention period reaches back before 1970.
func ExpiredBefore(c *pb.ClusterInfo, s *pb.Stream, nowMs int64) int64 {
	if IsLedger(s) {
		return 0 // only the queue leader knows which records of a ledger are obsolete
	}
	periodStart := SubtractUptime(c, nowMs, Retention(s))
	if r := s.GetRestore(); r != nil && (IsRestoring(s) || periodStart < r.GetEndedMs()) {
		periodStart = 0 // the period of all restored records begins at the end of the restore, however long that took
	}
	return max(periodStart, s.GetExpiredBeforeMs(), s.GetTrimmedBeforeMs())
}

// RetainedSince is like ExpiredBefore, but ignores trims. A shard that closed at or after that time stays listed, because
// consumers find its children only through it.
func RetainedSince(c *pb.ClusterInfo, s *pb.Stream, nowMs int64) int64 {
	since := SubtractUptime(c, nowMs, Retention(s))
	// A change of the retention period saves the result of ExpiredBefore, which includes trims, in ExpiredBeforeMs. That field is
	// certain to come from the retention period only if it is later than the last trim.
	if s.GetExpiredBeforeMs() > s.GetTrimmedBeforeMs() {
		since = max(since, s.GetExpiredBeforeMs())
	}
	return since
}

// SubtractUptime subtracts a duration from nowMs, skipping gaps. The result is in
// Unix ms.
func SubtractUptime(c *pb.ClusterInfo, nowMs int64, lived time.Duration) int64 {
	return livedSince(nowMs, lived.Milliseconds(), c.GetGapsMs())
}

// Uptime returns the time between fromMs and toMs, not counting gaps.
func Uptime(c *pb.ClusterInfo, fromMs, toMs int64) time.Duration {
	lived := toMs - fromMs
	for gap := range slices.Chunk(c.GetGapsMs(), 2) {
		lived -= max(0, min(gap[1], toMs)-max(gap[0], fromMs))
	}
	return time.Duration(lived) * time.Millisecond
}

// AddUptime adds a duration to fromMs, skipping gaps. The result is in Unix ms, and a later gap
// postpones it. If the metadata is much older than nowMs, the cluster is in an outage that the next
// command will record, so that span counts as a gap too.
func AddUptime(c *pb.ClusterInfo, fromMs int64, lived time.Duration, nowMs int64) int64 {
	gaps := c.GetGapsMs()
	if last := c.GetNowMs(); last != 0 && nowMs-last > MaxStep.Milliseconds() {
		gaps = append(slices.Clip(gaps), last, nowMs)
	}
	until := fromMs + lived.Milliseconds()
	for gap := range slices.Chunk(gaps, 2) {
		if gap[0] < until {
			until += max(0, gap[1]-max(gap[0], fromMs))
		}
	}
	return until
}

// PeriodUsed returns the share of its stream's retention period that a record has used up. ageMs is the
// time from the record's arrival to nowMs, including gaps.
func PeriodUsed(c *pb.ClusterInfo, s *pb.Stream, ageMs, nowMs int64) float64 {
	return Uptime(c, nowMs-ageMs, nowMs).Hours() / float64(s.GetRetentionHours())
}

// RetentionUsed is like PeriodUsed, but allows for a size limit that is already trimming the stream. Only a measurement
// of sizes can foresee the limit's first trim.
//
// A trim was caused by the size limit if LastTrim names a limit that is not below the current one. Without LastTrim, the cause is
// unknown, and the limit is assumed. The time since the trim's cutoff is then how long the stream really keeps a record.
func RetentionUsed(c *pb.ClusterInfo, s *pb.Stream, ageMs, nowMs int64) float64 {
	used := PeriodUsed(c, s, ageMs, nowMs)
	byLimit := SizeLimit(s) > 0 && (s.GetLastTrim() == nil || s.GetLastTrim().GetForMaxBytes() >= SizeLimit(s))
	if keptMs := nowMs - TrimmedBefore(s); byLimit && keptMs > 0 && TrimmedBefore(s) > 0 {
		used = max(used, float64(ageMs)/float64(keptMs)) // the size limit ends records earlier
	}
	return used
}

// livedSince subtracts livedMs from nowMs, skipping gaps. gapsMs holds sorted
// pairs of start and end.
func livedSince(nowMs, livedMs int64, gapsMs []int64) int64 {
	since := nowMs - livedMs
	for i := len(gapsMs) - 2; i >= 0 && gapsMs[i+1] > since; i -= 2 {
		since -= gapsMs[i+1] - gapsMs[i]
	}
	return since
}

// withGap returns a copy of gapsMs with a new gap appended. It drops gaps that
// are too old to affect any retention.
func withGap(gapsMs []int64, from, to int64, retentions stream.RetentionRange) []int64 {
	gaps := append(slices.Clone(gapsMs), from, to)
	if n := len(gaps); n >= 4 && gaps[n-3] == from { // the new gap continues the previous gap
		gaps = append(gaps[:n-3], to)
	}
	longest := retentions.Max*time.Hour.Milliseconds() + dayMs // data keys outlive their records by a day
	for oldest := livedSince(to, longest, gaps); gaps[1] <= oldest; {
		gaps = gaps[2:]
	}
	for len(gaps) > 2*maxGaps {
		gaps = mergeGaps(gaps)
	}
	return gaps
}

// mergeGaps merges the two gaps that are closest together, and moves the time between them before
// the merged gap. As a result, no record becomes older, and records from before both gaps keep their
// age.
//
// For example, the gaps [10,20] and [23,30] become [13,30].
func mergeGaps(gaps []int64) []int64 {
	least := 0
	for i := 2; i+3 < len(gaps); i += 2 {
		if gaps[i+2]-gaps[i+1] < gaps[least+2]-gaps[least+1] {
			least = i
		}
	}
	lived := gaps[least+2] - gaps[least+1]
	gaps[least] += lived
	return slices.Delete(gaps, least+1, least+3)
}

// turnBack corrects the times that were recorded while the cluster's time was
// ahead, so that transitions and limits do not wait for the wrong time. Arrival
// and creation times stay, because clients have seen them.
func (d *draft) turnBack(from, to int64) {
	cluster := d.editCluster()
	cluster.LatestMs = max(cluster.GetLatestMs(), from)
	gaps := slices.Clone(cluster.GetGapsMs())
	for len(gaps) > 0 && gaps[len(gaps)-2] >= to {
		gaps = gaps[:len(gaps)-2]
	}
	if n := len(gaps); n > 0 {
		gaps[n-1] = min(gaps[n-1], to)
	}
	cluster.GapsMs = gaps
	if m := cluster.GetCommitment(); m != nil {
		m = proto.CloneOf(m)
		m.EarliestEndMs -= max(0, m.GetStartedMs()-to) // keep the commitment's length
		m.StartedMs = min(m.GetStartedMs(), to)
		m.EndedMs = min(m.GetEndedMs(), max(to, m.GetEarliestEndMs()))
		cluster.Commitment = m
	}
	for _, b := range d.brokers {
		if b.GetChangedMs() > to {
			b = proto.CloneOf(b)
			b.ChangedMs = to
			d.putBroker(b)
		}
	}
	var changed []*pb.Stream
	retentions := retentionsOf(d.brokers)
	for e := range d.table.all {
		if s := copyStream(e.stream); turnStreamBack(s, to, retentions) {
			changed = append(changed, s)
		}
	}
	for _, s := range changed {
		d.edit(d.entry(s.GetId())).stream = s
	}
}

// turnStreamBack corrects one stream's times for turnBack, and reports whether
// any changed.
func turnStreamBack(s *pb.Stream, to int64, retentions stream.RetentionRange) (changed bool) {
	limit := func(ms *int64, latest int64) {
		if *ms > latest {
			*ms, changed = latest, true
		}
	}
	limit(&s.TransitionAfterMs, to)
	limit(&s.AutoEndedMs, to)
	if s.Restore = proto.CloneOf(s.GetRestore()); s.Restore != nil {
		limit(&s.Restore.BeganMs, to)
		limit(&s.Restore.EndedMs, to)
	}
	if s.Deletion = proto.CloneOf(s.GetDeletion()); s.Deletion != nil {
		limit(&s.Deletion.AtMs, to)
		limit(&s.Deletion.TransitionAfterMs, to)
	}
	// Records within the shortest retention period must not count as expired.
	limit(&s.ExpiredBeforeMs, to-retentions.Min*time.Hour.Milliseconds())
	limit(&s.TrimmedBeforeMs, to) // or new records would count as trimmed
	if s.LastTrim = proto.CloneOf(s.GetLastTrim()); s.LastTrim != nil {
		limit(&s.LastTrim.BeforeMs, to)
	}
	for _, times := range []*[]int64{&s.ModeChangesMs, &s.CountChangesMs, &s.EncryptionStartsMs, &s.EncryptionStopsMs} {
		*times = slices.Clone(*times)
		for i := range *times {
			limit(&(*times)[i], to)
		}
	}
	s.DemandPeaks = slices.Clone(s.GetDemandPeaks())
	for i, p := range s.DemandPeaks {
		if p.GetFromMs() > to {
			s.DemandPeaks[i], changed = &pb.DemandPeak{FromMs: to, Demand: p.GetDemand(), Shards: p.GetShards()}, true
		}
	}
	s.Consumers = slices.Clone(s.GetConsumers())
	for i, c := range s.Consumers {
		if c.GetTransitionAfterMs() > to {
			s.Consumers[i] = copyConsumer(c)
			limit(&s.Consumers[i].TransitionAfterMs, to)
		}
	}
	for _, k := range kinds {
		k.store.turnBack(s, func(ms *int64) { limit(ms, to) })
	}
	return changed
}
