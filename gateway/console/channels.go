package console

import (
	"cmp"
	"slices"
	"strings"

	"shardstream/admin/lag"
	"shardstream/gateway/access/permission"
	"shardstream/gateway/api/operation"
	"shardstream/gateway/kinesis"
	"shardstream/gateway/kinesis/address"
	"shardstream/metadata"
)

// shownChannel is a channel with its status in the Kinesis API.
type shownChannel struct {
	Name     string        `json:"name"`
	Stream   string        `json:"stream"`
	ARN      string        `json:"arn"`
	Status   string        `json:"status"`
	Troubles []lag.Trouble `json:"troubles,omitempty"`
}

// visibleChannels returns the channels that the caller may describe: those of a stream, or all if stream is "".
// Their troubles come from consumers.
func visibleChannels(c *operation.Call, stream string, consumers []shownConsumer) []shownChannel {
	troubles := make(map[string][]lag.Trouble)
	for _, n := range consumers {
		troubles[n.ARN] = n.Troubles
	}
	m := c.Metacache.Load()
	list := []shownChannel{}
	for source, ch := range m.Channels {
		if metadata.IsDeleted(source.Stream) || (stream != "" && stream != source.Name) {
			continue
		}
		arn := address.ChannelARN(c.Region(), m.Cluster.GetAccountId(), ch.Id)
		if c.Allows(kinesis.DescribeChannel, permission.FromARN(m, arn), m) {
			status := strings.TrimPrefix(ch.Status.String(), "CHANNEL_STATUS_")
			list = append(list, shownChannel{ch.Name, source.Name, arn, status, troubles[arn]})
		}
	}
	slices.SortFunc(list, func(a, b shownChannel) int { return cmp.Compare(a.Name, b.Name) })
	return list
}
