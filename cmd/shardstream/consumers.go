package main

import (
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"shardstream/admin/lag"
	"shardstream/internal/text"
)

type consumersCmd struct {
	List     consumersListCmd     `cmd:"" help:"List applications, fan-out consumers and queues with their lag."`
	Describe consumersDescribeCmd `cmd:"" help:"Show a consumer's owner, checkpoint and lag in each shard."`
	Rewind   consumersRewindCmd   `cmd:"" help:"Set the checkpoints of a stopped application."`
}

type consumerFlags struct {
	brokerFlags
	Stream string `env:"-" placeholder:"NAME" help:"Only this stream. With an application's name: also its stream, if its table does not name one."`
}

func (f *consumerFlags) withCluster(e *env, use func(lag.Cluster) error) error {
	v, err := f.look(e.ctx)
	if err != nil {
		return err
	}
	if f.Stream != "" && v.Meta.ByName[f.Stream] == nil {
		return fmt.Errorf("stream %s does not exist: see 'shardstream stream list'", f.Stream)
	}
	data, disconnect := v.DataClients()
	defer disconnect()
	return use(lag.Cluster{Meta: v.Meta, Data: data})
}

type consumersListCmd struct {
	consumerFlags
	JSON bool `name:"json" help:"Print JSON."`
}

func (consumersListCmd) Help() string {
	return `LAG counts the records that a consumer has not finished. OLDEST is the age of the oldest of them.

Examples:
  shardstream consumers list
  shardstream consumers list --stream orders --json`
}

func (c *consumersListCmd) Run(e *env) error {
	return c.withCluster(e, func(cluster lag.Cluster) error {
		list, err := cluster.Measure(e.ctx, lag.Filter{Stream: c.Stream})
		for _, n := range list {
			n.Shards = nil
		}
		return errors.Join(err, printConsumers(e.stdout, list, c.JSON))
	})
}

type consumersDescribeCmd struct {
	Name string `arg:"" help:"A name from 'shardstream consumers list'."`
	consumerFlags
	JSON bool `name:"json" help:"Print JSON."`
}

func (consumersDescribeCmd) Help() string {
	return `Examples:
  shardstream consumers describe billing
  shardstream consumers describe billing --stream orders --json`
}

func (c *consumersDescribeCmd) Run(e *env) error {
	return c.withCluster(e, func(cluster lag.Cluster) error {
		list, err := cluster.Measure(e.ctx, lag.Filter{Name: c.Name, Stream: c.Stream})
		if err == nil && len(list) == 0 {
			return fmt.Errorf("found no consumer %q: see 'shardstream consumers list'", c.Name)
		}
		return errors.Join(err, printConsumers(e.stdout, list, c.JSON))
	})
}

func printConsumers(w io.Writer, list []*lag.Consumer, asJSON bool) error {
	if asJSON {
		return printJSON(w, map[string]any{"consumers": list})
	}
	table := newTable(w)
	fmt.Fprintln(table, "CONSUMER\tKIND\tSTREAM\tWORKERS\tLAG\tOLDEST")
	for _, n := range list {
		workers := strconv.Itoa(n.Workers)
		if n.Kind == lag.FanOut || n.Kind == lag.Queue || n.Kind == lag.Harlow {
			workers = "-"
		}
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\n", cell(n.Name), n.Kind, dash(n.Stream), workers, lagColumns(n.Lag))
	}
	for _, n := range list {
		title := fmt.Sprintf("\n%s (%s):", cell(n.Name), strings.TrimSuffix(string(n.Kind)+", "+n.Stream, ", "))
		switch {
		case n.Problem != "":
			fmt.Fprintln(table, title, n.Problem)
		case n.UnknownShards > 0:
			fmt.Fprintln(table, title, "the lag omits", text.Plural(n.UnknownShards, "shard"), "without a known position")
		case len(n.Shards) > 0:
			fmt.Fprintln(table, title)
		}
		if len(n.Shards) > 0 {
			fmt.Fprintln(table, "SHARD\tSTATE\tOWNER\tRENEWED\tLAG\tOLDEST\tCHECKPOINT")
		}
		for _, s := range n.Shards {
			owner := cell(s.Owner)
			if s.Active && s.Owner == "" {
				owner = "(subscribed)"
			} else if !s.Active && s.Owner != "" {
				owner += " (expired)"
			}
			fmt.Fprintf(table, "%d\t%s\t%s\t%s\t%s\t%s\n", s.Number, s.State, owner, dash(text.Time(s.RenewedMs)), lagColumns(s.Lag), cell(s.Checkpoint))
		}
	}
	return table.Flush()
}

// cell escapes the control characters in a text that a client wrote. It also cuts the text, because
// each row is as wide as the widest.
func cell(s string) string {
	quoted := fmt.Sprintf("%.300q", dash(s))
	return quoted[1 : len(quoted)-1]
}

func lagColumns(l *lag.Lag) string {
	if l == nil {
		return "unknown\t-"
	}
	oldest := (time.Duration(l.Seconds) * time.Second).String()
	if l.Estimated {
		oldest = "at most " + oldest
	}
	return text.Count(l.Records) + "\t" + oldest
}

type consumersRewindCmd struct {
	Name string `arg:"" help:"The application, which is the name of its lease table."`
	To   string `required:"" env:"-" placeholder:"POSITION" help:"Where to continue: trim-horizon, latest, or a time like 2026-01-31T12:00:00Z."`
	consumerFlags
	Idle time.Duration `default:"30s" env:"-" help:"Time without a renewal after which a worker counts as stopped. Use at least the KCL's failover time (${default})."`
	Yes  bool          `env:"-" help:"Do not ask for confirmation."`
}

func (consumersRewindCmd) Help() string {
	return `Stop all workers first. The command shows its plan and asks before it changes anything.
If it is interrupted, run it again before you start a worker.

Examples:
  shardstream consumers rewind billing --to 2026-01-31T12:00:00Z
  shardstream consumers rewind billing --to latest --yes`
}

func (c *consumersRewindCmd) Run(e *env) error {
	to, named := map[string]lag.Target{"trim-horizon": lag.ToTrimHorizon, "latest": lag.ToLatest}[c.To]
	if at, err := time.Parse(time.RFC3339, c.To); err == nil {
		to = lag.Target(at.UnixMilli())
	} else if !named {
		return usagef("--to %s: want trim-horizon, latest, or a time like 2026-01-31T12:00:00Z", c.To)
	}
	var steps []lag.Step
	if err := c.withCluster(e, func(cluster lag.Cluster) (err error) {
		steps, err = cluster.PlanRewind(e.ctx, lag.Filter{Name: c.Name, Stream: c.Stream}, to, c.Idle)
		return err
	}); err != nil {
		return err
	}
	if err := printRewind(e.stdout, steps); err != nil {
		return err
	}
	if !c.Yes {
		fmt.Fprintf(e.stdout, "Type yes to set %s of %s: ", text.Plural(len(steps), "checkpoint"), c.Name)
		if err := expectAnswer(e, "yes"); err != nil {
			return err
		}
	}
	// The store's leader may have changed while the operator read the plan.
	if err := c.withCluster(e, func(cluster lag.Cluster) error { return cluster.Rewind(e.ctx, steps) }); err != nil {
		return err
	}
	fmt.Fprintf(e.stdout, "Set %s. You can start the workers.\n", text.Plural(len(steps), "checkpoint"))
	return nil
}

func printRewind(w io.Writer, steps []lag.Step) error {
	table := newTable(w)
	fmt.Fprintln(table, "STREAM\tSHARD\tLAG\tNEW LAG\tCHECKPOINT\tNEW CHECKPOINT")
	for _, s := range steps {
		before := "unknown"
		if s.Before != nil {
			before = text.Count(*s.Before)
		}
		fmt.Fprintf(table, "%s\t%d\t%s\t%s\t%s\t%s\n", s.Stream, s.Shard, before, text.Count(s.After), cell(s.From), s.To)
	}
	return table.Flush()
}
