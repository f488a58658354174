package operation

import (
	"strings"

	"shardstream/gateway/kinesis"
	"shardstream/gateway/kinesis/address"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// Channel is a channel as one view of the metadata shows it.
type Channel struct {
	*pb.Channel
	Metadata *metadata.View
	Source   *metadata.Stream // the stream whose records the channel delivers
}

// ChannelStatusName returns the API's name of a channel's status.
func ChannelStatusName(s pb.ChannelStatus) string {
	return strings.TrimPrefix(s.String(), "CHANNEL_STATUS_")
}

// ChannelLimit returns how many channels the account can have.
func (s *Service) ChannelLimit() uint32 {
	if s.Config.AccountLimits {
		return 100 // two for each on-demand stream; AWS does not publish the number
	}
	return 10_000
}

// LocateChannel returns the channel that a control operation names, from up-to-date metadata.
func (c *Call) LocateChannel(arn string) (Channel, *kinesis.Error) {
	id, account, ok := address.Cut(arn, "channel/")
	if !ok {
		return Channel{}, kinesis.ForeignARN(arn)
	}
	m, failure := c.Linearizable()
	if failure != nil {
		return Channel{}, failure
	}
	v, ch := m.Channel(id)
	if ch == nil || account != m.Cluster.AccountId {
		return Channel{}, kinesis.ChannelNotFound(id, account)
	}
	return Channel{Channel: ch, Metadata: m, Source: v}, nil
}

// ChannelRefused returns AWS's error for a refused command about a channel, or nil if the command
// succeeded.
func (c *Call) ChannelRefused(ch Channel, r *pb.CommandResult) *kinesis.Error {
	switch account := ch.Metadata.Cluster.AccountId; {
	case r.Error == pb.ErrorKind_ERROR_KIND_NOT_FOUND:
		return kinesis.ChannelNotFound(ch.Id, account)
	case r.Refusal == pb.Refusal_REFUSAL_CHANNEL_STATE:
		return kinesis.ChannelState(ch.Name, account, ChannelStatusName(pb.ChannelStatus(r.Current)))
	default:
		return c.Refused(r, Subject{Name: ch.Source.Name, Account: account})
	}
}
