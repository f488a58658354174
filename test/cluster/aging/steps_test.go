package aging

import (
	"bytes"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"slices"
	"strings"

	"github.com/aws/smithy-go/eventstream"
)

// Each step that creates something also registers its deletion. Each record carries the name of its round as a mark,
// and each step that consumes waits for that mark.

func arnOf(stream string) string { return "arn:aws:kinesis:us-east-1:" + account + ":stream/" + stream }

func markOf(base64Data string) string {
	var record struct{ Mark string }
	_ = json.NewDecoder(base64.NewDecoder(base64.StdEncoding, strings.NewReader(base64Data))).Decode(&record) // others have no mark
	return record.Mark
}

func (c *client) hasMark(records []any) bool {
	return slices.ContainsFunc(records, func(r any) bool { return markOf(text(r, "Data")) == c.name })
}

func (c *client) awaitActive(op string, in m, path string) {
	c.await(path+" ACTIVE", func() bool { return text(c.kinesis(op, in), path) == "ACTIVE" })
}

// change calls an operation on a stream, and waits until the stream is ACTIVE.
func (c *client) change(op, stream string, in m) {
	in["StreamName"] = stream
	c.kinesis(op, in)
	c.awaitStream(stream)
}

func (c *client) awaitStream(stream string) {
	c.awaitActive("DescribeStreamSummary", m{"StreamName": stream}, "StreamDescriptionSummary.StreamStatus")
}

func (c *client) createStream(name string, in m) {
	c.cleanup(func() { c.kinesis("DeleteStream", m{"StreamName": name}) })
	c.change("CreateStream", name, in)
}

// someStream returns the stream steady, or in each third round a stream that ends with the round.
func (c *client) someStream() string {
	if c.round%3 > 0 {
		return "steady"
	}
	c.createStream(c.name, m{"ShardCount": 1})
	return c.name
}

func (c *client) encrypt(stream string) {
	c.change("StartStreamEncryption", stream, m{"EncryptionType": "KMS", "KeyId": "alias/aws/kinesis"})
}

func (c *client) scale(stream string, shards int) {
	c.change("UpdateShardCount", stream, m{"TargetShardCount": shards, "ScalingType": "UNIFORM_SCALING"})
}

// place names a record.
type place struct{ shard, sequence string }

// put puts records of about 1 KB, and returns the place of the first.
func (c *client) put(stream string, count int) (first place) {
	records := make([]m, count)
	for i := range records {
		records[i] = m{"PartitionKey": rand.Text(), "Data": encode(m{"mark": c.name, "note": strings.Repeat(rand.Text(), 38)})}
	}
	c.await("a put", func() bool {
		answer := c.kinesis("PutRecords", m{"StreamName": stream, "Records": records})
		if results := list(answer, "Records"); len(results) > 0 {
			first = place{text(results[0], "ShardId"), text(results[0], "SequenceNumber")}
		}
		return at(answer, "FailedRecordCount") == 0.0
	})
	return first
}

// read reads a shard from a position until done accepts some records.
func (c *client) read(stream, shard string, from m, done func(records []any) bool) {
	from["StreamName"], from["ShardId"] = stream, shard
	next := text(c.kinesis("GetShardIterator", from), "ShardIterator")
	c.await("records of "+stream, func() bool {
		answer := c.kinesis("GetRecords", m{"ShardIterator": next, "Limit": 100})
		next = text(answer, "NextShardIterator")
		return done(list(answer, "Records"))
	})
}

func (c *client) get(stream string, p place) {
	c.await("a shard of "+stream, func() bool { // a mirror gets its shards later
		return slices.ContainsFunc(c.shards(stream), func(s any) bool { return text(s, "ShardId") == p.shard })
	})
	c.read(stream, p.shard, m{"ShardIteratorType": "AT_SEQUENCE_NUMBER", "StartingSequenceNumber": p.sequence}, c.hasMark)
}

func (c *client) shards(stream string) []any {
	return list(c.kinesis("ListShards", m{"StreamName": stream}), "Shards")
}

func (c *client) grant(arn, action string) {
	statement := m{"Effect": "Allow", "Principal": m{"AWS": roleARN + "pod"}, "Action": "kinesis:" + action, "Resource": arn}
	c.kinesis("PutResourcePolicy", m{"ResourceARN": arn, "Policy": string(encode(m{"Version": "2012-10-17", "Statement": []m{statement}}))})
}

func (c *client) createConsumer(stream string) (arn string) {
	in := m{"StreamARN": arnOf(stream), "ConsumerName": c.name}
	c.cleanup(func() { c.kinesis("DeregisterStreamConsumer", in) })
	arn = text(c.kinesis("RegisterStreamConsumer", in), "Consumer.ConsumerARN")
	c.awaitActive("DescribeStreamConsumer", in, "ConsumerDescription.ConsumerStatus")
	return arn
}

// subscribe hangs up when it has got the mark.
func (c *client) subscribe(consumer string, p place) {
	in := m{"ConsumerARN": consumer, "ShardId": p.shard, "StartingPosition": m{"Type": "AT_SEQUENCE_NUMBER", "SequenceNumber": p.sequence}}
	c.await("an event of a subscription", func() bool {
		answer, err := c.open(kinesisRequest("SubscribeToShard", in))
		if err != nil {
			return false
		}
		defer answer.Body.Close()
		for answer.StatusCode == http.StatusOK {
			var event any
			message, err := eventstream.NewDecoder().Decode(answer.Body, nil)
			if err != nil {
				break
			}
			if json.Unmarshal(message.Payload, &event) == nil && c.hasMark(list(event, "Records")) {
				return true
			}
		}
		return false
	})
}

func (c *client) createQueue(stream, name string) (arn string) {
	in := m{"QueueName": name, "StreamConfigurationList": []m{{"StreamARN": arnOf(stream)}}}
	arn = text(c.kinesis("CreateQueue", in), "QueueDescription.QueueARN")
	c.cleanup(func() { c.kinesis("DeleteQueue", m{"QueueARN": arn}) })
	c.awaitActive("DescribeQueue", m{"QueueARN": arn}, "QueueDescription.QueueStatus")
	return arn
}

// work acknowledges the records of a queue until it has got the mark, and the queue has few records left.
func (c *client) work(queue string) {
	for found, more := false, true; c.err == nil && (more || !found); {
		records := list(c.kinesis("ReceiveQueueRecords", m{"QueueARN": queue, "Limit": 10, "WaitTimeSeconds": 1}), "QueueRecords")
		var entries []m
		for _, r := range records {
			entries = append(entries, m{"ReceiptHandle": text(r, "ReceiptHandle")})
		}
		if len(entries) > 0 {
			c.kinesis("AcknowledgeQueueRecords", m{"QueueARN": queue, "Entries": entries})
		}
		found, more = found || c.hasMark(records), len(records) == 10
	}
}

func (c *client) createMapping(stream string) {
	id := text(c.lambda("POST", "", m{"FunctionName": "handler", "EventSourceArn": arnOf(stream), "StartingPosition": "LATEST"}), "UUID")
	c.cleanup(func() { c.lambda("DELETE", id, nil) })
	c.await("the mapping", func() bool { return text(c.lambda("GET", id, nil), "State") == "Enabled" })
}

func (c *client) awaitHandled() {
	c.await("a call of the function", func() bool {
		_, ok := c.handled.LoadAndDelete(c.name)
		return ok
	})
}

func (c *client) createChannel(stream, bucket string) {
	c.must(os.Mkdir(c.Path("buckets", bucket), 0o700))
	bucketARN := "arn:aws:s3:::" + bucket
	arn := text(c.kinesis("CreateChannel", m{
		"ChannelName": c.name, "ServiceExecutionRoleARN": roleARN + "lake",
		"StreamConfigurationList": []m{{"StreamARN": arnOf(stream), "RecordConfiguration": m{"RecordFormatType": "JSON"}}},
		"S3DestinationConfiguration": m{
			"DataFreshnessInSeconds":         2,
			"StorageConfiguration":           m{"BucketARN": bucketARN, "ExpectedBucketOwner": account, "CompressionType": "NONE"},
			"DeadLetterQueueS3Configuration": m{"BucketARN": bucketARN, "ExpectedBucketOwner": account},
		},
	}), "ChannelDescription.ChannelARN")
	c.cleanup(func() { c.kinesis("DeleteChannel", m{"ChannelARN": arn}) })
	c.awaitActive("DescribeChannel", m{"ChannelARN": arn}, "ChannelDescription.ChannelStatus")
}

// awaitDelivered deletes the objects with records that it has read.
func (c *client) awaitDelivered(bucket string) {
	c.await("an object in "+bucket, func() (found bool) {
		eachFile(c.Path("buckets", bucket), func(path string, _ fs.FileInfo) {
			if content, _ := os.ReadFile(path); bytes.HasPrefix(content, []byte(`{"mark"`)) {
				found = found || bytes.Contains(content, []byte(c.name))
				c.must(os.Remove(path))
			}
		})
		return found
	})
}

func (c *client) createMirror(name, source string) {
	c.cleanup(func() { c.kinesis("DeleteStream", m{"StreamName": name}) })
	c.console("POST", "streams/"+name+"/mirror", m{"role": "self", "source": source})
	c.awaitStream(name)
}

func (c *client) createTable(name string) {
	c.cleanup(func() { c.dynamoDB("DeleteTable", m{"TableName": name}) })
	c.dynamoDB("CreateTable", m{
		"TableName": name, "BillingMode": "PAY_PER_REQUEST", "KeySchema": []m{{"AttributeName": "leaseKey", "KeyType": "HASH"}},
		"AttributeDefinitions": []m{{"AttributeName": "leaseKey", "AttributeType": "S"}},
	})
}

// checkpoint does what a worker of the KCL does: it writes a lease, and reports its metrics.
func (c *client) checkpoint(table string, p place) {
	c.dynamoDB("PutItem", m{"TableName": table, "Item": m{
		"leaseKey": m{"S": p.shard}, "leaseOwner": m{"S": c.name}, "leaseCounter": m{"N": fmt.Sprint(c.round)},
		"checkpoint": m{"S": p.sequence}, "checkpointSubSequenceNumber": m{"N": "0"},
	}})
	got := c.dynamoDB("GetItem", m{"TableName": table, "Key": m{"leaseKey": m{"S": p.shard}}})
	c.expect(text(got, "Item.checkpoint.S") == p.sequence, "the lease is %v", got)
	c.cloudWatch("PutMetricData", m{"Namespace": table, "MetricData": []m{
		{"MetricName": "RecordsProcessed", "Value": 1, "Dimensions": []m{{"Name": "WorkerIdentifier", "Value": c.name}}},
		{"MetricName": "MillisBehindLatest", "Value": 1, "Dimensions": []m{{"Name": "ShardId", "Value": p.shard}}},
	}})
}

// search waits until a search of the console finds a text.
func (c *client) search(stream string, in m) {
	c.await("a match in "+stream, func() bool {
		step := c.console("POST", "streams/"+stream+"/search", in)
		if in["cursor"] = at(step, "cursor"); at(step, "done") == true {
			delete(in, "cursor")
		}
		return len(list(step, "records")) > 0
	})
}
