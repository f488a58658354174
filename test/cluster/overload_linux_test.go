package cluster

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/internal/wait"
	"shardstream/test/harness/form"
	"shardstream/test/harness/proctest"
)

// overload is a broker and a gateway with the chart's memory limits, and a key whose readers ask for far too much.
type overload struct {
	*cluster
	t       *testing.T
	api     *kinesis.Client
	shards  []types.Shard
	readers sync.WaitGroup

	served, refused, bytes atomic.Int64
}

// startOverload gives each shard some batches of 19 kB records.
func startOverload(t *testing.T, shards int32, batches, records int) *overload {
	form.Alone(t, "test-long", "overload")
	o := &overload{cluster: newCluster(t, 1), t: t}
	o.Brokers[0].LimitMemory(t, 4<<30)
	o.addGateway(twoKeys(t)...).LimitMemory(t, 1<<30)
	o.up(t)
	t.Cleanup(o.readers.Wait)
	o.api = proctest.Client(o.endpoint, &http.Client{}, signedBy("AKIDFIRST"))
	proctest.CreateStream(t, o.api, stream, shards)
	o.shards = proctest.Shards(t, o.api, stream)
	for _, s := range slices.Repeat(o.shards, batches) {
		entries := make([]types.PutRecordsRequestEntry, records)
		for i := range entries {
			entries[i] = types.PutRecordsRequestEntry{PartitionKey: new("k"), ExplicitHashKey: s.HashKeyRange.StartingHashKey, Data: make([]byte, 19000)}
			rand.Read(entries[i].Data)
		}
		succeed(t, o.api.PutRecords, &kinesis.PutRecordsInput{StreamName: new(stream), Records: entries})
	}
	return o
}

// smallBuffers keeps the loopback interface from hiding slow readers.
var smallBuffers = &http.Client{Transport: &http.Transport{DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, network, address)
	if err == nil {
		// With sockets in TIME_WAIT, this process would spend its CPU time on finding free ports.
		err = errors.Join(conn.(*net.TCPConn).SetReadBuffer(64<<10), conn.(*net.TCPConn).SetLinger(0))
	}
	return conn, err
}}}

// read repeats a call from some time on, and takes its response at 50 kB/s. The SDK would need more CPU time than the servers.
func (o *overload) read(after time.Duration, operation, body string) {
	ctx, key := o.t.Context(), aws.Credentials{AccessKeyID: "AKIDFIRST", SecretAccessKey: twoKeysSecret + "AKIDFIRST"}
	o.readers.Go(func() {
		for pause := after; wait.For(ctx, pause) == nil; {
			r, _ := http.NewRequestWithContext(ctx, http.MethodPost, o.endpoint, strings.NewReader(body))
			r.Header = http.Header{"Content-Type": {"application/x-amz-json-1.1"}, "X-Amz-Target": {"Kinesis_20131202." + operation}}
			r.Header.Set("Amz-Sdk-Invocation-Id", rand.Text())
			_ = v4.NewSigner().SignHTTP(ctx, key, r, fmt.Sprintf("%x", sha256.Sum256([]byte(body))), "kinesis", "us-east-1", time.Now())
			pause = 20 * time.Second // an SDK's longest backoff
			if response, err := smallBuffers.Do(r); err == nil && o.take(ctx, response) {
				pause = 0
			}
		}
	})
}

func (o *overload) take(ctx context.Context, response *http.Response) bool {
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		if o.refused.Add(1); response.StatusCode < 500 {
			o.t.Errorf("clients would not retry after %s", response.Status)
		}
		return false
	}
	o.served.Add(1)
	for {
		n, err := io.CopyN(io.Discard, response.Body, 50_000)
		if o.bytes.Add(n); err != nil || wait.For(ctx, time.Second) != nil {
			return true
		}
	}
}

// beside starts the readers, and measures another key's live subscription of 0.5 MB/s.
func (o *overload) beside(startReaders func()) {
	t, k := o.t, proctest.Client(o.endpoint, &http.Client{Transport: new(http.Transport)}, signedBy("AKIDSECOND"))
	proctest.CreateStream(t, k, "live", 1)
	events := proctest.Subscribe(t, k, proctest.RegisterConsumer(t, k, "live", "app"), types.ShardIteratorTypeLatest)
	defer events.Close()
	startReaders()
	data := make([]byte, 100_000)
	rand.Read(data)
	var delays []time.Duration
	end := time.Now().Add(45 * time.Second)
	for pace := time.Tick(200 * time.Millisecond); time.Now().Before(end); <-pace {
		began := time.Now()
		_, err := k.PutRecord(t.Context(), &kinesis.PutRecordInput{StreamName: new("live"), PartitionKey: new("k"), Data: data})
		must(t, err)
		stored := time.Since(began)
		for event := range events.Events() {
			if len(event.(*types.SubscribeToShardEventStreamMemberSubscribeToShardEvent).Value.Records) > 0 {
				break
			}
		}
		must(t, events.Err())
		delays = append(delays, time.Since(began))
		if took := time.Since(began); took > time.Second/2 {
			t.Logf("at %s, a put took %v, and its event %v", began.Format(time.TimeOnly), stored, took-stored)
		}
	}
	slices.Sort(delays)
	t.Logf("%d calls served with %d MiB, %d refused; from the other key's put to its event: median %v, p99 %v",
		o.served.Load(), o.bytes.Load()>>20, o.refused.Load(), delays[len(delays)/2], delays[(len(delays)*99-1)/100])
	for _, n := range o.Nodes() {
		must(t, n.Err())
		t.Logf("%s: peak memory %d MiB", n.Name, peakMemory(t, n))
	}
	if o.bytes.Load() < 10<<20 {
		t.Error("the readers have got almost nothing")
	}
}

func TestOverloadByReadersOfLargeBatches(t *testing.T) {
	o := startOverload(t, 16, 1, 500)
	var bodies []string
	for _, s := range o.shards {
		in := &kinesis.GetShardIteratorInput{StreamName: new(stream), ShardId: s.ShardId, ShardIteratorType: types.ShardIteratorTypeTrimHorizon}
		bodies = append(bodies, fmt.Sprintf(`{"ShardIterator":%q,"Limit":10}`, *succeed(t, o.api.GetShardIterator, in).ShardIterator))
	}
	o.beside(func() {
		for _, body := range slices.Repeat(bodies, 100) {
			o.read(0, "GetRecords", body)
		}
	})
}

func TestOverloadByReplayingSubscriptions(t *testing.T) {
	o := startOverload(t, 200, 20, 3)
	var bodies []string
	for i := range 150 {
		arn := proctest.RegisterConsumer(t, o.api, stream, fmt.Sprint("app-", i))
		for _, s := range o.shards {
			bodies = append(bodies, fmt.Sprintf(`{"ConsumerARN":%q,"ShardId":%q,"StartingPosition":{"Type":"TRIM_HORIZON"}}`, arn, *s.ShardId))
		}
	}
	o.beside(func() {
		for i, body := range bodies {
			o.read(time.Duration(i)*time.Millisecond, "SubscribeToShard", body)
		}
	})
}

// TestOverloadByLiveSubscriptions gives each of 6,000 subscriptions of one access key a connection of its own, and ten records.
func TestOverloadByLiveSubscriptions(t *testing.T) {
	const consumers, shards, puts = 12, 500, 10
	o := startOverload(t, shards, 0, 0)
	var received atomic.Int64
	for i := range consumers {
		arn := proctest.RegisterConsumer(t, o.api, stream, fmt.Sprint("app-", i))
		for _, s := range o.shards {
			events := succeed(t, o.api.SubscribeToShard, &kinesis.SubscribeToShardInput{
				ConsumerARN: &arn, ShardId: s.ShardId, StartingPosition: &types.StartingPosition{Type: types.ShardIteratorTypeLatest},
			}).GetStream()
			o.readers.Go(func() {
				for e := range events.Events() {
					received.Add(int64(len(e.(*types.SubscribeToShardEventStreamMemberSubscribeToShardEvent).Value.Records)))
				}
			})
		}
	}
	for put := range int64(puts) {
		var entries []types.PutRecordsRequestEntry
		for _, s := range o.shards {
			entries = append(entries, types.PutRecordsRequestEntry{PartitionKey: new("k"), ExplicitHashKey: s.HashKeyRange.StartingHashKey, Data: make([]byte, 1000)})
		}
		succeed(t, o.api.PutRecords, &kinesis.PutRecordsInput{StreamName: new(stream), Records: entries})
		proctest.Eventually(t, func() error {
			if got, want := received.Load(), (put+1)*consumers*shards; got != want {
				return fmt.Errorf("the subscriptions have got %d of %d records", got, want)
			}
			return nil
		})
	}
	must(t, o.gateway.Err())
	t.Logf("the gateway's peak memory is %d MiB", peakMemory(t, o.gateway))
}
