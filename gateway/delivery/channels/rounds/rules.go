package rounds

import (
	"cmp"
	"slices"
	"time"

	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// The rules in this file are pure. Their times are the cluster's, in Unix ms.

const (
	// rangeBytes is about the size of the largest range. A range of this size is due at once, whatever the freshness.
	rangeBytes = 64 << 20
	// roundBytes limits the work that a failure repeats. roundRanges limits the size of a plan.
	roundBytes  = 512 << 20
	roundRanges = 1000
	// maxPollPause is the longest time between two polls of a channel's shards.
	maxPollPause = 5 * time.Second

	// assignmentTime is how long an assignment lasts unless the attempt renews it.
	assignmentTime = 10 * time.Second
	// yieldTime is how long a worker leaves a failed round to the others, whose settings or network may be better.
	yieldTime  = 2 * maxJitter
	minBackoff = time.Second
	maxBackoff = time.Minute
)

// backlog is the beginning of what a channel has not delivered from one shard.
type backlog struct {
	next      *pb.ChannelRange // not empty
	bytes     uint64           // of next, estimated
	urgent    bool             // the range is full, or its shard is closed
	estimated bool             // next.FirstMs is only a lower bound
}

// plan returns the ranges of the next round. If no round is due, it returns when to look again.
//
// A round that the freshness causes takes all shards, so that their next rounds coincide. Any other
// round takes only the urgent shards, so that a hot shard causes no small objects of the others.
//
// After the cluster's time was ahead, arrival times can stay in the future for years (I20). Such records
// have no known age, so they wait from the last round (deliveredMs) on, and join any round.
func plan(backlogs []backlog, freshness time.Duration, deliveredMs, nowMs int64) (ranges []*pb.ChannelRange, poll time.Duration) {
	backlogs = slices.SortedFunc(slices.Values(backlogs), func(a, b backlog) int {
		return cmp.Or(cmp.Compare(a.next.FirstMs, b.next.FirstMs), cmp.Compare(a.next.Shard, b.next.Shard))
	})
	inFuture := func(b backlog) bool { return b.next.FirstMs > nowMs+metadata.TimeSlack.Milliseconds() }
	left, anyUrgent := freshness, false
	for _, b := range backlogs {
		since := b.next.FirstMs
		if inFuture(b) {
			since = deliveredMs
		}
		left = min(left, freshness+until(since, nowMs))
		anyUrgent = anyUrgent || b.urgent
	}
	var bytes uint64
	for _, b := range backlogs {
		isDue := left <= 0 || b.urgent || (anyUrgent && inFuture(b))
		hasRoom := bytes < roundBytes && len(ranges) < roundRanges
		if isDue && hasRoom {
			ranges = append(ranges, b.next)
			bytes += b.bytes
		}
	}
	if len(ranges) == 0 {
		return nil, min(left, maxPollPause)
	}
	slices.SortFunc(ranges, func(a, b *pb.ChannelRange) int { return cmp.Compare(a.Shard, b.Shard) })
	return ranges, 0
}

// pollEvery returns the time between two polls of a channel that has no round to expect soon. So a
// gateway sees each record before it is due.
func pollEvery(freshness time.Duration) time.Duration { return min(freshness, maxPollPause) }

// pause returns how long a worker must leave a channel alone. It is not positive if the worker may
// check the destination, take the planned round, or plan a round.
func pause(c *pb.Channel, worker string, nowMs int64) time.Duration {
	failures := c.Error.GetFailures()
	switch {
	case c.Status == pb.ChannelStatus_CHANNEL_STATUS_CREATING && failures > 0:
		return until(c.Error.AtMs, nowMs) + backoff(failures)
	case c.Status == pb.ChannelStatus_CHANNEL_STATUS_CREATING:
		return until(c.TransitionAfterMs, nowMs)
	case c.Round == nil:
		return 0
	case c.Round.Worker == worker && failures > 0:
		return until(c.Round.ClaimedUntilMs, nowMs) + yieldTime
	}
	return until(c.Round.ClaimedUntilMs, nowMs)
}

// backoff returns the pause after a number of failures in a row, which is at least 1.
func backoff(failures uint32) time.Duration {
	return wait.Backoff{First: minBackoff, Max: maxBackoff}.Pause(int(max(failures, 1) - 1))
}

func until(ms, nowMs int64) time.Duration { return time.Duration(ms-nowMs) * time.Millisecond }
