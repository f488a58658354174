package metadata

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	pb "shardstream/proto/shardstream/v1"
)

// This file adapts channels, which deliver records to S3 or Iceberg, to the interfaces in delivery.go,
// where the methods are documented. apply_channel.go explains rounds and cursors.
//
// A channel leaves marks at its destination, and Channel.Mark is the last one. If a gateway finds a later mark there, it
// concludes that a copy of the cluster delivers to the same destination. So Mark is cleared wherever this cluster's own channel
// may have left a later mark than the metadata knows.

// KindChannel is the kind of a channel.
const KindChannel = "channel"

var channelKind = Kind{
	Name:           KindChannel,
	Service:        "kinesis",
	ARNPrefix:      "channel/",
	DescribeAction: "DescribeChannel",
	TagsAction:     "ListTagsForResource",
	store:          channelStore{},
}

type storedChannel struct{ *pb.Channel }

func adaptChannel(c *pb.Channel) storedDelivery { return storedChannel{c} }

func (c storedChannel) id() string    { return c.GetId() }
func (c storedChannel) label() string { return c.GetName() }

func (c storedChannel) isDeleting() bool {
	return c.GetStatus() == pb.ChannelStatus_CHANNEL_STATUS_DELETING
}

func (c storedChannel) describe() Delivery {
	d := Delivery{
		Name: c.GetName(), CreatedMs: c.GetCreatedMs(), Tags: c.GetTags(), Role: c.GetSettings().GetRoleArn(),
		Unfinished: c.GetRound() != nil, Failure: c.GetError(), ProgressMs: c.GetDeliveredMs(),
		position: func(sh *pb.Shard) uint64 { return ChannelStart(c.Channel, sh) },
	}
	if c.GetStatus() == pb.ChannelStatus_CHANNEL_STATUS_FAILED {
		d.Failed = cmp.Or(c.GetReason(), "the channel has failed") // a broker may have withheld the reason
	}
	return d
}

func (c storedChannel) state() standbyState { return standbyStateOf(c, c.GetCursors()) }

func (c storedChannel) setState(s standbyState) {
	c.Standby, c.ActivatedMs = s.standby, s.activatedMs
	c.Cursors, c.Followed = s.starts, s.followed
	c.Generation = s.generation
}

func (c storedChannel) activated(listed []uint32) { c.UnreadShards = listed }

func (c storedChannel) carriedTo(uint64) {
	if c.GetRound() != nil {
		// The dropped round may still leave a later mark.
		c.Mark = nil
	}
	c.Round = nil
	c.Rounds += roundsSkipped
	c.UnreadShards, c.Redelivery = nil, nil
	c.Error = mended(c.GetError())
}

func (c storedChannel) restoredAs(id, label string) {
	c.carriedTo(0)
	useNextTable(c.Channel)
	if id != c.GetId() {
		c.Totals = &pb.ChannelTotals{}
		c.LastObject, c.DeliveredMs = "", 0
	}
	c.Id, c.Name = id, label
	c.TransitionAfterMs = 0
	c.Mark = nil // the destination can have later marks, which would look like those of a copy of the cluster
	c.Reason, c.Error = "", nil
	c.UnknownNames = nil
	if c.GetStatus() == pb.ChannelStatus_CHANNEL_STATUS_FAILED {
		c.Reason = "The channel had failed before the backup from which it was restored."
	}
}

// ChannelStartsAtOldest reports whether the records that a shard lacks at a channel's cursor are no loss for the channel, because
// they may have expired while it was a standby. A trim beyond the cursor of an activated channel is a loss (standby_losses.go).
func ChannelStartsAtOldest(c *pb.Channel, sh *pb.Shard) bool {
	return c.GetStandby() || (hasNotBegun(c, sh) && TrimmedOffset(sh) <= c.GetCursors()[sh.GetNumber()].GetOffset())
}

// hasNotBegun reports whether a channel is a standby, or has delivered nothing from a shard that existed at its activation.
func hasNotBegun(c *pb.Channel, sh *pb.Shard) bool {
	_, unread := slices.BinarySearch(c.GetUnreadShards(), sh.GetNumber())
	return unread || c.GetStandby()
}

type channelStore struct{}

func (channelStore) list(s *pb.Stream, _ func(uint64) *pb.Stream) []storedDelivery {
	return adaptAll(s.GetChannels(), adaptChannel)
}

func (channelStore) count(s *pb.Stream) int { return len(s.GetChannels()) }

func (channelStore) edit(_ *draft, s *pb.Stream, wanted func(standbyFlags) bool) []storedDelivery {
	return adaptAll(editWanted(&s.Channels, wanted), adaptChannel)
}

func (channelStore) share(from, to *pb.Stream) { to.Channels = from.GetChannels() }

func (channelStore) size(s *pb.Stream) (size int) {
	for _, c := range s.GetChannels() {
		size += channelSize(c)
	}
	return size
}

// channelSize estimates a channel's encoded size, for the limit in mayGrow. See streamSize for the numbers.
func channelSize(c *pb.Channel) int {
	size := 256 + len(c.GetId()) + len(c.GetName()) + len(c.GetReason()) + len(c.GetLastObject()) + len(c.GetError().GetText())
	size += tagsSize(c.GetTags()) + proto.Size(c.GetSettings()) + len(c.GetRound().GetWorker())
	size += standbySize(c) + 5*len(c.GetUnreadShards())
	size += proto.Size(c.GetNextTable()) + len(c.GetUnknownNames()) + redeliverySize(c)
	return size + 32*len(c.GetCursors()) + 48*len(c.GetRound().GetRanges())
}

func (channelStore) owns(c *pb.Command) bool {
	switch c.GetOp().(type) {
	case *pb.Command_CreateChannel, *pb.Command_ChangeChannel:
		return true
	}
	return false
}

func (channelStore) apply(d *draft, c *pb.Command) *pb.CommandResult {
	if op, isCreation := c.GetOp().(*pb.Command_CreateChannel); isCreation {
		return d.createChannel(op.CreateChannel)
	}
	return d.changeChannel(c.GetChangeChannel())
}

func (channelStore) neededLevel(c *pb.Command) uint32 {
	if decodes(c.GetChangeChannel().GetPlan().GetRound()) {
		return FeatureDecoding
	}
	return 0
}

func (channelStore) limitTimes(c *pb.Command, latest TimeLimits) {
	if created := c.GetCreateChannel().GetChannel(); created != nil {
		created.TransitionAfterMs = min(created.TransitionAfterMs, latest.TransitionMs)
	}
	change := c.GetChangeChannel()
	if u := change.GetUpdate(); u != nil {
		u.TransitionAfterMs = min(u.TransitionAfterMs, latest.TransitionMs)
	}
	if d := change.GetDelete(); d != nil {
		d.TransitionAfterMs = min(d.TransitionAfterMs, latest.TransitionMs)
	}
	if r := change.GetPlan().GetRound(); r != nil {
		r.ClaimedUntilMs = min(r.ClaimedUntilMs, latest.ClaimMs)
	}
	if claim := change.GetClaim(); claim != nil {
		claim.ClaimedUntilMs = min(claim.ClaimedUntilMs, latest.ClaimMs)
	}
}

// transitions returns the ends of UPDATING and DELETING. A gateway ends CREATING.
func (channelStore) transitions(s *pb.Stream) (all []Transition) {
	for _, c := range s.GetChannels() {
		if c.GetStatus() == pb.ChannelStatus_CHANNEL_STATUS_UPDATING || c.GetStatus() == pb.ChannelStatus_CHANNEL_STATUS_DELETING {
			end := &pb.ChangeChannel_EndTransition{EndTransition: &pb.ChannelEndTransition{From: c.GetStatus()}}
			change := &pb.ChangeChannel{StreamId: s.GetId(), ChannelId: c.GetId(), Change: end}
			all = append(all, Transition{c.GetTransitionAfterMs(), &pb.Command{Op: &pb.Command_ChangeChannel{ChangeChannel: change}}})
		}
	}
	return all
}

func (channelStore) refuseDeletion(s *pb.Stream) *pb.CommandResult {
	if len(s.GetChannels()) == 0 {
		return nil
	}
	res := because(pb.Refusal_REFUSAL_HAS_CHANNELS, wrongState(s))
	res.Detail = "the stream has channels"
	return res
}

func (channelStore) shardsExpired(d *draft, streamID uint64, expired []*pb.Shard) {
	d.expireCursors(streamID, expired)
}

// succeed drops planned rounds, whose records may be lost. The cursors stay: each shard gets a recovery, which
// ChannelStart takes into account.
func (channelStore) succeed(s *pb.Stream) {
	for _, c := range editWanted(&s.Channels, everyDelivery) {
		c.Rounds += roundsSkipped
		c.Round, c.TransitionAfterMs = nil, 0
	}
}

func (channelStore) turnBack(s *pb.Stream, limit func(*int64)) {
	for _, c := range editWanted(&s.Channels, everyDelivery) {
		limit(&c.TransitionAfterMs)
		limit(&c.DeliveredMs)
		limit(&c.ActivatedMs)
		if c.Round != nil {
			limit(&c.Round.ClaimedUntilMs)
		}
		if c.Error != nil {
			limit(&c.Error.AtMs)
		}
	}
}
