package compat

import (
	"fmt"
	"io/fs"
	"maps"
	"math/big"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"shardstream/test/harness/pack"
)

// work is what clients have done to a site. The stream orders has reshards, encryption, consumers and
// policies. The stream jobs has the queues, the channel and the mapping. The stream again has a deleted one's name.
type work struct {
	written  map[string][]string // the data of the acknowledged records, by stream
	deleted  []string            // the data of the deleted stream
	replaced []string            // the data of the stream that a mirror has replaced
	consumer string              // an ARN
	queue    string              // an ARN
	received []string            // the data that the queue has delivered
	handles  []any               // entries with the receipt handles of the records in flight
	mapping  string              // a UUID
	handled  int                 // how many records of jobs the mapping has finished
}

func newWork() *work { return &work{written: make(map[string][]string)} }

func (w *work) clone() *work {
	c := *w
	c.written, c.received = maps.Clone(w.written), slices.Clone(w.received)
	for stream, data := range c.written {
		c.written[stream] = slices.Clone(data)
	}
	return &c
}

func (w *work) streams() []string { return slices.Sorted(maps.Keys(w.written)) }

func shardID(n int) string { return fmt.Sprintf("shardId-%012d", n) }

const (
	batch       = 16        // records in a put
	largeRecord = 1_250_000 // bytes; above the default limit
)

// put puts a batch of records. Their data is JSON that compresses, and is unique in the stream.
func (w *work) put(t *testing.T, s *installation, stream string) {
	t.Helper()
	var records []any
	for range batch {
		n := len(w.written[stream])
		data := fmt.Sprintf(`{"stream":%q,"n":%d,"note":"%0300d"}`, stream, len(w.deleted)+n, 0)
		records = append(records, m{"PartitionKey": fmt.Sprint("clé ", n), "Data": []byte(data)})
		w.written[stream] = append(w.written[stream], data)
	}
	if answer := s.call(t, kinesis+"PutRecords", m{"StreamName": stream, "Records": records}); text(answer, "FailedRecordCount") != "0" {
		t.Fatalf("PutRecords: %v", answer)
	}
}

// split splits the stream's newest shard near its first hash key.
func (s *installation) split(t *testing.T, stream string) {
	t.Helper()
	shards := list(s.call(t, kinesis+"ListShards", m{"StreamName": stream}), "Shards")
	last := shards[len(shards)-1]
	key, _ := new(big.Int).SetString(text(last, "HashKeyRange.StartingHashKey"), 10)
	s.change(t, "SplitShard", stream, m{"ShardToSplit": text(last, "ShardId"), "NewStartingHashKey": key.Add(key, big.NewInt(1000)).String()})
}

// begin creates the streams, and puts their first records.
func begin(t *testing.T, s *installation) *work {
	t.Helper()
	w := newWork()
	s.change(t, "CreateStream", "orders", m{"ShardCount": 3, "Tags": m{"team": "shop", "removed": "soon"}})
	s.change(t, "CreateStream", "jobs", m{"StreamModeDetails": m{"StreamMode": "ON_DEMAND"}})
	s.change(t, "CreateStream", "again", m{"ShardCount": 2})
	for _, stream := range []string{"orders", "jobs", "again"} {
		w.put(t, s, stream)
	}
	return w
}

// fill uses all features of the site, and leaves queues, leases and the channel in mid-work.
func (w *work) fill(t *testing.T, s *installation) {
	t.Helper()
	if s.mirrors { // earlier releases do not report their feature level
		s.awaitFeatureLevel(t)
	}
	s.call(t, kinesis+"UpdateAccountSettings", m{"MinimumThroughputBillingCommitment": m{"Status": "ENABLED"}})
	s.change(t, "UpdateStreamWarmThroughput", "jobs", m{"WarmThroughputMiBps": 1})
	w.fillOrders(t, s)
	w.grant(t, s)

	s.call(t, kinesis+"DeleteStream", m{"StreamName": "again"})
	s.await(t, func() error {
		if answer, code := s.try(t, admin, kinesis+"CreateStream", m{"StreamName": "again", "ShardCount": 1}); code != "ok" {
			return fmt.Errorf("CreateStream: %v", answer)
		}
		return nil
	})
	s.awaitActive(t, "StreamDescriptionSummary.StreamStatus", kinesis+"DescribeStreamSummary", m{"StreamName": "again"})
	w.deleted, w.written["again"] = w.written["again"], nil
	if s.compression {
		s.run(t, "stream", "compression", "again", "small")
	}
	w.put(t, s, "again")

	if s.undelete {
		s.run(t, "stream", "protect", "orders")
	}
	if s.streamRestores {
		w.restoreStream(t, s)
	}
	if s.queues {
		w.startQueues(t, s)
	}
	if s.leases {
		startLeases(t, s)
	}
	if s.channels {
		s.run(t, "channel", "create", "raw", "--stream", "jobs", "--bucket", "lake", "--from", "trim-horizon", "--freshness", "1s",
			"--key-template", "raw/!{yyyy}/part")
		s.run(t, "channel", "status", "raw", "--wait")
		s.run(t, "channel", "update", "raw", "--freshness", "12h")
		s.await(t, func() error {
			if status := s.json(t, "channel", "status", "raw"); text(status, "status") != "ACTIVE" {
				return fmt.Errorf("the channel: %v", status)
			}
			return nil
		})
	}
	if s.mirrors {
		w.startMirrors(t, s)
	}
	if s.trims {
		w.trimStream(t, s)
	}
	if s.mirrorTrims {
		s.trimMirror(t)
	}
	if s.failback {
		w.startFailback(t, s)
	}
	if s.mappings {
		w.startMapping(t, s)
	}
	w.put(t, s, "jobs")
}

// fillOrders gives orders its settings, and puts records between reshards and changes of the encryption.
func (w *work) fillOrders(t *testing.T, s *installation) {
	t.Helper()
	for _, step := range []struct {
		op string
		in m
	}{
		{"IncreaseStreamRetentionPeriod", m{"RetentionPeriodHours": 72}},
		{"UpdateMaxRecordSize", m{"StreamARN": arnOf("orders"), "MaxRecordSizeInKiB": 2048}},
		{"EnableEnhancedMonitoring", m{"ShardLevelMetrics": []string{"ALL"}}},
		{"RemoveTagsFromStream", m{"TagKeys": []string{"removed"}}},
		{"StartStreamEncryption", m{"EncryptionType": "KMS", "KeyId": "alias/aws/kinesis"}},
		{"MergeShards", m{"ShardToMerge": shardID(0), "AdjacentShardToMerge": shardID(1)}},
		{"StopStreamEncryption", m{"EncryptionType": "KMS", "KeyId": "alias/aws/kinesis"}},
		{"UpdateShardCount", m{"TargetShardCount": 3, "ScalingType": "UNIFORM_SCALING"}},
		{"StartStreamEncryption", m{"EncryptionType": "KMS", "KeyId": "alias/second"}},
	} {
		s.change(t, step.op, "orders", step.in)
		w.put(t, s, "orders")
	}
	large := pack.Noise(largeRecord)
	s.call(t, kinesis+"PutRecord", m{"StreamName": "orders", "PartitionKey": "large", "ExplicitHashKey": "7", "Data": []byte(large)})
	w.written["orders"] = append(w.written["orders"], large)
	s.split(t, "orders")
	w.put(t, s, "orders")
}

// grant registers a consumer of orders, and gives both a policy.
func (w *work) grant(t *testing.T, s *installation) {
	t.Helper()
	registered := s.call(t, kinesis+"RegisterStreamConsumer", m{"StreamARN": arnOf("orders"), "ConsumerName": "audit", "Tags": m{"team": "law"}})
	w.consumer = text(registered, "Consumer.ConsumerARN")
	s.awaitActive(t, "ConsumerDescription.ConsumerStatus", kinesis+"DescribeStreamConsumer", m{"ConsumerARN": w.consumer})
	for arn, action := range map[string]string{arnOf("orders"): "GetShardIterator", w.consumer: "DescribeStreamConsumer"} {
		const statement = `{"Effect":%q,"Principal":{"AWS":"arn:aws:iam::000000000000:user/%s"},"Action":"kinesis:%s","Resource":%q}`
		policy := fmt.Sprintf(`{"Version":"2012-10-17","Statement":[`+statement+","+statement+"]}", "Deny", "outcast", action, arn, "Allow", "guest", action, arn)
		s.call(t, kinesis+"PutResourcePolicy", m{"ResourceARN": arn, "Policy": policy})
	}
}

// startQueues leaves the queue workers with records that are acknowledged, in flight and waiting, and
// the queue failing with dead letters. It also adds a stream without keys, which came with queues.
func (w *work) startQueues(t *testing.T, s *installation) {
	t.Helper()
	create := func(name string, flags ...string) string {
		arn := strings.TrimSpace(string(s.run(t, append([]string{"queue", "create", name, "jobs", "--from", "trim-horizon"}, flags...)...)))
		s.call(t, kinesis+"TagResource", m{"ResourceARN": arn, "Tags": m{"queue": name}})
		return arn
	}
	w.queue = create("workers", "--visibility", "6h")
	s.acknowledge(t, w.queue, w.receive(t, s))
	w.handles = w.receive(t, s)

	create("failing", "--max-receives", "1")
	s.await(t, func() error {
		_, failure := s.Exec(t.Context(), "work", "failing", "--concurrency", "4", "--until-empty", "--retry-after", "0s", "--max-pause", "0", "--", "false")
		if q := s.json(t, "queue", "describe", "failing"); text(q, "backlog.deadLetters") != fmt.Sprint(len(w.written["jobs"])) {
			return fmt.Errorf("not all records are dead letters: %v\n%w", q, failure)
		}
		return nil
	})

	s.run(t, "stream", "create", "spread", "--auto")
	s.awaitActive(t, "StreamDescriptionSummary.StreamStatus", kinesis+"DescribeStreamSummary", m{"StreamName": "spread"})
	w.put(t, s, "spread")
}

// receive receives some records of the queue workers, and returns entries with their receipt handles.
func (w *work) receive(t *testing.T, s *installation) (handles []any) {
	t.Helper()
	records := list(s.call(t, kinesis+"ReceiveQueueRecords", m{"QueueARN": w.queue, "Limit": 5, "WaitTimeSeconds": 20}), "QueueRecords")
	if len(records) == 0 {
		t.Fatalf("the queue has delivered %d of %d records, and delivers no more", len(w.received), len(w.written["jobs"]))
	}
	w.received = append(w.received, dataOf(t, records)...)
	for _, r := range records {
		handles = append(handles, m{"ReceiptHandle": text(r, "ReceiptHandle")})
	}
	return handles
}

func (s *installation) acknowledge(t *testing.T, queue string, handles []any) {
	t.Helper()
	if answer := s.call(t, kinesis+"AcknowledgeQueueRecords", m{"QueueARN": queue, "Entries": handles}); len(list(answer, "Failed")) > 0 {
		t.Errorf("AcknowledgeQueueRecords: %v", answer)
	}
}

// startLeases creates the table of a KCL application that has read the first record of each shard of jobs.
func startLeases(t *testing.T, s *installation) {
	t.Helper()
	key := func(name string) []any { return []any{m{"AttributeName": name, "KeyType": "HASH"}} }
	s.call(t, dynamoDB+"CreateTable", m{
		"TableName": "billing", "BillingMode": "PAY_PER_REQUEST", "KeySchema": key("leaseKey"), "Tags": []any{m{"Key": "team", "Value": "shop"}},
		"AttributeDefinitions":   []any{m{"AttributeName": "leaseKey", "AttributeType": "S"}, m{"AttributeName": "leaseOwner", "AttributeType": "S"}},
		"GlobalSecondaryIndexes": []any{m{"IndexName": "owners", "KeySchema": key("leaseOwner"), "Projection": m{"ProjectionType": "KEYS_ONLY"}}},
	})
	s.awaitActive(t, "Table.TableStatus", dynamoDB+"DescribeTable", m{"TableName": "billing"})
	for _, r := range slices.Backward(s.records(t, "jobs")) {
		s.callIdempotent(t, dynamoDB+"PutItem", m{"TableName": "billing", "Item": m{
			"leaseKey": m{"S": text(r, "ShardId")}, "leaseOwner": m{"S": "worker"}, "leaseCounter": m{"N": "7"},
			"checkpoint": m{"S": text(r, "SequenceNumber")}, "checkpointSubSequenceNumber": m{"N": "0"}, "parentShardId": m{"SS": []string{"none"}},
		}})
	}
}

// goOn continues the work with the site's current program. It checks that the streams, the queue and
// the channel each yield every record once, and that the lease's owner can renew it.
func (w *work) goOn(t *testing.T, s *installation) {
	t.Helper()
	s.split(t, "orders")
	for _, stream := range w.streams() {
		w.put(t, s, stream)
		sameData(t, "stream "+stream, dataOf(t, s.records(t, stream)), w.written[stream])
	}
	if s.queues {
		if len(w.handles) > 0 {
			s.acknowledge(t, w.queue, w.handles)
		}
		for len(w.received) < len(w.written["jobs"]) {
			s.acknowledge(t, w.queue, w.receive(t, s))
		}
		sameData(t, "the queue", w.received, w.written["jobs"])
		s.run(t, "queue", "restore", "failing", "--all")
	}
	if s.leases {
		s.call(t, dynamoDB+"UpdateItem", m{
			"TableName": "billing", "Key": m{"leaseKey": m{"S": shardID(0)}}, "ConditionExpression": "leaseCounter = :old",
			"UpdateExpression": "SET leaseCounter = :new", "ExpressionAttributeValues": m{":old": m{"N": "7"}, ":new": m{"N": "8"}},
		})
	}
	if s.channels {
		s.run(t, "channel", "update", "raw", "--freshness", "1s")
		if total := text(s.json(t, "channel", "status", "raw", "--wait"), "progress.records"); total != fmt.Sprint(len(w.written["jobs"])) {
			t.Errorf("the channel counts %s of %d records", total, len(w.written["jobs"]))
		}
		sameData(t, "the channel's bucket", linesBelow(t, s.Path("buckets", "lake", "raw")), w.written["jobs"])
	}
	if s.mappings {
		s.run(t, "mapping", "resume", w.mapping)
		w.drainMapping(t, s)
	}
	if s.mirrors && text(s.json(t, "mirror", "status", "copy"), "state") != "BROKEN" { // as it is after a restore
		s.awaitMirror(t, "copy")
		if s.failback {
			s.awaitMirror(t, "replaced")
		}
		if s.mirrorTrims {
			s.run(t, "mirror", "status", "recent", "--wait")
			sameData(t, "the trimmed mirror", dataOf(t, s.records(t, "recent")), w.written["source"][batch:])
		}
	}
}

// linesBelow returns the lines of all files below a directory. No line may contain white space.
func linesBelow(t *testing.T, dir string) (lines []string) {
	t.Helper()
	must(t, filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		content, err := os.ReadFile(path)
		lines = append(lines, strings.Fields(string(content))...)
		return err
	}))
	return lines
}

// sameData checks that got has the elements of want, each once and in any order.
func sameData(t *testing.T, what string, got, want []string) {
	t.Helper()
	if !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want))) {
		t.Errorf("%s has %d records, which are not the %d that were put", what, len(got), len(want))
	}
}
