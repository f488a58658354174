package metadata

import (
	"slices"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// A channel stores the records that it can't deliver as dead letters. A redelivery goes over their offsets again, in rounds
// like those of the regular delivery (apply_channel.go), but it moves no cursor.
//
// To find the dead letters of a range, a worker must know which pass wrote them: the regular delivery, or an earlier redelivery
// that failed on them again. So each shard has spans, which list from offset 0 on the last redelivery that covered each offset.
//
// For example, redelivery A covered [0,50), and the running redelivery B has reached 20 of 80. The spans are {B,20} and {A,50}. B
// next plans [20,50) with LettersOf A, and then [50,80) with LettersOf 0, which stands for the regular delivery.

// DeadLetters returns how many dead letters a channel has that no redelivery has delivered.
func DeadLetters(ch *pb.Channel) uint64 {
	return ch.GetTotals().GetDeadLetters() - ch.GetTotals().GetRetried()
}

// NextRedeliveryRange returns the longest range of a shard that the running redelivery can plan next, or nil.
func NextRedeliveryRange(ch *pb.Channel, sh *pb.Shard) *pb.ChannelRange {
	rd := ch.GetRedelivery()
	if !rd.GetRunning() || sh == nil || !IsListed(sh) {
		return nil
	}
	state := rd.GetShards()[sh.GetNumber()]
	next := &pb.ChannelRange{
		Shard: sh.GetNumber(), End: PositionOf(state.GetEnd()).surviving(sh), Recoveries: uint32(len(sh.GetRecoveries())),
	}
	for _, span := range state.GetSpans() {
		end := PositionOf(span.GetEnd()).surviving(sh)
		if span.GetRedelivery() == rd.GetId() {
			next.Start = end
		} else if end > next.Start {
			next.End, next.LettersOf = min(next.End, end), span.GetRedelivery()
			break
		}
	}
	if next.Start >= next.End {
		return nil
	}
	return next
}

// continuesRedelivery reports whether a redelivery may plan a range.
func continuesRedelivery(ch *pb.Channel, id uint64, sh *pb.Shard, r *pb.ChannelRange) bool {
	next := NextRedeliveryRange(ch, sh)
	return next != nil && id == ch.GetRedelivery().GetId() &&
		r.GetStart() == next.GetStart() && r.GetEnd() <= next.GetEnd() && r.GetLettersOf() == next.GetLettersOf()
}

// startRedelivery begins a redelivery, unless one is running. Its id is the time, but always above the previous id. It inherits
// the spans of the earlier redeliveries.
func (d *draft) startRedelivery(s *pb.Stream, ch *pb.Channel) *pb.CommandResult {
	old := ch.GetRedelivery()
	switch {
	case !ChannelRuns(s, ch):
		return channelState(ch)
	case old.GetRunning():
		return nil
	}
	ch.Redelivery = &pb.ChannelRedelivery{Id: max(uint64(d.now), old.GetId()+1), Shards: old.GetShards()}
	before := redeliverySize(ch)
	setRedeliveryEnds(ch)
	return mayGrow(s, redeliverySize(ch)-before)
}

// setRedeliveryEnds makes a redelivery without finished rounds cover all dead letters that the channel has now. It runs again
// after a regular round, because a round that was planned before the request can still have the old schema.
func setRedeliveryEnds(ch *pb.Channel) {
	rd := ch.GetRedelivery()
	rd.DeadLetters = DeadLetters(ch)
	rd.Running = rd.GetDeadLetters() > 0 || ch.GetRound() != nil
	if rd.GetDeadLetters() == 0 {
		return
	}
	shards := make(map[uint32]*pb.ChannelRedeliveryShard)
	for n, cursor := range ch.GetCursors() {
		shards[n] = &pb.ChannelRedeliveryShard{End: cursor, Spans: rd.GetShards()[n].GetSpans()}
	}
	rd.Shards = shards
}

// advanceRedelivery records a finished round of any kind, after the channel's cursors and totals have changed.
func (d *draft) advanceRedelivery(s *pb.Stream, ch *pb.Channel, round *pb.ChannelRound, totals *pb.ChannelTotals) {
	rd := ch.GetRedelivery()
	if round.GetRedelivery() == 0 {
		if rd.GetRunning() && rd.GetTotals() == nil {
			setRedeliveryEnds(ch)
		}
		return
	}
	rd.Totals = sumOfTotals(rd.GetTotals(), totals)
	// A restored cluster can find more dead letters at the destination than it has counted. Cap the retried ones at that count,
	// or DeadLetters would subtract the excess from later dead letters.
	if retried := rd.Totals.GetRetried(); retried > rd.GetDeadLetters() {
		ch.Totals.Retried -= retried - rd.GetDeadLetters()
		rd.Totals.Retried = rd.GetDeadLetters()
	}
	for _, r := range round.GetRanges() {
		sh, state := d.Shard(s.GetId(), r.GetShard()), rd.GetShards()[r.GetShard()]
		if state == nil { // the shard has expired
			continue
		}
		// This redelivery has now covered all offsets up to the range's end, so one span replaces those that end there or before.
		earlier := slices.DeleteFunc(state.GetSpans(), func(span *pb.ChannelRedeliverySpan) bool {
			return PositionOf(span.GetEnd()).surviving(sh) <= r.GetEnd()
		})
		covered := &pb.ChannelRedeliverySpan{Redelivery: rd.GetId(), End: &pb.ChannelCursor{Offset: r.GetEnd(), Recoveries: r.GetRecoveries()}}
		state.Spans = slices.Insert(earlier, 0, covered)
	}
}

func (d *draft) endRedelivery(s *pb.Stream, ch *pb.Channel, c *pb.ChannelEndRedelivery) *pb.CommandResult {
	rd := ch.GetRedelivery()
	if rd.GetId() != c.GetId() || !rd.GetRunning() {
		return nil // the command is a repeat
	}
	hasRange := func(sh *pb.Shard) bool { return NextRedeliveryRange(ch, sh) != nil }
	hasWork := ch.GetRound() != nil || (!c.GetFailed() && slices.ContainsFunc(d.Shards(s.GetId()), hasRange))
	if hasWork {
		return refuse(stream.Stale, "the redelivery of channel %q has work left", ch.GetName())
	}
	rd.Running, rd.Failed = false, c.GetFailed()
	if c.GetFailed() {
		ch.Error = mended(ch.GetError()) // regular rounds are not affected
	}
	return nil
}

// redeliverySize estimates the bytes of a channel's redelivery, with room for the span that each shard gains.
func redeliverySize(ch *pb.Channel) (size int) {
	if ch.GetRedelivery() == nil {
		return 0
	}
	for _, state := range ch.GetRedelivery().GetShards() {
		size += 32 + 32*max(1, len(state.GetSpans()))
	}
	return 128 + size
}
