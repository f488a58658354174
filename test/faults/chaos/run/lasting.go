//go:build linux

package run

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"shardstream/test/faults/chaos/lab"
	"shardstream/test/faults/chaos/network"
	"shardstream/test/harness/cluster"
)

// lastingShards gives each broker many shards to copy and to lead.
const lastingShards = 40

// A degradation slows one broker down without stopping it.
type degradation struct {
	name, what string
	needs      Need
	mild       bool // the broker must stay in the in-sync sets
	// apply is idempotent, and runs again after a broker has joined.
	apply func(w *World, slow *lab.Broker) error
}

// An operation is a change of the cluster that must finish despite a degradation.
type operation struct {
	name, what string
	brokers    int // at the start
	args       []string
	run        func(*degraded, context.Context) error
}

// degraded is a cluster with a lasting degradation.
type degraded struct {
	*World
	fault degradation
	slow  *lab.Broker
}

// lastingNemeses returns a nemesis for each pair of a degradation and an operation.
func lastingNemeses() (all []Nemesis) {
	degradations := []degradation{
		{name: "disk", what: "one broker's syncs take 200 ms", needs: Disks, apply: delaySyncs},
		{name: "link", what: "one broker's round trips to the others take 150 ms", apply: delayLinks},
		{name: "unequal", what: "one broker's syncs take 25 ms, and the others' up to 3 ms", needs: Disks, mild: true, apply: makeDisksUnequal},
	}
	operations := []operation{
		{name: "dead", what: "another broker dies", brokers: 4, args: []string{"--replace-after", "10s"}, run: (*degraded).loseOther},
		{name: "drain", what: "another broker is drained", brokers: 4, run: (*degraded).drainOther},
		{name: "join", what: "a broker joins, and the cluster is rebalanced", brokers: 3, run: (*degraded).joinAndRebalance},
		{name: "replace", what: "a new broker replaces the slow one", brokers: 3, run: (*degraded).replaceSlow},
		{name: "restart", what: "each broker in turn restarts in maintenance mode", brokers: 3, run: (*degraded).restartAll},
	}
	for _, fault := range degradations {
		for _, op := range operations {
			all = append(all, Nemesis{
				Name: "lasting-" + fault.name + "-" + op.name, What: fault.what + ", while " + op.what,
				Needs: fault.needs, Brokers: op.brokers, Args: op.args, Shards: lastingShards, Light: true, Stall: lightProbe,
				Strike: func(ctx context.Context, w *World) error {
					d := &degraded{World: w, fault: fault}
					return d.run(context.WithoutCancel(ctx), op)
				},
			})
		}
	}
	return all
}

func delaySyncs(_ *World, slow *lab.Broker) error { return disk(slow).Slow(200 * time.Millisecond) }

func delayLinks(w *World, slow *lab.Broker) error {
	for _, b := range w.Brokers {
		if b != slow {
			w.Network.Both(slow.Host, b.Host, network.Rule{Delay: 75 * time.Millisecond})
		}
	}
	return nil
}

func makeDisksUnequal(w *World, slow *lab.Broker) (err error) {
	for i, b := range w.Brokers {
		delay := time.Duration(i) * time.Millisecond
		if b == slow {
			delay = 25 * time.Millisecond
		}
		err = errors.Join(err, disk(b).Slow(delay))
	}
	return err
}

// run degrades a broker, runs the operation, and checks the result. It takes longer than Config.Length, so an
// episode calls it only once. The degradation stays until the episode heals everything.
func (d *degraded) run(ctx context.Context, op operation) error {
	replicas, err := d.countReplicas(ctx)
	if err != nil {
		return err
	}
	// The broker with the fewest replicas has the most to copy.
	d.slow = slices.MinFunc(d.some(len(d.Brokers)), func(a, b *lab.Broker) int { return cmp.Compare(replicas[a.Name], replicas[b.Name]) })
	d.Events.Add("degraded", d.slow.Name)
	if err := d.fault.apply(d.World, d.slow); err != nil {
		return err
	}
	d.awaitDetection(ctx)
	if err := op.run(d, ctx); err != nil {
		return err
	}
	if err := d.awaitStableLeaders(ctx); err != nil {
		return err
	}
	return d.awaitCopies(ctx)
}

// other returns a random broker that is not the slow one.
func (d *degraded) other() *lab.Broker {
	return slices.DeleteFunc(d.some(2), func(b *lab.Broker) bool { return b == d.slow })[0]
}

func (d *degraded) loseOther(ctx context.Context) error {
	dead := d.other()
	d.kill([]*lab.Broker{dead}, d.led(ctx))
	if err := d.awaitCopies(ctx); err != nil { // the repair needs no operator
		return err
	}
	return d.decommission(ctx, dead)
}

func (d *degraded) drainOther(ctx context.Context) error { return d.decommission(ctx, d.other()) }

func (d *degraded) joinAndRebalance(ctx context.Context) error {
	added, err := d.join(ctx)
	if err != nil {
		return err
	}
	if err := d.operate(ctx, "rebalance", "--wait"); err != nil {
		return err
	}
	// The slow broker may respond with metadata from before the rebalance.
	ctx, cancel := d.within(ctx, d.cfg.Healing)
	defer cancel()
	return cluster.Poll(ctx, checkInterval, func(ctx context.Context) error {
		replicas, err := d.countReplicas(ctx)
		if err == nil && replicas[added.Name] == 0 {
			return fmt.Errorf("the rebalance has moved no replica to %s", added.Name)
		}
		return err
	})
}

func (d *degraded) replaceSlow(ctx context.Context) error {
	if _, err := d.join(ctx); err != nil {
		return err
	}
	return d.decommission(ctx, d.slow)
}

// restartAll restarts the brokers in a random order, because a StatefulSet's rollout can't put the slow one last.
func (d *degraded) restartAll(ctx context.Context) error {
	for _, b := range d.some(len(d.Brokers)) {
		if err := d.operate(ctx, "maintenance", "enter", b.Name, "--wait"); err != nil {
			return err
		}
		if err := d.stop(ctx, b); err != nil {
			return err
		}
		if err := d.up(ctx, []*lab.Broker{b}); err != nil {
			return err
		}
		if err := d.operate(ctx, "maintenance", "leave", b.Name, "--wait"); err != nil {
			return err
		}
		if err := d.awaitReadinessProbe(ctx, b); err != nil {
			return err
		}
	}
	return nil
}

func (d *degraded) join(ctx context.Context) (*lab.Broker, error) {
	ctx, cancel := d.within(ctx, time.Minute)
	defer cancel()
	d.Events.Add("join", "another broker")
	added, err := d.AddBroker(ctx)
	if err != nil {
		return nil, err
	}
	return added, d.fault.apply(d.World, d.slow)
}

// decommission drains a broker, stops it unless it is dead, and removes it.
func (d *degraded) decommission(ctx context.Context, b *lab.Broker) error {
	if err := d.operate(ctx, "drain", b.Name, "--wait"); err != nil {
		return err
	}
	if b.Running() {
		if err := d.stop(ctx, b); err != nil {
			return err
		}
	}
	if err := d.operate(ctx, "remove", b.Name, "--yes"); err != nil {
		return err
	}
	d.Forget(b)
	return nil
}

// operate runs a `cluster` command, which must succeed within Config.Healing.
func (d *degraded) operate(ctx context.Context, command string, args ...string) error {
	ctx, cancel := d.within(ctx, d.cfg.Healing)
	defer cancel()
	d.Events.Add(command, strings.Join(args, " "))
	out, err := d.Cluster(ctx, command, args...)
	if err != nil {
		progress := strings.Split(strings.TrimSpace(out), "\n")
		return fmt.Errorf("%w; last output: %s", errors.Join(context.Cause(ctx), err), progress[len(progress)-1])
	}
	d.Events.Add("returned", command)
	return nil
}
