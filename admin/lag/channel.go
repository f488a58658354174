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

// This file measures channels, and collects the facts from which judge.go derives their troubles.
//
// A channel delivers records to a bucket or a table in rounds. A round is a planned set of offset ranges, which one gateway
// claims and delivers, so a channel has an owner only during a round. Its freshness is the longest time for which records
// may wait for the next round. A record that the destination rejects becomes a dead letter, and a redelivery tries those
// again. The metadata has all of this state, and the channel's position in each shard.

// channel is a channel's status while it is measured.
type channel struct {
	*Consumer
	stream *metadata.Stream
	stored *pb.Channel // the channel in the metadata
}

func channelOf(d delivery) channel {
	return channel{d.Consumer, d.stream, metadata.ChannelByID(d.stream.Stream, d.ID)}
}

// locateChannels implements adapter.locate.
func locateChannels(_ context.Context, c Cluster, all []delivery) (readers []*Consumer, observe func()) {
	for _, d := range all {
		channelOf(d).locate()
		readers = append(readers, d.Consumer)
	}
	return readers, func() {
		for _, d := range all {
			channelOf(d).observe(c.Meta)
		}
	}
}

// recallChannel implements adapter.recall.
func recallChannel(m *metadata.View, d delivery) { channelOf(d).observe(m) }

// locate sets the channel's position in each shard.
func (n channel) locate() {
	for _, shard := range listed(n.stream) {
		n.Shards = append(n.Shards, rowAt(shard, metadata.ChannelStart(n.stored, shard)))
	}
}

// observe sets the facts. Without shards, it sets those that the metadata alone shows.
func (n channel) observe(m *metadata.View) {
	f, ch := &n.facts, n.stored
	f.normalWait = metadata.Freshness(n.stream.Stream, ch)
	f.fenced = metadata.ConsumersStopped(n.stream.Stream) && !ch.Standby
	f.waitsAfterRestore = m.DeliveriesWait() && metadata.ChannelRuns(n.stream.Stream, ch)
	if ch.Round.GetClaimedUntilMs() > f.nowMs {
		n.Workers = 1
	}
	if n.needsOwner() {
		f.ownerless = milliseconds(f.nowMs - n.lastActivityMs())
		f.claimTime = roundPause
		f.noOwner = wording{"has no gateway", "start a gateway without --no-deliver; if one runs, raise its --deliver-jobs"}
	}
	switch {
	case ch.Status == pb.ChannelStatus_CHANNEL_STATUS_DELETING:
		return
	case ch.Status == pb.ChannelStatus_CHANNEL_STATUS_FAILED:
		do := n.statusCommand() + " shows why; fix the cause, then delete the channel and create it again"
		f.failures = []failure{{wording: wording{"has failed", do}, detail: ch.Reason}}
	default:
		n.observeRounds()
	}
	n.observeLosses()
	if warning := metadata.ChannelWarning(ch); warning != "" {
		f.warning = wording{"warns: " + warning, "fix the cause, then run 'shardstream channel update " + ch.Name + " --clear-warning'"}
	}
}

// needsOwner reports whether a gateway should be working on the channel now: because the channel is being created, a round is
// planned, records have waited for roundPause beyond the freshness, or only a redelivery is left to do.
func (n channel) needsOwner() bool {
	ch, waiting := n.stored, n.knownLag()
	if ch.Status == pb.ChannelStatus_CHANNEL_STATUS_CREATING { // a gateway must check its destination
		return true
	}
	if !metadata.ChannelRuns(n.stream.Stream, ch) {
		return false
	}
	hasLateRecords := seconds(waiting.Seconds) > n.facts.normalWait+roundPause
	isUnknown := func(row Shard) bool { return row.Lag == nil }
	redeliversNext := ch.Redelivery.GetRunning() && waiting.Records == 0 && !slices.ContainsFunc(n.Shards, isUnknown)
	return ch.Round != nil || hasLateRecords || redeliversNext
}

// lastActivityMs returns the latest time at which a gateway worked on the channel, or at which its work began.
func (n channel) lastActivityMs() int64 {
	ch := n.stored
	beganMs := max(ch.CreatedMs, ch.ActivatedMs, ch.TransitionAfterMs)
	if r := redeliveryOf(ch); r != nil && r.StartedMs <= n.facts.nowMs { // a correction of cluster time leaves it in the future
		beganMs = max(beganMs, r.StartedMs)
	}
	return max(beganMs, ch.DeliveredMs, ch.GetError().GetAtMs(), ch.Round.GetClaimedUntilMs())
}

// observeRounds sets the facts about rounds that fail or are overdue.
func (n channel) observeRounds() {
	ch, see := n.stored, "see "+n.statusCommand()
	n.observeAttempts(ch.Error, max(ch.CreatedMs, ch.ActivatedMs, ch.DeliveredMs), see)
	if metadata.Delivers(ch) {
		n.facts.stall = advise("check that its destination responds; "+see,
			"is overdue: records have waited for over a minute longer than its freshness of %.0f s", n.facts.normalWait.Seconds())
	}
}

// observeLosses sets the facts about what has not reached the destination: expired records, dead letters and unknown fields.
func (n channel) observeLosses() {
	f, ch, missed := &n.facts, n.stored, n.missed()
	expired := words.Plural(ch.GetTotals().GetExpired()+missed, "record")
	f.lost = loss{lasts: missed > 0, atMs: ch.ExpiredMs, amount: expired, when: "before delivery", catchUp: "let the channel catch up"}
	if dead := metadata.DeadLetters(ch); dead > 0 {
		do := n.statusCommand() + " shows why; fix the cause, and run 'shardstream channel redeliver " + ch.Name + "' before the records expire"
		amount := words.Plural(dead, "dead letter")
		if ch.GetTotals().GetRecords() == 0 {
			amount += " and delivered nothing"
		}
		f.discarded = event{atMs: ch.DeadLetterMs, wording: advise(do, "has made %s, most recently at %s", amount, words.Time(ch.DeadLetterMs))}
	}
	if len(ch.UnknownNames) > 0 { // a new schema clears the names
		_, schema, _ := strings.Cut(metadata.NewestTable(ch).GetSchemaArn(), ":schema/")
		do := n.statusCommand() + " names the fields; add them to the schema's properties or to its " + columns.IgnoreKeyword +
			", and run 'shardstream channel update " + ch.Name + " --schema " + schema + "'"
		f.dropped.atMs = ch.UnknownMs
		f.dropped.wording = advise(do, "has dropped %s of fields that its schema lacks, most recently at %s",
			words.Plural(ch.GetTotals().GetUnknownFields(), "value"), words.Time(ch.UnknownMs))
	}
}

// next returns the offset of the first record of a shard that the channel may still deliver.
func (n channel) next(row Shard) uint64 {
	// A running round may have read records that have expired since.
	isRunning := n.stored.Round.GetClaimedUntilMs() > n.facts.nowMs && n.stored.GetError().GetFailures() == 0
	if isRunning && !n.startsAtOldest(row) {
		return row.next
	}
	return max(row.next, row.leader.GetStart())
}

// startsAtOldest reports whether the channel begins at whichever record is the shard's oldest, so that it can't miss any.
func (n channel) startsAtOldest(row Shard) bool {
	return metadata.ChannelStartsAtOldest(n.stored, n.stream.Shard(row.Number))
}

// missed returns the number of records that are gone, and that no round has counted yet.
func (n channel) missed() (records uint64) {
	for _, row := range n.Shards {
		if row.State != Finished && !n.startsAtOldest(row) {
			records += n.next(row) - row.next
		}
	}
	return records
}

func (n channel) statusCommand() string { return "'shardstream channel status " + n.Name + "'" }
