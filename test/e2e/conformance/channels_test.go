package conformance

import (
	"fmt"
	"path"
	"strings"
)

// Section 9: the operations of channels.

const (
	deliveryRole = "arn:aws:iam::<A>:role/delivery"
	storage      = "S3DestinationConfiguration.StorageConfiguration"
	freshness    = "S3DestinationConfiguration.DataFreshnessInSeconds"
	tableList    = "S3TablesDestinationConfiguration.S3TablesConfigurationList"
	recordFormat = "StreamConfigurationList.RecordConfiguration"
	clickSchema  = "arn:aws:glue:<R>:<A>:schema/web/click"
)

// delivering is like plain. An existing cluster can't replace it, because it must allow every role.
var delivering = &node{name: "delivering", args: plain.args}

// withRoles has one role, and enforces the limits of accounts. It delivers nothing, so its channels stay CREATING.
var withRoles = &node{
	name: "roles", patient: true, args: []string{"--transition-delay", "0s", "--account-limits", "aws", "--no-deliver", "--delivery-roles", "<dir>/roles.yaml", "--schemas", "<dir>"},
	files: map[string]string{
		"roles.yaml": `roles: [{arn: "arn:aws:iam::000000000000:role/delivery", endpoint: "http://store.invalid", access-key: a, secret-key: s,
  buckets: [lake], catalog: {url: "http://catalog.invalid"}}]`,
		"web/click.json": `{"type": "object", "properties": {"time": {"type": "string", "format": "date-time"}, "url": {"type": "string"}}}`,
	},
}

func lake() m { return m{"BucketARN": "arn:aws:s3:::lake", "ExpectedBucketOwner": "<A>"} }

func channelNamed(name string) m {
	return m{
		"ChannelName": name, "ServiceExecutionRoleARN": deliveryRole,
		"StreamConfigurationList":    list{m{"StreamARN": "<ARN>", "RecordConfiguration": m{"RecordFormatType": "JSON"}}},
		"S3DestinationConfiguration": m{"StorageConfiguration": with(lake(), "CompressionType", "GZIP")},
	}
}

func clickTable() m {
	return m{
		"TableBucketARN": "arn:aws:s3tables:<R>:<A>:bucket/warehouse", "Namespace": "web", "TableName": "clicks", "CompressionType": "ZSTD",
		"PartitionSpec": m{"PartitionFields": list{m{"Transform": "TIME_HOUR", "SourceName": "time"}}},
	}
}

func tableChannelNamed(name string) m {
	in := with(without(channelNamed(name), "S3DestinationConfiguration"), recordFormat+".GSRSchemaARN", clickSchema)
	return with(in, "S3TablesDestinationConfiguration", m{"DeadLetterQueueS3Configuration": lake(), "S3TablesConfigurationList": list{clickTable()}})
}

// channel is the ARN of a channel.
type channel string

func (ch channel) id() string { return path.Base(string(ch)) }

// in returns an input that is valid for most operations on the channel. Each ignores the other members.
func (ch channel) in() m {
	return m{
		"ChannelARN": string(ch), "ResourceARN": string(ch), "Tags": m{"a": "b"}, "TagKeys": list{"k"},
		"S3DestinationConfiguration": m{"DataFreshnessInSeconds": 600},
	}
}

func (c *caller) createChannel(in m) channel {
	c.Helper()
	return channel(c.gives("CreateChannel", in, m{"ChannelDescription": some{"ChannelStatus": "CREATING"}})["ChannelDescription"].(m)["ChannelARN"].(string))
}

// channelIs waits until a channel has a status, and returns its description.
func (c *caller) channelIs(ch channel, status string) (got m) {
	c.Helper()
	c.eventually(func() error {
		if got = c.ok("DescribeChannel", ch.in())["ChannelDescription"].(m); got["ChannelStatus"] != status {
			return fmt.Errorf("%v", got)
		}
		return nil
	})
	return got
}

// streamWithChannel creates the row's stream on demand, and an ACTIVE channel with the same name.
func (c *caller) streamWithChannel() channel {
	c.Helper()
	c.create(0, m{"ShardCount": nil})
	ch := c.createChannel(channelNamed("<S>"))
	c.channelIs(ch, "ACTIVE")
	return ch
}

var channelRows = []row{
	{"9 CreateChannel/defaults", func(c *caller) {
		ch := c.streamWithChannel()
		c.want("id", like(`[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}`), ch.id())
		c.want("channel", m{
			"ChannelName": "<S>", "ChannelARN": "arn:aws:kinesis:<R>:<A>:channel/" + ch.id(), "ChannelId": ch.id(), "ChannelStatus": "ACTIVE",
			"ChannelCreationTimestamp": aTime, "ServiceExecutionRoleARN": deliveryRole, "LoggingConfiguration": m{"CloudWatchLogs": m{"Enabled": false}},
			"StreamConfigurationList": list{m{
				"StreamARN": "<ARN>", "StreamCreationTimestamp": timeIn(c.summary(), "StreamCreationTimestamp"), "RecordConfiguration": m{"RecordFormatType": "JSON"},
			}},
			"S3DestinationConfiguration": m{
				"DataFreshnessInSeconds":         300,
				"DeadLetterQueueS3Configuration": with(lake(), "ErrorOutputPrefix", "kinesis-channel/errors/<S>/"+ch.id()+"/"),
				"StorageConfiguration": with(with(with(lake(), "CompressionType", "GZIP"), "StorageClass", "STANDARD"), "OutputKeyTemplate",
					"kinesis-channel/!{channel-name}/!{channel-id}/!{yyyy}/!{MM}/!{dd}/!{HH}/!{channel-name}-!{channel-id}-!{yyyy}-!{MM}-!{dd}-!{HH}-!{mm}!{extension}"),
			},
		}, c.channelIs(ch, "ACTIVE"))
		c.want("summary", some{"ChannelCount": 1}, c.summary())
		c.gives("DescribeLimits", m{}, some{"ChannelCount": atLeast(1)})
	}},
	{"9 CreateChannel/beyond AWS's limits", func(c *caller) {
		c.create(1)
		in := with(channelNamed("<S>"), freshness, 1)
		c.createChannel(in)
		c.createChannel(with(with(in, "ChannelName", "<S>-2"), "Tags", m{"shardstream:from": "trim-horizon"}))
		c.refused("CreateChannel", with(in, freshness, 0), validation, "DataFreshnessInSeconds must be between 1 and 86400.")
		c.refusedLike("CreateChannel", with(in, "Tags", m{"shardstream:from": "oldest"}), validation, "The tag shardstream:from must be .*")
	}},
	{"9 CreateChannel/refusals", func(c *caller) {
		c.streamWithChannel()
		in, table := channelNamed("<S>"), tableChannelNamed("<S>")
		one := in["StreamConfigurationList"].(list)[0]
		many, _ := manyTags(51)
		c.refused("CreateChannel", in, resourceInUse, "Channel <S> under account <A> already exists.")
		c.refused("CreateChannel", with(in, "Tags", many), invalidArgument, "Channel <S> under account <A> cannot have more than 50 tags.")
		c.refused("CreateChannel", with(in, "StreamConfigurationList.StreamARN", "<ARN>-unknown"), notFound, "Stream <S>-unknown under account <A> not found.")
		for text, in := range map[string]m{
			"1 validation error detected: Value at 'channelName' failed to satisfy constraint: Member must satisfy regular expression pattern: [a-zA-Z0-9_.-]+": channelNamed("a b"),

			"StreamConfigurationList should contain exactly 1 stream.":                with(in, "StreamConfigurationList", list{one, one}),
			"S3TablesConfigurationList should contain exactly 1 table configuration.": with(table, tableList, list{clickTable(), clickTable()}),
			"PartitionSpec is required.":                                              with(table, tableList, list{without(clickTable(), "PartitionSpec")}),
		} {
			c.refused("CreateChannel", in, validation, text)
		}
		for pattern, in := range map[string]m{
			"Exactly one of .*":       without(in, "S3DestinationConfiguration"),
			"Exactly one .*":          with(table, "S3DestinationConfiguration", in["S3DestinationConfiguration"]),
			".*GSR_JSON.*":            with(in, recordFormat+".RecordFormatType", "GSR_JSON"),
			".*STRING.*":              with(table, recordFormat+".RecordFormatType", "STRING"),
			"GSRSchemaARN is .*":      with(table, recordFormat, m{"RecordFormatType": "JSON"}),
			".*aws/kinesis.":          with(in, "EncryptionConfiguration", m{"EncryptionType": "KMS", "KeyId": "alias/aws/kinesis"}),
			"ErrorOutputPrefix mus.*": with(in, "S3DestinationConfiguration.DeadLetterQueueS3Configuration", with(lake(), "ErrorOutputPrefix", "../")),
		} {
			c.refusedLike("CreateChannel", in, validation, pattern)
		}
	}},
	{"9 CreateChannel/key templates", func(c *caller) {
		c.create(1)
		const periods = "must not contain consecutive periods, period-only path segments, or start with /"
		for template, text := range map[string]string{
			"a..b": periods, "a/./b": periods, "/a": periods, "a//b": "must not contain consecutive slashes (//)",
			"a!{yyyy": "contains an unclosed variable placeholder", "!{partition-id}": "contains invalid variable: !{partition-id}",
			strings.Repeat("a", 990) + "!{extension}": "must not expand to more than 986 characters",
		} {
			c.refused("CreateChannel", with(channelNamed("<S>"), storage+".OutputKeyTemplate", template), validation, "OutputKeyTemplate "+text)
		}
		c.createChannel(with(with(channelNamed("<S>"), storage+".OutputKeyTemplate", "fixed"), storage+".CompressionType", "NONE"))
	}},
	{"9 UpdateChannel/absent members stay", func(c *caller) {
		ch := c.streamWithChannel()
		logs := m{"CloudWatchLogs": m{"Enabled": true, "LogGroupName": "/aws/kinesis/<S>/" + ch.id(), "LogStreamName": "DestinationDelivery"}}
		c.ok("UpdateChannel", m{"ChannelARN": string(ch), "LoggingConfiguration": m{"CloudWatchLogs": m{"Enabled": true}}})
		c.want("channel", some{"S3DestinationConfiguration": some{"DataFreshnessInSeconds": 300}}, c.channelIs(ch, "ACTIVE"))
		want := some{"ChannelStatus": "UPDATING", "LoggingConfiguration": logs, "S3DestinationConfiguration": some{"DataFreshnessInSeconds": 600}}
		c.gives("UpdateChannel", ch.in(), m{"ChannelDescription": want})
		want["ChannelStatus"] = "ACTIVE"
		c.want("channel", want, c.channelIs(ch, "ACTIVE"))
		c.refusedLike("UpdateChannel", m{"ChannelARN": string(ch)}, validation, "At least one .*")
		c.refusedLike("UpdateChannel", with(ch.in(), "S3TablesDestinationConfiguration", m{"DataFreshnessInSeconds": 600}), validation, ".*destination type S3.")
	}},
	{"9 DeleteChannel/frees the name and the stream", func(c *caller) {
		ch := c.streamWithChannel()
		c.refused("DeleteStream", m{"StreamName": "<S>", "EnforceConsumerDeletion": true}, resourceInUse,
			"Stream <S> under account <A> cannot be deleted because it is associated with one or more channels. Delete all associated channels before deleting the stream.")
		c.empty("DeleteChannel", ch.in())
		second := c.createChannel(channelNamed("<S>"))
		for _, op := range []string{"DescribeChannel", "UpdateChannel", "DeleteChannel", "TagResource", "ListTagsForResource"} {
			c.refused(op, ch.in(), notFound, "Channel "+ch.id()+" under account <A> not found.")
		}
		c.empty("DeleteChannel", second.in())
		c.empty("DeleteStream", m{"StreamName": "<S>"})
	}},
	{"9 ListChannels/pages and filters", func(c *caller) {
		ch := c.streamWithChannel()
		c.createChannel(channelNamed("<S>-b"))
		c.createChannel(channelNamed("<S>-a"))
		streams := list{m{"StreamARN": "<ARN>", "StreamCreationTimestamp": timeIn(c.summary(), "StreamCreationTimestamp")}}
		in := m{"StreamFilter": streams, "MaxResults": 2}
		first := m{
			"ChannelName": "<S>", "ChannelARN": string(ch), "ChannelId": ch.id(), "ChannelStatus": "ACTIVE", "ChannelCreationTimestamp": aTime,
			"ChannelDestinationType": "S3", "Streams": streams,
		}
		page := c.gives("ListChannels", in, m{"ChannelSummaries": list{first, some{"ChannelName": "<S>-a"}}, "NextToken": someText})
		c.gives("ListChannels", with(in, "NextToken", page["NextToken"]), m{"ChannelSummaries": list{some{"ChannelName": "<S>-b"}}})
		c.gives("ListChannels", with(in, "StreamFilter.StreamARN", "<ARN>-unknown"), m{"ChannelSummaries": list{}})
		c.gives("ListChannels", with(in, "StreamFilter.StreamCreationTimestamp", moment(1700000000000)), m{"ChannelSummaries": list{}})
		c.refused("ListChannels", m{"NextToken": "none"}, validation, "Invalid NextToken.")
	}},
	{"9 channels/tags, and no policies", func(c *caller) {
		c.create(1)
		ch := c.createChannel(with(channelNamed("<S>"), "Tags", m{"k": "v", "l": "w"}))
		c.empty("TagResource", ch.in())
		c.empty("UntagResource", ch.in())
		c.gives("ListTagsForResource", ch.in(), m{"Tags": pairs("a", "b", "l", "w")})
		c.gives("ListTagsForResource", m{"ResourceARN": "<ARN>"}, m{"Tags": list{}})
		many, _ := manyTags(49)
		c.refused("TagResource", with(ch.in(), "Tags", many), invalidArgument, "Channel <S> under account <A> cannot have more than 50 tags.")

		const policy = `{"Statement":{"Effect":"Allow","Principal":"*","Action":"*","Resource":"*"}}`
		c.empty("PutResourcePolicy", m{"ResourceARN": "<ARN>", "Policy": policy})
		c.refusedLike("PutResourcePolicy", with(ch.in(), "Policy", policy), validation, ".*resource policy.")
		c.gives("GetResourcePolicy", ch.in(), m{"Policy": "{}"})
		c.refusedLike("DeleteResourcePolicy", ch.in(), notFound, ".*")
	}},
}

var slowChannelRows = []row{
	{"9 channels/CREATING and DELETING", func(c *caller) {
		c.creating()
		c.refused("CreateChannel", channelNamed("<S>"), resourceInUse, "Stream <S> under account <A> not ACTIVE, instead in state CREATING")
		c.updating()
		ch := c.createChannel(channelNamed("<S>"))
		for _, state := range []string{"CREATING", "DELETING"} {
			c.gives("DescribeChannel", ch.in(), m{"ChannelDescription": some{"ChannelStatus": state}})
			c.refused("UpdateChannel", ch.in(), resourceInUse, "Channel <S> under account <A> not ACTIVE, instead in state "+state+".")
			c.refused("CreateChannel", channelNamed("<S>"), resourceInUse, "Channel <S> under account <A> already exists.")
			c.empty("DeleteChannel", ch.in())
		}
	}},
}

var roleRows = []row{
	{"9 CreateChannel/AWS's limits", func(c *caller) {
		c.create(0, m{"ShardCount": nil})
		for _, seconds := range []int{299, 901} {
			c.refused("CreateChannel", with(channelNamed("<S>"), freshness, seconds), validation, "DataFreshnessInSeconds must be between 300 and 900.")
		}
		for kind, named := range map[string]func(string) m{"S3": channelNamed, "S3_TABLES": tableChannelNamed} {
			c.createChannel(named("<S>-" + kind))
			c.refused("CreateChannel", named("<S>"), limitExceeded,
				"This request exceeds the limit on the number of channels with destination type "+kind+" that can be associated with stream <ARN>. Limit: 1.")
		}
		c.refusal("ListChannels", c.exceed("ListChannels", m{}), limitExceeded, "Rate exceeded for account <A>.")
		c.s += "-provisioned"
		c.create(1)
		c.refused("CreateChannel", channelNamed("<S>"), validation,
			"Request is invalid. Stream <S> under account <A> is in Provisioned mode. Please enable On-demand mode to use this feature.")
	}},
	{"9 CreateChannel/roles, buckets and schemas", func(c *caller) {
		c.create(0, m{"ShardCount": nil})
		c.refused("CreateChannel", with(channelNamed("<S>"), "ServiceExecutionRoleARN", deliveryRole+"-unknown"), validation,
			"Unable to assume the service execution role. Verify that the role exists and the trust policy allows Kinesis service principal and sts:AssumeRole permissions.")
		c.refusedLike("CreateChannel", with(channelNamed("<S>"), storage+".BucketARN", "arn:aws:s3:::other"), validation, `.*may not use the bucket "other".`)
		in := tableChannelNamed("<S>")
		c.refusedLike("CreateChannel", with(in, tableList+".PartitionSpec.PartitionFields.SourceName", "url"), validation, "Unable to use the schema: .*")

		ch := c.createChannel(with(in, recordFormat+".GSRSchemaARN", clickSchema+"-unknown"))
		c.want("channel", some{"ChannelStatusReason": like(".*web/click-unknown.json.*")}, c.channelIs(ch, "FAILED"))
		c.empty("DeleteChannel", ch.in())

		key := m{"EncryptionType": "KMS", "KeyId": "alias/lake"}
		ch = c.createChannel(with(in, "EncryptionConfiguration", key))
		c.want("channel", some{
			"EncryptionConfiguration": key,
			"StreamConfigurationList": list{some{"RecordConfiguration": m{"RecordFormatType": "JSON", "GSRSchemaARN": clickSchema}}},
			"S3TablesDestinationConfiguration": m{
				"DataFreshnessInSeconds": 300, "S3TablesConfigurationList": list{clickTable()},
				"DeadLetterQueueS3Configuration": with(lake(), "ErrorOutputPrefix", "kinesis-channel/errors/<S>/"+ch.id()+"/"),
			},
		}, c.channelIs(ch, "CREATING"))
	}},
}
