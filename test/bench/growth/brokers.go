//go:build linux

package main

import (
	"context"
	"fmt"
	"os/exec"
	"slices"
	"time"

	"shardstream/internal/bench"
	"shardstream/internal/wait"
)

// smallJournal keeps many brokers from filling the disk with their spare journal files.
const smallJournal = "--journal-budget=67108864"

const (
	rowPerRecord  = "the brokers' processor less their idle use, µs per record"
	rowRebalanced = "the same after a rebalance onto all groups"
)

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
		puts, err := s.steadyPuts(ctx, "puts")
		if err != nil {
			return err
		}
		s.note(rowPerRecord, puts.brokers-puts.idle)
		s.note("the brokers' idle use in that time, µs per record", puts.idle)
		s.note("the gateway's processor, µs per record", puts.gateway)
		s.note("p50, ms", puts.p50)
		if err := s.idle(ctx, seconds(1)); err != nil {
			return err
		}
		if err := s.rebalance(ctx); err != nil {
			return err
		}
		if puts, err = s.steadyPuts(ctx, "rebalanced"); err != nil {
			return err
		}
		s.note(rowRebalanced, puts.brokers-puts.idle)
		return nil
	},
}

// putCosts has processor times in µs per record, and a latency in ms.
type putCosts struct{ brokers, idle, gateway, p50 float64 }

// steadyPuts measures puts at a fixed rate, and then the same brokers without puts. Their idle use does not
// depend on the puts, so at this low rate it would hide what a record costs.
func (s *system) steadyPuts(ctx context.Context, name string) (putCosts, error) {
	l := bench.Load{Connections: 4, Rate: 2500, Duration: 2 * time.Second}
	if _, _, err := s.put(ctx, "", l, 500); err != nil { // opens the connections between the brokers
		return putCosts{}, err
	}
	l.Duration = seconds(6)
	began := time.Now()
	r, busy, err := s.put(ctx, name, l, 500)
	if err != nil {
		return putCosts{}, err
	}
	took := time.Since(began)
	idle, err := s.costOf(ctx, "", took, func() error { return wait.For(ctx, took) })
	perRecord := 1e6 / float64(r.Records)
	return putCosts{(busy.processor - busy.gateway) * perRecord, (idle.processor - idle.gateway) * perRecord, busy.gateway * perRecord, r.Latency.P50}, err
}

// rebalance moves the stream's shards to all brokers.
func (s *system) rebalance(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
	defer cancel()
	first := s.servers[0]
	address := first.args[slices.Index(first.args, "--grpc-listen")+1]
	if out, err := exec.CommandContext(ctx, first.program, "cluster", "rebalance", "--wait", "--broker", address).CombinedOutput(); err != nil {
		return fmt.Errorf("cluster rebalance: %w: %s", err, out)
	}
	return nil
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
