package e2e

import (
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/test/harness/proctest"
)

// streamConfig is the configuration of an aws_kinesis_stream. Terraform's provider also reads the
// state in this form. If the state differs from the configuration, every plan shows a change.
type streamConfig struct {
	shards     int32 // 0: the mode is ON_DEMAND
	retention  int32 // hours
	recordKiB  int32
	metrics    []types.MetricsName // sorted
	key        string              // "" without encryption
	tags       map[string]string
	provisions bool // whether the mode is PROVISIONED
}

// terraform makes the calls of Terraform's AWS provider for a stream in the provider's order. Like
// the provider, it waits with DescribeStreamSummary.
type terraform struct {
	t    *testing.T
	c    *kinesis.Client
	name string
	arn  string
}

func (tf *terraform) must(what string, err error) {
	tf.t.Helper()
	if err != nil {
		tf.t.Fatalf("%s: %v", what, err)
	}
}

// wait fails the test if err is not nil, and otherwise waits until the stream is ACTIVE.
func (tf *terraform) wait(what string, err error) {
	tf.t.Helper()
	tf.must(what, err)
	proctest.AwaitActive(tf.t, tf.c, tf.name)
}

// create creates the stream. Settings that CreateStream does not accept need more calls.
func (tf *terraform) create(want streamConfig) {
	tf.t.Helper()
	in := &kinesis.CreateStreamInput{
		StreamName: &tf.name, Tags: want.tags, MaxRecordSizeInKiB: &want.recordKiB,
		StreamModeDetails: &types.StreamModeDetails{StreamMode: types.StreamModeOnDemand},
	}
	if want.provisions {
		in.ShardCount, in.StreamModeDetails.StreamMode = &want.shards, types.StreamModeProvisioned
	}
	_, err := tf.c.CreateStream(tf.t.Context(), in)
	tf.must("CreateStream", err)
	tf.arn = *proctest.AwaitActive(tf.t, tf.c, tf.name).StreamARN
	// The provider also makes this call if the retention is the default of 24 hours.
	tf.setRetention(0, want.retention)
	tf.setMetrics(nil, want.metrics)
	tf.setKey("", want.key)
}

func (tf *terraform) update(from, to streamConfig) {
	tf.t.Helper()
	ctx := tf.t.Context()
	if from.provisions != to.provisions {
		mode := types.StreamModeOnDemand
		if to.provisions {
			mode = types.StreamModeProvisioned
		}
		_, err := tf.c.UpdateStreamMode(ctx, &kinesis.UpdateStreamModeInput{
			StreamARN: &tf.arn, StreamModeDetails: &types.StreamModeDetails{StreamMode: mode},
		})
		tf.wait("UpdateStreamMode", err)
	}
	if to.provisions && from.provisions && from.shards != to.shards {
		_, err := tf.c.UpdateShardCount(ctx, &kinesis.UpdateShardCountInput{
			StreamName: &tf.name, TargetShardCount: &to.shards, ScalingType: types.ScalingTypeUniformScaling,
		})
		tf.wait("UpdateShardCount", err)
	}
	if from.retention != to.retention {
		tf.setRetention(from.retention, to.retention)
	}
	if from.recordKiB != to.recordKiB {
		_, err := tf.c.UpdateMaxRecordSize(ctx, &kinesis.UpdateMaxRecordSizeInput{StreamARN: &tf.arn, MaxRecordSizeInKiB: &to.recordKiB})
		tf.wait("UpdateMaxRecordSize", err)
	}
	tf.setMetrics(from.metrics, to.metrics)
	tf.setKey(from.key, to.key)
	tf.setTags(from.tags, to.tags)
}

func (tf *terraform) setRetention(from, to int32) {
	tf.t.Helper()
	if to < from {
		_, err := tf.c.DecreaseStreamRetentionPeriod(tf.t.Context(), &kinesis.DecreaseStreamRetentionPeriodInput{
			StreamName: &tf.name, RetentionPeriodHours: &to,
		})
		tf.wait("DecreaseStreamRetentionPeriod", err)
		return
	}
	_, err := tf.c.IncreaseStreamRetentionPeriod(tf.t.Context(), &kinesis.IncreaseStreamRetentionPeriodInput{
		StreamName: &tf.name, RetentionPeriodHours: &to,
	})
	tf.wait("IncreaseStreamRetentionPeriod", err)
}

// setMetrics disables metrics that are no longer wanted, and then enables new ones.
func (tf *terraform) setMetrics(from, to []types.MetricsName) {
	tf.t.Helper()
	without := func(a, b []types.MetricsName) []types.MetricsName {
		return slices.DeleteFunc(slices.Clone(a), func(m types.MetricsName) bool { return slices.Contains(b, m) })
	}
	if off := without(from, to); len(off) > 0 {
		_, err := tf.c.DisableEnhancedMonitoring(tf.t.Context(), &kinesis.DisableEnhancedMonitoringInput{
			StreamName: &tf.name, ShardLevelMetrics: off,
		})
		tf.wait("DisableEnhancedMonitoring", err)
	}
	if on := without(to, from); len(on) > 0 {
		_, err := tf.c.EnableEnhancedMonitoring(tf.t.Context(), &kinesis.EnableEnhancedMonitoringInput{
			StreamName: &tf.name, ShardLevelMetrics: on,
		})
		tf.wait("EnableEnhancedMonitoring", err)
	}
}

// setKey starts encryption, changes its key, or stops it.
func (tf *terraform) setKey(from, to string) {
	tf.t.Helper()
	switch {
	case from == to:
	case to == "":
		_, err := tf.c.StopStreamEncryption(tf.t.Context(), &kinesis.StopStreamEncryptionInput{
			StreamName: &tf.name, EncryptionType: types.EncryptionTypeKms, KeyId: &from,
		})
		tf.wait("StopStreamEncryption", err)
	default:
		_, err := tf.c.StartStreamEncryption(tf.t.Context(), &kinesis.StartStreamEncryptionInput{
			StreamName: &tf.name, EncryptionType: types.EncryptionTypeKms, KeyId: &to,
		})
		tf.wait("StartStreamEncryption", err)
	}
}

func (tf *terraform) setTags(from, to map[string]string) {
	tf.t.Helper()
	var gone []string
	for k := range from {
		if _, stays := to[k]; !stays {
			gone = append(gone, k)
		}
	}
	changed := map[string]string{}
	for k, v := range to {
		if old, was := from[k]; !was || old != v {
			changed[k] = v
		}
	}
	if len(gone) > 0 {
		_, err := tf.c.RemoveTagsFromStream(tf.t.Context(), &kinesis.RemoveTagsFromStreamInput{StreamName: &tf.name, TagKeys: gone})
		tf.must("RemoveTagsFromStream", err)
	}
	if len(changed) > 0 {
		_, err := tf.c.AddTagsToStream(tf.t.Context(), &kinesis.AddTagsToStreamInput{StreamName: &tf.name, Tags: changed})
		tf.must("AddTagsToStream", err)
	}
}

// refresh reads the state and compares it with the configuration.
func (tf *terraform) refresh(want streamConfig) {
	tf.t.Helper()
	s := proctest.AwaitActive(tf.t, tf.c, tf.name)
	tags, err := tf.c.ListTagsForStream(tf.t.Context(), &kinesis.ListTagsForStreamInput{StreamName: &tf.name})
	tf.must("ListTagsForStream", err)
	got := streamConfig{
		shards: *s.OpenShardCount, retention: *s.RetentionPeriodHours, recordKiB: *s.MaxRecordSizeInKiB,
		provisions: s.StreamModeDetails.StreamMode == types.StreamModeProvisioned,
	}
	if !got.provisions {
		got.shards = 0 // the provider ignores the shard count of on-demand streams
	}
	for _, m := range s.EnhancedMonitoring {
		got.metrics = append(got.metrics, m.ShardLevelMetrics...)
	}
	slices.Sort(got.metrics)
	if s.EncryptionType == types.EncryptionTypeKms {
		got.key = *s.KeyId
	}
	for _, tag := range tags.Tags {
		if got.tags == nil {
			got.tags = map[string]string{}
		}
		got.tags[*tag.Key] = *tag.Value
	}
	if !reflect.DeepEqual(got, want) {
		tf.t.Fatalf("the state is\n%+v, but the configuration\n%+v", got, want)
	}
}

// destroy deletes the stream with its consumers, and waits until it is gone.
func (tf *terraform) destroy() {
	tf.t.Helper()
	deleteStream(tf.t, tf.c, &kinesis.DeleteStreamInput{StreamName: &tf.name, EnforceConsumerDeletion: aws.Bool(true)})
}

// TestTerraform imitates the calls of Terraform's AWS provider during the life of a stream and a
// consumer. After each apply, the state must equal the configuration.
func TestTerraform(t *testing.T) {
	t.Parallel()
	n := start(t, "--ephemeral", "--transition-delay", "50ms")
	tf := &terraform{t: t, c: client(n.endpoint), name: "terraform"}
	const key = "alias/aws/kinesis"
	current := streamConfig{
		provisions: true, shards: 2, retention: 48, recordKiB: 1024, key: key,
		metrics: []types.MetricsName{types.MetricsNameIncomingBytes, types.MetricsNameOutgoingBytes},
		tags:    map[string]string{"Environment": "test", "Name": "terraform"},
	}
	tf.create(current)
	tf.refresh(current)
	apply := func(change func(*streamConfig)) {
		t.Helper()
		to := current
		to.tags = maps.Clone(current.tags)
		change(&to)
		tf.update(current, to)
		tf.refresh(to)
		current = to
	}
	apply(func(s *streamConfig) { s.shards = 4 })
	apply(func(s *streamConfig) { s.shards = 3 })
	apply(func(s *streamConfig) { s.retention = 24 })
	apply(func(s *streamConfig) { s.retention = 8760 })
	apply(func(s *streamConfig) { s.recordKiB = 10240 })
	apply(func(s *streamConfig) {
		s.metrics = []types.MetricsName{types.MetricsNameIncomingBytes, types.MetricsNameIteratorAgeMilliseconds}
	})
	apply(func(s *streamConfig) { s.tags["Environment"] = "live"; delete(s.tags, "Name"); s.tags["Owner"] = "me" })
	apply(func(s *streamConfig) { s.key = "" })
	apply(func(s *streamConfig) { s.provisions, s.shards = false, 0 })
	apply(func(s *streamConfig) { s.provisions, s.shards = true, 3 })
	apply(func(s *streamConfig) { s.metrics, s.key, s.retention, s.shards = nil, key, 24, 6 })

	t.Run("consumer", tf.consumer)
	t.Run("policy", tf.policy)
	tf.destroy()

	// Reuse the name for a stream with the minimal configuration.
	current = streamConfig{retention: 24, recordKiB: 1024}
	tf.create(current)
	tf.refresh(current)
	tf.destroy()
}

// consumer creates, reads and deletes an aws_kinesis_stream_consumer.
func (tf *terraform) consumer(t *testing.T) {
	registered, err := tf.c.RegisterStreamConsumer(t.Context(), &kinesis.RegisterStreamConsumerInput{
		StreamARN: &tf.arn, ConsumerName: aws.String("reader"), Tags: map[string]string{"Team": "a"},
	})
	must(t, err)
	arn := registered.Consumer.ConsumerARN
	describe := func() (*types.ConsumerDescription, error) {
		out, err := tf.c.DescribeStreamConsumer(t.Context(), &kinesis.DescribeStreamConsumerInput{ConsumerARN: arn})
		if err != nil {
			return nil, err
		}
		return out.ConsumerDescription, nil
	}
	proctest.Eventually(t, func() error {
		d, err := describe()
		if err == nil && d.ConsumerStatus != types.ConsumerStatusActive {
			err = fmt.Errorf("the consumer is %s", d.ConsumerStatus)
		}
		return err
	})
	d, err := describe()
	if err != nil || *d.ConsumerName != "reader" || *d.StreamARN != tf.arn || *d.ConsumerARN != *arn || d.ConsumerCreationTimestamp == nil {
		t.Fatalf("%+v, %v", d, err)
	}
	tags, err := tf.c.ListTagsForResource(t.Context(), &kinesis.ListTagsForResourceInput{ResourceARN: arn})
	if err != nil || len(tags.Tags) != 1 || *tags.Tags[0].Key != "Team" {
		t.Fatalf("%+v, %v", tags, err)
	}
	if _, err := tf.c.DeregisterStreamConsumer(t.Context(), &kinesis.DeregisterStreamConsumerInput{ConsumerARN: arn}); err != nil {
		t.Fatal(err)
	}
	proctest.Eventually(t, func() error {
		d, err := describe()
		if errors.As(err, new(*types.ResourceNotFoundException)) {
			return nil
		}
		return fmt.Errorf("after DeregisterStreamConsumer: %v, %v", d, err)
	})
	// Leave one consumer, which must be deleted with the stream.
	if _, err := tf.c.RegisterStreamConsumer(t.Context(), &kinesis.RegisterStreamConsumerInput{StreamARN: &tf.arn, ConsumerName: aws.String("left")}); err != nil {
		t.Fatal(err)
	}
}

// policy creates, reads and deletes an aws_kinesis_resource_policy.
func (tf *terraform) policy(t *testing.T) {
	policy := fmt.Sprintf(`{"Version":"2012-10-17","Statement":[{"Sid":"reads","Effect":"Allow","Principal":{"AWS":"arn:aws:iam::111122223333:root"},`+
		`"Action":["kinesis:DescribeStreamSummary","kinesis:GetRecords","kinesis:GetShardIterator","kinesis:ListShards"],"Resource":%q}]}`, tf.arn)
	if _, err := tf.c.PutResourcePolicy(t.Context(), &kinesis.PutResourcePolicyInput{ResourceARN: &tf.arn, Policy: &policy}); err != nil {
		t.Fatal(err)
	}
	out, err := tf.c.GetResourcePolicy(t.Context(), &kinesis.GetResourcePolicyInput{ResourceARN: &tf.arn})
	if err != nil || *out.Policy != policy {
		t.Fatalf("%+v, %v, want %s", out, err, policy)
	}
	if _, err := tf.c.DeleteResourcePolicy(t.Context(), &kinesis.DeleteResourcePolicyInput{ResourceARN: &tf.arn}); err != nil {
		t.Fatal(err)
	}
}
