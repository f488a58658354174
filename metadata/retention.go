package metadata

import (
	"fmt"
	"time"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// Retention returns a stream's retention period. A ledger has none.
func Retention(s *pb.Stream) time.Duration { return time.Duration(s.GetRetentionHours()) * time.Hour }

// retentionsOf returns the periods that a cluster with these brokers allows.
func retentionsOf(brokers []*pb.Broker) stream.RetentionRange {
	if BrokerBelowLevel(brokers, FeatureRetention) != nil {
		return stream.AWSRetentions
	}
	return stream.Retentions
}

// RetentionObstacle returns why a cluster with these brokers can't give a stream a retention period, or "".
func RetentionObstacle(brokers []*pb.Broker, hours int64) string {
	switch all, aws := stream.Retentions, stream.AWSRetentions; {
	case !all.Contains(hours):
		return fmt.Sprintf("a retention period must be from %d to %d hours", all.Min, all.Max)
	case !retentionsOf(brokers).Contains(hours):
		return fmt.Sprintf("a retention period below %d or above %d hours is not possible %s", aws.Min, aws.Max, UntilUpgraded)
	}
	return ""
}

// Freshness returns how long a channel lets records wait. That is its setting, but at most half of the retention
// period, so that records do not expire while they wait.
func Freshness(s *pb.Stream, c *pb.Channel) time.Duration {
	set := time.Duration(c.GetSettings().GetFreshnessS()) * time.Second
	return max(time.Second, min(set, Retention(s)/2))
}
