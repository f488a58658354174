package records

import (
	"time"

	"shardstream/gateway/api/operation"
	"shardstream/gateway/cluster/leaders"
	"shardstream/gateway/kinesis"
	"shardstream/internal/wait"
	pb "shardstream/proto/shardstream/v1"
)

// timeAhead returns how far ms is ahead of the cluster's time. It returns 0 for a time that has come,
// and for a time so late that only a stored record can make it valid.
func timeAhead(c *operation.Call, ms int64) time.Duration {
	if now := c.Clock.NowMs(); now < ms && ms <= c.Clock.LatestMs() {
		return time.Duration(ms-now) * time.Millisecond
	}
	return 0
}

// AwaitTime waits for a time that is just ahead, in Unix ms. Such a time has no offset yet, because
// earlier records can still arrive. The wait extends the call's deadline, so c must not be a fork.
func AwaitTime(c *operation.Call, ms int64) *kinesis.Error {
	if ahead := timeAhead(c, ms); ahead > 0 {
		c.Within(c.Client, c.Deadline.Add(ahead))
		if err := wait.For(c.Context(), ahead); err != nil {
			return c.Fail(err, operation.Subject{})
		}
	}
	return nil
}

// awaitTimeIn is like AwaitTime, but returns at once if the shard can get no more records from before ms.
func awaitTimeIn(c *operation.Call, t leaders.Target, ms int64) *kinesis.Error {
	if timeAhead(c, ms) == 0 || t.Shard.State == pb.ShardState_SHARD_STATE_CLOSED {
		return nil
	}
	if there, failure := hasRecordFrom(c, t, ms); there || failure != nil {
		return failure
	}
	return AwaitTime(c, ms)
}

// hasRecordFrom reports whether the shard has a record that arrived at or after ms. Records can have
// future arrival times if the leader's clock is ahead, or if the cluster's time was.
func hasRecordFrom(c *operation.Call, t leaders.Target, ms int64) (bool, *kinesis.Error) {
	end, failure := askOffset(c, t, pb.Position_POSITION_LATEST, 0, false)
	if failure != nil {
		return false, failure
	}
	first, failure := askOffset(c, t, pb.Position_POSITION_AT_TIME, ms, false)
	return failure == nil && first < end, failure
}
