package lag

import (
	"context"
	"slices"
	"strings"

	"shardstream/internal/columns"
	words "shardstream/internal/text"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// ChannelKind is the kind in a channel's findings and in the metric of its troubles. Measure returns no channels.
const ChannelKind Kind = "channel"

// failuresToReport hides the failures of a channel that one or two retries mend.
const failuresToReport = 3

// TroubledChannels measures all channels, and returns those with troubles. The result is not nil.
func (c Cluster) TroubledChannels(ctx context.Context) []*Consumer {
	return slices.DeleteFunc(c.measureChannels(ctx, Filter{}), func(n *Consumer) bool { return n.Troubles == nil })
}

func (c Cluster) measureChannels(ctx context.Context, f Filter) []*Consumer {
	probes, list := make(probes), []*Consumer{}
	var all []channelReader
	for s, ch := range c.Meta.Channels {
		if f.matches(ch.Name, s.Name) && !metadata.IsDeleted(s.Stream) {
			all = append(all, probes.addChannel(s, ch))
		}
	}
	c.ask(ctx, probes, "")
	nowMs := c.Meta.Cluster.GetNowMs() // that of the last command
	for _, p := range probes {
		nowMs = max(nowMs, p.nowMs)
	}
	for _, r := range all {
		list = append(list, r.progress(c.Meta, nowMs).AsConsumer(r.channel.Name, r.stream.Name))
	}
	return list
}

// StoredTroubles returns the troubles of a channel that the metadata alone shows, and its warning.
func StoredTroubles(m *metadata.View, s *metadata.Stream, ch *pb.Channel, nowMs int64) []Trouble {
	n := Consumer{Troubles: channelReader{stream: s, channel: ch}.progress(m, nowMs).Troubles}
	if warning := metadata.ChannelWarning(ch); warning != "" {
		n.trouble(Warning, "fix the cause, then run 'shardstream channel update "+ch.Name+" --clear-warning'", "warns: %s", warning)
	}
	return n.Troubles
}

// isOverdue reports whether records have waited far longer than the freshness, without a delivery. A channel that works off
// a backlog has old records too, but keeps delivering.
func (p *Channel) isOverdue(ch *pb.Channel, nowMs int64) bool {
	runs := metadata.Delivers(ch) && !p.Standby && !p.Stopped
	sinceDeliveryMs := nowMs - max(ch.CreatedMs, ch.ActivatedMs, ch.DeliveredMs)
	return runs && sinceDeliveryMs > unattendedAfter.Milliseconds() && p.Lag.Seconds > float64(ch.Settings.GetFreshnessS())+unattendedAfter.Seconds()
}

// troubles returns the losses and the standstill of a channel. missed means that records are gone which no round has counted.
func (p *Channel) troubles(ch *pb.Channel, missed bool, removal Removal, nowMs int64) []Trouble {
	var n Consumer
	status := "'shardstream channel status " + ch.Name + "'"
	switch {
	case ch.Status == pb.ChannelStatus_CHANNEL_STATUS_DELETING:
		return nil
	case ch.Status == pb.ChannelStatus_CHANNEL_STATUS_FAILED:
		n.trouble(Failing, status+" shows why; fix the cause, then delete the channel and create it again", "has failed")
	case p.WaitsAfterRestore:
		n.waitsAfterRestore()
	case p.Unattended:
		n.trouble(Unattended, "start a gateway without --no-deliver; if one runs, raise its --deliver-jobs", "has no gateway")
	case p.Failures >= failuresToReport:
		n.trouble(Failing, "fix the cause before the records expire; see "+status,
			"has failed to deliver %d times in a row", p.Failures)
	case len(p.Shards) > 0 && p.Shards[0].Problem != "" && !ch.Standby:
		n.trouble(Stalled, "see "+status, "can't read some shards")
	case p.isOverdue(ch, nowMs):
		n.trouble(Stalled, "check that its destination responds; see "+status,
			"is overdue: records have waited for over a minute longer than its freshness of %d s", ch.Settings.GetFreshnessS())
	}
	if missed || IsRecent(ch.ExpiredMs, nowMs) {
		n.Troubles = append(n.Troubles, removal.loss(words.Plural(p.Expired, "record"), "before delivery", "let the channel catch up"))
	}
	if p.DeadLetters > 0 && IsRecent(ch.DeadLetterMs, nowMs) {
		n.trouble(Discarded, status+" shows why; fix the cause, and run 'shardstream channel redeliver "+ch.Name+"' before the records expire",
			"has made %s, most recently at %s", words.Plural(p.DeadLetters, "dead letter"), words.Time(ch.DeadLetterMs))
	}
	if len(ch.UnknownNames) > 0 && IsRecent(ch.UnknownMs, nowMs) { // a new schema clears the names
		_, schema, _ := strings.Cut(metadata.NewestTable(ch).GetSchemaArn(), ":schema/")
		update := "'shardstream channel update " + ch.Name + " --schema " + schema + "'"
		n.trouble(Dropped, status+" names the fields; add them to the schema's properties or to its "+columns.IgnoreKeyword+", and run "+update,
			"has dropped %s of fields that its schema lacks, most recently at %s", words.Plural(p.UnknownFields, "value"), words.Time(ch.UnknownMs))
	}
	return n.Troubles
}
