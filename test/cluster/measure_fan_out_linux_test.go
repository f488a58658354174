package cluster

import (
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/internal/wait"
	"shardstream/test/faults/chaos/network"
	harness "shardstream/test/harness/cluster"
	"shardstream/test/harness/proctest"
)

const (
	// fullLinkRate is the capacity of a full link in bytes per second. It equals the quota of one subscription.
	fullLinkRate = 2 << 20
	// busyShards is therefore also the factor by which the busy stream's subscriptions ask for more than the link carries.
	busyShards = 10
)

// TestMeasureFanOutOverload measures how much of a full link between a broker and a gateway reaches the subscribers, and the
// put-to-get latency of quiet streams beside a busy stream. It needs root.
//
//	SHARDSTREAM_MEASURE=1 go test ./test/cluster -v -run MeasureFanOutOverload
func TestMeasureFanOutOverload(t *testing.T) {
	if os.Getenv("SHARDSTREAM_MEASURE") == "" {
		t.Skip("set SHARDSTREAM_MEASURE to run this")
	}
	t.Run("catch-up", func(t *testing.T) {
		s := startFanOutSite(t)
		backlog := s.putToBusy(48, 60_000)
		time.Sleep(fallBehindFor)
		s.measureFullLink(func() {
			s.subscribe(stream, types.ShardIteratorTypeTrimHorizon).await(t, backlog)
		})
	})
	t.Run("burst of large records", func(t *testing.T) {
		s := startFanOutSite(t)
		busy := s.subscribe(stream, types.ShardIteratorTypeLatest)
		s.measureFullLink(func() {
			burst := s.putToBusy(3, 1_000_000)
			busy.await(t, burst)
		})
	})
	t.Run("frozen worker", func(t *testing.T) {
		s := startFanOutSite(t)
		s.startFrozenWorker(10)
		s.measureQuietStreams(func() {
			for range 4 {
				s.putToBusy(1, 240_000)
				time.Sleep(4 * time.Second)
			}
		})
	})
}

// A fanOutSite has one broker and a busy stream. All its clients use the same access key. The producer of the busy stream has
// its own gateway, because other puts would wait behind its records, and hide the time that delivery takes.
type fanOutSite struct {
	*cluster
	t         *testing.T
	links     *harness.Links
	k         *kinesis.Client
	producer  *kinesis.Client
	delivered atomic.Int64 // bytes of record data, for all subscribers
	readers   sync.WaitGroup
}

func startFanOutSite(t *testing.T) *fanOutSite {
	s := &fanOutSite{cluster: newCluster(t, 1), t: t}
	s.addGateway("--transition-delay", "0s")
	s.gateway.Env = []string{"GOMEMLIMIT=870MiB"} // as in the Helm chart
	ingest := s.Add(harness.Gateway, "ingest")
	s.links = s.UseLinks(t)
	s.up(t)
	t.Cleanup(s.readers.Wait)
	s.k = proctest.Retrying(proctest.Client(s.gateway.Endpoint(), s.HTTP))
	s.producer = proctest.Retrying(proctest.Client(ingest.Endpoint(), s.HTTP))
	proctest.CreateStream(t, s.k, stream, busyShards)
	return s
}

// measureFullLink limits the link while load runs. Time in which the link is idle counts as wasted capacity.
func (s *fanOutSite) measureFullLink(load func()) {
	s.links.Set(s.links.Hosts[s.Brokers[0]], s.links.Hosts[s.gateway], network.Rule{Rate: fullLinkRate})
	s.measureQuietStreams(func() {
		began := time.Now()
		load()
		seconds, bytes := time.Since(began).Seconds(), float64(s.delivered.Load())
		s.t.Logf("delivered %.1f MB of records in %.1f s: %.0f %% of the link's capacity", bytes/1e6, seconds, 100*bytes/seconds/fullLinkRate)
	})
}

// measureQuietStreams puts small records into one stream and larger records into another while load runs.
func (s *fanOutSite) measureQuietStreams(load func()) {
	type quietStream struct {
		name        string
		bytes, puts int
		received    *recordAges
	}
	streams := []*quietStream{{name: "small", bytes: 100}, {name: "large", bytes: 40_000}}
	for _, q := range streams {
		proctest.CreateStream(s.t, s.k, q.name, 1)
		q.received = s.subscribe(q.name, types.ShardIteratorTypeLatest)
	}
	var writers sync.WaitGroup
	defer writers.Wait()
	ctx, stop := context.WithCancel(s.t.Context())
	defer stop()
	for _, q := range streams {
		writers.Go(func() {
			for wait.For(ctx, 250*time.Millisecond) == nil {
				q.puts++
				writers.Go(func() { s.put(s.k, q.name, nil, q.bytes) })
			}
		})
	}
	load()
	stop()
	writers.Wait()
	for _, q := range streams {
		ages := q.received.await(s.t, q.puts)
		s.t.Logf("quiet stream, %d records of %d bytes: put-to-get p50 %v, p99 %v", len(ages), q.bytes, ages[len(ages)/2], ages[len(ages)*99/100])
	}
}

// put stores a record whose partition key is the current time.
func (s *fanOutSite) put(k *kinesis.Client, name string, hashKey *string, bytes int) {
	data := make([]byte, bytes)
	rand.Read(data)
	_, err := k.PutRecord(s.t.Context(), &kinesis.PutRecordInput{
		StreamName: &name, PartitionKey: new(time.Now().Format(time.RFC3339Nano)), ExplicitHashKey: hashKey, Data: data,
	})
	if err != nil {
		s.t.Error(err)
	}
}

// putToBusy puts records into each shard of the busy stream, and returns their total number.
func (s *fanOutSite) putToBusy(perShard, bytes int) int {
	var writers sync.WaitGroup
	for _, shard := range proctest.Shards(s.t, s.k, stream) {
		writers.Go(func() {
			for range perShard {
				s.put(s.producer, stream, shard.HashKeyRange.StartingHashKey, bytes)
			}
		})
	}
	writers.Wait()
	return perShard * busyShards
}

// subscribe reads all shards of a stream until the test ends.
func (s *fanOutSite) subscribe(name string, from types.ShardIteratorType) *recordAges {
	ages := new(recordAges)
	arn := proctest.RegisterConsumer(s.t, s.k, name, "app")
	var started sync.WaitGroup
	for _, shard := range proctest.Shards(s.t, s.k, name) {
		started.Go(func() {
			out, err := s.k.SubscribeToShard(s.t.Context(), &kinesis.SubscribeToShardInput{
				ConsumerARN: &arn, ShardId: shard.ShardId, StartingPosition: &types.StartingPosition{Type: from},
			})
			if err != nil {
				s.t.Error(err)
				return
			}
			s.readers.Go(func() { s.read(out.GetStream(), ages) })
		})
	}
	started.Wait()
	return ages
}

func (s *fanOutSite) read(events *kinesis.SubscribeToShardEventStream, ages *recordAges) {
	defer events.Close()
	for e := range events.Events() {
		for _, r := range e.(*types.SubscribeToShardEventStreamMemberSubscribeToShardEvent).Value.Records {
			putAt, err := time.Parse(time.RFC3339Nano, *r.PartitionKey)
			if err != nil {
				s.t.Error(err)
			}
			s.delivered.Add(int64(len(r.Data)))
			ages.add(time.Since(putAt))
		}
	}
	if s.t.Context().Err() == nil {
		s.t.Errorf("a subscription has ended early: %v", events.Err())
	}
}

// startFrozenWorker subscribes consumers to the busy stream, and reads no events. Its small HTTP/2 windows keep the events
// in the gateway.
func (s *fanOutSite) startFrozenWorker(consumers int) {
	transport := &http.Transport{
		DialContext: s.links.Clients.Dial, Protocols: new(http.Protocols), HTTP2: &http.HTTP2Config{MaxReceiveBufferPerStream: 64 << 10},
	}
	transport.Protocols.SetUnencryptedHTTP2(true)
	worker := proctest.Client(s.gateway.Endpoint(), &http.Client{Transport: transport})
	for i := range consumers {
		arn := proctest.RegisterConsumer(s.t, s.k, stream, fmt.Sprint("frozen-", i))
		for _, shard := range proctest.Shards(s.t, s.k, stream) {
			out := succeed(s.t, worker.SubscribeToShard, &kinesis.SubscribeToShardInput{
				ConsumerARN: &arn, ShardId: shard.ShardId, StartingPosition: &types.StartingPosition{Type: types.ShardIteratorTypeLatest},
			})
			s.t.Cleanup(func() { out.GetStream().Close() })
		}
	}
}

// recordAges has the put-to-get latency of each record that a consumer has received.
type recordAges struct {
	mu   sync.Mutex
	ages []time.Duration
}

func (r *recordAges) add(age time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ages = append(r.ages, age.Round(time.Millisecond))
}

// await waits for n records, and returns their ages in ascending order.
func (r *recordAges) await(t *testing.T, n int) (sorted []time.Duration) {
	t.Helper()
	proctest.Eventually(t, func() error {
		r.mu.Lock()
		defer r.mu.Unlock()
		if len(r.ages) < n {
			return fmt.Errorf("%d of %d records have arrived", len(r.ages), n)
		}
		sorted = slices.Sorted(slices.Values(r.ages))
		return nil
	})
	return sorted
}
