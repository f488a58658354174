package channels

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"uuid"

	"shardstream/gateway/api/operation"
	"shardstream/gateway/api/records"
	"shardstream/gateway/api/resources"
	"shardstream/gateway/delivery/channels/delivery"
	"shardstream/gateway/delivery/channels/keys"
	"shardstream/gateway/delivery/deliveryroles"
	"shardstream/gateway/kinesis"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// Behaviour: CreateChannel adds a channel to a stream that is ACTIVE or UPDATING. The channel is
// CREATING until a gateway has checked its destination, and at least for TransitionDelay.
//   - The channel delivers every record that is put after the answer. With the tag delivery.FromTag, it
//     delivers older records too. The call needs the shards' leaders, so it fails while a shard is offline.
//   - The call refuses a role or a bucket that the operator has not named (D9), and a schema that gives
//     no table. A bucket or a schema that does not exist makes the channel FAILED.
//   - Config.AccountLimits adds AWS's limits: on-demand streams only, one channel of each destination
//     type, and a freshness of 300 to 900 s.

const defaultFreshnessS = 300

func createChannel(c *operation.Call, set *deliveryroles.Set, in *kinesis.CreateChannelInput) (*kinesis.CreateChannelOutput, *kinesis.Error) {
	made, failure := newChannel(c, in)
	if failure != nil {
		return nil, failure
	}
	kind, at, failure := startOf(in.Tags, made.Standby)
	if failure != nil {
		return nil, failure
	}
	if failure := records.AwaitTime(c, int64(at)); failure != nil {
		return nil, failure
	}
	m, v, failure := c.Locate(nil, in.StreamConfigurationList[0].StreamARN)
	if failure != nil {
		return nil, failure
	}
	ch := operation.Channel{Channel: made, Metadata: m, Source: v}
	if failure := cmp.Or(chooseRole(c, set, made.Settings, m.Cluster.AccountId), checkSource(c, ch)); failure != nil {
		return nil, failure
	}
	if failure := resolveDestination(c, set, made); failure != nil {
		return nil, failure
	}
	if made.Cursors, failure = locateCursors(c, ch, kind, at); failure != nil {
		return nil, failure
	}
	made.TransitionAfterMs = c.TransitionEnd()
	c.AuditResources("channel", []string{made.Id})
	createdMs, failure := propose(c, ch)
	if failure != nil {
		return nil, failure
	}
	c.WarnOfDoubleProcessing(v, metadata.KindChannel, made.Name)
	if c.Config.DeliverJobs > 0 { // otherwise there may be no gateway that ends the state
		c.AwaitView(func(m *metadata.View) bool {
			return metadata.ChannelByID(source(m, ch), made.Id).GetStatus() != pb.ChannelStatus_CHANNEL_STATUS_CREATING
		})
	}
	// Describe a new message, because a broker in this process may have made the command's message part of its metadata.
	ch.Channel = &pb.Channel{Id: made.Id, Name: made.Name, Status: pb.ChannelStatus_CHANNEL_STATUS_CREATING, CreatedMs: createdMs, Settings: made.Settings}
	out := &kinesis.CreateChannelOutput{ChannelDescription: describe(c, ch)}
	return operation.WithStandbyField(c, out, "ShardstreamStandby", true), nil
}

// newChannel returns the channel that the input asks for, with a new id and all defaults.
func newChannel(c *operation.Call, in *kinesis.CreateChannelInput) (*pb.Channel, *kinesis.Error) {
	if len(in.StreamConfigurationList) != 1 {
		return nil, kinesis.Validation("StreamConfigurationList should contain exactly 1 stream.")
	}
	record := in.StreamConfigurationList[0].RecordConfiguration
	s := &pb.ChannelSettings{
		RoleArn: *in.ServiceExecutionRoleARN, Format: *record.RecordFormatType,
		KmsKeyId: operation.Deref(operation.Deref(in.EncryptionConfiguration).KeyId),
	}
	ch := &pb.Channel{Id: uuid.New().String(), Name: *in.ChannelName, Tags: in.Tags, Settings: s, Standby: c.WantsStandby()}
	var failure *kinesis.Error
	switch objects, table := in.S3DestinationConfiguration, in.S3TablesDestinationConfiguration; {
	case (objects == nil) == (table == nil):
		failure = kinesis.Validation("Exactly one of S3DestinationConfiguration and S3TablesDestinationConfiguration is required.")
	case isServiceKey(s.KmsKeyId):
		failure = kinesis.Validation("EncryptionConfiguration.KeyId must be a customer managed KMS key, not aws/kinesis.")
	case objects != nil:
		failure = setObjects(c, s, record, objects)
	default:
		failure = setTable(c, s, record, table)
	}
	s.DeadLetterPrefix = cmp.Or(s.DeadLetterPrefix, keys.DefaultErrorPrefix(ch.Name, ch.Id))
	if l := in.LoggingConfiguration; l != nil {
		s.Logging = *l.CloudWatchLogs.Enabled
		s.LogGroup, s.LogStream = logNames(ch, *l.CloudWatchLogs)
	}
	return ch, failure
}

func isServiceKey(keyID string) bool {
	return keyID == "aws/kinesis" || strings.HasSuffix(keyID, "alias/aws/kinesis")
}

func setObjects(c *operation.Call, s *pb.ChannelSettings, record *kinesis.RecordConfiguration, in *kinesis.S3DestinationConfiguration) (failure *kinesis.Error) {
	if s.Format == kinesis.RecordFormatTypeGsrJson || record.GSRSchemaARN != nil {
		return kinesis.Validation("RecordFormatType GSR_JSON and GSRSchemaARN are supported only with S3TablesDestinationConfiguration.")
	}
	storage := in.StorageConfiguration
	s.Compression = *storage.CompressionType
	s.Destination = &pb.ChannelSettings_Objects{Objects: &pb.ChannelObjects{
		Bucket:       bucketOf(storage.BucketARN, storage.ExpectedBucketOwner),
		KeyTemplate:  cmp.Or(operation.Deref(storage.OutputKeyTemplate), keys.DefaultTemplate),
		StorageClass: cmp.Or(operation.Deref(storage.StorageClass), kinesis.S3StorageClassStandard),
	}}
	setDeadLetters(s, cmp.Or(in.DeadLetterQueueS3Configuration,
		&kinesis.DeadLetterQueueS3Configuration{BucketARN: storage.BucketARN, ExpectedBucketOwner: storage.ExpectedBucketOwner}))
	s.FreshnessS, failure = freshness(c, in.DataFreshnessInSeconds)
	return failure
}

func setTable(c *operation.Call, s *pb.ChannelSettings, record *kinesis.RecordConfiguration, in *kinesis.S3TablesDestinationConfiguration) (failure *kinesis.Error) {
	t := in.S3TablesConfigurationList[0]
	switch {
	case len(in.S3TablesConfigurationList) != 1:
		return kinesis.Validation("S3TablesConfigurationList should contain exactly 1 table configuration.")
	case t.PartitionSpec == nil:
		return kinesis.Validation("PartitionSpec is required.")
	case len(t.PartitionSpec.PartitionFields) != 1:
		return kinesis.Validation("PartitionFields should contain exactly 1 field.")
	case s.Format != kinesis.RecordFormatTypeJson && s.Format != kinesis.RecordFormatTypeGsrJson:
		return kinesis.Validation("RecordFormatType " + s.Format + " is supported only with S3DestinationConfiguration.")
	case record.GSRSchemaARN == nil:
		return kinesis.Validation("GSRSchemaARN is required with S3TablesDestinationConfiguration.")
	}
	s.Compression = *t.CompressionType
	s.Destination = &pb.ChannelSettings_Table{Table: &pb.ChannelTable{
		BucketArn: *t.TableBucketARN, Namespace: *t.Namespace, Name: *t.TableName,
		PartitionColumn: *t.PartitionSpec.PartitionFields[0].SourceName, SchemaArn: *record.GSRSchemaARN,
	}}
	setDeadLetters(s, in.DeadLetterQueueS3Configuration)
	s.FreshnessS, failure = freshness(c, in.DataFreshnessInSeconds)
	return failure
}

func setDeadLetters(s *pb.ChannelSettings, in *kinesis.DeadLetterQueueS3Configuration) {
	s.DeadLetters, s.DeadLetterPrefix = bucketOf(in.BucketARN, in.ExpectedBucketOwner), operation.Deref(in.ErrorOutputPrefix)
}

func bucketOf(arn, owner *string) *pb.ChannelBucket {
	_, name, _ := strings.Cut(*arn, ":::")
	return &pb.ChannelBucket{Name: name, Owner: *owner}
}

func freshness(c *operation.Call, seconds *int32) (uint32, *kinesis.Error) {
	least, most := int32(1), int32(86_400)
	if c.Config.AccountLimits {
		least, most = 300, 900
	}
	switch {
	case seconds == nil:
		return defaultFreshnessS, nil
	case *seconds < least || *seconds > most:
		return 0, kinesis.Validation(fmt.Sprintf("DataFreshnessInSeconds must be between %d and %d.", least, most))
	}
	return uint32(*seconds), nil
}

// checkSource makes the checks that need the channel's stream.
func checkSource(c *operation.Call, ch operation.Channel) *kinesis.Error {
	v, account := ch.Source, ch.Metadata.Cluster.AccountId
	if obstacle := c.StandbyObstacle(ch.Metadata, v); obstacle != "" {
		return kinesis.Validation(obstacle)
	}
	if err := keys.Check(v.Name, ch.Channel); err != nil {
		return kinesis.Validation(err.Error())
	}
	if failure := resources.CheckTags(ch.Tags, v.Name, account); failure != nil {
		return failure
	}
	usesServiceKey := func(k *pb.DataKey) bool { return k.Id == v.DataKey && isServiceKey(k.KeyId) }
	switch {
	case len(ch.Tags) > resources.MaxTags:
		return kinesis.TooManyChannelTags(ch.Name, account, resources.MaxTags)
	case c.Config.AccountLimits && slices.ContainsFunc(v.DataKeys, usesServiceKey):
		return kinesis.Validation("Channels do not support streams that are encrypted with the KMS key aws/kinesis.")
	case v.Status == pb.StreamStatus_STREAM_STATUS_UPDATING:
		return nil
	}
	return operation.MustBeActive(v, account)
}

// chooseRole sets the role that the channel will use, and checks that the caller may pass it. Tools write a role's ARN with the
// partition of their region, such as aws-cn. If the roles file lacks that exact ARN, the same ARN in the partition aws replaces
// it, provided that the file lists that ARN, or that the caller may not pass the original.
func chooseRole(c *operation.Call, set *deliveryroles.Set, s *pb.ChannelSettings, account string) *kinesis.Error {
	plain := stream.PlainARN(s.RoleArn)
	if !set.Lists(s.RoleArn) && (set.Lists(plain) || c.PassRole(s.RoleArn, account) != nil) {
		s.RoleArn = plain
	}
	return c.PassRole(s.RoleArn, account)
}

// resolveDestination checks the channel against the operator's configuration (D9), and copies a table's
// schema into the channel. If there is no such schema, it sets the reason with which the channel fails.
func resolveDestination(c *operation.Call, set *deliveryroles.Set, ch *pb.Channel) *kinesis.Error {
	if _, err := set.Role(ch.Settings); errors.Is(err, deliveryroles.ErrRole) {
		c.Log.Info("refused a channel", "role", ch.Settings.RoleArn, "error", err)
		return kinesis.Validation("Unable to assume the service execution role. Verify that the role exists and the trust policy allows Kinesis service principal and sts:AssumeRole permissions.")
	} else if err != nil {
		return kinesis.Validation("Unable to use the destination: " + err.Error() + ".")
	}
	t := ch.Settings.GetTable()
	if t == nil {
		return nil
	}
	text, err := set.Schema(t.SchemaArn)
	if errors.Is(err, deliveryroles.ErrSchemaSize) {
		return unusableSchema(err)
	} else if err != nil {
		ch.Reason = err.Error()
		return nil
	}
	schema, err := compile(text, t.PartitionColumn)
	if err == nil {
		t.Schema, err = stored(schema)
	}
	if err != nil {
		return unusableSchema(err)
	}
	return nil
}

// startOf returns the starting position that a channel's tags ask for. kind is a ShardIteratorType.
func startOf(tags map[string]string, standby bool) (kind string, _ kinesis.Timestamp, _ *kinesis.Error) {
	from, tagged := tags[delivery.FromTag]
	switch {
	case (!tagged && standby) || from == "trim-horizon":
		return kinesis.ShardIteratorTypeTrimHorizon, 0, nil
	case !tagged || from == "latest":
		return kinesis.ShardIteratorTypeLatest, 0, nil
	}
	at, err := time.Parse(time.RFC3339, from)
	if err != nil || at.Unix() < 0 {
		return "", 0, kinesis.Validation("The tag " + delivery.FromTag + " must be trim-horizon, latest, or a time such as 2026-01-31T12:00:00Z.")
	}
	return kinesis.ShardIteratorTypeAtTimestamp, kinesis.Timestamp(at.UnixMilli()), nil
}

// locateCursors returns the channel's first offset in each shard where that offset is above 0.
//
// The metadata in ch was read before the offsets, which makes concurrent changes safe. The children of a concurrent reshard get
// no cursor, and so start at 0. A cursor has the older count of recoveries, so metadata.ChannelStart notices a concurrent
// recovery.
func locateCursors(
	c *operation.Call, ch operation.Channel, kind string, at kinesis.Timestamp,
) (map[uint32]*pb.ChannelCursor, *kinesis.Error) {
	offsets, failure := records.Positions(c, ch.Metadata, ch.Source, kind, at)
	cursors := make(map[uint32]*pb.ChannelCursor)
	for i, s := range ch.Source.Shards {
		if offsets[i] > 0 {
			cursors[s.Number] = metadata.PositionIn(s, uint64(offsets[i])).Cursor()
		}
	}
	return cursors, failure
}

// propose creates the channel, and converts a refusal to AWS's error.
func propose(c *operation.Call, ch operation.Channel) (createdMs int64, _ *kinesis.Error) {
	s := operation.Subject{Name: ch.Source.Name, Account: ch.Metadata.Cluster.AccountId}
	streamARN := ch.Source.ARN(c.Region(), s.Account)
	r, err := c.Metacache.Propose(c.Context(), &pb.Command{Op: &pb.Command_CreateChannel{CreateChannel: &pb.CreateChannel{
		StreamId: ch.Source.Id, Channel: ch.Channel, Limit: c.ChannelLimit(), LikeAws: c.Config.AccountLimits,
	}}})
	switch {
	case err != nil:
		return 0, c.Fail(err, s)
	case r.Error == pb.ErrorKind_ERROR_KIND_ALREADY_EXISTS:
		return 0, kinesis.Errorf(kinesis.CodeResourceInUse, "Channel %s under account %s already exists.", ch.Name, s.Account)
	case r.Refusal == pb.Refusal_REFUSAL_CHANNEL_MODE:
		return 0, kinesis.Errorf(kinesis.CodeValidation,
			"Request is invalid. Stream %s under account %s is in Provisioned mode. Please enable On-demand mode to use this feature.", s.Name, s.Account)
	case r.Refusal == pb.Refusal_REFUSAL_STREAM_CHANNELS && r.Limit == 1:
		return 0, kinesis.Errorf(kinesis.CodeLimitExceeded,
			"This request exceeds the limit on the number of channels with destination type %s that can be associated with stream %s. Limit: 1.", destinationType(ch.Settings), streamARN)
	case r.Refusal == pb.Refusal_REFUSAL_STREAM_CHANNELS:
		return 0, kinesis.TooManyChannels("stream "+streamARN, int(r.Limit))
	case r.Refusal == pb.Refusal_REFUSAL_CHANNEL_LIMIT:
		return 0, kinesis.TooManyChannels("account "+s.Account, int(r.Limit))
	}
	return int64(r.Current), c.Refused(r, s)
}
