package health

import (
	"time"

	"shardstream/internal/text"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

const (
	// failuresToReport hides the failures of a channel that one or two retries mend.
	failuresToReport = 3
	// maxChannelFindings keeps the report short if a store is down that all channels use.
	maxChannelFindings = 5
)

// channels reports channels that do not deliver. The findings are only notes, because a client's bucket
// must not keep an operator from updating a cluster that is otherwise healthy.
func (x *examiner) channels() {
	found := 0
	note := func(do, what string, args ...any) {
		if found++; found <= maxChannelFindings {
			x.find(Note, do, what, args...)
		}
	}
	for _, name := range x.v.Meta.StreamNames() {
		for _, c := range x.v.Meta.StreamByName(name).Channels {
			lapsed := time.Duration(x.v.Meta.Cluster.GetNowMs()-c.Round.GetClaimedUntilMs()) * time.Millisecond
			switch {
			case c.Status == pb.ChannelStatus_CHANNEL_STATUS_FAILED:
				note("mend the cause, then delete the channel and create it again", "channel %s of stream %s has failed: %s", c.Name, name, c.Reason)
			case c.Round != nil && metadata.Delivers(c) && lapsed > time.Minute:
				note("start a gateway without --no-deliver", "no gateway delivers channel %s of stream %s", c.Name, name)
			case c.Error.GetFailures() >= failuresToReport:
				note("mend the cause before the records expire; see 'shardstream channel status "+c.Name+"'",
					"channel %s of stream %s has failed to deliver %d times in a row: %s", c.Name, name, c.Error.Failures, c.Error.Text)
			case metadata.ChannelWarning(c) != "":
				note("mend the cause, then run 'shardstream channel update "+c.Name+" --clear-warning'", "channel %s of stream %s warns: %s", c.Name, name, c.Reason)
			}
		}
	}
	if found > maxChannelFindings {
		x.find(Note, "see 'shardstream channel list'", "%s with a problem", text.Plural(found-maxChannelFindings, "other channel"))
	}
}
