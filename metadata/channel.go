package metadata

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	pb "shardstream/proto/shardstream/v1"
)

// This file has the queries about channels. apply_channel.go has their commands, and explains rounds and cursors.

// MaxStreamChannels limits the channels of one stream, because each has a cursor for every shard.
const MaxStreamChannels = 20

// ChannelByID returns a stream's channel, or nil.
func ChannelByID(s *pb.Stream, id string) *pb.Channel {
	if i := channelIndex(s, id); i >= 0 {
		return s.GetChannels()[i]
	}
	return nil
}

func channelIndex(s *pb.Stream, id string) int {
	return slices.IndexFunc(s.GetChannels(), func(c *pb.Channel) bool { return c.GetId() == id })
}

// Channels iterates over all channels with their streams, in no particular order.
func (m *View) Channels(yield func(*Stream, *pb.Channel) bool) {
	for v := range m.All {
		for _, c := range v.GetChannels() {
			if !yield(v, c) {
				return
			}
		}
	}
}

// Channel returns the channel with this id and its stream, or nil twice.
func (m *View) Channel(id string) (*Stream, *pb.Channel) {
	for v, c := range m.Channels {
		if c.GetId() == id {
			return v, c
		}
	}
	return nil, nil
}

// UpdateChannel applies an update to ch, which no state may refer to. Every update clears the warning.
func UpdateChannel(ch *pb.Channel, u *pb.ChannelUpdate) {
	ch.Status, ch.TransitionAfterMs = pb.ChannelStatus_CHANNEL_STATUS_UPDATING, u.GetTransitionAfterMs()
	ch.Reason = ""
	s := ch.GetSettings()
	s.FreshnessS = cmp.Or(u.GetFreshnessS(), s.GetFreshnessS())
	if u != nil && u.Logging != nil {
		s.Logging = u.GetLogging()
		s.LogGroup, s.LogStream = u.GetLogGroup(), u.GetLogStream()
	}
	if t := u.GetTable(); t != nil {
		ch.NextTable = proto.CloneOf(t)
		useNextTable(ch)
	}
}

// useNextTable makes a new schema take effect, unless a round is planned. Otherwise one attempt of
// that round could make a row of a record, and another attempt a dead letter (D1).
func useNextTable(ch *pb.Channel) {
	if ch.GetNextTable() != nil && ch.GetRound() == nil {
		ch.Settings.Destination = &pb.ChannelSettings_Table{Table: ch.GetNextTable()}
		ch.NextTable, ch.UnknownNames = nil, nil
	}
}

// NewestTable returns a channel's table with the schema of all rounds that are not planned yet, or nil.
func NewestTable(ch *pb.Channel) *pb.ChannelTable {
	return cmp.Or(ch.GetNextTable(), ch.GetSettings().GetTable())
}

// ChannelWarning returns what a channel that still delivers has noticed at its destination, or "".
func ChannelWarning(c *pb.Channel) string {
	if !Delivers(c) {
		return ""
	}
	return c.GetReason()
}

// Delivers reports whether a channel's status allows rounds.
func Delivers(c *pb.Channel) bool {
	return c.GetStatus() == pb.ChannelStatus_CHANNEL_STATUS_ACTIVE || c.GetStatus() == pb.ChannelStatus_CHANNEL_STATUS_UPDATING
}

// ChannelStart returns the offset at which a channel's next range of a shard must begin. That is
// below the cursor if a recovery has since given delivered offsets to new records.
func ChannelStart(c *pb.Channel, sh *pb.Shard) uint64 {
	if sh.GetState() == pb.ShardState_SHARD_STATE_EXPIRED {
		return sh.GetFinalOffset()
	}
	return PositionOf(c.GetCursors()[sh.GetNumber()]).surviving(sh)
}

// ChannelDone reports whether a shard has ended, and a channel has nothing left to deliver from it.
func ChannelDone(c *pb.Channel, sh *pb.Shard) bool {
	isDelivered := hasEnd(sh) && ChannelStart(c, sh) >= sh.GetFinalOffset()
	return isDelivered || sh.GetState() == pb.ShardState_SHARD_STATE_EXPIRED
}
