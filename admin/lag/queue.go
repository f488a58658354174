package lag

import (
	"strings"
	"time"

	words "shardstream/internal/text"
	pb "shardstream/proto/shardstream/v1"
)

// queuePatience is how long a queue's records may wait for a worker, or for an acknowledgement after a repeated
// delivery. It is well above the pauses of `shardstream work`.
const queuePatience = 5 * time.Minute

// QueueTroubles returns the losses and the standstill that a queue's backlog shows. b may be nil.
func QueueTroubles(name string, b *pb.Backlog, removal Removal) []Trouble {
	if b.GetStandby() {
		return nil
	}
	var n Consumer
	t, a := b.GetTotal(), b.GetActivity()
	longAgo := func(ms int64) bool {
		return ms > 0 && min(a.NowMs-ms, t.GetOldestAgeMs()) > queuePatience.Milliseconds()
	}
	if lost := b.GetLosses(); IsRecent(lost.GetExpiredMs(), a.GetNowMs()) {
		const catchUp = "add workers and restore dead letters sooner"
		n.Troubles = append(n.Troubles, removal.loss(words.Plural(lost.Expired, "record"), "without an acknowledgement", catchUp))
	}
	switch {
	case b.GetHeldBack():
		n.trouble(Stalled, "acknowledge the received records, and restore or acknowledge the dead letters",
			"holds back new records, because too many are unacknowledged or dead letters")
	case t.GetIncomplete() && len(b.UnreachableLeaders) > 0:
		n.trouble(Stalled, "check the network and the firewall between the brokers",
			"can't read some shards, because its leader can't reach broker %s", strings.Join(b.UnreachableLeaders, " or "))
	case t.GetIncomplete():
		n.trouble(Stalled, "'shardstream cluster status' names the cause", "can't read some shards")
	case a.GetBlockedShards() > 0:
		n.trouble(Stalled, "see the workers' errors, and check that the gateways reach the brokers and can use the stream's key",
			"has records in %s that the gateways can't deliver", words.Plural(int(a.BlockedShards), "shard"))
	}
	switch {
	case longAgo(a.GetCalledMs()) && t.GetInFlight() == 0:
		n.trouble(Unattended, "start a worker before the records expire, or delete the queue; if a worker runs, see its errors",
			"has %s, and no worker since %s", words.Plural(t.Visible, "waiting record"), words.Time(a.CalledMs))
	case longAgo(a.GetFailingMs()):
		n.trouble(Failing, "see the workers' logs, and check that the work ends within the visibility timeout; "+
			"'shardstream queue describe "+name+"' names the oldest records",
			"repeats deliveries, and has had no acknowledgement since %s", words.Time(a.FailingMs))
	}
	if dead := t.GetDeadVisible() + t.GetDeadInFlight(); dead > 0 {
		n.trouble(Discarded, "fix the cause, then run 'shardstream queue restore "+name+" --all' before they expire",
			"has %s", words.Plural(dead, "dead letter"))
	}
	return n.Troubles
}
