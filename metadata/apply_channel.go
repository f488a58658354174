package metadata

import (
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// A channel delivers a stream's records to S3 or Iceberg in numbered rounds. It has a cursor for each shard,
// which is the offset of the next record to deliver. A gateway, the worker, first plans a round here: a range
// of offsets from each cursor on. It then writes those records, and finishes the round, which moves the cursors.
// Another gateway can claim an unfinished round. That begins a new attempt, which writes the same ranges.
//
// A channel's number of finished rounds is Rounds, so the only round that can be planned is Rounds+1. A redelivery
// (redelivery.go) uses the same rounds to retry the records that the channel has stored as dead letters.
//
// changeChannel passes a private copy of the channel to the functions that apply one change. They edit that copy, and return nil
// for success, including a repeat, or else a refusal.

// DecodingKeyVersion is the first ChannelRound.key_version whose rounds decompress gzip and omit resent KPL aggregates.
const DecodingKeyVersion = 3

const (
	// maxChannelText limits a channel's error, reason and last object, in bytes.
	maxChannelText = 2048
	// maxChannelChange limits a ChangeChannel, in bytes, so that its stream still fits a message. A plan has at most 50 KB.
	maxChannelChange = 128 << 10
	// roundsSkipped is how many round numbers a successor skips. The previous cluster may have used them,
	// and a worker may still report one of its rounds as finished.
	roundsSkipped = 1 << 32
)

// createChannel returns the channel's creation time in the result's field current. The proposer chooses the id, so a channel that
// has the id already means a repeat. A command with a reason creates the channel as FAILED.
func (d *draft) createChannel(c *pb.CreateChannel) *pb.CommandResult {
	s, asked := d.Stream(c.GetStreamId()), c.GetChannel()
	if old := ChannelByID(s, asked.GetId()); old != nil {
		return &pb.CommandResult{StreamId: s.GetId(), Current: uint64(old.GetCreatedMs())}
	}
	if res := d.checkChannel(s, c); res != nil {
		return res
	}
	made := &pb.Channel{
		Id: asked.GetId(), Name: asked.GetName(), Status: pb.ChannelStatus_CHANNEL_STATUS_CREATING, CreatedMs: d.now,
		TransitionAfterMs: asked.GetTransitionAfterMs(), Tags: asked.GetTags(), Settings: asked.GetSettings(),
		Cursors: maps.Clone(asked.GetCursors()), Standby: asked.GetStandby(),
	}
	if asked.GetReason() != "" {
		made.Status, made.TransitionAfterMs = pb.ChannelStatus_CHANNEL_STATUS_FAILED, 0
		made.Reason = clip(asked.GetReason())
	}
	maps.DeleteFunc(made.Cursors, func(n uint32, cursor *pb.ChannelCursor) bool {
		sh := d.Shard(s.GetId(), n)
		return sh == nil || !IsListed(sh) || cursor.GetOffset() == 0
	})
	for n, cursor := range made.Cursors {
		// A shard's recoveries only grow, so the gateway must have computed such a cursor in a cluster that this one has
		// replaced.
		if int(cursor.GetRecoveries()) > len(d.Shard(s.GetId(), n).GetRecoveries()) {
			return refuse(stream.Stale, "a cursor names a recovery that its shard did not have")
		}
	}
	if res := mayGrow(s, channelSize(made)); res != nil {
		return res
	}
	s = d.editStream(s.GetId())
	s.Channels = append(slices.Clip(s.GetChannels()), made)
	return &pb.CommandResult{StreamId: s.GetId(), Current: uint64(d.now)}
}

// checkChannel refuses an invalid new channel. Ids and names are unique in the whole cluster. With LikeAws, AWS's stricter rules
// apply too: the stream must be on-demand, and can have only one channel to S3 and one to an Iceberg table.
func (d *draft) checkChannel(s *pb.Stream, c *pb.CreateChannel) *pb.CommandResult {
	asked := c.GetChannel()
	var count uint64
	taken := false
	for e := range d.table.all {
		for _, other := range e.stream.GetChannels() {
			count++
			taken = taken || other.GetName() == asked.GetName() || other.GetId() == asked.GetId()
		}
	}
	sameKind := func(other *pb.Channel) bool {
		return (other.GetSettings().GetTable() == nil) == (asked.GetSettings().GetTable() == nil)
	}
	switch {
	case asked.GetId() == "" || asked.GetName() == "" || asked.GetSettings().GetDestination() == nil:
		return refuse(stream.Invalid, "a channel needs an id, a name and a destination")
	case s == nil || IsLedger(s) || isHidden(s):
		return refuse(stream.NotFound, "no stream %d", c.GetStreamId())
	case comesOrGoes(s):
		return wrongState(s)
	case c.GetLikeAws() && s.GetMode() != pb.StreamMode_STREAM_MODE_ON_DEMAND:
		return because(pb.Refusal_REFUSAL_CHANNEL_MODE, refuse(stream.Invalid, "stream %q is provisioned", s.GetName()))
	case taken:
		return refuse(stream.AlreadyExists, "channel %q exists", asked.GetName())
	case c.GetLikeAws() && slices.ContainsFunc(s.GetChannels(), sameKind):
		return limited(pb.Refusal_REFUSAL_STREAM_CHANNELS, 1, 1, "channel of this kind")
	case len(s.GetChannels()) >= MaxStreamChannels:
		return limited(pb.Refusal_REFUSAL_STREAM_CHANNELS, uint64(len(s.GetChannels())), MaxStreamChannels, "channels of the stream")
	case c.GetLimit() > 0 && count >= uint64(c.GetLimit()):
		return limited(pb.Refusal_REFUSAL_CHANNEL_LIMIT, count, c.GetLimit(), "channels")
	}
	return checkStandby(s, asked)
}

// changeChannel returns the planned round's attempt in the result's field current.
func (d *draft) changeChannel(c *pb.ChangeChannel) *pb.CommandResult {
	s := d.Stream(c.GetStreamId())
	ch := proto.CloneOf(ChannelByID(s, c.GetChannelId()))
	if ch == nil {
		return noChannel(c.GetChannelId())
	}
	if size := proto.Size(c) - proto.Size(c.GetUpdate().GetTable()); size > maxChannelChange { // mayGrow limits the table
		return refuse(stream.Invalid, "a change of channel %q has %d bytes; the limit is %d", ch.GetName(), size, maxChannelChange)
	}
	useNextTable(ch) // a recovery may have dropped the planned round
	if isDeliveryStep(c) && c.GetFeatureLevel() < gatewayLevel(ch) {
		return refuse(stream.Stale, "the gateway is too old to deliver channel %q", ch.GetName())
	}
	var res *pb.CommandResult
	switch change := c.GetChange().(type) {
	case *pb.ChangeChannel_Update:
		res = updateChannel(s, ch, change.Update)
	case *pb.ChangeChannel_Delete:
		if ch.GetStatus() != pb.ChannelStatus_CHANNEL_STATUS_DELETING {
			ch.Status, ch.TransitionAfterMs = pb.ChannelStatus_CHANNEL_STATUS_DELETING, change.Delete.GetTransitionAfterMs()
		}
	case *pb.ChangeChannel_EndTransition:
		switch from := change.EndTransition.GetFrom(); {
		case from != ch.GetStatus() || from == pb.ChannelStatus_CHANNEL_STATUS_FAILED || d.now < ch.GetTransitionAfterMs():
			return channelState(ch)
		case from == pb.ChannelStatus_CHANNEL_STATUS_CREATING:
			ch.Status, ch.TransitionAfterMs = pb.ChannelStatus_CHANNEL_STATUS_ACTIVE, 0
			ch.Error = mended(ch.GetError())
		}
	case *pb.ChangeChannel_Fail:
		// A gateway can name the status and the round count that it saw when it failed. If either has changed, another gateway
		// has succeeded meanwhile, and the failure is outdated.
		from := change.Fail.GetFrom()
		hasMovedOn := from != ch.GetStatus() || change.Fail.GetRounds() != ch.GetRounds()
		overtaken := from != pb.ChannelStatus_CHANNEL_STATUS_UNKNOWN && hasMovedOn
		if overtaken || ch.GetStatus() == pb.ChannelStatus_CHANNEL_STATUS_DELETING {
			return channelState(ch)
		}
		if ch.GetStatus() != pb.ChannelStatus_CHANNEL_STATUS_FAILED {
			ch.Status, ch.TransitionAfterMs = pb.ChannelStatus_CHANNEL_STATUS_FAILED, 0
			ch.Reason = clip(change.Fail.GetReason())
			ch.Round = nil
		}
	case *pb.ChangeChannel_Plan:
		res = d.planRound(s, ch, change.Plan)
	case *pb.ChangeChannel_Claim:
		res = d.assignRound(ch, change.Claim)
	case *pb.ChangeChannel_Finish:
		res = d.finishRound(s, ch, change.Finish)
	case *pb.ChangeChannel_Redeliver:
		res = d.startRedelivery(s, ch)
	case *pb.ChangeChannel_EndRedelivery:
		res = d.endRedelivery(s, ch, change.EndRedelivery)
	default:
		return refuse(stream.Invalid, "the command names no change of channel %q", ch.GetName())
	}
	if res != nil {
		return res
	}
	useNextTable(ch)
	d.putChannel(s.GetId(), ch)
	return &pb.CommandResult{StreamId: s.GetId(), Current: uint64(ch.GetRound().GetAttempt())}
}

// isDeliveryStep reports whether a change comes from a gateway's work on a round.
func isDeliveryStep(c *pb.ChangeChannel) bool {
	return c.GetPlan() != nil || c.GetClaim() != nil || c.GetFinish() != nil || c.GetFail() != nil
}

// gatewayLevel returns the feature level below which a gateway would deliver a channel wrongly, because it lacks the round's key
// version or the support for schema updates. The key version names the rules that turn a round's ranges into objects.
func gatewayLevel(ch *pb.Channel) uint32 {
	switch {
	case decodes(ch.GetRound()):
		return FeatureDecoding
	case ch.GetSettings().GetTable().GetSchemaVersion() > 0, ch.GetRound().GetKeyVersion() > 1:
		return FeatureChannelUpdates
	}
	return 0
}

func decodes(round *pb.ChannelRound) bool { return round.GetKeyVersion() >= DecodingKeyVersion }

// putChannel replaces a channel with ch, which no state may refer to. It ends the statuses UPDATING
// and DELETING if they are due.
func (d *draft) putChannel(id uint64, ch *pb.Channel) {
	s := d.editStream(id)
	i, due := channelIndex(s, ch.GetId()), d.now >= ch.GetTransitionAfterMs()
	s.Channels = slices.Clone(s.GetChannels())
	s.Channels[i] = ch
	switch {
	case due && ch.GetStatus() == pb.ChannelStatus_CHANNEL_STATUS_UPDATING:
		ch.Status, ch.TransitionAfterMs = pb.ChannelStatus_CHANNEL_STATUS_ACTIVE, 0
	case due && ch.GetStatus() == pb.ChannelStatus_CHANNEL_STATUS_DELETING:
		s.Channels = slices.Delete(s.Channels, i, i+1)
	}
}

// updateChannel applies an update to an ACTIVE channel. In any other status, it accepts only an update that changes nothing,
// which is a repeat. A new table must have the next schema version, so that concurrent updates can't overwrite each other.
func updateChannel(s *pb.Stream, ch *pb.Channel, c *pb.ChannelUpdate) *pb.CommandResult {
	if t, newest := c.GetTable(), NewestTable(ch); t != nil {
		switch {
		case proto.Equal(t, newest):
			return nil // the command is a repeat
		case newest == nil || t.GetSchemaVersion() != newest.GetSchemaVersion()+1:
			return refuse(stream.Stale, "the schema of channel %q has changed meanwhile", ch.GetName())
		}
		if res := mayGrow(s, proto.Size(t)); res != nil {
			return res
		}
	}
	old := proto.CloneOf(ch)
	UpdateChannel(ch, c)
	if repeat := proto.Equal(old, ch); !repeat && old.GetStatus() != pb.ChannelStatus_CHANNEL_STATUS_ACTIVE {
		return channelState(old)
	}
	return nil
}

// planRound stores the next round. It accepts only ranges that continue exactly at the cursors, so that no record is skipped or
// planned twice (D2). A range must also name the shard's current number of recoveries, because a later recovery may have given
// its offsets to other records.
func (d *draft) planRound(s *pb.Stream, ch *pb.Channel, c *pb.ChannelPlan) *pb.CommandResult {
	round, old := c.GetRound(), ch.GetRound()
	switch {
	case !ChannelRuns(s, ch):
		return channelState(ch)
	case c.GetNumber() != ch.GetRounds()+1:
		return wrongRound(ch, c.GetNumber())
	case old != nil && old.GetWorker() == round.GetWorker() && old.GetKeyVersion() == round.GetKeyVersion() &&
		slices.EqualFunc(old.GetRanges(), round.GetRanges(), func(a, b *pb.ChannelRange) bool { return proto.Equal(a, b) }):
		return nil // the command is a repeat
	case old != nil:
		return refuse(stream.Stale, "round %d of channel %q is planned already", c.GetNumber(), ch.GetName())
	case len(round.GetRanges()) == 0:
		return refuse(stream.Invalid, "a round needs a range")
	case round.GetRedelivery() != 0 && ch.GetDecodes() && !decodes(round):
		// The round would replace the dead letter of one value with a dead letter of its whole record (D12).
		return refuse(stream.Stale, "the gateway is too old to redeliver the dead letters of channel %q", ch.GetName())
	}
	for i, r := range round.GetRanges() {
		sh := d.Shard(s.GetId(), r.GetShard())
		isOutOfOrder := i > 0 && r.GetShard() <= round.GetRanges()[i-1].GetShard()
		switch {
		case r.GetStart() >= r.GetEnd() || isOutOfOrder:
			return refuse(stream.Invalid, "the range of shard %d is empty or out of order", r.GetShard())
		case sh == nil || !IsListed(sh):
			return refuse(stream.Stale, "shard %d has no records", r.GetShard())
		case int(r.GetRecoveries()) != len(sh.GetRecoveries()) || AwaitsCopy(sh):
			return refuse(stream.Stale, "shard %d had a recovery, or waits for one", r.GetShard())
		case round.GetRedelivery() != 0:
			if !continuesRedelivery(ch, round.GetRedelivery(), sh, r) {
				return refuse(stream.Stale, "the range of shard %d does not continue the redelivery", r.GetShard())
			}
		case !continuesAt(ch, sh, r.GetStart()):
			return refuse(stream.Stale, "the range of shard %d begins at %d instead of %d", r.GetShard(), r.GetStart(), ChannelStart(ch, sh))
		case hasEnd(sh) && r.GetEnd() > sh.GetFinalOffset():
			return refuse(stream.Stale, "the range of shard %d passes the final offset %d", r.GetShard(), sh.GetFinalOffset())
		}
	}
	ch.Round = proto.CloneOf(round)
	ch.Round.Attempt = 1
	ch.Decodes = ch.GetDecodes() || decodes(round)
	return nil
}

// continuesAt reports whether a channel's next range of a shard may begin at an offset. The first range of a former standby may
// begin after the cursor, because the records at the cursor may have expired while the standby waited.
func continuesAt(ch *pb.Channel, sh *pb.Shard, offset uint64) bool {
	start := ChannelStart(ch, sh)
	return offset == start || (offset > start && hasNotBegun(ch, sh))
}

// assignRound lets a worker renew or take over the claim on the planned round, and report an error or a warning.
//
// The attempt number works as a compare-and-set: of two workers that take over the same attempt, only the first succeeds. A
// worker that has missed the response to its own takeover still names the previous attempt, and is accepted too. Without a
// planned round, the command only stores its error or warning.
func (d *draft) assignRound(ch *pb.Channel, c *pb.ChannelClaim) *pb.CommandResult {
	round := ch.GetRound()
	holds := round != nil && round.GetWorker() == c.GetWorker()
	hasNewText := c.GetWarning() != "" || (c.GetError() != "" && clip(c.GetError()) != ch.GetError().GetText())
	missedOwnTakeover := holds && c.GetAttempt()+1 == round.GetAttempt() // the response was lost
	switch {
	case !Delivers(ch) && ch.GetStatus() != pb.ChannelStatus_CHANNEL_STATUS_CREATING:
		return channelState(ch)
	case c.GetNumber() != ch.GetRounds()+1:
		return wrongRound(ch, c.GetNumber())
	case holds && round.GetClaimedUntilMs() == c.GetClaimedUntilMs() && !hasNewText:
		return nil // the command is a repeat
	case c.GetAttempt() != round.GetAttempt() && !missedOwnTakeover:
		return refuse(stream.Stale, "round %d of channel %q is in attempt %d", c.GetNumber(), ch.GetName(), round.GetAttempt())
	}
	if round != nil {
		if !holds {
			round.Attempt++
		}
		round.Worker, round.ClaimedUntilMs = c.GetWorker(), c.GetClaimedUntilMs()
	}
	if c.GetWarning() != "" {
		ch.Reason = clip(c.GetWarning())
	}
	if c.GetError() != "" {
		ch.Error = &pb.ChannelError{AtMs: d.now, Text: clip(c.GetError()), Failures: ch.GetError().GetFailures() + 1}
	}
	return nil
}

// finishRound moves the cursors to the ends of the planned ranges. It accepts any attempt, because all attempts write the same
// ranges. It skips shards that have expired meanwhile, whose cursors expireCursors has dropped.
func (d *draft) finishRound(s *pb.Stream, ch *pb.Channel, c *pb.ChannelFinish) *pb.CommandResult {
	switch {
	case c.GetNumber() <= ch.GetRounds():
		return nil // the command is a repeat, or another attempt was faster
	case c.GetNumber() != ch.GetRounds()+1 || ch.GetRound() == nil:
		return wrongRound(ch, c.GetNumber())
	}
	round := ch.GetRound()
	for _, r := range regularRanges(ch) {
		if IsListed(d.Shard(s.GetId(), r.GetShard())) {
			moveCursor(ch, r)
		}
	}
	d.addTotals(ch, c.GetTotals())
	ch.Rounds, ch.Round = c.GetNumber(), nil
	ch.DeliveredMs = d.now
	ch.Error = mended(ch.GetError())
	ch.Mark = c.GetMark()
	d.advanceRedelivery(s, ch, round, c.GetTotals())
	if len(c.GetUnknownNames()) > 0 {
		ch.UnknownNames = c.GetUnknownNames()
	}
	if c.GetLastObject() != "" {
		ch.LastObject = clip(c.GetLastObject())
	}
	return nil
}

// regularRanges returns the ranges of the planned round, unless that belongs to a redelivery, which moves no cursor.
func regularRanges(ch *pb.Channel) []*pb.ChannelRange {
	if ch.GetRound().GetRedelivery() != 0 {
		return nil
	}
	return ch.GetRound().GetRanges()
}

// expireCursors drops the cursors of shards that have just expired. It counts their undelivered
// records as expired (D1), except for those of a planned round, which its worker counts.
func (d *draft) expireCursors(id uint64, expired []*pb.Shard) {
	for _, ch := range d.Stream(id).GetChannels() {
		ch = proto.CloneOf(ch)
		for _, r := range regularRanges(ch) {
			if slices.ContainsFunc(expired, func(sh *pb.Shard) bool { return sh.GetNumber() == r.GetShard() }) {
				moveCursor(ch, r)
			}
		}
		for _, sh := range expired {
			start := PositionOf(ch.GetCursors()[sh.GetNumber()]).surviving(sh)
			if start < sh.GetFinalOffset() && !ChannelStartsAtOldest(ch, sh) {
				d.addTotals(ch, &pb.ChannelTotals{Expired: sh.GetFinalOffset() - start})
			}
			delete(ch.Cursors, sh.GetNumber())
			delete(ch.GetRedelivery().GetShards(), sh.GetNumber())
		}
		d.putChannel(id, ch)
	}
}

// moveCursor sets a shard's cursor to the end of a range.
func moveCursor(ch *pb.Channel, r *pb.ChannelRange) {
	if ch.Cursors == nil {
		ch.Cursors = make(map[uint32]*pb.ChannelCursor)
	}
	ch.Cursors[r.GetShard()] = &pb.ChannelCursor{Offset: r.GetEnd(), Recoveries: r.GetRecoveries()}
	ch.UnreadShards = slices.DeleteFunc(ch.UnreadShards, func(shard uint32) bool { return shard == r.GetShard() })
}

func (d *draft) addTotals(ch *pb.Channel, t *pb.ChannelTotals) {
	if t.GetExpired() > 0 && d.AllHave(FeatureVerdicts) {
		ch.ExpiredMs = d.now
	}
	if t.GetDeadLetters() > 0 && d.AllHave(FeatureVerdicts) {
		ch.DeadLetterMs = d.now
	}
	if t.GetUnknownFields() > 0 {
		ch.UnknownMs = d.now
	}
	ch.Totals = sumOfTotals(ch.GetTotals(), t)
}

func sumOfTotals(old, t *pb.ChannelTotals) *pb.ChannelTotals {
	return &pb.ChannelTotals{
		Records:       old.GetRecords() + t.GetRecords(),
		BytesIn:       old.GetBytesIn() + t.GetBytesIn(),
		BytesOut:      old.GetBytesOut() + t.GetBytesOut(),
		DeadLetters:   old.GetDeadLetters() + t.GetDeadLetters(),
		Expired:       old.GetExpired() + t.GetExpired(),
		Retried:       old.GetRetried() + t.GetRetried(),
		UnknownFields: old.GetUnknownFields() + t.GetUnknownFields(),
	}
}

// mended returns the last error with its count of consecutive failures reset to 0. The text and the time stay for display.
func mended(e *pb.ChannelError) *pb.ChannelError {
	if e == nil {
		return nil
	}
	return &pb.ChannelError{AtMs: e.GetAtMs(), Text: e.GetText()}
}

// clip cuts a text to maxChannelText bytes. It drops a character that the cut has split, because protobuf refuses invalid UTF-8.
func clip(text string) string {
	return strings.ToValidUTF8(text[:min(len(text), maxChannelText)], "")
}

func noChannel(id string) *pb.CommandResult {
	return because(pb.Refusal_REFUSAL_CHANNEL_UNKNOWN, refuse(stream.NotFound, "no channel %s", id))
}

func channelState(ch *pb.Channel) *pb.CommandResult {
	res := refuse(stream.WrongState, "channel %q is %s", ch.GetName(), ch.GetStatus())
	return figures(because(pb.Refusal_REFUSAL_CHANNEL_STATE, res), uint64(ch.GetStatus()), 0)
}

func wrongRound(ch *pb.Channel, number uint64) *pb.CommandResult {
	return refuse(stream.Stale, "round %d of channel %q is not the current one", number, ch.GetName())
}
