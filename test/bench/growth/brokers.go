//go:build linux

package main

import (
	"context"
	"time"

	"shardstream/internal/bench"
	"shardstream/internal/wait"
)

// smallJournal keeps many brokers from filling the disk with their spare journal files.
const smallJournal = "--journal-budget=67108864"

var brokersDimension = dimension{
	name: "brokers", // main sets the sizes
	caption: "Brokers, with a gateway, 240 shards, and PutRecords of 500 at 2,500 records a second. " +
		"All share this machine, so the sizes end at -brokers, far below a hundred times the first, and latencies include waits for a core.",
	measure: func(ctx context.Context, s *system, brokers int) error {
		if err := s.startCluster(ctx, brokers, smallJournal); err != nil {
			return err
		}
		if err := s.createStream(ctx, 240); err != nil {
			return err
		}
		l := bench.Load{Connections: 4, Rate: 2500, Duration: time.Second}
		if _, _, err := s.put(ctx, "", l, 500); err != nil { // opens the connections between the brokers
			return err
		}
		l.Duration = seconds(2)
		r, c, err := s.put(ctx, "puts", l, 500)
		if err != nil {
			return err
		}
		s.note("puts: the brokers' processor, µs per record", (c.processor-c.gateway)*1e6/float64(r.Records))
		s.note("puts: the gateway's processor, µs per record", c.gateway*1e6/float64(r.Records))
		s.note("puts: p50, ms", r.Latency.P50)
		return s.idle(ctx, seconds(1))
	},
}

// The sizes of startDimension.
const (
	warmBroker = iota
	newBroker
)

var startDimension = dimension{
	name: "start", sizes: []int{warmBroker, newBroker}, labels: []string{"a warm broker", "a new broker"},
	caption: "Ten seconds of PutRecord at 500 a second, on a broker with default flags and a gateway. The warm broker already reuses its journal files.",
	prepare: func(ctx context.Context, s *system, which int) error {
		if which == newBroker {
			return nil
		}
		err := s.startBroker(ctx)
		for checkpoints := 0.0; checkpoints == 0 && err == nil; {
			if _, _, err = s.put(ctx, "", bench.Load{Connections: 4, Duration: time.Second}, 500); err == nil {
				checkpoints, err = s.servers[0].metric(ctx, "shardstream_log_checkpoints_total")
			}
		}
		if err != nil {
			return err
		}
		return wait.For(ctx, 2*time.Second) // for the last spills
	},
	measure: func(ctx context.Context, s *system, which int) error {
		if which == newBroker {
			defer s.close()
			if err := s.startBroker(ctx); err != nil {
				return err
			}
		}
		r, c, err := s.put(ctx, "puts", bench.Load{Connections: 16, Rate: 500, Duration: seconds(10)}, 0)
		if err != nil {
			return err
		}
		s.note("p50, ms", r.Latency.P50)
		s.note(rowP99, r.Latency.P99)
		s.note("MB written", c.written/1e6)
		return nil
	},
}

func (s *system) startBroker(ctx context.Context) error {
	if err := s.startCluster(ctx, 1); err != nil {
		return err
	}
	return s.createStream(ctx, 4)
}
