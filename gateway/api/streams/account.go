package streams

import (
	"time"

	"shardstream/gateway/api/operation"
	"shardstream/gateway/kinesis"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// Behaviour: DescribeAccountSettings and UpdateAccountSettings show and change
// the account's minimum throughput commitment. A commitment lasts at least 24
// hours. An earlier request to end it takes effect after those hours, and the
// client can revoke the request. Shardstream bills nothing. As on AWS, a
// commitment allows warm throughput, and 50 instead of 20 consumers per stream
// under AccountLimits.

const minimumCommitment = 24 * time.Hour

func describeAccountSettings(c *operation.Call, _ *kinesis.DescribeAccountSettingsInput) (*kinesis.DescribeAccountSettingsOutput, *kinesis.Error) {
	m, failure := c.Linearizable()
	if failure != nil {
		return nil, failure
	}
	return &kinesis.DescribeAccountSettingsOutput{MinimumThroughputBillingCommitment: commitment(c, m)}, nil
}

func updateAccountSettings(c *operation.Call, in *kinesis.UpdateAccountSettingsInput) (*kinesis.UpdateAccountSettingsOutput, *kinesis.Error) {
	enabled := operation.Deref(in.MinimumThroughputBillingCommitment.Status) == kinesis.MinimumThroughputBillingCommitmentInputStatusEnabled
	r, err := c.Metacache.Propose(c.Context(), &pb.Command{Op: &pb.Command_SetCommitment{SetCommitment: &pb.SetCommitment{
		Enabled: enabled, MinimumMs: minimumCommitment.Milliseconds(),
	}}})
	if err != nil {
		return nil, c.Fail(err, operation.Subject{})
	}
	if failure := c.Refused(r, operation.Subject{}); failure != nil {
		return nil, failure
	}
	return &kinesis.UpdateAccountSettingsOutput{MinimumThroughputBillingCommitment: commitment(c, c.Metacache.Load())}, nil
}

func commitment(c *operation.Call, m *metadata.View) *kinesis.MinimumThroughputBillingCommitmentOutput {
	now, made := c.Clock.NowMs(), m.Cluster.GetCommitment()
	out := &kinesis.MinimumThroughputBillingCommitmentOutput{Status: kinesis.MinimumThroughputBillingCommitmentOutputStatusDisabled}
	if made == nil {
		return out
	}
	out.StartedAt = new(kinesis.Timestamp(made.StartedMs))
	switch {
	case made.Enabled:
		out.Status = kinesis.MinimumThroughputBillingCommitmentOutputStatusEnabled
		out.EarliestAllowedEndAt = new(kinesis.Timestamp(made.EarliestEndMs))
	case metadata.CommitmentInForce(m.Cluster, now):
		out.Status = kinesis.MinimumThroughputBillingCommitmentOutputStatusEnabledUntilEarliestAllowedEnd
		out.EarliestAllowedEndAt = new(kinesis.Timestamp(made.EarliestEndMs))
	default:
		out.EndedAt = new(kinesis.Timestamp(made.EndedMs))
	}
	return out
}

// Behaviour: DescribeLimits returns the account's quotas and usage for open
// shards, on-demand streams and channels. DELETING streams and ledgers do not count.

func describeLimits(c *operation.Call, _ *kinesis.DescribeLimitsInput) (*kinesis.DescribeLimitsOutput, *kinesis.Error) {
	m, failure := c.Linearizable()
	if failure != nil {
		return nil, failure
	}
	out := &kinesis.DescribeLimitsOutput{
		ShardLimit:               int32(m.Cluster.GetLimits().GetShards()),
		OnDemandStreamCountLimit: int32(m.Cluster.GetLimits().GetOnDemandStreams()),
		ChannelCount:             new(int32(0)),
		ChannelCountLimit:        new(int32(c.ChannelLimit())),
	}
	for v := range m.All {
		*out.ChannelCount += int32(len(v.Channels))
		if v.Status == pb.StreamStatus_STREAM_STATUS_DELETING || metadata.IsLedger(v.Stream) {
			continue
		}
		if v.Mode == pb.StreamMode_STREAM_MODE_ON_DEMAND {
			out.OnDemandStreamCount++
		}
		for _, s := range v.Shards {
			switch s.State {
			case pb.ShardState_SHARD_STATE_CREATING, pb.ShardState_SHARD_STATE_OPEN, pb.ShardState_SHARD_STATE_SEALING:
				out.OpenShardCount++
			}
		}
	}
	return out, nil
}

// maxWarmMibps is the highest warm throughput that a stream can request.
const maxWarmMibps = 10 << 10

// These are the quotas for Service.AccountLimit.
const (
	awsCreatingStreams = 5

	// These limit how often a stream may change within 24 hours.
	awsModeChanges, awsShardCountChanges, awsEncryptionChanges = 2, 10, 25
)
