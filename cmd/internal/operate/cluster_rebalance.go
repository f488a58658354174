package operate

import (
	"errors"
	"fmt"
	"io"

	"shardstream/admin/health"
	"shardstream/cmd/internal/cli"
	"shardstream/internal/text"
	pb "shardstream/proto/shardstream/v1"
)

type rebalanceCmd struct {
	changeFlags
	waitFlags
	Stop   bool `env:"-" help:"Stop a rebalance. Unfinished copies are dropped, and replicas that have moved stay."`
	DryRun bool `env:"-" help:"Only show the bytes to move, and each disk's resulting usage."`
}

func (rebalanceCmd) Help() string {
	return `Spreads replicas over zones, and evens out the usage of the disks. While the disks are nearly empty, it evens out the
numbers of replicas. It also spreads the shard leaders, which afterwards follow the load again, unless the brokers run with
--leaders spread. Without this command, replicas move only to join a group, or to leave a disk above --disk-high-water.
Copying is rate-limited, and an old copy is dropped when the new one is in sync.

Examples:
  shardstream cluster rebalance --dry-run
  shardstream cluster rebalance --wait
  shardstream cluster rebalance --stop`
}

func (c *rebalanceCmd) Run(e *cli.Env) error {
	cmd := &pb.Command{Op: &pb.Command_Rebalance{Rebalance: &pb.Rebalance{End: c.Stop}}}
	switch {
	case c.DryRun && c.Stop:
		return cli.Usagef("--dry-run does not go with --stop")
	case c.DryRun:
		return c.preview(e)
	case c.Stop:
		return c.Change(e, c.JSON, cmd, "rebalancing is stopped")
	}
	w := &moveWatch{changeFlags: c.changeFlags, waitFlags: c.waitFlags, started: "the cluster is being rebalanced", done: "the rebalance has ended"}
	w.movement = func(v *health.View) health.Movement {
		m := health.Rebalance(v)
		for _, b := range v.Meta.Brokers {
			if d := v.Disk(b.NodeId); m.Done && d != nil && d.IsAboveHighWater() {
				fmt.Fprintf(e.Stderr, "warning: the disk of broker %s is still above its high-water mark: %s\n", b.NodeId, d)
			}
		}
		return m
	}
	return w.run(e, cmd)
}

// rebalancePreview is what --dry-run --json prints.
type rebalancePreview struct {
	Replicas int64         `json:"replicas"`
	Bytes    int64         `json:"bytes"`
	Disks    []diskPreview `json:"disks"`
	Blocked  []string      `json:"blocked"`
}

type diskPreview struct {
	Node string `json:"node"`
	Zone string `json:"zone"`
	*health.DiskUsage
	After int64 `json:"usedBytesAfter"`
}

func (c *rebalanceCmd) preview(e *cli.Env) error {
	v, err := c.FetchView(e.Ctx)
	if err != nil {
		return err
	}
	v.AskNodes(e.Ctx, &pb.NodeStatusRequest{Replicas: true, OnlyTroubled: true, RebalanceDryRun: true})
	plan := v.Placement()
	if plan == nil {
		return errors.New("no raft leader knows all disks: try again in a few seconds")
	}
	p := rebalancePreview{Replicas: plan.Replicas, Bytes: plan.Bytes, Blocked: health.Shortages(v)}
	for _, b := range v.Meta.Brokers {
		if d := v.Disk(b.NodeId); d != nil {
			p.Disks = append(p.Disks, diskPreview{b.NodeId, b.Zone, d, plan.UsedAfter[b.NodeId]})
		} else if b.State != pb.BrokerState_BROKER_STATE_GONE {
			p.Blocked = append(p.Blocked, fmt.Sprintf("broker %s does not report its disk, so the result can differ", b.NodeId))
		}
	}
	return cli.JSONFlag{JSON: c.JSON}.Print(e, p, p.print)
}

func (p rebalancePreview) print(w io.Writer) {
	fmt.Fprintf(w, "a rebalance would copy %s (%s); nothing was changed\n\n", text.Plural(p.Replicas, "replica"), text.Bytes(p.Bytes))
	fmt.Fprintln(w, "NODE\tZONE\tCAPACITY\tUSED NOW\tUSED AFTER")
	for _, d := range p.Disks {
		fmt.Fprintf(w, "%s\t%s\t%s\t%d %%\t%d %%\n", d.Node, cli.Dash(d.Zone), text.Bytes(d.Capacity), d.Percent(d.Used), d.Percent(d.After))
	}
	for _, line := range p.Blocked {
		fmt.Fprintln(w, "warning:", cli.Advice(w, line))
	}
}
