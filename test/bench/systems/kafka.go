package systems

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"shardstream/internal/bench/client"
	"shardstream/test/bench/kafka"
	"shardstream/test/bench/servers"
	"shardstream/test/bench/workload"
	"shardstream/test/harness/zones"
)

// A SharedKafka is a cluster that outlives its deployments, because its JIT compilers need minutes to warm up.
// Each deployment is a new topic. The cluster idles while other systems are measured.
type SharedKafka struct {
	Jars    string
	Cluster *kafka.Cluster // nil until a deployment needs it
}

// Close stops the cluster if it runs.
func (s *SharedKafka) Close() {
	if s.Cluster != nil {
		s.Cluster.Close()
		s.Cluster = nil
	}
}

// Kafka has acks=all and idempotent producers. Its consumers fetch from the leaders, and commit no offsets.
type Kafka struct {
	Shared    *SharedKafka
	Synced    bool
	Codec     string // none, snappy, lz4 or zstd
	Linger    time.Duration
	FetchWait time.Duration // how long a broker collects records for a fetch; 0: it responds to the first record
}

var kafkaCodecs = map[string]kgo.CompressionCodec{
	"none": kgo.NoCompression(), "snappy": kgo.SnappyCompression(), "lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression(),
}

// Settings implements System.
func (k Kafka) Settings() string {
	return fmt.Sprintf("codec %s, linger %s, fetch wait %s", k.Codec, k.Linger, k.FetchWait)
}

// Start implements System.
func (k Kafka) Start(ctx context.Context, s Setup) (Deployment, error) {
	if k.Shared.Cluster != nil && k.Shared.Cluster.Site != s.Site {
		k.Shared.Close()
	}
	if k.Shared.Cluster == nil {
		g, err := s.newGroup("java")
		if err != nil {
			return nil, err
		}
		k.Shared.Cluster, err = kafka.Start(ctx, k.Shared.Jars, g)
		if err != nil {
			return nil, err
		}
	}
	topic, err := k.Shared.Cluster.CreateTopic(ctx, s.Shards, k.Synced)
	if err != nil {
		return nil, err
	}
	return &kafkaTopic{Kafka: k, clients: newClients(ctx), cluster: k.Shared.Cluster, name: topic, machines: make(map[int]*kgo.Client)}, nil
}

type kafkaTopic struct {
	Kafka
	*clients
	cluster      *kafka.Cluster
	name         string
	machines     map[int]*kgo.Client
	acknowledged atomic.Int64
	liveStart    kadm.ListedOffsets // where the application with FromLatest began
}

func (t *kafkaTopic) Servers() *servers.Group { return t.cluster.Group }

// Producer gives the producers of a machine one client, which merges their records into batches.
func (t *kafkaTopic) Producer(machine int) (workload.Producer, error) {
	if t.machines[machine] == nil {
		c, err := t.cluster.Connect(zones.Of(machine), kgo.DefaultProduceTopic(t.name), kgo.ProducerLinger(t.Linger),
			kgo.ProducerBatchCompression(kafkaCodecs[t.Codec]), kgo.RecordDeliveryTimeout(4*client.Timeout),
			kgo.AllowIdempotentProduceCancellation()) // otherwise a put to a dead cluster never ends
		if err != nil {
			return nil, err
		}
		t.onClose(c.Close)
		t.machines[machine] = c
	}
	return &kafkaProducer{topic: t, client: t.machines[machine]}, nil
}

type kafkaProducer struct {
	topic   *kafkaTopic
	client  *kgo.Client
	records []*kgo.Record
}

func (p *kafkaProducer) Add(key, data []byte) {
	p.records = append(p.records, &kgo.Record{Key: bytes.Clone(key), Value: data})
}

// Flush avoids ProduceSync, which ignores the linger time.
func (p *kafkaProducer) Flush() (err error) {
	var pending sync.WaitGroup
	pending.Add(len(p.records))
	promise := func(_ *kgo.Record, failure error) { // the client never calls two promises at once
		err = cmp.Or(err, failure)
		pending.Done()
	}
	for _, record := range p.records {
		p.client.Produce(p.topic.ctx, record, promise)
	}
	pending.Wait()
	p.topic.acknowledged.Add(int64(len(p.records)))
	p.records = p.records[:0]
	return err
}

// Consume polls by letting the brokers hold each fetch for the interval. A mapping is a plain consumer.
func (t *kafkaTopic) Consume(ctx context.Context, zone zones.Zone, a *workload.Application) error {
	const fullFetch = 8 << 20 // bytes
	options := []kgo.Opt{kgo.ConsumeTopics(t.name)}
	if a.FromLatest {
		ends, err := t.cluster.EndOffsets(ctx, t.name)
		if err != nil {
			return err
		}
		t.liveStart = ends
		options = []kgo.Opt{kgo.ConsumePartitions(ends.KOffsets())}
	}
	wait := t.FetchWait
	if a.Kind == workload.Polling {
		wait = workload.PollInterval
	}
	if wait > 0 {
		options = append(options, kgo.FetchMaxWait(wait), kgo.FetchMinBytes(fullFetch))
	}
	c, err := t.cluster.Connect(zone, options...)
	if err != nil {
		return err
	}
	t.onClose(c.Close)
	t.read(a, func() error {
		fetches := c.PollFetches(t.ctx)
		fetches.EachRecord(func(r *kgo.Record) { a.Deliver(int(r.Partition), r.Key, r.Value) })
		return fetches.Err()
	})
	return nil
}

func (t *kafkaTopic) StoredBytes(context.Context) (float64, error) {
	return t.cluster.FileBytes(t.name + "-*/*.log")
}

// Close verifies that the topic has all acknowledged records, and deletes it.
func (t *kafkaTopic) Close(ctx context.Context) error {
	t.close()
	stored, err := t.cluster.Records(ctx, t.name)
	if want := t.acknowledged.Load(); err == nil && stored != want {
		err = fmt.Errorf("the topic has %d records, but %d were acknowledged", stored, want)
	}
	return errors.Join(err, t.cluster.DeleteTopic(ctx, t.name))
}
