package systems

import (
	"cmp"
	"context"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"shardstream/internal/bench"
)

// replayPage is the size of a response in a replay. It is Kafka's default for a partition.
const replayPage = 1 << 20

// A Replayer is a deployment that can read its stream again.
type Replayer interface {
	// Replay reads each shard on its own connection, from its start until its end or until ctx ends.
	// It returns the bytes of record data, also with an error. It does not verify them.
	Replay(ctx context.Context, shards, recordSize int) (int64, error)
}

// Replay implements Replayer.
func (k *Kinesis) Replay(ctx context.Context, shards, recordSize int) (int64, error) {
	r, err := k.Stream(0).Get(ctx, bench.Drain{Connections: shards, Duration: time.Hour, Limit: replayPage / recordSize})
	if r == nil {
		return 0, err
	}
	return r.Bytes, err
}

// Replay ends where a live consumer began, because a long warm-up leaves many newer records in the page cache.
func (t *kafkaTopic) Replay(ctx context.Context, shards, _ int) (int64, error) {
	var bytes atomic.Int64
	var readers errgroup.Group
	for partition := range int32(shards) {
		readers.Go(func() error { return t.replayPartition(ctx, partition, &bytes) })
	}
	err := readers.Wait()
	return bytes.Load(), err
}

func (t *kafkaTopic) replayPartition(ctx context.Context, partition int32, bytes *atomic.Int64) error {
	start := map[string]map[int32]kgo.Offset{t.name: {partition: kgo.NewOffset().AtStart()}}
	c, err := t.cluster.Connect(0, kgo.ConsumePartitions(start), kgo.FetchMaxPartitionBytes(replayPage))
	if err != nil {
		return err
	}
	defer c.Close()
	for atEnd := false; !atEnd; {
		fetches := c.PollFetches(ctx)
		if ctx.Err() != nil {
			return nil
		}
		if err := fetches.Err(); err != nil {
			return err
		}
		fetches.EachPartition(func(p kgo.FetchTopicPartition) {
			for _, r := range p.Records {
				bytes.Add(int64(len(r.Value)))
				atEnd = r.Offset+1 >= cmp.Or(t.liveStart[t.name][partition].Offset, p.HighWatermark)
			}
		})
	}
	return nil
}
