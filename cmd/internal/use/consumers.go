package use

import (
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"shardstream/admin/lag"
	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/connect"
	"shardstream/cmd/internal/control"
	"shardstream/cmd/internal/sdk"
	"shardstream/internal/text"
	"shardstream/internal/values"
)

// ConsumersCmd is `shardstream consumers`.
type ConsumersCmd struct {
	List     consumersListCmd     `cmd:"" help:"List the consumers of all kinds with their lag and problems."`
	Describe consumersDescribeCmd `cmd:"" help:"Show a consumer's owner, checkpoint and lag in each shard."`
	Rewind   consumersRewindCmd   `cmd:"" help:"Set the checkpoints of a stopped application or a paused mapping."`
}

type consumerFlags struct {
	connect.ClusterFlags
	Stream string `env:"-" placeholder:"NAME" help:"Only this stream. With an application's name: also its stream, if its table does not name one."`
}

// measure returns the consumers with a name, or all consumers if name is "".
// After an error, the list is nil or incomplete.
func (f *consumerFlags) measure(e *cli.Env, name string) ([]*lag.Consumer, error) {
	cluster, err := control.Open(e, &f.ClusterFlags)
	if err != nil {
		return nil, err
	}
	return cluster.Consumers(e, lag.Filter{Name: name, Stream: f.Stream})
}

// isMirror reports whether a consumer is a mirror. A mirror is named after its stream. A search by name must look past it,
// because a mapping's function may have the same name.
func isMirror(n *lag.Consumer) bool { return n.Kind == lag.MirrorKind }

// mappingsNamed returns the UUIDs of the mappings that a function's name or a mapping's ARN selects. A consumer with exactly
// that name takes precedence over a function. So it returns none if there is such a consumer, or if the list is incomplete.
func (f *consumerFlags) mappingsNamed(e *cli.Env, name string) (ids []string) {
	if _, id, isARN := strings.Cut(name, ":event-source-mapping:"); isARN && sdk.IsMappingID(id) {
		return []string{id}
	}
	all, err := f.measure(e, "")
	if err != nil || slices.ContainsFunc(all, func(n *lag.Consumer) bool { return n.Name == name && !isMirror(n) }) {
		return nil
	}
	all = slices.DeleteFunc(all, func(n *lag.Consumer) bool { return n.Mapping == nil })
	function := func(n *lag.Consumer) string {
		return strings.TrimSuffix(n.Mapping.Function+":"+n.Mapping.Qualifier, ":")
	}
	found := sdk.OfFunction(all, name, function)
	if len(found) == 1 {
		noteChosenMapping(e, name, found[0].Name, function(found[0]))
	}
	for _, n := range found {
		ids = append(ids, n.Name)
	}
	return ids
}

type consumersListCmd struct {
	consumerFlags
	cli.JSONFlag
}

func (consumersListCmd) Help() string {
	return `LAG counts the records that a consumer has not finished. OLDEST is the age of the oldest of them.
A mirror has no LAG, and its OLDEST is the time by which it is behind its source.

Examples:
  shardstream consumers list
  shardstream consumers list --stream orders --json`
}

func (c *consumersListCmd) Run(e *cli.Env) error {
	list, err := c.measure(e, "")
	if err != nil && list == nil {
		return err
	}
	for _, n := range list {
		n.Shards = nil
	}
	show := func(w io.Writer) { printConsumers(w, list) }
	return errors.Join(err, c.Print(e, map[string]any{"consumers": list}, show))
}

type consumersDescribeCmd struct {
	Name string `arg:"" help:"A name from 'shardstream consumers list', or the function or ARN of a mapping."`
	consumerFlags
	cli.JSONFlag
}

func (consumersDescribeCmd) Help() string {
	return `Examples:
  shardstream consumers describe billing
  shardstream consumers describe billing --stream orders --json`
}

func (c *consumersDescribeCmd) Run(e *cli.Env) error {
	list, err := c.measure(e, c.Name)
	isNameTaken := slices.ContainsFunc(list, func(n *lag.Consumer) bool { return !isMirror(n) })
	if err == nil && !isNameTaken {
		for _, id := range c.mappingsNamed(e, c.Name) {
			found, errMeasure := c.measure(e, id)
			list = append(list, found...)
			err = errors.Join(err, errMeasure)
		}
	}
	if err == nil && len(list) == 0 {
		return fmt.Errorf("found no consumer %q: see 'shardstream consumers list'", c.Name)
	} else if list == nil {
		return err
	}
	show := func(w io.Writer) { printConsumers(w, list) }
	err = errors.Join(err, c.Print(e, map[string]any{"consumers": list}, show))
	if c.JSON {
		return err
	}
	hints := cli.NewTable(e.Stderr) // scripts count the lines of the tables on stdout
	for _, n := range list {
		printAdvice(cli.DetailLines(hints), n.Troubles)
		printStuckRecords(cli.DetailLines(hints), n.Name, n.Stream, n.Shards, math.MaxInt)
	}
	return errors.Join(err, hints.Flush())
}

func printConsumers(table io.Writer, list []*lag.Consumer) {
	fmt.Fprintln(table, "CONSUMER\tKIND\tSTREAM\tWORKERS\tLAG\tOLDEST")
	for _, n := range list {
		workers := strconv.Itoa(n.Workers)
		if !n.Kind.CountsWorkers() {
			workers = "-"
		}
		behind := lagColumns(n.Lag)
		if isMirror(n) && n.Lag != nil { // its source does not tell how many records wait
			behind = "-\t" + cli.AgeOf(n.Lag.Seconds).String()
		}
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\n", cli.Cell(n.Name), kindOf(n), cli.Dash(n.Stream), workers, behind)
	}
	for _, n := range list {
		title := fmt.Sprintf("\n%s (%s):", cli.Cell(n.Name), strings.TrimSuffix(string(n.Kind)+", "+n.Stream, ", "))
		switch {
		case problemOf(n) != "":
			fmt.Fprintln(table, title, text.Printable([]byte(problemOf(n))))
		case n.UnknownShards > 0:
			fmt.Fprintln(table, title, "the lag omits", text.Plural(n.UnknownShards, "shard"), "without a known position")
		case len(n.Shards) > 0:
			fmt.Fprintln(table, title)
		}
		if len(n.Shards) > 0 {
			fmt.Fprintln(table, "SHARD\tSTATE\tOWNER\tRENEWED\tLAG\tOLDEST\tCHECKPOINT")
		}
		for _, s := range n.Shards {
			owner := cli.Cell(s.Owner)
			if s.Active && s.Owner == "" {
				owner = "(subscribed)"
			} else if !s.Active && s.Owner != "" {
				owner += " (expired)"
			}
			fmt.Fprintf(table, "%d\t%s\t%s\t%s\t%s\t%s\n",
				s.Number, s.State, owner, cli.Dash(text.Time(s.RenewedMs)), lagColumns(s.Lag), cli.Cell(s.Checkpoint))
		}
		if n.Mapping != nil && len(n.Shards) > 0 {
			fmt.Fprintln(table)
			printMappingProgress(cli.DetailLines(table), n.Mapping.Progress)
		}
	}
}

// kindOf adds the function to the kind of a mapping, whose name is only a UUID. It also tells why a consumer rests.
func kindOf(n *lag.Consumer) string {
	var notes []string
	if n.Mapping != nil {
		notes = append(notes, n.Mapping.Function)
		if !n.Mapping.Enabled {
			notes = append(notes, "paused")
		}
	}
	if n.Standby {
		notes = append(notes, "standby")
	}
	if notes == nil {
		return string(n.Kind)
	}
	return fmt.Sprintf("%s (%s)", n.Kind, strings.Join(notes, ", "))
}

func lagColumns(l *lag.Lag) string {
	if l == nil {
		return "unknown\t-"
	}
	oldest := cli.AgeOf(l.Seconds).String()
	if l.Estimated {
		oldest = "at most " + oldest
	}
	return text.Count(l.Records) + "\t" + oldest
}

type consumersRewindCmd struct {
	Name string `arg:"" help:"The application, which is the name of its lease table, or the UUID, function or ARN of a mapping."`
	To   string `required:"" env:"-" placeholder:"POSITION" help:"Where to continue: trim-horizon, latest, a time like 2026-01-31T12:00:00Z, a time ago like 2h, a sequence number, or after:SEQUENCE."`
	consumerFlags
	Idle time.Duration `default:"30s" env:"-" help:"Time without a renewal after which a worker counts as stopped. Use at least the KCL's failover time (${default})."`
	cli.ConfirmFlag
	cli.JSONFlag
}

func (consumersRewindCmd) Help() string {
	return `Stop all workers first, or pause the mapping. The command waits until the leases of stopped workers have expired,
shows its plan, and asks before it changes anything. If it is interrupted, run it again before you start a worker.
A mapping with tumbling windows continues at the start of a window.

A sequence number moves only the checkpoint of its shard, and makes its record the next one. To get past a bad record,
write after:SEQUENCE. The user records of a KPL aggregate share one sequence number, so they are skipped together.

Examples:
  shardstream consumers rewind billing --to 2026-01-31T12:00:00Z
  shardstream consumers rewind billing --to 2h
  shardstream consumers rewind billing --to latest --yes`
}

func (c *consumersRewindCmd) Run(e *cli.Env) error {
	to, err := cli.ParsePosition("--to", c.To)
	if err != nil {
		return err
	}
	// The name is first tried as an application or a mapping's UUID. If the application's leases are still held, wait for them
	// to expire. If there is no such application, try the name as a mapping's function or ARN.
	plan, err := c.plan(e, to)
	if isInUse(err) && !sdk.IsMappingID(c.Name) {
		if err = c.awaitLeases(e, to, err); err == nil {
			plan, err = c.plan(e, to)
		}
	}
	if namesNoApplication(err) {
		ids := c.mappingsNamed(e, c.Name)
		if len(ids) > 1 {
			return fmt.Errorf("function %s has %d mappings: add --stream, or name one of %s", c.Name, len(ids), strings.Join(ids, ", "))
		}
		if len(ids) == 1 {
			c.Name = ids[0]
			plan, err = c.plan(e, to)
		}
	}
	if err != nil {
		return err
	}
	if !c.JSON || !c.Yes {
		if err := printRewind(c.Notes(e), plan.Steps); err != nil {
			return err
		}
	}
	if err := c.Confirm(e, fmt.Sprintf("This sets %s of %s", text.Plural(len(plan.Steps), "checkpoint"), c.Name), "yes"); err != nil {
		return err
	}
	steps, err := plan.Apply()
	if err != nil {
		return err
	}
	next := "You can start the workers."
	if sdk.IsMappingID(c.Name) {
		next = "To continue: shardstream mapping resume " + c.Name
	}
	return c.Printf(e, map[string]any{"steps": append([]lag.Step{}, steps...)}, "Set %s. %s", text.Plural(len(steps), "checkpoint"), next)
}

// namesNoApplication reports whether a plan has failed because the caller has no application of that name.
func namesNoApplication(err error) bool {
	refusal, _ := errors.AsType[lag.Refusal](err)
	code := sdk.CallCode(err)
	return refusal.NotFound || code == "ResourceNotFoundException" || code == "AccessDeniedException"
}

func (c *consumersRewindCmd) plan(e *cli.Env, to values.StreamPosition) (control.Rewind, error) {
	cluster, err := control.Open(e, &c.ClusterFlags)
	if err != nil {
		return control.Rewind{}, err
	}
	return cluster.PlanRewind(e.Ctx, lag.Filter{Name: c.Name, Stream: c.Stream}, to, c.Idle)
}

func printRewind(w io.Writer, steps []lag.Step) error {
	table := cli.NewTable(w)
	fmt.Fprintln(table, "STREAM\tSHARD\tLAG\tNEW LAG\tCHECKPOINT\tNEW CHECKPOINT")
	for _, s := range steps {
		before := "unknown"
		if s.Before != nil {
			before = text.Count(*s.Before)
		}
		fmt.Fprintf(table, "%s\t%d\t%s\t%s\t%s\t%s\n", s.Stream, s.Shard, before, text.Count(s.After), cli.Cell(s.From), s.To)
	}
	if len(steps) > 0 && steps[0].WindowSeconds != nil && *steps[0].WindowSeconds > 0 {
		fmt.Fprintf(table, "The mapping repeats only whole tumbling windows of %v, so that no partial result replaces a complete one.\n",
			time.Duration(*steps[0].WindowSeconds)*time.Second)
	}
	return table.Flush()
}
