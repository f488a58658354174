//go:build linux

package main

import (
	"context"
	"time"

	"shardstream/internal/bench"
	"shardstream/internal/wait"
	"shardstream/test/bench/report"
)

// smallJournal keeps many brokers from filling the disk with their spare journal files.
const smallJournal = "--journal-budget=67108864"

const (
	rowPerRecord = "the brokers' processor less their idle use, µs per record"
	rowSyncs     = "syncs per PutRecords"
)

var brokersDimension = dimension{
	name: "brokers", // main sets the sizes
	caption: "Brokers, with a gateway, 240 shards, and PutRecords of 500 at 2,500 records a second. " +
		"A rebalance spreads the stream over all groups, and its leaders over all brokers. " +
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
		s.note(rowPerRecord, puts.net)
		s.note("the brokers' idle use in that time, µs per record", puts.idle)
		s.note("the gateway's processor, µs per record", puts.gateway)
		s.note(rowSyncs, puts.syncs)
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
		s.note("after a rebalance: "+rowPerRecord, puts.net)
		s.note("after a rebalance: "+rowSyncs, puts.syncs)
		return nil
	},
}

// putCosts has the medians of processor times in µs per record, and of a latency in ms.
type putCosts struct {
	net, idle    float64 // of the brokers; net is without idle
	gateway, p50 float64
	syncs        float64 // of all journals, for each PutRecords
}

// steadyPuts measures puts at a fixed rate. At this rate, the idle use of many brokers is larger than the
// cost of the puts. So seconds with and without puts take turns, and their difference counts.
func (s *system) steadyPuts(ctx context.Context, name string) (putCosts, error) {
	const batch = 500
	l := bench.Load{Connections: 4, Rate: 2500, Duration: fixed(3 * time.Second)}
	if _, _, err := s.put(ctx, "", l, batch); err != nil { // opens the connections between the brokers
		return putCosts{}, err
	}
	before, err := s.journalSyncs(ctx)
	if err != nil {
		return putCosts{}, err
	}
	l.Duration = time.Second
	var net, idle, gateway, p50 []float64
	records := 0.0
	for range seconds(9) / time.Second {
		began := time.Now()
		r, busy, err := s.put(ctx, name, l, batch)
		if err != nil {
			return putCosts{}, err
		}
		took := time.Since(began)
		rest, err := s.costOf(ctx, "", took, func() error { return wait.For(ctx, took) })
		if err != nil {
			return putCosts{}, err
		}
		perRecord := 1e6 / float64(r.Records)
		resting := (rest.processor - rest.gateway) * perRecord
		net, idle = append(net, (busy.processor-busy.gateway)*perRecord-resting), append(idle, resting)
		gateway, p50 = append(gateway, busy.gateway*perRecord), append(p50, r.Latency.P50)
		records += float64(r.Records)
	}
	after, err := s.journalSyncs(ctx)
	median := func(values []float64) float64 { return report.Quantile(values, 0.5) }
	return putCosts{median(net), median(idle), median(gateway), median(p50), (after - before) * batch / records}, err
}

func (s *system) journalSyncs(ctx context.Context) (sum float64, err error) {
	for _, broker := range s.group.Brokers {
		n, err := broker.Metric(ctx, "shardstream_journal_syncs_total")
		if err != nil {
			return 0, err
		}
		sum += n
	}
	return sum, nil
}

// rebalance moves the stream's shards to all brokers.
func (s *system) rebalance(ctx context.Context) error {
	_, err := s.group.Operate(ctx, "cluster", "rebalance", "--wait")
	return err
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
				checkpoints, err = s.group.Brokers[0].Metric(ctx, "shardstream_log_checkpoints_total")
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
