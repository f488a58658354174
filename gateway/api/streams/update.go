package streams

import (
	"slices"

	"shardstream/gateway/api/operation"
	"shardstream/gateway/kinesis"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// Behaviour: UpdateStreamMode, UpdateMaxRecordSize, UpdateStreamWarmThroughput,
// EnableEnhancedMonitoring and DisableEnhancedMonitoring change an ACTIVE
// stream. The setting takes effect at once, and the stream is UPDATING for
// TransitionDelay. Setting the current value succeeds and changes nothing.
//   - UpdateStreamMode keeps the shards.
//   - UpdateMaxRecordSize affects only later puts.
//   - Warm throughput requires an on-demand stream and an account with a
//     commitment.
//   - ALL stands for the seven shard-level metrics. The answer lists the
//     enabled metrics before and after the change.

func updateStreamMode(c *operation.Call, in *kinesis.UpdateStreamModeInput) (*operation.Empty, *kinesis.Error) {
	set := &pb.SetMode{
		Mode:      pb.StreamMode_STREAM_MODE_PROVISIONED,
		WarmMibps: uint32(operation.Deref(in.WarmThroughputMiBps)), DailyLimit: c.AccountLimit(awsModeChanges),
	}
	if operation.Deref(in.StreamModeDetails.StreamMode) == kinesis.StreamModeOnDemand {
		set.Mode = pb.StreamMode_STREAM_MODE_ON_DEMAND
	}
	_, failure := updateStream(c, nil, in.StreamARN, func(v *metadata.Stream) *pb.UpdateStream {
		set.WithQueues = c.Config.QueuesOnProvisioned && len(v.Ledgers) > 0
		return &pb.UpdateStream{Change: &pb.UpdateStream_SetMode{SetMode: set}}
	})
	return nil, failure
}

func updateMaxRecordSize(c *operation.Call, in *kinesis.UpdateMaxRecordSizeInput) (*operation.Empty, *kinesis.Error) {
	if in.StreamARN == nil { // AWS's model also allows a StreamId, which the gateway does not support
		return nil, kinesis.NoStreamAddress("streamARN")
	}
	_, failure := updateStream(c, nil, in.StreamARN, func(*metadata.Stream) *pb.UpdateStream {
		return &pb.UpdateStream{Change: &pb.UpdateStream_MaxRecordKib{MaxRecordKib: uint32(*in.MaxRecordSizeInKiB)}}
	})
	return nil, failure
}

func updateStreamWarmThroughput(c *operation.Call, in *kinesis.UpdateStreamWarmThroughputInput) (*kinesis.UpdateStreamWarmThroughputOutput, *kinesis.Error) {
	t, failure := updateStream(c, in.StreamName, in.StreamARN, func(*metadata.Stream) *pb.UpdateStream {
		return &pb.UpdateStream{Change: &pb.UpdateStream_SetWarm{SetWarm: &pb.SetWarm{Mibps: uint32(*in.WarmThroughputMiBps)}}}
	})
	if failure != nil {
		return nil, failure
	}
	return &kinesis.UpdateStreamWarmThroughputOutput{
		StreamName: new(t.v.Name), StreamARN: new(t.v.ARN(c.Region(), t.account)),
		WarmThroughput: &kinesis.WarmThroughputObject{TargetMiBps: in.WarmThroughputMiBps, CurrentMiBps: new(currentMiBps(t.v))},
	}, nil
}

// warmThroughput returns a stream's target and current throughput. It returns
// nil unless the stream is on demand and the account has a commitment.
func warmThroughput(m *metadata.View, v *metadata.Stream, nowMs int64) *kinesis.WarmThroughputObject {
	if v.Mode != pb.StreamMode_STREAM_MODE_ON_DEMAND || !metadata.CommitmentInForce(m.Cluster, nowMs) {
		return nil
	}
	return &kinesis.WarmThroughputObject{TargetMiBps: new(int32(v.WarmMibps)), CurrentMiBps: new(currentMiBps(v))}
}

// currentMiBps returns a stream's write capacity at AWS's limit of 1 MiB/s per
// open shard.
func currentMiBps(v *metadata.Stream) int32 { return int32(v.OpenShards()) }

func enableEnhancedMonitoring(c *operation.Call, in *kinesis.EnableEnhancedMonitoringInput) (*kinesis.EnhancedMonitoringOutput, *kinesis.Error) {
	return setMonitoring(c, in.StreamName, in.StreamARN, func(metrics []pb.ShardMetric) []pb.ShardMetric {
		return append(slices.Clone(metrics), shardMetrics(in.ShardLevelMetrics)...)
	})
}

func disableEnhancedMonitoring(c *operation.Call, in *kinesis.DisableEnhancedMonitoringInput) (*kinesis.EnhancedMonitoringOutput, *kinesis.Error) {
	off := shardMetrics(in.ShardLevelMetrics)
	return setMonitoring(c, in.StreamName, in.StreamARN, func(metrics []pb.ShardMetric) []pb.ShardMetric {
		return slices.DeleteFunc(slices.Clone(metrics), func(m pb.ShardMetric) bool { return slices.Contains(off, m) })
	})
}

func setMonitoring(c *operation.Call, name, arn *string, change func([]pb.ShardMetric) []pb.ShardMetric) (*kinesis.EnhancedMonitoringOutput, *kinesis.Error) {
	var desired []pb.ShardMetric
	t, failure := updateStream(c, name, arn, func(v *metadata.Stream) *pb.UpdateStream {
		desired = slices.Compact(slices.Sorted(slices.Values(change(v.ShardMetrics))))
		return &pb.UpdateStream{Change: &pb.UpdateStream_ShardMetrics{ShardMetrics: &pb.ShardMetrics{Metrics: desired}}}
	})
	if failure != nil {
		return nil, failure
	}
	return &kinesis.EnhancedMonitoringOutput{
		StreamName: new(t.v.Name), StreamARN: new(t.v.ARN(c.Region(), t.account)),
		CurrentShardLevelMetrics: metricNames(t.v.ShardMetrics), DesiredShardLevelMetrics: metricNames(desired),
	}, nil
}

var shardMetricNames = map[pb.ShardMetric]string{
	pb.ShardMetric_SHARD_METRIC_INCOMING_BYTES:                        kinesis.MetricsNameIncomingBytes,
	pb.ShardMetric_SHARD_METRIC_INCOMING_RECORDS:                      kinesis.MetricsNameIncomingRecords,
	pb.ShardMetric_SHARD_METRIC_OUTGOING_BYTES:                        kinesis.MetricsNameOutgoingBytes,
	pb.ShardMetric_SHARD_METRIC_OUTGOING_RECORDS:                      kinesis.MetricsNameOutgoingRecords,
	pb.ShardMetric_SHARD_METRIC_WRITE_PROVISIONED_THROUGHPUT_EXCEEDED: kinesis.MetricsNameWriteProvisionedThroughputExceeded,
	pb.ShardMetric_SHARD_METRIC_READ_PROVISIONED_THROUGHPUT_EXCEEDED:  kinesis.MetricsNameReadProvisionedThroughputExceeded,
	pb.ShardMetric_SHARD_METRIC_ITERATOR_AGE_MILLISECONDS:             kinesis.MetricsNameIteratorAgeMilliseconds,
}

// shardMetrics converts validated metric names and expands ALL.
func shardMetrics(names []string) []pb.ShardMetric {
	var metrics []pb.ShardMetric
	for metric, name := range shardMetricNames {
		if slices.Contains(names, name) || slices.Contains(names, kinesis.MetricsNameAll) {
			metrics = append(metrics, metric)
		}
	}
	return metrics
}

// metricNames returns the API's names for metrics. The result is never nil.
func metricNames(metrics []pb.ShardMetric) []string {
	names := make([]string, 0, len(metrics))
	for _, m := range metrics {
		names = append(names, shardMetricNames[m])
	}
	return names
}

// Behaviour: UpdateStreamRecordDistributionStrategy changes an ACTIVE stream, which stays ACTIVE.
// Only an on-demand stream can be AUTO, so UpdateStreamMode refuses to make an AUTO stream provisioned.

func updateDistribution(c *operation.Call, in *kinesis.UpdateStreamRecordDistributionStrategyInput) (*operation.Empty, *kinesis.Error) {
	auto := *in.RecordDistributionStrategy == kinesis.RecordDistributionStrategyAuto
	_, failure := updateStream(c, nil, in.StreamARN, func(*metadata.Stream) *pb.UpdateStream {
		return &pb.UpdateStream{Change: &pb.UpdateStream_AutoDistribution{AutoDistribution: auto}}
	})
	return nil, failure
}

// distribution returns a stream's RecordDistributionStrategy, or nil if the stream is provisioned.
func distribution(v *metadata.Stream) *string {
	switch {
	case v.AutoDistribution:
		return new(kinesis.RecordDistributionStrategyAuto)
	case v.Mode == pb.StreamMode_STREAM_MODE_ON_DEMAND:
		return new(kinesis.RecordDistributionStrategyUserPartitionKey)
	}
	return nil
}

// updateTarget is a stream before an update or a reshard.
type updateTarget struct {
	v       *metadata.Stream
	account string
	cluster string // cluster id
}

func updateStream(c *operation.Call, name, arn *string, change func(*metadata.Stream) *pb.UpdateStream) (t updateTarget, failure *kinesis.Error) {
	if t, failure = updatable(c, name, arn); failure != nil {
		return t, failure
	}
	return t, update(c, t, change(t.v))
}

// updatable returns the stream that a request names. It fails unless the stream
// is ACTIVE.
func updatable(c *operation.Call, name, arn *string) (t updateTarget, failure *kinesis.Error) {
	m, v, failure := c.Locate(name, arn)
	if failure != nil {
		return t, failure
	}
	t = updateTarget{v: v, account: m.Cluster.AccountId, cluster: metadata.OriginID(m.Cluster)}
	return t, operation.MustBeActive(v, t.account)
}

// update proposes a change of the stream, and converts a refusal to AWS's
// error.
func update(c *operation.Call, t updateTarget, update *pb.UpdateStream) *kinesis.Error {
	v := t.v
	if warm := max(update.GetSetMode().GetWarmMibps(), update.GetSetWarm().GetMibps()); warm > maxWarmMibps {
		return kinesis.WarmThroughputTooHigh(warm, maxWarmMibps)
	}
	update.StreamId, update.TransitionAfterMs = v.Id, c.TransitionEnd()
	r, err := c.Metacache.Propose(c.Context(), &pb.Command{Op: &pb.Command_UpdateStream{UpdateStream: update}})
	if err != nil {
		return c.Fail(err, operation.Subject{Name: v.Name, Account: t.account})
	}
	switch r.Refusal {
	case pb.Refusal_REFUSAL_DAILY_LIMIT:
		if update.GetSetMode() != nil {
			return kinesis.TooManyModeUpdates(v.Name, t.account)
		}
		return kinesis.TooManyEncryptionChanges(v.Name, t.account)
	case pb.Refusal_REFUSAL_AUTO_DISTRIBUTION:
		if update.GetSetMode() != nil {
			return kinesis.Errorf(kinesis.CodeInvalidArgument, // AWS's text is unknown
				"RecordDistributionStrategy=AUTO is only supported for on-demand streams. Switch stream %s to USER_PARTITION_KEY first.", v.Name)
		}
		return kinesis.AutoNeedsOnDemand(v.Name)
	case pb.Refusal_REFUSAL_WARM_THROUGHPUT:
		return kinesis.WarmThroughputRefused(v.Name, t.account)
	case pb.Refusal_REFUSAL_ON_DEMAND_LIMIT:
		return kinesis.TooManyOnDemand(t.account, int(r.Limit))
	}
	return c.Refused(r, operation.Subject{Name: v.Name, Account: t.account})
}
