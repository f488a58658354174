//go:build linux

package rehearsal

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/internal/wait"
	"shardstream/test/harness/cluster"
	"shardstream/test/harness/history"
	"shardstream/test/harness/testkit"
)

const (
	eventTimeout = 10 * time.Second // as in the Java SDK
	lateDelivery = 5 * time.Second
)

// A subscriber is an enhanced fan-out application. It reads a stream from its oldest records, and follows reshards.
type subscriber struct {
	t       *testing.T
	name    string
	api     *kinesis.Client
	arn     *string
	log     *logbook
	stop    func()
	readers sync.WaitGroup

	mu      sync.Mutex
	got     map[string][]history.Arrival // by shard, with digests as values; has each shard that a reader has begun
	lastErr error
}

func startSubscriber(t *testing.T, k *kinesis.Client, log *logbook, p *producer, name string) *subscriber {
	stream, err := k.DescribeStreamSummary(t.Context(), &kinesis.DescribeStreamSummaryInput{StreamName: &p.stream})
	testkit.Must(t, err)
	registered, err := k.RegisterStreamConsumer(t.Context(), &kinesis.RegisterStreamConsumerInput{
		StreamARN: stream.StreamDescriptionSummary.StreamARN, ConsumerName: &name,
	})
	testkit.Must(t, err)
	s := &subscriber{t: t, name: p.stream + "/" + name, arn: registered.Consumer.ConsumerARN, api: k, log: log}
	s.got = make(map[string][]history.Arrival)
	s.stop = background(t, func(ctx context.Context) {
		for _, shard := range p.shards {
			s.follow(ctx, *shard.ShardId)
		}
		s.readers.Wait()
	})
	return s
}

// follow starts to read a shard and then its children, unless the shard's other parent has done so.
func (s *subscriber) follow(ctx context.Context, shard string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, begun := s.got[shard]; begun {
		return
	}
	s.got[shard] = nil
	s.readers.Go(func() {
		from := &types.StartingPosition{Type: types.ShardIteratorTypeTrimHorizon}
		for {
			children, err := s.subscribe(ctx, shard, from)
			for _, child := range children {
				s.follow(ctx, *child.ShardId)
			}
			if len(children) > 0 || wait.For(ctx, time.Second) != nil {
				return
			}
			s.log.observe(lateFanOut, time.Now(), err != nil)
			s.mu.Lock()
			s.lastErr = err
			s.mu.Unlock()
		}
	})
}

// subscribe reads the events of one subscription, and advances from. It returns the shard's children if the shard has ended.
func (s *subscriber) subscribe(ctx context.Context, shard string, from *types.StartingPosition) ([]types.ChildShard, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	timeout := time.AfterFunc(eventTimeout, cancel)
	defer timeout.Stop()
	out, err := s.api.SubscribeToShard(ctx, &kinesis.SubscribeToShardInput{ConsumerARN: s.arn, ShardId: &shard, StartingPosition: from})
	if err != nil {
		return nil, err
	}
	events := out.GetStream()
	defer events.Close()
	for e := range events.Events() {
		timeout.Reset(eventTimeout)
		event, ok := e.(*types.SubscribeToShardEventStreamMemberSubscribeToShardEvent)
		if !ok {
			continue
		}
		s.take(shard, event.Value.Records)
		next := event.Value.ContinuationSequenceNumber
		if next == nil {
			return event.Value.ChildShards, nil
		}
		*from = types.StartingPosition{Type: types.ShardIteratorTypeAfterSequenceNumber, SequenceNumber: next}
	}
	return nil, events.Err()
}

func (s *subscriber) take(shard string, records []types.Record) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range records {
		s.got[shard] = append(s.got[shard], history.Arrival{Read: readOf(shard, r), Arrived: *r.ApproximateArrivalTimestamp})
		s.log.observe(lateFanOut, time.Now(), time.Since(*r.ApproximateArrivalTimestamp) > lateDelivery)
	}
}

// finish waits until the subscriber has reached all stored records. It then returns the deliveries, shard by shard.
func (s *subscriber) finish(stored []history.Read) (all []history.Arrival) {
	ctx, cancel := context.WithTimeout(s.t.Context(), time.Minute)
	defer cancel()
	err := cluster.Poll(ctx, cluster.CommandPause, func(context.Context) error {
		s.mu.Lock()
		defer s.mu.Unlock()
		for _, r := range stored {
			if got := s.got[r.ShardID]; len(got) == 0 || history.Compare(got[len(got)-1].SequenceNumber, r.SequenceNumber) < 0 {
				return fmt.Errorf("%s has not reached %v, and its last error is: %v", s.name, r.Place, s.lastErr)
			}
		}
		return nil
	})
	if err != nil {
		s.t.Error(err)
	}
	s.stop()
	for _, shard := range slices.Sorted(maps.Keys(s.got)) {
		all = append(all, s.got[shard]...)
	}
	s.t.Logf("%s: %d records delivered from %d shards", s.name, len(all), len(s.got))
	return all
}

// checkRecords checks that the subscriber gets each stored record once and in order, and nothing else.
func (s *subscriber) checkRecords(stored []history.Read) {
	checkSame(s.t, s.name, readsOf(s.finish(stored)), stored)
}

func readsOf(arrivals []history.Arrival) (reads []history.Read) {
	for _, a := range arrivals {
		reads = append(reads, a.Read)
	}
	return reads
}

// checkSame reports the first difference between two lists of records.
func checkSame(t *testing.T, what string, got, want []history.Read) {
	for i := range min(len(got), len(want)) {
		if got[i] != want[i] {
			t.Errorf("%s: record %d is %#v, want %#v", what, i, got[i], want[i])
			break
		}
	}
	if len(got) != len(want) {
		t.Errorf("%s: %d records, want %d", what, len(got), len(want))
	}
}
