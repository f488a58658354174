// Package channels implements the five operations of channels. A channel delivers a stream's records to an S3 bucket or an
// Iceberg table, and its freshness is the longest time for which it buffers them. Package rounds does the delivery.
//
// A dead letter is a stored note about a record that the destination has rejected. A standby is a channel of a mirror, which
// delivers nothing until the mirror is promoted. Comments that begin with "Behaviour:" specify an operation.
package channels

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"shardstream/admin/lag"
	"shardstream/gateway/access/permission"
	"shardstream/gateway/api/operation"
	"shardstream/gateway/delivery/deliveryroles"
	"shardstream/gateway/kinesis"
	"shardstream/gateway/kinesis/address"
	"shardstream/gateway/kinesis/token"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// Operations returns the operations of channels. destinations returns the current delivery roles.
func Operations(destinations func() *deliveryroles.Set) operation.Table {
	return operation.Table{
		kinesis.CreateChannel: operation.Typed(func(c *operation.Call, in *kinesis.CreateChannelInput) (*kinesis.CreateChannelOutput, *kinesis.Error) {
			return createChannel(c, destinations(), in)
		}),
		kinesis.DeleteChannel:   operation.Typed(deleteChannel),
		kinesis.DescribeChannel: operation.Typed(describeChannel),
		kinesis.ListChannels:    operation.Typed(listChannels),
		kinesis.UpdateChannel: operation.Typed(func(c *operation.Call, in *kinesis.UpdateChannelInput) (*kinesis.UpdateChannelOutput, *kinesis.Error) {
			return updateChannel(c, destinations(), in)
		}),
	}
}

// Behaviour: DescribeChannel describes a channel in any state, with all defaults.

func describeChannel(c *operation.Call, in *kinesis.DescribeChannelInput) (*kinesis.DescribeChannelOutput, *kinesis.Error) {
	ch, failure := c.LocateChannel(*in.ChannelARN)
	if failure != nil {
		return nil, failure
	}
	out := &kinesis.DescribeChannelOutput{ChannelDescription: describe(c, ch)}
	if wantsProgress(c) {
		return nil, answerWithProgress(c, ch, out)
	}
	return out, nil
}

func describe(c *operation.Call, ch operation.Channel) *kinesis.ChannelDescription {
	s, sum := ch.Settings, summarize(c, ch)
	d := &kinesis.ChannelDescription{
		ChannelName: sum.ChannelName, ChannelARN: sum.ChannelARN, ChannelId: sum.ChannelId, ChannelStatus: sum.ChannelStatus,
		ChannelStatusReason: sum.ChannelStatusReason, ChannelCreationTimestamp: sum.ChannelCreationTimestamp, ServiceExecutionRoleARN: s.RoleArn,
		StreamConfigurationList: []kinesis.ChannelStreamDescription{{
			StreamARN: sum.Streams[0].StreamARN, StreamCreationTimestamp: sum.Streams[0].StreamCreationTimestamp,
			RecordConfiguration: &kinesis.RecordConfiguration{RecordFormatType: &s.Format, GSRSchemaARN: optional(metadata.NewestTable(ch.Channel).GetSchemaArn())},
		}},
		LoggingConfiguration: &kinesis.ChannelLoggingConfiguration{CloudWatchLogs: &kinesis.CloudWatchLogs{
			Enabled: &s.Logging, LogGroupName: optional(s.LogGroup), LogStreamName: optional(s.LogStream),
		}},
	}
	if s.KmsKeyId != "" {
		d.EncryptionConfiguration = &kinesis.ChannelEncryptionConfiguration{EncryptionType: new(kinesis.ChannelEncryptionTypeKMS), KeyId: &s.KmsKeyId}
	}
	dead := &kinesis.DeadLetterQueueS3Configuration{
		BucketARN: bucketARN(c, s.DeadLetters), ExpectedBucketOwner: new(s.DeadLetters.GetOwner()), ErrorOutputPrefix: &s.DeadLetterPrefix,
	}
	if o := s.GetObjects(); o != nil {
		d.S3DestinationConfiguration = &kinesis.S3DestinationDescription{
			DataFreshnessInSeconds: int32(s.FreshnessS), DeadLetterQueueS3Configuration: dead,
			StorageConfiguration: &kinesis.S3StorageConfiguration{
				BucketARN: bucketARN(c, o.Bucket), ExpectedBucketOwner: new(o.Bucket.GetOwner()), OutputKeyTemplate: &o.KeyTemplate,
				StorageClass: &o.StorageClass, CompressionType: &s.Compression,
			},
		}
		return d
	}
	t := s.GetTable()
	d.S3TablesDestinationConfiguration = &kinesis.S3TablesDestinationDescription{
		DataFreshnessInSeconds: int32(s.FreshnessS), DeadLetterQueueS3Configuration: dead,
		S3TablesConfigurationList: []kinesis.S3TablesConfiguration{{
			TableBucketARN: &t.BucketArn, Namespace: &t.Namespace, TableName: &t.Name, CompressionType: &s.Compression,
			PartitionSpec: &kinesis.PartitionSpec{PartitionFields: []kinesis.PartitionField{
				{Transform: new(kinesis.PartitionTransformTimeHour), SourceName: &t.PartitionColumn},
			}},
		}},
	}
	return d
}

func summarize(c *operation.Call, ch operation.Channel) kinesis.ChannelSummary {
	region, account, reason := c.Region(), ch.Metadata.Cluster.AccountId, ch.Reason
	if reason != metadata.ChannelWarning(ch.Channel) && !maySeeErrors(c, ch) {
		reason = lag.OnlyForReaders
	}
	return kinesis.ChannelSummary{
		ChannelName: ch.Name, ChannelARN: address.ChannelARN(region, account, ch.Id), ChannelId: ch.Id,
		ChannelStatus: operation.ChannelStatusName(ch.Status), ChannelStatusReason: optional(reason),
		ChannelCreationTimestamp: kinesis.Timestamp(ch.CreatedMs), ChannelDestinationType: destinationType(ch.Settings),
		Streams: []kinesis.ChannelStreamIdentifier{{StreamARN: ch.Source.ARN(region, account), StreamCreationTimestamp: kinesis.Timestamp(ch.Source.CreatedMs)}},
	}
}

// maySeeErrors reports whether the caller gets the stored errors of a channel, in which a destination can quote records (I31).
func maySeeErrors(c *operation.Call, ch operation.Channel) bool {
	return c.May(kinesis.GetRecords, ch.Source.Name)
}

func destinationType(s *pb.ChannelSettings) string {
	if s.GetTable() != nil {
		return kinesis.ChannelDestinationTypeS3Tables
	}
	return kinesis.ChannelDestinationTypeS3
}

func bucketARN(c *operation.Call, b *pb.ChannelBucket) *string {
	return new("arn:" + stream.Partition(c.Region()) + ":s3:::" + b.GetName())
}

// optional returns nil for an empty string, so that the answer omits the member.
func optional(s string) *string {
	if s == "" {
		return nil
	}
	return &s
}

// Behaviour: UpdateChannel changes the freshness or the logging of an ACTIVE channel. The change takes
// effect at once, and the channel is UPDATING for TransitionDelay.

func updateChannel(c *operation.Call, set *deliveryroles.Set, in *kinesis.UpdateChannelInput) (*kinesis.UpdateChannelOutput, *kinesis.Error) {
	if wantsRedelivery(c) {
		return redeliver(c, in)
	}
	objects, table := in.S3DestinationConfiguration, in.S3TablesDestinationConfiguration
	schemaARN := c.Header.Get(kinesis.SchemaHeader)
	if objects == nil && table == nil && in.LoggingConfiguration == nil && schemaARN == "" {
		return nil, kinesis.Validation("At least one of S3DestinationConfiguration, S3TablesDestinationConfiguration and LoggingConfiguration is required.")
	}
	update := &pb.ChannelUpdate{}
	if seconds := cmp.Or(operation.Deref(objects).DataFreshnessInSeconds, operation.Deref(table).DataFreshnessInSeconds); seconds != nil {
		var failure *kinesis.Error
		if update.FreshnessS, failure = freshness(c, seconds); failure != nil {
			return nil, failure
		}
	}
	ch, failure := c.LocateChannel(*in.ChannelARN)
	if failure != nil {
		return nil, failure
	}
	if (objects != nil && ch.Settings.GetObjects() == nil) || (table != nil && ch.Settings.GetTable() == nil) {
		return nil, kinesis.Validation("The destination configuration does not match the channel's destination type " + destinationType(ch.Settings) + ".")
	}
	if l := in.LoggingConfiguration; l != nil {
		logs := kinesis.CloudWatchLogs(*l.CloudWatchLogs)
		update.Logging = logs.Enabled
		update.LogGroup, update.LogStream = logNames(ch.Channel, logs)
	}
	var next *pb.ChannelTable
	if schemaARN != "" {
		if next, failure = nextTable(c, set, ch, schemaARN); failure != nil {
			return nil, failure
		}
		if next.SchemaVersion != metadata.NewestTable(ch.Channel).SchemaVersion {
			update.Table = next
		}
	}
	update.TransitionAfterMs = c.TransitionEnd()
	if failure := change(c, ch, &pb.ChangeChannel{Change: &pb.ChangeChannel_Update{Update: update}}); failure != nil {
		return nil, failure
	}
	ch.Channel = proto.CloneOf(ch.Channel)
	metadata.UpdateChannel(ch.Channel, update)
	out := &kinesis.UpdateChannelOutput{ChannelDescription: describe(c, ch)}
	if next == nil {
		return out, nil
	}
	applySchema(c, set, ch, next)
	return operation.WithExtraField(c, out, "ShardstreamSchemaVersion", next.SchemaVersion+1), nil
}

// logNames returns the names of the log group and the log stream. Enabled logs get defaults.
func logNames(ch *pb.Channel, logs kinesis.CloudWatchLogs) (group, stream string) {
	group = cmp.Or(operation.Deref(logs.LogGroupName), ch.Settings.LogGroup)
	stream = cmp.Or(operation.Deref(logs.LogStreamName), ch.Settings.LogStream)
	if !*logs.Enabled {
		return group, stream
	}
	return cmp.Or(group, "/aws/kinesis/"+ch.Name+"/"+ch.Id), cmp.Or(stream, "DestinationDelivery")
}

// Behaviour: DeleteChannel deletes a channel in any state and returns an empty answer. The channel is
// DELETING for TransitionDelay. An upload that is under way may still reach the destination.

func deleteChannel(c *operation.Call, in *kinesis.DeleteChannelInput) (*operation.Empty, *kinesis.Error) {
	ch, failure := c.LocateChannel(*in.ChannelARN)
	if failure != nil {
		return nil, failure
	}
	failure = change(c, ch, &pb.ChangeChannel{Change: &pb.ChangeChannel_Delete{Delete: &pb.ChannelDelete{TransitionAfterMs: c.TransitionEnd()}}})
	if failure != nil && failure.Code != kinesis.CodeResourceNotFound { // a first attempt of the command may have deleted the channel
		return nil, failure
	}
	c.AwaitView(func(m *metadata.View) bool { return metadata.ChannelByID(source(m, ch), ch.Id) == nil })
	return nil, nil
}

// source returns a channel's stream in another view, or nil.
func source(m *metadata.View, ch operation.Channel) *pb.Stream {
	if v := m.Stream(ch.Source.Id); v != nil {
		return v.Stream
	}
	return nil
}

// change commits a change of a channel to the metadata.
func change(c *operation.Call, ch operation.Channel, command *pb.ChangeChannel) *kinesis.Error {
	command.StreamId, command.ChannelId = ch.Source.Id, ch.Id
	r, err := c.Metacache.Propose(c.Context(), &pb.Command{Op: &pb.Command_ChangeChannel{ChangeChannel: command}})
	if err != nil {
		return c.Fail(err, operation.Subject{Name: ch.Source.Name, Account: ch.Metadata.Cluster.AccountId})
	}
	return c.ChannelRefused(ch, r)
}

// Behaviour: ListChannels returns up to 100 channels in any state, sorted by name. A channel must match
// one entry of StreamFilter, if there is a filter. An access key with a list of streams sees only the
// channels that its list covers.

const maxListed = 100

func listChannels(c *operation.Call, in *kinesis.ListChannelsInput) (*kinesis.ListChannelsOutput, *kinesis.Error) {
	m, failure := c.Linearizable()
	if failure != nil {
		return nil, failure
	}
	var after string // the last name on the previous page
	if in.NextToken != nil {
		failure := c.Tokens.OpenPage(m, token.ListChannels, *in.NextToken, &after)
		if failure != nil && failure.Code == kinesis.CodeInvalidArgument {
			failure = kinesis.Validation(failure.Message) // AWS uses another class here than in other lists
		}
		if failure != nil {
			return nil, failure
		}
	}
	wanted := make(map[*metadata.Stream]bool)
	for _, f := range in.StreamFilter {
		wanted[address.Filtered(m, *f.StreamARN, f.StreamCreationTimestamp)] = true
	}
	var all []operation.Channel
	for v, found := range m.Channels {
		ch := operation.Channel{Channel: found, Metadata: m, Source: v}
		passesFilter := len(wanted) == 0 || wanted[v]
		if ch.Name > after && passesFilter && mayList(c, ch) {
			all = append(all, ch)
		}
	}
	slices.SortFunc(all, func(a, b operation.Channel) int { return cmp.Compare(a.Name, b.Name) })
	out := &kinesis.ListChannelsOutput{ChannelSummaries: []kinesis.ChannelSummary{}}
	if limit := operation.PageSize(in.MaxResults, maxListed); len(all) > limit {
		next, failure := c.Tokens.SealPage(m, token.ListChannels, all[limit-1].Name)
		if failure != nil {
			return nil, failure
		}
		all, out.NextToken = all[:limit], &next
	}
	for _, ch := range all {
		out.ChannelSummaries = append(out.ChannelSummaries, summarize(c, ch))
	}
	return out, nil
}

// mayList reports whether the caller's list of streams covers a channel.
func mayList(c *operation.Call, ch operation.Channel) bool {
	return c.Allows(c.Op, permission.ResourceRef{Stream: address.Stream{Name: ch.Source.Name}, Channel: ch.Id, InList: true}, ch.Metadata)
}
