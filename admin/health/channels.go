package health

import (
	"slices"

	"shardstream/admin/lag"
	"shardstream/internal/text"
	"shardstream/metadata"
)

// channels reports the troubles and the warnings of channels. The metadata shows most troubles at once. The others need
// a measurement of the shards, which can be some seconds old.
func (x *examiner) channels() {
	measured, warnings := x.measuredChannels(), 0
	for _, name := range x.v.Meta.StreamNames() {
		for _, c := range x.v.Meta.StreamByName(name).Channels {
			troubles := slices.Concat(measured[c.Name], lag.StoredTroubles(x.v.Meta, x.v.Meta.StreamByName(name), c, x.v.Meta.Cluster.GetNowMs()))
			for i, t := range troubles {
				if !slices.ContainsFunc(troubles[:i], func(other lag.Trouble) bool { return other.Reason == t.Reason }) {
					x.trouble(lag.ChannelKind, c.Name, name, t)
				}
			}
			if metadata.ChannelWarning(c) == "" {
				continue
			}
			if warnings++; warnings <= maxTroubles {
				x.find(Note, "fix the cause, then run 'shardstream channel update "+c.Name+" --clear-warning'",
					"channel %s of stream %s warns: %s", c.Name, name, c.Reason)
			}
		}
	}
	if warnings > maxTroubles {
		x.find(Note, "see 'shardstream channel list'", "%s with a warning", text.Plural(warnings-maxTroubles, "other channel"))
	}
}

// measuredChannels returns the troubles of the last measurement, by the channel's name.
func (x *examiner) measuredChannels() map[string][]lag.Trouble {
	list, troubles := x.v.Channels, make(map[string][]lag.Trouble)
	if list == nil {
		for _, node := range x.v.Nodes {
			list = append(list, lag.ChannelsFromTotals(node.Status.GetLag())...)
		}
	}
	for _, n := range list {
		troubles[n.Name] = n.Troubles
	}
	return troubles
}
