package use

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"shardstream/admin/lag"
	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/sdk"
	"shardstream/internal/text"
)

type mappingSkipCmd struct {
	mappingFlags
	Batch   *string       `env:"-" placeholder:"ID" help:"The batch, as 'shardstream mapping describe' names it (default: the only failing batch)."`
	Timeout time.Duration `default:"2m" env:"-" want:"more than 0" help:"How long to wait for the mapping to skip the batch (${default})."`
	cli.ConfirmFlag
	cli.JSONFlag
}

func (mappingSkipCmd) Help() string {
	return `Shows the failing batch, and asks for confirmation. The mapping then writes a failure record to its on-failure
destination, counts the batch's records as discarded, and continues. The records stay in the stream until they expire.
If the mapping has moved on meanwhile, nothing is skipped, and the exit status is 1.

A batch can also contain good records. To isolate the bad record first, run 'shardstream mapping update MAPPING --bisect'.

Examples:
  shardstream mapping skip charge
  shardstream mapping skip charge --batch k3vq7hx2mz4a --yes`
}

func (c *mappingSkipCmd) Run(e *cli.Env) error {
	err := c.skip(e)
	if errors.Is(err, context.Canceled) {
		return fmt.Errorf("interrupted: %v", err) // a wrapped cancellation would exit with 0
	}
	return err
}

func (c *mappingSkipCmd) skip(e *cli.Env) error {
	m, err := c.find(e)
	if err != nil {
		return err
	}
	n, err := m.Measure(e.Ctx)
	if err != nil {
		return err
	}
	batch, err := c.choose(n)
	if err != nil {
		return err
	}
	if !c.Yes {
		if err := c.confirm(e, m, batch); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(e.Ctx, c.Timeout)
	defer cancel()
	if err := m.Skip(ctx, batch); err != nil {
		return err
	}
	read := readBatchCommand(m.Stream(), batch)
	if batch.Span > batch.Records {
		read += "\n" + printsOtherRecords
	}
	return c.Printf(e, map[string]any{"uuid": m.UUID, "skipped": batch}, "skipped %s\nTo read the batch: %s", batchSummary(batch), read)
}

// choose returns the batch that the user means.
func (c *mappingSkipCmd) choose(n *lag.Consumer) (none lag.FailingBatch, _ error) {
	batches := failingBatchesOf(n.Shards)
	if c.Batch != nil {
		batches = slices.DeleteFunc(batches, func(b lag.FailingBatch) bool { return b.ID != *c.Batch })
	}
	see := "see 'shardstream mapping describe " + n.Name + "'"
	switch {
	case n.Mapping == nil || n.Mapping.Progress == nil:
		return none, errors.New("the state of the mapping is unknown: " + n.Problem)
	case !n.Mapping.Enabled:
		return none, fmt.Errorf("only a running mapping can skip a batch: first run 'shardstream mapping resume %s'", n.Name)
	case n.Mapping.Progress.Unattended:
		return none, errors.New("no gateway runs the mapping: " + n.Mapping.GatewayAdvice())
	case len(batches) == 1:
		return batches[0], nil
	case len(batches) > 1:
		return none, fmt.Errorf("%d batches are failing, so choose one with --batch: %s", len(batches), see)
	case c.Batch != nil:
		return none, fmt.Errorf("nothing was skipped, because the mapping is not retrying a batch %q: %s", *c.Batch, see)
	}
	return none, errors.New("the mapping has no failing batch: " + see)
}

func (c *mappingSkipCmd) confirm(e *cli.Env, m *sdk.Mapping, b lag.FailingBatch) error {
	table := cli.NewTable(e.Stderr)
	line := cli.DetailLines(table)
	printBatch(line, m.UUID, m.Stream(), b)
	line("failure record", cmp.Or(m.DestinationConfig.OnFailure.Destination, "not sent, because the mapping has no on-failure destination"))
	if err := table.Flush(); err != nil {
		return err
	}
	return c.Confirm(e, fmt.Sprintf("This discards %s that %s has not processed", text.Plural(b.Records, "record"), m.Function()), "yes")
}
