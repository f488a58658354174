package conformance

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"unicode/utf8"
)

// Section 3.10: the inputs of all operations, according to AWS's API model. The rows send each
// member of each operation absent, as null, with each wrong type, and with a violation of each of
// its constraints. Sections 1.6 and 1.7 have the texts.

// kind is the type of a member in the API model.
type kind int

const (
	aString kind = iota
	anInteger
	aBoolean
	aBlob
	aTimestamp
	aList
	aMap
	aStructure
)

// shape describes the valid and invalid values of a member.
type shape struct {
	kind  kind
	valid any
	bad   []violation // at least one for each constraint
}

// violation is a value that violates constraints. The error prints the value and the constraints.
type violation struct {
	value       any
	shown       string // "" if the error does not print the value
	constraints []string
}

func notLess(what string, n int) string {
	return fmt.Sprintf("Member must have %s greater than or equal to %d", what, n)
}

func notMore(what string, n int) string {
	return fmt.Sprintf("Member must have %s less than or equal to %d", what, n)
}

func pattern(p string) string { return "Member must satisfy regular expression pattern: " + p }

// text returns the shape of a string of 1 to longest characters, or of any length if longest is 0.
// p is the pattern of valid strings, and unfit violates p. stem, padded with its last character,
// violates only the maximum length.
func text(valid, stem string, longest int, p, unfit string) shape {
	s := shape{kind: aString, valid: valid}
	empty := violation{"", "''", nil}
	if p != "" {
		s.bad = append(s.bad, violation{unfit, "'" + unfit + "'", []string{pattern(p)}})
		empty.constraints = append(empty.constraints, pattern(p))
	}
	if longest > 0 {
		empty.constraints = append(empty.constraints, notLess("length", 1))
		last := []rune(stem)[utf8.RuneCountInString(stem)-1]
		long := stem + strings.Repeat(string(last), longest+1-utf8.RuneCountInString(stem))
		s.bad = append(s.bad, violation{long, "'" + long + "'", []string{notMore("length", longest)}})
	}
	if len(empty.constraints) > 0 {
		s.bad = append(s.bad, empty)
	}
	return s
}

func name(valid string) shape { return text(valid, "n", 128, `[a-zA-Z0-9_.-]+`, "b*d name") }

// number returns the shape of an integer from least to most. -1 means no limit.
func number(valid, least, most int) shape {
	s := shape{kind: anInteger, valid: valid}
	if least >= 0 {
		s.bad = append(s.bad, violation{least - 1, fmt.Sprintf("'%d'", least-1), []string{notLess("value", least)}})
	}
	if most >= 0 {
		s.bad = append(s.bad, violation{most + 1, fmt.Sprintf("'%d'", most+1), []string{notMore("value", most)}})
	}
	return s
}

func enum(values ...string) shape {
	all := "Member must satisfy enum value set: [" + strings.Join(values, ", ") + "]"
	return shape{kind: aString, valid: values[0], bad: []violation{
		{"NO_SUCH", "'NO_SUCH'", []string{all}},
		{"", "''", []string{all}},
	}}
}

const (
	hashKeyPattern  = `0|([1-9]\d{0,38})`
	streamIDPattern = `[a-z0-9]{20}-[a-z0-9]{3}`
	sequencePattern = `0|([1-9]\d{0,128})`
	tagKeyItem      = "[Member must have length less than or equal to 128, Member must have length greater than or equal to 1]"
	tagValueItem    = "[Member must have length less than or equal to 256, Member must have length greater than or equal to 0]"
	metricItem      = "[Member must satisfy enum value set: [IncomingBytes, IncomingRecords, OutgoingBytes, OutgoingRecords, WriteProvisionedThroughputExceeded, ReadProvisionedThroughputExceeded, IteratorAgeMilliseconds, ALL]]"
)

func repeated(n int, item any) (items list) {
	for range n {
		items = append(items, item)
	}
	return items
}

func printed(items list) string {
	return strings.Trim(strings.Join(strings.Fields(fmt.Sprint(items)), ", "), "")
}

// manyTags returns n different tags, and their form in errors.
func manyTags(n int) (tags m, shown string) {
	tags = m{}
	for i := range n {
		tags[fmt.Sprintf("k%03d", i)] = "v"
	}
	var pairs []string
	for _, key := range slices.Sorted(maps.Keys(tags)) {
		pairs = append(pairs, key+"=v")
	}
	return tags, "'{" + strings.Join(pairs, ", ") + "}'"
}

var shapes = func() map[string]shape {
	longKey, longValue := strings.Repeat("k", 129), strings.Repeat("v", 257)
	tags201, tags201Shown := manyTags(201)
	keys51, metrics8 := repeated(51, "k"), repeated(8, "ALL")
	record := m{"Data": []byte("x"), "PartitionKey": "k"}
	queueName := name("<S>")
	for i := range queueName.bad {
		queueName.bad[i].shown = ""
	}
	const queueARN = "arn:aws:kinesis:us-east-1:000000000000:queue/q"
	streams := shape{kind: aList, valid: list{m{"StreamARN": "<ARN>"}}, bad: []violation{{list{}, "'[]'", []string{notLess("length", 1)}}}}
	entry := m{"ReceiptHandle": "handle", "VisibilityTimeoutSeconds": 0}
	return map[string]shape{
		"QueueName":       queueName,
		"QueueARN":        text(queueARN, queueARN, 2048, `arn:aws.*:kinesis:.*:\d{12}:queue/\S+`, "<ARN>"),
		"Limit10":         number(10, 1, 10),
		"WaitTimeSeconds": number(1, 1, 20),
		"ReceiptHandle":   text("handle", "h", 1024, "", ""),
		"Entries": {kind: aList, valid: list{entry}, bad: []violation{
			{list{}, "'[]'", []string{notLess("length", 1)}},
			{repeated(11, entry), "", []string{notMore("length", 10)}},
		}},
		"QueueStreams":    streams,
		"QueueAttributes": {kind: aStructure, valid: m{}},
		"QueuePosition":   {kind: aStructure, valid: m{"Type": "LATEST"}},
		"Visibility":      number(30, 0, 43200),

		"StreamName":   name("<S>"),
		"ConsumerName": name("consumer"),
		"ShardId":      name("shardId-000000000000"),
		"StreamARN":    text("<ARN>", "arn:aws:kinesis:us-east-1:000000000000:stream/s", 2048, `arn:aws.*:kinesis:.*:\d{12}:stream/\S+`, "arn:aws:kinesis:r:1:stream/s"),
		"ResourceARN":  text("<ARN>", "arn:aws:kinesis:us-east-1:000000000000:stream/s", 2048, `arn:aws.*:kinesis:.*:\d{12}:.*(stream|channel|queue)/\S+`, "<S>"),
		"ConsumerARN":  text("<ARN>/consumer/c:1700000000", "arn:aws:kinesis:us-east-1:000000000000:stream/s/consumer/c:1", 2048, `^(arn):aws.*:kinesis:.*:\d{12}:.*stream\/[a-zA-Z0-9_.-]+\/consumer\/[a-zA-Z0-9_.-]+:[0-9]+`, "<ARN>"),
		"StreamId": {kind: aString, valid: "abcdefghijklmnopqrst-abc", bad: []violation{
			{"ABCDEFGHIJKLMNOPQRST-ABC", "'ABCDEFGHIJKLMNOPQRST-ABC'", []string{pattern(streamIDPattern)}},
			{"", "''", []string{pattern(streamIDPattern), notLess("length", 1)}},
			{"abcdefghijklmnopqrst-abcd", "'abcdefghijklmnopqrst-abcd'", []string{pattern(streamIDPattern), notMore("length", 24)}},
		}},
		"PartitionKey":   text("key", "é", 256, "", ""),
		"KeyId":          text("alias/aws/kinesis", "k", 2048, "", ""),
		"TagKey":         text("key", "k", 128, "", ""),
		"ShardIterator":  text("AAAAAAAAAAE", "A", 512, "", ""),
		"HashKey":        text("7", "7", 0, hashKeyPattern, "01"),
		"SequenceNumber": text("7", "7", 0, sequencePattern, "-1"),
		"NextToken":      text("token", "t", 1<<20, "", ""),
		"Policy":         {kind: aString, valid: "{}"},

		"Limit10000":         number(10, 1, 10000),
		"Limit50":            number(10, 1, 50),
		"ShardCount":         number(1, 1, 100000),
		"RetentionHours":     number(24, -1, -1),
		"MaxRecordSizeInKiB": number(1024, 1024, 10240),
		"Throughput":         number(0, 0, -1),

		"EncryptionType":    enum("NONE", "KMS"),
		"ScalingType":       enum("UNIFORM_SCALING"),
		"ShardIteratorType": enum("AFTER_SEQUENCE_NUMBER", "LATEST", "AT_TIMESTAMP", "AT_SEQUENCE_NUMBER", "TRIM_HORIZON"),

		"Boolean":   {kind: aBoolean, valid: false},
		"Data":      {kind: aBlob, valid: []byte("data")},
		"Timestamp": {kind: aTimestamp, valid: moment(1700000000123)},

		"TagMap": {kind: aMap, valid: m{"key": "value"}, bad: []violation{
			{m{}, "'{}'", []string{notLess("length", 1)}},
			{tags201, tags201Shown, []string{notMore("length", 200)}},
			{m{"": "v"}, "'{=v}'", []string{"Map keys must satisfy constraint: " + tagKeyItem}},
			{m{longKey: "v"}, "'{" + longKey + "=v}'", []string{"Map keys must satisfy constraint: " + tagKeyItem}},
			{m{"k": longValue}, "'{k=" + longValue + "}'", []string{"Map value must satisfy constraint: " + tagValueItem}},
		}},
		"TagKeyList": {kind: aList, valid: list{"key"}, bad: []violation{
			{list{}, "'[]'", []string{notLess("length", 1)}},
			{keys51, "'" + printed(keys51) + "'", []string{notMore("length", 50)}},
			{list{""}, "'[]'", []string{"Member must satisfy constraint: " + tagKeyItem}},
			{list{longKey}, "'[" + longKey + "]'", []string{"Member must satisfy constraint: " + tagKeyItem}},
		}},
		"MetricsNameList": {kind: aList, valid: list{"IncomingBytes"}, bad: []violation{
			{list{}, "'[]'", []string{notLess("length", 1)}},
			{metrics8, "'" + printed(metrics8) + "'", []string{notMore("length", 7)}},
			{list{"IncomingBytes", "x"}, "'[IncomingBytes, x]'", []string{"Member must satisfy constraint: " + metricItem}},
		}},
		"Records": {kind: aList, valid: list{record}, bad: []violation{
			{list{}, "'[]'", []string{notLess("length", 1)}},
			{repeated(501, record), "", []string{notMore("length", 500)}},
		}},
		"StreamModeDetails":                  {kind: aStructure, valid: m{"StreamMode": "PROVISIONED"}},
		"ShardFilter":                        {kind: aStructure, valid: m{"Type": "AT_LATEST"}},
		"StartingPosition":                   {kind: aStructure, valid: m{"Type": "LATEST"}},
		"MinimumThroughputBillingCommitment": {kind: aStructure, valid: m{"Status": "DISABLED"}},
	}
}()

// inner lists the members of nested structures, by the name of the enclosing shape.
var inner = map[string]string{
	"Entries":                            "ReceiptHandle*",
	"QueueAttributes":                    "VisibilityTimeoutSeconds:Visibility",
	"QueueStreams":                       "StreamARN* StartingPosition:QueuePosition",
	"QueuePosition":                      "Type*:QueuePositionType Timestamp",
	"StreamFilter":                       "StreamARN* StreamCreationTimestamp:Timestamp",
	"StreamModeDetails":                  "StreamMode*:StreamMode",
	"ShardFilter":                        "Type*:ShardFilterType ShardId Timestamp",
	"StartingPosition":                   "Type*:ShardIteratorType SequenceNumber Timestamp",
	"MinimumThroughputBillingCommitment": "Status*:CommitmentStatus",
	"Records":                            "Data* PartitionKey* ExplicitHashKey:HashKey",

	"ChannelStreams":                   "StreamARN* RecordConfiguration*",
	"RecordConfiguration":              "RecordFormatType* GSRSchemaARN",
	"S3DestinationConfiguration":       "DataFreshnessInSeconds DeadLetterQueueS3Configuration StorageConfiguration*",
	"StorageConfiguration":             "BucketARN* ExpectedBucketOwner* OutputKeyTemplate StorageClass CompressionType*",
	"DeadLetterQueueS3Configuration":   "BucketARN* ExpectedBucketOwner* ErrorOutputPrefix",
	"S3TablesDestinationConfiguration": "DataFreshnessInSeconds DeadLetterQueueS3Configuration* S3TablesConfigurationList*",
	"S3TablesConfigurationList":        "TableBucketARN* Namespace*:TableName TableName* CompressionType*:TableCompression PartitionSpec",
	"PartitionSpec":                    "PartitionFields*",
	"PartitionFields":                  "Transform* SourceName*",
	"EncryptionConfiguration":          "EncryptionType*:ChannelEncryption KeyId*",
	"LoggingConfiguration":             "CloudWatchLogs*",
	"CloudWatchLogs":                   "Enabled*:Boolean LogGroupName LogStreamName",
	"DestinationUpdate":                "DataFreshnessInSeconds*",
}

func init() {
	shapes["StreamMode"] = enum("ON_DEMAND", "PROVISIONED")
	shapes["RecordDistributionStrategy"] = enum("AUTO", "USER_PARTITION_KEY")
	shapes["ShardFilterType"] = enum("AFTER_SHARD_ID", "AT_TRIM_HORIZON", "FROM_TRIM_HORIZON", "AT_LATEST", "AT_TIMESTAMP", "FROM_TIMESTAMP")
	shapes["QueuePositionType"] = enum("TRIM_HORIZON", "LATEST", "AT_TIMESTAMP")
	shapes["CommitmentStatus"] = enum("ENABLED", "DISABLED")
	maps.Copy(shapes, channelShapes())
}

func channelShapes() map[string]shape {
	structure := func(valid m) shape { return shape{kind: aStructure, valid: valid} }
	structures := func(item m, most int) shape {
		return shape{kind: aList, valid: list{item}, bad: []violation{
			{list{}, "'[]'", []string{notLess("length", 1)}},
			{repeated(most+1, item), "", []string{notMore("length", most)}},
		}}
	}
	// bounded is like text, for a pattern that also limits the length.
	bounded := func(valid string, longest int, p string) shape {
		s := text(valid, valid, longest, p, "x")
		s.bad[1].constraints = []string{pattern(p), notMore("length", longest)}
		return s
	}
	const (
		arn    = "arn:aws:kinesis:us-east-1:000000000000:channel/c"
		role   = "arn:aws:iam::000000000000:role/r"
		schema = "arn:aws:glue:us-east-1:000000000000:schema/r/s"
	)
	owner := bounded("000000000000", 12, `\d{12}`)
	for _, i := range []int{0, 2} { // the short values
		owner.bad[i].constraints = []string{pattern(`\d{12}`), notLess("length", 12)}
	}
	logStream := text("s", "s", 512, `[^:*]*`, "a:b")
	logStream.bad[2].constraints = []string{notLess("length", 1)} // the pattern matches the empty string
	record, hour := m{"RecordFormatType": "GSR_JSON"}, m{"Transform": "TIME_HOUR", "SourceName": "time"}
	objects, logs := with(lake(), "CompressionType", "NONE"), m{"Enabled": false}
	return map[string]shape{
		"ChannelName":             shapes["QueueName"],
		"ChannelARN":              text(arn, arn, 2048, `arn:aws.*:kinesis:.*:\d{12}:channel/\S+`, "<ARN>"),
		"ServiceExecutionRoleARN": text(role, role, 512, `arn:aws[-a-z0-9]*:iam::\d{12}:role/[a-zA-Z_0-9+=,.@\-_/]+`, "r"),
		"GSRSchemaARN":            text(schema, schema, 512, `arn:aws[-a-z0-9]*:glue:[-a-z0-9]+:\d{12}:schema/[-a-zA-Z0-9_$#.]+/[-a-zA-Z0-9_$#.]+`, "r/s"),
		"BucketARN":               bounded("arn:aws:s3:::lake", 2048, `arn:aws[-a-z0-9]*:s3:::[a-z0-9._-]{3,63}`),
		"TableBucketARN":          bounded("arn:aws:s3tables:r:000000000000:bucket/lake", 2048, `arn:aws[-a-z0-9]*:s3tables:[-a-z0-9]+:\d{12}:bucket/[a-z0-9_-]{3,63}`),
		"ExpectedBucketOwner":     owner,
		"OutputKeyTemplate":       text("k", "k", 1024, `[0-9A-Za-z!\-_'.*()\/=:{}]+`, "a b"),
		"ErrorOutputPrefix":       text("k", "k", 512, `[0-9A-Za-z!\-_'.*()\/]+`, "a=b"),
		"TableName":               text("t", "t", 255, `[0-9a-z_]+`, "T"),
		"SourceName":              text("c", "c", 255, `[a-zA-Z0-9\.\_]+`, "a-b"),
		"LogGroupName":            text("g", "g", 512, `[\.\-_/#A-Za-z0-9]+`, "a b"),
		"LogStreamName":           logStream,
		"DataFreshnessInSeconds":  number(300, -1, -1),

		"RecordFormatType":  enum("GSR_JSON", "JSON", "STRING", "BYTE_ARRAY"),
		"StorageClass":      enum("STANDARD", "INTELLIGENT_TIERING", "GLACIER_IR"),
		"CompressionType":   enum("NONE", "GZIP", "ZSTD"),
		"TableCompression":  enum("NONE", "ZSTD", "SNAPPY"),
		"Transform":         enum("TIME_HOUR"),
		"ChannelEncryption": enum("KMS"),

		"StreamFilter":                     structures(m{"StreamARN": "<ARN>"}, 10000),
		"ChannelStreams":                   structures(m{"StreamARN": "<ARN>", "RecordConfiguration": record}, 10000),
		"RecordConfiguration":              structure(record),
		"S3DestinationConfiguration":       structure(m{"StorageConfiguration": objects}),
		"StorageConfiguration":             structure(objects),
		"DeadLetterQueueS3Configuration":   structure(lake()),
		"S3TablesDestinationConfiguration": structure(m{"DeadLetterQueueS3Configuration": lake(), "S3TablesConfigurationList": list{clickTable()}}),
		"S3TablesConfigurationList":        structures(clickTable(), 10000),
		"PartitionSpec":                    structure(m{"PartitionFields": list{hour}}),
		"PartitionFields":                  structures(hour, 10),
		"EncryptionConfiguration":          structure(m{"EncryptionType": "KMS", "KeyId": "key"}),
		"LoggingConfiguration":             structure(m{"CloudWatchLogs": logs}),
		"CloudWatchLogs":                   structure(logs),
		"DestinationUpdate":                structure(m{"DataFreshnessInSeconds": 300}),
	}
}

// operation describes the input of an operation. Members with "*" are required. The shape of a
// member is named after ":", or has the name of the member.
type operation struct {
	name    string
	address string // optional member that a valid call needs, mostly to name its resource, or ""
	members string
	class   string // exception for a valid call; "": the call succeeds
}

var operations = []operation{
	{"AcknowledgeDeadLetterQueueRecords", "", "QueueARN* Entries*", notFound},
	{"AcknowledgeQueueRecords", "", "QueueARN* Entries*", notFound},
	{"AddTagsToStream", "StreamName", "StreamName Tags*:TagMap StreamARN StreamId", notFound},
	// The call is refused after the model's checks, because GSR_JSON without a schema fits no destination.
	{"CreateChannel", "", "ChannelName* ServiceExecutionRoleARN* StreamConfigurationList*:ChannelStreams S3DestinationConfiguration S3TablesDestinationConfiguration EncryptionConfiguration Tags:TagMap LoggingConfiguration", validation},
	{"CreateQueue", "", "QueueName* StreamConfigurationList*:QueueStreams QueueAttributes Tags:TagMap", notFound},
	{"CreateStream", "", "StreamName* ShardCount StreamModeDetails Tags:TagMap WarmThroughputMiBps:Throughput MaxRecordSizeInKiB RecordDistributionStrategy", resourceInUse},
	{"DecreaseStreamRetentionPeriod", "StreamName", "StreamName RetentionPeriodHours*:RetentionHours StreamARN StreamId", notFound},
	{"DeleteChannel", "", "ChannelARN*", notFound},
	{"DeleteQueue", "", "QueueARN*", notFound},
	{"DeleteResourcePolicy", "", "ResourceARN* StreamId", notFound},
	{"DeleteStream", "StreamName", "StreamName EnforceConsumerDeletion:Boolean StreamARN StreamId", notFound},
	{"DeregisterStreamConsumer", "ConsumerARN", "StreamARN ConsumerName ConsumerARN StreamId", notFound},
	{"DescribeAccountSettings", "", "", ""},
	{"DescribeChannel", "", "ChannelARN*", notFound},
	{"DescribeLimits", "", "", ""},
	{"DescribeQueue", "", "QueueARN*", notFound},
	{"DescribeStream", "StreamName", "StreamName Limit:Limit10000 ExclusiveStartShardId:ShardId StreamARN StreamId", notFound},
	{"DescribeStreamConsumer", "ConsumerARN", "StreamARN ConsumerName ConsumerARN StreamId", notFound},
	{"DescribeStreamSummary", "StreamName", "StreamName StreamARN StreamId", notFound},
	{"DisableEnhancedMonitoring", "StreamName", "StreamName ShardLevelMetrics*:MetricsNameList StreamARN StreamId", notFound},
	{"EnableEnhancedMonitoring", "StreamName", "StreamName ShardLevelMetrics*:MetricsNameList StreamARN StreamId", notFound},
	{"GetRecords", "", "ShardIterator* Limit:Limit10000 StreamARN StreamId", invalidArgument},
	{"GetResourcePolicy", "", "ResourceARN* StreamId", notFound},
	{"GetShardIterator", "StreamName", "StreamName ShardId* ShardIteratorType* StartingSequenceNumber:SequenceNumber Timestamp StreamARN StreamId", notFound},
	{"IncreaseStreamRetentionPeriod", "StreamName", "StreamName RetentionPeriodHours*:RetentionHours StreamARN StreamId", notFound},
	{"ListChannels", "", "MaxResults:Limit10000 NextToken StreamFilter", ""},
	{"ListQueues", "", "MaxResults:Limit10000 NextToken StreamFilter", ""},
	{"ListShards", "StreamName", "StreamName NextToken ExclusiveStartShardId:ShardId MaxResults:Limit10000 StreamCreationTimestamp:Timestamp ShardFilter StreamARN StreamId", notFound},
	{"ListStreamConsumers", "", "StreamARN* NextToken MaxResults:Limit10000 StreamCreationTimestamp:Timestamp StreamId", notFound},
	{"ListStreams", "", "Limit:Limit10000 ExclusiveStartStreamName:StreamName NextToken", ""},
	{"ListTagsForResource", "", "ResourceARN* StreamId", notFound},
	{"ListTagsForStream", "StreamName", "StreamName ExclusiveStartTagKey:TagKey Limit:Limit50 StreamARN StreamId", notFound},
	{"MergeShards", "StreamName", "StreamName ShardToMerge*:ShardId AdjacentShardToMerge*:ShardId StreamARN StreamId", notFound},
	{"PutRecord", "StreamName", "StreamName Data* PartitionKey* ExplicitHashKey:HashKey SequenceNumberForOrdering:SequenceNumber StreamARN StreamId", notFound},
	{"PutRecords", "StreamName", "Records* StreamName StreamARN StreamId", notFound},
	{"PutResourcePolicy", "", "ResourceARN* StreamId Policy*", notFound},
	{"ReceiveDeadLetterQueueRecords", "", "QueueARN* Limit:Limit10 WaitTimeSeconds VisibilityTimeoutSeconds:Visibility", notFound},
	{"ReceiveQueueRecords", "", "QueueARN* Limit:Limit10 WaitTimeSeconds VisibilityTimeoutSeconds:Visibility", notFound},
	{"RegisterStreamConsumer", "", "StreamARN* ConsumerName* StreamId Tags:TagMap", notFound},
	{"RemoveTagsFromStream", "StreamName", "StreamName TagKeys*:TagKeyList StreamARN StreamId", notFound},
	{"RestoreDeadLetterQueueRecords", "", "QueueARN* Entries*", notFound},
	{"SplitShard", "StreamName", "StreamName ShardToSplit*:ShardId NewStartingHashKey*:HashKey StreamARN StreamId", notFound},
	{"StartStreamEncryption", "StreamName", "StreamName EncryptionType* KeyId* StreamARN StreamId", notFound},
	{"StopStreamEncryption", "StreamName", "StreamName EncryptionType* KeyId* StreamARN StreamId", notFound},
	{"SubscribeToShard", "", "ConsumerARN* StreamId ShardId* StartingPosition*", notFound},
	{"TagResource", "", "Tags*:TagMap ResourceARN* StreamId", notFound},
	{"UntagResource", "", "TagKeys*:TagKeyList ResourceARN* StreamId", notFound},
	{"UpdateAccountSettings", "", "MinimumThroughputBillingCommitment*", ""},
	{"UpdateChannel", "LoggingConfiguration", "ChannelARN* S3DestinationConfiguration:DestinationUpdate S3TablesDestinationConfiguration:DestinationUpdate LoggingConfiguration", notFound},
	{"UpdateDeadLetterQueueRecordsVisibility", "", "QueueARN* Entries*", notFound},
	{"UpdateMaxRecordSize", "StreamARN", "StreamARN StreamId MaxRecordSizeInKiB*", notFound},
	{"UpdateQueue", "", "QueueARN* QueueAttributes*", notFound},
	{"UpdateQueueRecordsVisibility", "", "QueueARN* Entries*", notFound},
	{"UpdateShardCount", "StreamName", "StreamName TargetShardCount*:ShardCount ScalingType* StreamARN StreamId", notFound},
	{"UpdateStreamMode", "", "StreamARN* StreamId StreamModeDetails* WarmThroughputMiBps:Throughput", notFound},
	{"UpdateStreamRecordDistributionStrategy", "", "StreamARN* StreamId RecordDistributionStrategy*", notFound},
	{"UpdateStreamWarmThroughput", "StreamName", "StreamARN StreamName StreamId WarmThroughputMiBps*:Throughput", notFound},
}

// field is a member of an input.
type field struct {
	name     string
	required bool
	shape    shape
	members  string // of a nested structure
}

func fields(members string) (all []field) {
	for _, f := range strings.Fields(members) {
		name, shapeName, given := strings.Cut(f, ":")
		name, required := strings.CutSuffix(name, "*")
		if !given {
			shapeName = name
		}
		s, known := shapes[shapeName]
		if !known {
			panic("no shape " + shapeName)
		}
		all = append(all, field{name, required, s, inner[shapeName]})
	}
	return all
}

// pathOf returns the name of a member in errors.
func pathOf(name string) string { return strings.ToLower(name[:1]) + name[1:] }

// wrongTypes returns values that are not of kind k, keyed by the expected error message.
func wrongTypes(f *format, k kind) map[string]any {
	const numberClass = "com.amazon.coral.value.json.numbers.TruncatingBigNumber"
	class := func(class, as string) string { return "class " + class + " can not be converted to " + as }
	switch k {
	case aList:
		return map[string]any{"Expected list or null": "x", "Start of structure or map found where not expected.": m{}}
	case aMap:
		return map[string]any{"Expected map or null": 1, "Start of list found where not expected": list{}}
	case aStructure:
		return map[string]any{"Expected null": true, "Start of list found where not expected": list{}}
	}
	wrong := map[string]any{
		"Start of list found where not expected":              list{},
		"Start of structure or map found where not expected.": m{},
	}
	switch k {
	case aString:
		wrong[class("java.lang.Boolean", "an String")] = true
		wrong[class(numberClass, "an String")] = 5
	case anInteger:
		wrong[class("java.lang.String", "an Integer")] = "5"
		wrong[class("java.lang.Boolean", "an Integer")] = true
	case aBoolean:
		wrong[class(numberClass, "an Boolean")] = 1
		wrong["'MAYBE' can not be converted to an Boolean"] = "maybe"
	case aBlob:
		wrong[class("java.lang.Boolean", "a Blob")] = false
		wrong[class(numberClass, "a Blob")] = 5
		if f == inCBOR {
			wrong[class("java.lang.String", "a Blob")] = "eA=="
		}
	case aTimestamp:
		wrong[class("java.lang.String", "milliseconds since epoch")] = "2016-04-04"
		wrong[class("java.lang.Boolean", "milliseconds since epoch")] = true
		if f == inCBOR {
			wrong[class(numberClass, "milliseconds since epoch")] = 1700000000
		}
	}
	return wrong
}

// with returns a copy of in with the member at path set to value. A dotted path reaches into a
// structure, or into the first element of a list and drops the other elements.
func with(in m, path string, value any) m {
	out := maps.Clone(in)
	outer, inside, nested := strings.Cut(path, ".")
	if !nested {
		out[outer] = value
		return out
	}
	if records, ok := in[outer].(list); ok {
		out[outer] = list{with(records[0].(m), inside, value)}
	} else {
		out[outer] = with(in[outer].(m), inside, value)
	}
	return out
}

func without(in m, path string) m {
	outer, inside, nested := strings.Cut(path, ".")
	if !nested {
		out := maps.Clone(in)
		delete(out, outer)
		return out
	}
	if records, ok := in[outer].(list); ok {
		return with(in, outer, list{without(records[0].(m), inside)})
	}
	return with(in, outer, without(in[outer].(m), inside))
}

func modelRows() (rows []row) {
	for _, op := range operations {
		rows = append(rows, row{"3.10 model/" + op.name, func(c *caller) { checkModel(c, op) }})
	}
	return rows
}

func checkModel(c *caller, op operation) {
	all := fields(op.members)
	valid := m{}
	for _, f := range all {
		if f.required || f.name == op.address {
			valid[f.name] = f.shape.valid
		}
	}
	if op.name == "CreateStream" {
		c.create(1)
	}
	check := &modelCheck{caller: c, op: op, valid: valid}
	check.same("a valid call", valid)
	check.same("an unknown member", with(valid, "Unknown", m{"x": list{nil}}))
	for _, f := range all {
		check.member(f, f.name, pathOf(f.name))
	}
}

// maxShown is how many bytes of a value an error repeats.
const maxShown = 16 << 10

type modelCheck struct {
	*caller
	op    operation
	valid m
}

// same checks that a call gets the same status and exception as a valid call.
func (c *modelCheck) same(what string, in m) {
	c.Helper()
	a := c.call(c.op.name, in)
	if c.op.class == "" && a.status != http.StatusOK || c.op.class != "" && (a.status != http.StatusBadRequest || a.body["__type"] != c.op.class) ||
		strings.Contains(string(a.raw), "failed to satisfy constraint") {
		c.Errorf("%s: %d %s, want %s", what, a.status, a.raw, c.op.class)
	}
}

// member sends a member, and each member inside it, in each invalid form.
func (c *modelCheck) member(f field, at, path string) {
	c.Helper()
	null := with(c.valid, at, nil)
	switch {
	case f.required:
		text := "1 validation error detected: Value null at '" + path + "' failed to satisfy constraint: Member must not be null"
		c.refusal(at+" null", c.call(c.op.name, null), validation, text)
		c.refusal(at+" absent", c.call(c.op.name, without(c.valid, at)), validation, text)
	case f.name != c.op.address:
		c.same(at+" null", null)
	}
	for message, value := range wrongTypes(c.format, f.shape.kind) {
		in := with(c.valid, at, value)
		c.refusal(fmt.Sprintf("%s of a wrong type, %v", at, value), c.call(c.op.name, in), serialization, message)
	}
	for _, bad := range f.shape.bad {
		value := c.text(bad.shown)
		if len(value) > maxShown { // AWS repeats the whole value
			value = value[:maxShown] + "..."
		}
		if value != "" {
			value += " "
		}
		var entries []string
		for _, constraint := range bad.constraints {
			entries = append(entries, "Value "+value+"at '"+path+"' failed to satisfy constraint: "+constraint)
		}
		text := fmt.Sprintf("%d validation errors detected: ", len(entries))
		if len(entries) == 1 {
			text = "1 validation error detected: "
		}
		c.refusal(fmt.Sprintf("%s = %.40v", at, bad.value), c.call(c.op.name, with(c.valid, at, bad.value)), validation, text+strings.Join(entries, "; "))
	}
	inside := *c
	if !f.required {
		inside.valid = with(c.valid, at, f.shape.valid)
	}
	if f.shape.kind == aList {
		path += ".1.member"
	}
	for _, in := range fields(f.members) {
		inside.member(in, at+"."+in.name, path+"."+pathOf(in.name))
	}
}
