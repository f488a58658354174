package bench

import (
	"context"
	"fmt"

	"shardstream/internal/bench/client"
)

// Contents is what a sample of a stream has found.
type Contents int

const (
	Empty        Contents = iota
	OwnRecords            // only records of measurements
	OtherRecords          // at least one record of another producer
)

const (
	sampleSize = 100
	// sampleCalls limits the empty answers that AWS gives on the way to a shard's first record.
	sampleCalls = 3
)

// Sample reads some of the oldest and some recent records of each shard, to find out whether anybody
// else uses the stream.
func (s *Stream) Sample(ctx context.Context) (Contents, error) {
	found := Empty
	for _, from := range []string{"TRIM_HORIZON", recent} {
		for _, shard := range s.shards {
			more, err := s.sampleShard(ctx, shard, from)
			if found = max(found, more); err != nil || found == OtherRecords {
				return found, err
			}
		}
	}
	return found, nil
}

func (s *Stream) sampleShard(ctx context.Context, shard, from string) (found Contents, err error) {
	c, err := s.cursor(ctx, s.control, shard, from, sampleSize)
	if err != nil {
		return Empty, err
	}
	for range sampleCalls {
		n, caughtUp, err := c.next(ctx, func(r client.Got) {
			if found = max(found, OwnRecords); !client.IsOfAnyRun(r.Data) {
				found = OtherRecords
			}
		})
		if err != nil || n > 0 || caughtUp {
			return found, err
		}
	}
	return Empty, fmt.Errorf("GetRecords: %d empty responses before the end of %s", sampleCalls, shard)
}
