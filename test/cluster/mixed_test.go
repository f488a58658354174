package cluster

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/smithy-go/eventstream"

	"shardstream/gateway/kinesis"
	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
)

// m is a JSON object.
type m = map[string]any

// apiCall is a call of the script. Its strings may contain placeholders: <S> is the stream, <ARN>
// its ARN, and <MEMBER> the last value of the member with that name in any answer.
type apiCall struct {
	op string // an operation of Kinesis, or "METHOD PATH" of Lambda
	in m
}

// script returns calls of all operations of the API. It puts records to each shard, so that the
// leaders on all brokers get calls.
func script() []apiCall {
	const (
		shards  = 4
		quarter = "85070591730234615865843651857942052864" // where the second of four shards begins
		policy  = `{"Version":"2012-10-17","Statement":[{"Sid":"s","Effect":"Allow","Principal":{"AWS":"111111111111"},"Action":"kinesis:GetRecords","Resource":"<ARN>"}]}`
	)
	shard := func(i int) string { return fmt.Sprintf("shardId-%012d", i) }
	stream := func(more m) m {
		in := m{"StreamName": "<S>"}
		maps.Copy(in, more)
		return in
	}
	put := func(text string) (calls []apiCall) {
		var records []m
		for i, key := range []string{"0", quarter, "170141183460469231731687303715884105728", "255211775190703847597530955573826158592"} {
			record := m{"PartitionKey": fmt.Sprint("key ", i), "ExplicitHashKey": key, "Data": fmt.Appendf(nil, "%-1100s", text)} // worth compressing
			calls = append(calls, apiCall{"PutRecord", stream(record)})
			records = append(records, record)
		}
		return append(calls, apiCall{"PutRecords", stream(m{"Records": records})})
	}
	read := func(shards ...string) (calls []apiCall) {
		for _, s := range shards {
			calls = append(calls, apiCall{"GetShardIterator", stream(m{"ShardId": s, "ShardIteratorType": "TRIM_HORIZON"})}, apiCall{"GetRecords", m{"ShardIterator": "<ShardIterator>"}})
		}
		return calls
	}
	all := []string{shard(0), shard(1), shard(2), shard(3)}
	calls := []apiCall{
		{"UpdateAccountSettings", m{"MinimumThroughputBillingCommitment": m{"Status": "ENABLED"}}},
		{"DescribeAccountSettings", m{}},
		{"CreateStream", stream(m{"ShardCount": shards, "Tags": m{"a": "1", "b": "2"}})},
		{"ListStreams", m{"ExclusiveStartStreamName": "<S>-"}},
		{"DescribeLimits", m{}},
	}
	calls = append(calls, put("first")...)
	calls = append(calls, read(all...)...)
	calls = append(
		calls,
		apiCall{"RegisterStreamConsumer", m{"StreamARN": "<ARN>", "ConsumerName": "kept", "Tags": m{"c": "3"}}},
		apiCall{"TagResource", m{"ResourceARN": "<ConsumerARN>", "Tags": m{"d": "4"}}},
		apiCall{"ListTagsForResource", m{"ResourceARN": "<ConsumerARN>"}},
	)
	for _, s := range all {
		calls = append(calls, apiCall{"SubscribeToShard", m{"ConsumerARN": "<ConsumerARN>", "ShardId": s, "StartingPosition": m{"Type": "TRIM_HORIZON"}}})
	}
	calls = append(
		calls,
		apiCall{"PutResourcePolicy", m{"ResourceARN": "<ConsumerARN>", "Policy": strings.NewReplacer("<ARN>", "<ConsumerARN>", "GetRecords", "SubscribeToShard").Replace(policy)}},
		apiCall{"RegisterStreamConsumer", m{"StreamARN": "<ARN>", "ConsumerName": "gone"}},
		apiCall{"DescribeStreamConsumer", m{"ConsumerARN": "<ConsumerARN>"}},
		apiCall{"DeregisterStreamConsumer", m{"ConsumerARN": "<ConsumerARN>"}},
		apiCall{"ListStreamConsumers", m{"StreamARN": "<ARN>"}},
		apiCall{"AddTagsToStream", stream(m{"Tags": m{"e": "5", "f": "6"}})},
		apiCall{"RemoveTagsFromStream", stream(m{"TagKeys": []string{"a"}})},
		apiCall{"TagResource", m{"ResourceARN": "<ARN>", "Tags": m{"g": "7"}}},
		apiCall{"UntagResource", m{"ResourceARN": "<ARN>", "TagKeys": []string{"b"}}},
		apiCall{"ListTagsForStream", stream(nil)},
		apiCall{"PutResourcePolicy", m{"ResourceARN": "<ARN>", "Policy": policy}},
		apiCall{"DeleteResourcePolicy", m{"ResourceARN": "<ARN>"}},
		apiCall{"PutResourcePolicy", m{"ResourceARN": "<ARN>", "Policy": strings.ReplaceAll(policy, "GetRecords", "PutRecord")}},
		apiCall{"GetResourcePolicy", m{"ResourceARN": "<ARN>"}},
		apiCall{"IncreaseStreamRetentionPeriod", stream(m{"RetentionPeriodHours": 72})},
		apiCall{"DecreaseStreamRetentionPeriod", stream(m{"RetentionPeriodHours": 48})},
		apiCall{"UpdateMaxRecordSize", m{"StreamARN": "<ARN>", "MaxRecordSizeInKiB": 2048}},
		apiCall{"EnableEnhancedMonitoring", stream(m{"ShardLevelMetrics": []string{"ALL"}})},
		apiCall{"DisableEnhancedMonitoring", stream(m{"ShardLevelMetrics": []string{"IncomingBytes"}})},
		apiCall{"StartStreamEncryption", stream(m{"EncryptionType": "KMS", "KeyId": "alias/aws/kinesis"})},
	)
	calls = append(calls, put("encrypted")...)
	calls = append(calls, apiCall{"StopStreamEncryption", stream(m{"EncryptionType": "KMS", "KeyId": "alias/aws/kinesis"})})
	calls = append(calls, put("plain again")...)
	calls = append(
		calls,
		apiCall{"SplitShard", stream(m{"ShardToSplit": shard(0), "NewStartingHashKey": "7"})},
		apiCall{"MergeShards", stream(m{"ShardToMerge": shard(2), "AdjacentShardToMerge": shard(3)})},
	)
	calls = append(calls, put("resharded")...)
	calls = append(calls, apiCall{"UpdateShardCount", stream(m{"TargetShardCount": 6, "ScalingType": "UNIFORM_SCALING"})})
	calls = append(calls, put("scaled")...)
	// Shard 1 is left out: its children depend on the brokers' release, and its end on the gateway's.
	calls = append(calls, read(shard(0), shard(2), shard(3))...)
	calls = append(
		calls,
		apiCall{"ListShards", stream(nil)},
		apiCall{"UpdateStreamMode", m{"StreamARN": "<ARN>", "StreamModeDetails": m{"StreamMode": "ON_DEMAND"}}},
		apiCall{"UpdateStreamWarmThroughput", stream(m{"WarmThroughputMiBps": 1})},                                // 1 needs no split, which would change later answers
		apiCall{"UpdateStreamMode", m{"StreamARN": "<ARN>", "StreamModeDetails": m{"StreamMode": "PROVISIONED"}}}, // so that the load does not change the shards
		apiCall{"DescribeStreamSummary", stream(nil)},
		apiCall{"DescribeStream", stream(nil)},
		apiCall{"CreateStream", m{"StreamName": "<S>-gone", "StreamModeDetails": m{"StreamMode": "ON_DEMAND"}}},
	)
	return slices.Concat(calls, queueScript(), channelScript(), mappingScript(), []apiCall{
		{"UpdateStreamRecordDistributionStrategy", m{"StreamARN": "<ARN>-gone", "RecordDistributionStrategy": "AUTO"}},
		{"DeleteStream", m{"StreamName": "<S>-gone"}},
	})
}

// queueScript returns the calls of queues. Of three records, the first two become dead letters.
func queueScript() []apiCall {
	put := func(text string) apiCall {
		return apiCall{"PutRecord", m{"StreamName": "<S>-gone", "PartitionKey": "k", "Data": []byte(text)}}
	}
	receive := m{"QueueARN": "<QueueARN>", "Limit": 1, "WaitTimeSeconds": 20}
	finish := m{"QueueARN": "<QueueARN>", "Entries": []m{{"ReceiptHandle": "<ReceiptHandle>"}}}
	hide := func(seconds int) m {
		return m{"QueueARN": "<QueueARN>", "Entries": []m{{"ReceiptHandle": "<ReceiptHandle>", "VisibilityTimeoutSeconds": seconds}}}
	}
	return []apiCall{
		{"CreateQueue", m{"QueueName": "<S>", "StreamConfigurationList": []m{{"StreamARN": "<ARN>-gone", "StartingPosition": m{"Type": "TRIM_HORIZON"}}}}},
		{"UpdateQueue", m{"QueueARN": "<QueueARN>", "QueueAttributes": m{
			"VisibilityTimeoutSeconds": 3600, "DeadLetterConfiguration": m{"TargetType": "BUILT_IN", "MaxReceiveCount": 1},
		}}},
		{"DescribeQueue", m{"QueueARN": "<QueueARN>"}},
		{"ListQueues", m{}},
		put("first"),
		{"ReceiveQueueRecords", receive},
		{"UpdateQueueRecordsVisibility", hide(0)},
		put("second"),
		{"ReceiveQueueRecords", receive},
		{"UpdateQueueRecordsVisibility", hide(0)},
		put("third"),
		{"ReceiveQueueRecords", receive},
		{"AcknowledgeQueueRecords", finish},
		{"ReceiveDeadLetterQueueRecords", receive},
		{"UpdateDeadLetterQueueRecordsVisibility", hide(600)},
		{"AcknowledgeDeadLetterQueueRecords", finish},
		{"ReceiveDeadLetterQueueRecords", receive},
		{"RestoreDeadLetterQueueRecords", finish},
		{"DeleteQueue", m{"QueueARN": "<QueueARN>"}},
	}
}

// channelScript returns the calls of channels. The gateways must have the bucket lake.
func channelScript() []apiCall {
	return []apiCall{
		{"CreateChannel", m{
			"ChannelName": "<S>", "ServiceExecutionRoleARN": "arn:aws:iam::000000000000:role/lake",
			"StreamConfigurationList":    []m{{"StreamARN": "<ARN>-gone", "RecordConfiguration": m{"RecordFormatType": "STRING"}}},
			"S3DestinationConfiguration": m{"StorageConfiguration": m{"BucketARN": "arn:aws:s3:::lake", "ExpectedBucketOwner": "000000000000", "CompressionType": "NONE"}},
		}},
		{"UpdateChannel", m{"ChannelARN": "<ChannelARN>", "S3DestinationConfiguration": m{"DataFreshnessInSeconds": 600}}},
		{"DescribeChannel", m{"ChannelARN": "<ChannelARN>"}},
		{"ListChannels", m{}},
		{"DeleteChannel", m{"ChannelARN": "<ChannelARN>"}},
	}
}

// mappingScript returns the calls of event source mappings. The gateways must have the function charge.
func mappingScript() []apiCall {
	const all, tags = " /2015-03-31/event-source-mappings/", " /2017-03-31/tags/<EventSourceMappingArn>"
	return []apiCall{
		{"POST" + all, m{"FunctionName": "charge", "EventSourceArn": "<ARN>-gone", "StartingPosition": "LATEST", "Enabled": false}},
		{"PUT" + all + "<UUID>", m{"BatchSize": 7}},
		{"GET" + all + "<UUID>", nil},
		{"GET" + all + "?EventSourceArn=<ARN>-gone", nil},
		{"POST" + tags, m{"Tags": m{"h": "8", "i": "9"}}},
		{"DELETE" + tags + "?tagKeys=h", nil},
		{"GET" + tags, nil},
		{"DELETE" + all + "<UUID>", nil},
	}
}

// TestScriptHasEveryOperation fails if an operation of the API is missing from
// the script of TestPreviousReleaseBesideThisOne.
func TestScriptHasEveryOperation(t *testing.T) {
	called := make(map[string]bool)
	for _, c := range script() {
		called[c.op] = true
	}
	for _, op := range kinesis.Ops() {
		if !called[string(op)] {
			t.Errorf("script does not call %s", op)
		}
	}
}

const (
	newRelease = "the new release"
	oldRelease = "the old release"
)

// releaseGateway is a gateway of one release, and an HTTP client for it.
type releaseGateway struct {
	*process
	release, endpoint string
	http              http.Client
}

// run is the result of running the script once.
type run struct {
	name    string // describes the gateway and the brokers
	stream  string
	values  map[string]string          // last values by member name
	answers []string                   // one per call, without values that differ between runs
	shown   map[*releaseGateway]string // each gateway's view of the stream at the end of the run
}

// rollout is a cluster that is updated from one release to the next. It has a gateway of each
// release.
type rollout struct {
	*cluster
	before   string // binary of the old release
	gateways []*releaseGateway
	runs     []*run
}

// TestPreviousReleaseBesideThisOne updates a cluster from the previous release, one broker after the other. Before,
// during and after the update, it calls each operation of the API through a gateway of each
// release. It checks that
//   - no process ends by itself,
//   - each answer equals that of the old release alone or that of the new release alone,
//   - after the update, both gateways return the same about each stream as before,
//   - no broker of the old release can join after the update, if the feature level has risen.
//
// In the mixed phase, the raft leader runs first the old release and then the new release. Brokers
// of both releases lead shards.
func TestPreviousReleaseBesideThisOne(t *testing.T) {
	before := previousRelease(t)
	keyring := filepath.Join(t.TempDir(), "keyring.yaml")
	if _, errs, code := proctest.Command(program, nil, "keyring", "init", keyring); code != 0 {
		t.Fatal(errs)
	}
	buckets := t.TempDir()
	must(t, os.Mkdir(filepath.Join(buckets, "lake"), 0o700))
	flags := append([]string{"--kms-keyring", keyring, "--delivery-endpoint", "file://" + buckets, "--function", "charge=http://" + proctest.Addresses(t, 1)[0]}, patientGateway...)
	r := &rollout{cluster: startClusterFrom(t, before, 3, []string{"--on-demand-interval", "1s", "--leaders", "spread"}, flags...), before: before}
	newer, endpoint := r.startGateway(t, "newer-gateway", program, flags...)
	newer.AwaitReady(t)
	r.gateways = []*releaseGateway{{process: r.gateway, release: oldRelease, endpoint: r.endpoint}, {process: newer, release: newRelease, endpoint: endpoint}}

	r.play(t, "brokers of the old release")
	leader := r.awaitHealthy(t).Raft.Leader
	r.update(t, r.Brokers[slices.IndexFunc(r.Brokers, func(n *broker) bool { return n.Name != leader })], program)
	r.leadBy(t, before)
	r.play(t, "one broker of three updated, raft leader of the old release")
	r.update(t, r.Named(r.awaitHealthy(t).Raft.Leader), program)
	r.leadBy(t, program)
	r.play(t, "two brokers of three updated, raft leader of the new release")
	for _, n := range r.Brokers {
		if n.Program == before {
			r.update(t, n, program)
		}
	}
	r.play(t, "all brokers updated")
	r.compare(t)

	r.upgradeLastGateway(t)
	r.refusesOlder(t)
	for _, p := range []*process{r.gateway, newer, r.Brokers[0], r.Brokers[1], r.Brokers[2]} {
		p.Stop(t, syscall.SIGTERM)
	}
}

// play runs the script through each gateway.
func (r *rollout) play(t *testing.T, brokers string) {
	t.Helper()
	mixed := r.Brokers[0].Program != r.Brokers[1].Program || r.Brokers[1].Program != r.Brokers[2].Program
	for _, d := range r.gateways {
		n := &run{
			name:   fmt.Sprintf("gateway of %s, %s", d.release, brokers),
			stream: fmt.Sprintf("run-%d", len(r.runs)), values: make(map[string]string), shown: make(map[*releaseGateway]string),
		}
		began, leaders := time.Now(), ""
		for _, call := range script() {
			n.answers = append(n.answers, n.call(t, d, call))
			if !harmless.MatchString(call.op) {
				n.settle(t, d)
			}
			if call.op == "CreateStream" && leaders == "" {
				leaders = r.releasesOfLeaders(t, n.stream)
			}
		}
		t.Logf("%s: %d calls in %s; shards led by brokers of %s", n.name, len(n.answers), time.Since(began).Round(time.Millisecond), leaders)
		if mixed && leaders != newRelease+" and "+oldRelease {
			t.Errorf("%s: all shards are led by brokers of %s", n.name, leaders)
		}
		for _, d := range r.gateways {
			n.shown[d] = n.show(t, d)
		}
		r.runs = append(r.runs, n)
	}
	if mixed {
		r.scale(t, brokers)
	}
}

// scale makes the raft leader split the shards of an on-demand stream.
func (r *rollout) scale(t *testing.T, brokers string) {
	t.Helper()
	d := r.gateways[0]
	n := &run{name: "an on-demand stream, " + brokers, stream: fmt.Sprintf("run-%d", len(r.runs)), shown: make(map[*releaseGateway]string)}
	for _, call := range []apiCall{
		{"CreateStream", m{"StreamName": "<S>", "StreamModeDetails": m{"StreamMode": "ON_DEMAND"}}},
		{"UpdateStreamWarmThroughput", m{"StreamName": "<S>", "WarmThroughputMiBps": 8}},
		{"UpdateStreamMode", m{"StreamARN": "<ARN>", "StreamModeDetails": m{"StreamMode": "PROVISIONED"}}},
	} {
		proctest.Eventually(t, func() error { // the call fails while a split is running
			if status, answer := n.send(t, d, call); status != http.StatusOK {
				return fmt.Errorf("%s: %s: %v", n.name, call.op, answer)
			}
			return nil
		})
		n.settle(t, d)
	}
	for _, d := range r.gateways {
		n.shown[d] = n.show(t, d)
	}
	r.runs = append(r.runs, n)
}

// update restarts a broker with the given binary and waits until the cluster is healthy.
func (r *rollout) update(t *testing.T, n *broker, to string) {
	t.Helper()
	restart(t, n, to)
	n.AwaitReady(t)
	r.awaitHealthy(t)
}

// leadBy restarts the raft leader until a broker with this binary leads.
func (r *rollout) leadBy(t *testing.T, binary string) {
	t.Helper()
	for {
		leader := r.Named(r.awaitHealthy(t).Raft.Leader)
		if leader.Program == binary {
			return
		}
		r.update(t, leader, leader.Program)
	}
}

// compare checks that each answer matches that of one release alone, and that no stream has changed
// since the end of its run.
func (r *rollout) compare(t *testing.T) {
	t.Helper()
	oldAlone, newAlone := r.runs[0], r.runs[len(r.runs)-1]
	for _, n := range r.runs {
		for i, got := range n.answers {
			call := script()[i]
			if !strings.HasPrefix(got, "20") || strings.Contains(got, exception) || strings.Contains(got, `"Failed":[{`) || strings.Contains(got, `"QueueRecords":[]`) {
				t.Errorf("%s: call %d, %s, failed: %s", n.name, i, call.op, got)
			}
			if got != oldAlone.answers[i] && got != newAlone.answers[i] {
				t.Errorf("%s: call %d, %s, returned\n%s\nThe old release alone returned\n%s\nThe new release alone returned\n%s",
					n.name, i, call.op, got, oldAlone.answers[i], newAlone.answers[i])
			}
		}
		for _, d := range r.gateways {
			if now := n.show(t, d); now != n.shown[d] {
				was, is := firstDifference(n.shown[d], now)
				t.Errorf("%s: the gateway of %s now returns\n%s\nAt the end of the run, it returned\n%s", n.name, d.release, is, was)
			}
		}
	}
}

// firstDifference returns the first line of each text that differs from the other text.
func firstDifference(a, b string) (lineOfA, lineOfB string) {
	as, bs := strings.Split(a, "\n"), strings.Split(b, "\n")
	for i := range min(len(as), len(bs)) {
		if as[i] != bs[i] {
			return as[i], bs[i]
		}
	}
	return fmt.Sprint(len(as), " lines"), fmt.Sprint(len(bs), " lines")
}

// refusesOlder starts a broker of the old release with an empty disk. The broker must fail with one
// line that explains what to do.
func (r *rollout) refusesOlder(t *testing.T) {
	t.Helper()
	late := r.add()
	late.Program = r.before
	r.Forget(late)
	late.Start(t)
	late.Wait(t) // its release is too old
	if err := oneLine(late.LastLines(1)+"\n", "start it with the release of the other brokers"); err != nil {
		t.Errorf("%v:\n%s", err, late.LastLines(20))
	}
}

// releasesOfLeaders returns the releases of the brokers that lead the stream's shards.
func (r *rollout) releasesOfLeaders(t *testing.T, stream string) string {
	t.Helper()
	releases := make(map[string]bool)
	for _, shard := range r.describe(t, stream) {
		release := oldRelease
		if r.Named(shard.Leader).Program == program {
			release = newRelease
		}
		releases[release] = true
	}
	return strings.Join(slices.Sorted(maps.Keys(releases)), " and ")
}

// call sends c and remembers the strings in the answer. It returns the status and the answer,
// without the values that differ between runs.
func (r *run) call(t *testing.T, d *releaseGateway, c apiCall) string {
	t.Helper()
	status, answer := r.send(t, d, c)
	r.remember(answer)
	return fmt.Sprint(status, " ", r.text(answer, anyRun))
}

func (r *run) send(t *testing.T, d *releaseGateway, c apiCall) (status int, answer any) {
	t.Helper()
	in, err := json.Marshal(c.in)
	must(t, err)
	names := []string{`\u003c`, "<", `\u003e`, ">", "<S>", r.stream, "<ARN>", "arn:aws:kinesis:us-east-1:000000000000:stream/" + r.stream}
	for name, value := range r.values {
		names = append(names, "<"+name+">", value)
	}
	body := strings.NewReplacer(names[:4]...).Replace(string(in))
	fill := strings.NewReplacer(names[4:]...).Replace
	method, path, lambda := strings.Cut(c.op, " ")
	if !lambda {
		method = http.MethodPost
	}
	request, err := http.NewRequestWithContext(t.Context(), method, d.endpoint+fill(path), strings.NewReader(fill(body)))
	must(t, err)
	if !lambda {
		request.Header.Set("Content-Type", "application/x-amz-json-1.1")
		request.Header.Set("X-Amz-Target", "Kinesis_20131202."+c.op)
	}
	response, err := d.http.Do(request)
	if err != nil {
		t.Fatalf("%s: %s: %v", r.name, c.op, err)
	}
	defer response.Body.Close()
	var raw []byte
	if c.op == "SubscribeToShard" && response.StatusCode == http.StatusOK {
		raw, err = firstRecords(response.Body)
	} else {
		raw, err = io.ReadAll(response.Body)
	}
	if err == nil && len(raw) > 0 {
		numbers := json.NewDecoder(bytes.NewReader(raw))
		numbers.UseNumber()
		err = numbers.Decode(&answer)
	}
	if err != nil {
		t.Fatalf("%s: %s: %v in %q", r.name, c.op, err, raw)
	}
	return response.StatusCode, answer
}

// exception is the JSON member under which firstRecords returns a subscription's exception.
const exception = "exception"

// firstRecords returns the first event of a subscription that has records, or the exception that
// ends the subscription.
func firstRecords(body io.Reader) ([]byte, error) {
	decoder := eventstream.NewDecoder()
	for {
		message, err := decoder.Decode(body, nil)
		if err != nil {
			return nil, err
		}
		if kind := message.Headers.Get(":message-type"); kind == nil || kind.String() != "event" {
			return json.Marshal(m{exception: string(message.Payload)})
		}
		var event struct{ Records []any }
		if err := json.Unmarshal(message.Payload, &event); err != nil || len(event.Records) > 0 {
			return message.Payload, err
		}
	}
}

// remember stores the strings in an answer by the names of their members.
func (r *run) remember(answer any) {
	switch answer := answer.(type) {
	case m:
		for name, value := range answer {
			if text, is := value.(string); is {
				r.values[name] = text
			}
			r.remember(value)
		}
	case []any:
		for _, value := range answer {
			r.remember(value)
		}
	}
}

var (
	// anyRun matches members whose values differ between runs.
	anyRun = regexp.MustCompile(`^(.*(SequenceNumber|Iterator|Token|Timestamp|At)|MillisBehindLatest|OpenShardCount|OnDemandStreamCount|(Queue|Channel)(ARN|Id)|ReceiptHandle|RecordId|ErrorOutputPrefix|UUID|EventSourceMappingArn|LastModified)$`)
	// anyTime matches members whose values differ between calls.
	anyTime = regexp.MustCompile(`^(.*(Iterator|Token)|MillisBehindLatest)$`)

	consumerTime = regexp.MustCompile(`(consumer/\w+):\d+`)
)

// text returns an answer as text, without the values of members that match leaveOut.
func (r *run) text(answer any, leaveOut *regexp.Regexp) string {
	var hide func(any) any
	hide = func(v any) any {
		switch v := v.(type) {
		case m:
			hidden := make(m, len(v))
			for name, value := range v {
				if hidden[name] = hide(value); leaveOut.MatchString(name) {
					hidden[name] = "any"
				}
			}
			return hidden
		case []any:
			hidden := make([]any, len(v))
			for i := range v {
				hidden[i] = hide(v[i])
			}
			return hidden
		case string:
			if leaveOut == anyRun {
				return consumerTime.ReplaceAllString(strings.ReplaceAll(v, r.stream, "<S>"), "$1:any")
			}
		}
		return v
	}
	text, err := json.Marshal(hide(answer))
	if err != nil {
		return err.Error()
	}
	return string(text)
}

// harmless matches operations that start no transition.
var harmless = regexp.MustCompile(`^(Put|Get|List|Describe|Subscribe)|Tag|QueueRecords`)

var transition = regexp.MustCompile(`(?i)CREATING|UPDATING|DELETING`)

// settle waits until the run's streams, consumers, queues, channels and mappings have finished their transitions, and the
// streams have reached their warm throughput.
func (r *run) settle(t *testing.T, d *releaseGateway) {
	t.Helper()
	for _, stream := range []string{r.stream, r.stream + "-gone"} {
		proctest.Eventually(t, func() error {
			status, answer := r.send(t, d, apiCall{"DescribeStreamSummary", m{"StreamName": stream}})
			if status == http.StatusBadRequest && strings.Contains(fmt.Sprint(answer), "ResourceNotFoundException") {
				return nil
			}
			text, _ := json.Marshal(answer)
			var s struct {
				StreamDescriptionSummary struct {
					StreamStatus   string
					WarmThroughput struct{ TargetMiBps, CurrentMiBps int }
				}
			}
			if err := json.Unmarshal(text, &s); err != nil || status != http.StatusOK || s.StreamDescriptionSummary.StreamStatus != "ACTIVE" ||
				s.StreamDescriptionSummary.WarmThroughput.CurrentMiBps < s.StreamDescriptionSummary.WarmThroughput.TargetMiBps {
				return errors.New(string(text))
			}
			return nil
		})
	}
	for _, list := range []apiCall{{"ListStreamConsumers", m{"StreamARN": "<ARN>"}}, {"ListQueues", m{}}, {"ListChannels", m{}}, {"GET /2015-03-31/event-source-mappings/", nil}} {
		proctest.Eventually(t, func() error {
			_, answer := r.send(t, d, list)
			if text := fmt.Sprint(answer); transition.MatchString(text) {
				return errors.New(text)
			}
			return nil
		})
	}
}

// show returns a gateway's view of the run's streams: settings, shards, consumers, policies, records.
func (r *run) show(t *testing.T, d *releaseGateway) string {
	t.Helper()
	var b strings.Builder
	for _, c := range []apiCall{
		{"DescribeStream", m{"StreamName": "<S>"}},
		{"DescribeStreamSummary", m{"StreamName": "<S>"}},
		{"ListShards", m{"StreamName": "<S>"}},
		{"ListTagsForStream", m{"StreamName": "<S>"}},
		{"ListStreamConsumers", m{"StreamARN": "<ARN>"}},
		{"GetResourcePolicy", m{"ResourceARN": "<ARN>"}},
		{"DescribeStreamSummary", m{"StreamName": "<S>-gone"}},
	} {
		status, answer := r.send(t, d, c)
		fmt.Fprintln(&b, c.op, status, r.text(answer, anyTime))
	}
	for _, read := range history.MustReadAll(t, clientOf(d.endpoint, aws.NopRetryer{}), r.stream) {
		fmt.Fprintln(&b, read)
	}
	return b.String()
}
