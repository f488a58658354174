//go:build linux

package run

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"shardstream/test/faults/chaos/lab"
	"shardstream/test/harness/cluster"
)

const (
	replicationFactor = 3
	// detectWithin is the time that a cluster needs to avoid a slow broker.
	detectWithin = 20 * time.Second
	// checkInterval is long, because most checks start a process.
	checkInterval = 2 * time.Second
)

// await repeats a check until it succeeds, or until the pace clock has advanced by limit.
func (d *degraded) await(ctx context.Context, limit time.Duration, check func(context.Context) error) error {
	ctx, cancel := d.within(ctx, limit)
	defer cancel()
	return cluster.Poll(ctx, checkInterval, check)
}

// allShards returns the shards of the stream and of the ledgers, by "STREAM/SHARD".
func (d *degraded) allShards(ctx context.Context) (map[string]cluster.Shard, error) {
	all := make(map[string]cluster.Shard)
	for _, name := range append([]string{stream}, d.ledgers...) {
		shards, err := d.Shards(ctx, name)
		if err != nil {
			return nil, err
		}
		for _, s := range shards {
			all[name+"/"+s.Shard] = s
		}
	}
	return all, nil
}

// countReplicas returns how many of the stream's replicas each broker has.
func (d *degraded) countReplicas(ctx context.Context) (map[string]int, error) {
	shards, err := d.Shards(ctx, stream)
	counts := make(map[string]int)
	for _, s := range shards {
		for _, r := range s.Replicas {
			counts[r.Node]++
		}
	}
	return counts, err
}

// awaitDetection gives the cluster time to avoid the slow broker, so that the operation can't finish before that.
// The operation must succeed whether or not the cluster avoids the broker, so the outcome is only an event.
func (d *degraded) awaitDetection(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, detectWithin)
	defer cancel()
	err := cluster.Poll(ctx, checkInterval, func(ctx context.Context) error {
		ratio, err := d.slow.Metric(ctx, `shardstream_slow_broker_ratio{broker="`+d.slow.Name+`"}`)
		if err == nil && ratio == 0 {
			return fmt.Errorf("%s does not count as slow", d.slow.Name)
		}
		return err
	})
	if err != nil {
		d.Events.Add("not avoided", err.Error())
		return
	}
	d.Events.Add("avoided", d.slow.Name)
}

// awaitReadinessProbe waits until a broker passes the Helm chart's readiness probe.
func (d *degraded) awaitReadinessProbe(ctx context.Context, b *lab.Broker) error {
	return d.await(ctx, d.cfg.Healing, func(ctx context.Context) error {
		_, err := b.Get(ctx, "/readyz/in-sync?catch-up=86400s")
		return err
	})
}

// awaitCopies waits until every shard has three complete copies on running brokers. Producers keep writing, so a
// copy is complete if it has all records that were committed at the previous check.
func (d *degraded) awaitCopies(ctx context.Context) error {
	var running []string
	for _, b := range d.Brokers {
		if b.Running() {
			running = append(running, b.Name)
		}
	}
	var previous map[string]cluster.Shard
	return d.await(ctx, d.cfg.Healing, func(ctx context.Context) error {
		shards, err := d.allShards(ctx)
		if err != nil {
			return err
		}
		if previous == nil {
			previous = shards
		}
		var problems []string
		for name, s := range shards {
			complete := completeCopies(s, previous[name].HighWatermark, running)
			switch {
			case len(complete) < replicationFactor:
				problems = append(problems, fmt.Sprintf("%s is complete only on %v (durable ends: %v)", name, complete, s.Replicas))
			case d.fault.mild && len(s.InSync) < replicationFactor:
				problems = append(problems, fmt.Sprintf("%s is in sync only on %v, although no disk is slow", name, s.InSync))
			}
		}
		previous = shards
		if len(problems) > 0 {
			err := fmt.Errorf("%d of %d shards lack a copy: %s", len(problems), len(shards), slices.Min(problems))
			d.Events.Add("waiting", err.Error())
			return err
		}
		d.Events.Add("three complete copies", fmt.Sprintf("%d shards", len(shards)))
		return nil
	})
}

// completeCopies returns the running brokers that have all of a shard's records below an offset, whether or not
// they are in sync. Only followers have a durable end in `stream describe`, so the leader counts by its high watermark.
func completeCopies(s cluster.Shard, offset *uint64, running []string) (nodes []string) {
	if offset == nil || s.HighWatermark == nil {
		return nil
	}
	for _, r := range s.Replicas {
		end := r.DurableEnd
		if r.Node == s.Leader {
			end = *s.HighWatermark
		}
		if end >= *offset && slices.Contains(running, r.Node) {
			nodes = append(nodes, r.Node)
		}
	}
	return nodes
}

// A leadership includes the epoch or Raft term, which reveals a move away and back between two checks.
type leadership struct {
	node  string
	epoch uint64
}

// leaderships returns the leaders of all shards and of Raft.
func (d *degraded) leaderships(ctx context.Context) (map[string]leadership, error) {
	status, err := d.Status(ctx)
	if err != nil {
		return nil, err
	}
	all := map[string]leadership{"raft": {status.Raft.Leader, status.Raft.Term}}
	shards, err := d.allShards(ctx)
	for name, s := range shards {
		all[name] = leadership{s.Leader, uint64(s.Epoch)}
	}
	return all, err
}

// awaitStableLeaders waits until no leader has changed for Config.Length.
func (d *degraded) awaitStableLeaders(ctx context.Context) error {
	var previous map[string]leadership
	var changed time.Time
	return d.await(ctx, d.cfg.Healing+d.cfg.Length, func(ctx context.Context) error {
		current, err := d.leaderships(ctx)
		if err != nil {
			return err
		}
		if !maps.Equal(current, previous) {
			previous, changed = current, time.Now()
			d.Events.Add("leaders", describeLeaders(current))
		}
		if stable := time.Since(changed); stable < d.cfg.Length {
			return fmt.Errorf("the leaders keep moving, most recently %s ago", stable.Round(time.Second))
		}
		d.Events.Add("leaders stable", d.cfg.Length.String())
		return nil
	})
}

func describeLeaders(all map[string]leadership) string {
	shards := make(map[string]int)
	for name, l := range all {
		if name != "raft" {
			shards[l.node]++
		}
	}
	return fmt.Sprintf("of Raft: %s in term %d, of shards: %v", all["raft"].node, all["raft"].epoch, shards)
}
