package health

import (
	"slices"

	"shardstream/admin/lag"
)

// channels reports the troubles and the warnings of channels. The metadata shows most troubles at once. The others need
// a measurement of the shards, which can be some seconds old.
func (x *examiner) channels() {
	measured := x.measuredChannels()
	for _, name := range x.v.Meta.StreamNames() {
		for _, c := range x.v.Meta.StreamByName(name).Channels {
			troubles := slices.Concat(measured[c.Name], lag.StoredTroubles(x.v.Meta, x.v.Meta.StreamByName(name), c, x.v.Meta.Cluster.GetNowMs()))
			for i, t := range troubles {
				if !slices.ContainsFunc(troubles[:i], func(other lag.Trouble) bool { return other.Reason == t.Reason }) {
					x.trouble(lag.ChannelKind, c.Name, name, t)
				}
			}
		}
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
