package e2e

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/test/harness/proctest"
)

// caller sends JSON to a node, and counts its connections.
type caller struct {
	t        *testing.T
	endpoint string
	http     *http.Client
	dials    int
}

func newCaller(t *testing.T, endpoint string) *caller {
	c := &caller{t: t, endpoint: endpoint, http: &http.Client{Transport: &http.Transport{}}}
	t.Cleanup(c.http.CloseIdleConnections)
	return c
}

// call calls the console's API if target is a method and a path. Otherwise target is an X-Amz-Target, or
// an operation of Kinesis. call returns the status, a blank and the body.
func (c *caller) call(target, body string) string {
	c.t.Helper()
	method, path, version := http.MethodPost, "/", "1.0"
	if m, route, ok := strings.Cut(target, " "); ok {
		method, path = m, "/_shardstream/api/"+route
	} else if !strings.Contains(target, ".") {
		target, version = "Kinesis_20131202."+target, "1.1"
	}
	ctx := httptrace.WithClientTrace(c.t.Context(), &httptrace.ClientTrace{GotConn: func(info httptrace.GotConnInfo) {
		if !info.Reused {
			c.dials++
		}
	}})
	r, _ := http.NewRequestWithContext(ctx, method, c.endpoint+path, strings.NewReader(body))
	r.Header = http.Header{"X-Amz-Target": {target}, "Content-Type": {"application/x-amz-json-" + version}}
	resp, err := c.http.Do(r)
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close()
	text, _ := io.ReadAll(resp.Body)
	return fmt.Sprint(resp.StatusCode, " ", string(text))
}

// expect makes a call whose result must contain want.
func (c *caller) expect(target, body, want string) string {
	c.t.Helper()
	got := c.call(target, body)
	if !strings.Contains(got, want) {
		c.t.Errorf("%s %s: got %s, want %s", target, body, got, want)
	}
	return got
}

func (c *caller) reset() {
	c.t.Helper()
	c.expect("POST reset", "", `200 {"tookMs":`)
}

// useStream creates the stream s, puts a record, and checks that the stream has only this record.
func useStream(t *testing.T, k *kinesis.Client, data string) (iterator string) {
	t.Helper()
	name, key := "s", "k"
	proctest.CreateStream(t, k, name, 1)
	put, err := k.PutRecord(t.Context(), &kinesis.PutRecordInput{StreamName: &name, PartitionKey: &key, Data: []byte(data)})
	must(t, err)
	from, err := k.GetShardIterator(t.Context(), &kinesis.GetShardIteratorInput{StreamName: &name, ShardId: put.ShardId, ShardIteratorType: types.ShardIteratorTypeTrimHorizon})
	must(t, err)
	got, err := k.GetRecords(t.Context(), &kinesis.GetRecordsInput{ShardIterator: from.ShardIterator})
	must(t, err)
	if len(got.Records) != 1 || string(got.Records[0].Data) != data {
		t.Fatalf("want the record %q, got %v", data, got.Records)
	}
	return *from.ShardIterator
}

func TestResetEmptiesTheNode(t *testing.T) {
	t.Parallel()
	admin := proctest.Addresses(t, 1)[0]
	n := startIn(t, t.TempDir(), "--allow-reset", "--transition-delay=0", "--stream=seed:2", "--keep-deleted=1h", "--queues-on-provisioned", "--http-listen", admin)
	c, k := newCaller(t, n.endpoint), client(n.endpoint, once, wholeStreams)
	const arn = `"ResourceARN":"arn:aws:kinesis:us-east-1:000000000000:stream/seed"`
	lists := [][2]string{
		{"ListStreams", `{}`},
		{"ListQueues", `{}`},
		{"ListChannels", `{}`},
		{"ListStreamConsumers", `{"StreamARN":"arn:aws:kinesis:us-east-1:000000000000:stream/seed"}`},
		{"GetResourcePolicy", "{" + arn + "}"},
		{"DescribeAccountSettings", `{}`},
		{"DynamoDB_20120810.ListTables", `{}`},
	}
	var fresh []string
	for _, l := range lists {
		fresh = append(fresh, c.expect(l[0], l[1], "200 "))
	}

	iterator := useStream(t, k, "before")
	encrypt(t, k, "s", "alias/aws/kinesis")
	succeeds(t, "stream", "protect", "s", "--broker", n.operator)
	succeeds(t, "queue", "create", "q", "s", "--endpoint", n.endpoint)
	succeeds(t, "channel", "create", "c", "--stream", "s", "--bucket", "bucket", "--endpoint", n.endpoint)
	c.expect("CreateStream", `{"StreamName":"deleted","ShardCount":1}`, "200 ")
	c.expect("DeleteStream", `{"StreamName":"deleted"}`, "200 ")
	c.expect("PutRecord", `{"StreamName":"seed","PartitionKey":"k","Data":"eA=="}`, "200 ")
	c.expect("PutResourcePolicy", "{"+arn+`,"Policy":"{\"Version\":\"2012-10-17\",\"Statement\":[{\"Effect\":\"Allow\",\"Principal\":{\"AWS\":\"111111111111\"},`+
		`\"Action\":\"kinesis:ListShards\",\"Resource\":\"arn:aws:kinesis:us-east-1:000000000000:stream/seed\"}]}"}`, "200 ")
	c.expect("UpdateAccountSettings", `{"MinimumThroughputBillingCommitment":{"Status":"ENABLED"}}`, "200 ")
	c.expect("DynamoDB_20120810.CreateTable", `{"TableName":"app","BillingMode":"PAY_PER_REQUEST","KeySchema":[{"AttributeName":"k","KeyType":"HASH"}],
		"AttributeDefinitions":[{"AttributeName":"k","AttributeType":"S"}]}`, "200 ")
	events := proctest.Subscribe(t, k, proctest.RegisterConsumer(t, k, "seed", "reader"), types.ShardIteratorTypeLatest)
	for i, l := range lists {
		if c.call(l[0], l[1]) == fresh[i] {
			t.Errorf("%s has not changed", l[0])
		}
	}
	newCaller(t, n.endpoint).expect("POST faults", `{"kind":"internal-error","stream":"s","rate":1}`, "200 ")
	object, foreign := filepath.Join(n.dir, "buckets", "bucket", "object"), filepath.Join(n.dir, "notes")
	must(t, os.MkdirAll(filepath.Dir(object), 0o700), os.WriteFile(object, nil, 0o600), os.WriteFile(foreign, nil, 0o600))

	newCaller(t, n.endpoint).reset()

	for range events.Events() {
	}
	must(t, events.Err(), events.Close())
	c.expect("GetRecords", `{"ShardIterator":"`+iterator+`"}`, "InvalidArgumentException")
	for i, l := range lists {
		if got := c.call(l[0], l[1]); l[0] != "ListStreams" && got != fresh[i] {
			t.Errorf("%s: got %s, want %s", l[0], got, fresh[i])
		}
	}
	c.expect("ListStreams", `{}`, `"StreamNames":["seed"]`)
	c.expect("POST streams/seed/tail", `{"fromMs":1}`, `"records":[]`)
	c.expect("GET faults", "", `"faults":[]`)
	if c.dials != 1 {
		t.Errorf("the client has needed %d connections", c.dials)
	}
	if !isAbsent(object) || isAbsent(foreign) {
		t.Error("want the bucket gone, and the user's file kept")
	}
	if kept := succeeds(t, "stream", "list", "--deleted", "--json", "--broker", n.operator); strings.Contains(kept, `"deleted"`) {
		t.Error(kept)
	}
	resp, err := c.http.Get("http://" + admin + "/metrics")
	must(t, err)
	metrics, err := io.ReadAll(resp.Body)
	must(t, err, resp.Body.Close())
	if text := string(metrics); strings.Contains(text, `stream="s"`) || !strings.Contains(text, "\nshardstream_shards_leading 2\n") {
		t.Errorf("the metrics are not those of the new node:\n%s", text)
	}

	useStream(t, k, "after")
	n.Kill(t)
	n.restart(t)
	c = newCaller(t, n.endpoint)
	c.expect("ListStreams", `{}`, `"StreamNames":["s","seed"]`)
	c.expect("POST streams/s/tail", `{"fromMs":1}`, `"data":"YWZ0ZXI="`)
}

func TestResetNeedsAFlag(t *testing.T) {
	t.Parallel()
	for _, flags := range [][]string{{"--data-dir", t.TempDir()}, {"--ephemeral", "--no-allow-reset"}} {
		c := newCaller(t, start(t, append(flags, "--transition-delay=0")...).endpoint)
		c.expect("CreateStream", `{"StreamName":"s","ShardCount":1}`, "200 ")
		c.expect("POST reset", "", "--allow-reset")
		c.expect("ListStreams", `{}`, `["s"]`)
	}
}

// TestResetKeepsTheAccount restarts without --account-id, which only a new directory needs.
func TestResetKeepsTheAccount(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	startIn(t, dir, "--account-id=111122223333").Stop(t, syscall.SIGTERM)
	c := newCaller(t, startIn(t, dir, "--allow-reset").endpoint)
	c.reset()
	c.expect("GET session", "", `"account":"111122223333"`)
}

func TestResetKeepsFilesThatAreNotItsOwn(t *testing.T) {
	t.Parallel()
	for name, flags := range map[string]func(buckets string) []string{
		"archive":     func(buckets string) []string { return []string{"--archive", filepath.Join(buckets, "b")} },
		"destination": func(buckets string) []string { return []string{"--delivery-endpoint", "file://" + buckets} },
		"link": func(buckets string) []string {
			must(t, os.Rename(buckets, buckets+"2"), os.Symlink(buckets+"2", buckets))
			return nil
		},
	} {
		dir := t.TempDir()
		object := filepath.Join(dir, "buckets", "b", "object")
		must(t, os.MkdirAll(filepath.Dir(object), 0o700), os.WriteFile(object, nil, 0o600))
		newCaller(t, startIn(t, dir, append(flags(filepath.Join(dir, "buckets")), "--allow-reset")...).endpoint).reset()
		if isAbsent(object) {
			t.Errorf("the reset has deleted from the %s", name)
		}
	}
}

// TestConcurrentResets checks that requests never see the node between two states.
func TestConcurrentResets(t *testing.T) {
	t.Parallel()
	n := start(t, "--ephemeral", "--stream=seed")
	var resets, puts sync.WaitGroup
	done := make(chan struct{})
	for range 3 {
		resetter, writer := newCaller(t, n.endpoint), newCaller(t, n.endpoint)
		resets.Go(func() {
			resetter.reset()
			resetter.reset()
		})
		puts.Go(func() {
			for !t.Failed() {
				writer.expect("PutRecord", `{"StreamName":"seed","PartitionKey":"k","Data":"eA=="}`, "200 ")
				select {
				case <-done:
					return
				default:
				}
			}
		})
	}
	resets.Wait()
	close(done)
	puts.Wait()
	n.Stop(t, syscall.SIGTERM)
	if log := n.Output(); strings.Contains(log, "level=ERROR") {
		t.Error(log)
	}
}

func TestFailedResetStopsTheNode(t *testing.T) {
	t.Parallel()
	n := startIn(t, t.TempDir(), "--allow-reset")
	must(t, os.WriteFile(filepath.Join(n.dir, "identity.json"), nil, 0o600))
	newCaller(t, n.endpoint).expect("POST reset", "", `503 {"code":"ServiceUnavailable`)
	if status := n.Wait(t); status != 1 || !strings.Contains(n.Output(), "a reset has failed") {
		t.Error(n.Err())
	}
}
