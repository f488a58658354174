package mirror

import (
	"context"
	"fmt"

	"shardstream/admin/mirrorcheck"
	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/mirror/api"
	"shardstream/internal/loss"
)

type releaseCmd struct {
	mirrorFlags
	Table string `arg:"" help:"Name of the lease table."`
	Force bool   `env:"-" help:"Keep the table as it is, without copying it one last time. Use this if the source's table is gone."`
	cli.LossFlag
	cli.ConfirmFlag
}

func (releaseCmd) Help() string {
	return `Stop the table's application at the source first. After the release, start the application with this cluster's
endpoint: it continues at its checkpoints, and the mirror continues to copy records.
The command changes nothing if a worker at the source still writes to the table, or if the application would skip records.
With --accept-loss, it asks for 'yes' and releases the table anyway.
To undo a release, and discard the checkpoints made here: shardstream mirror update MIRROR --add-leases TABLE --replace

Examples:
  shardstream mirror release orders billing`
}

func (c *releaseCmd) Run(e *cli.Env) error {
	m, err := c.find(e, c.Name)
	if err != nil {
		return err
	}
	if len(c.AcceptLoss) > 0 { // otherwise the release can be undone
		action := fmt.Sprintf("This releases the table %s at %s, although its application may skip or repeat records", cli.Cell(c.Table), c.Endpoint)
		if err := c.Confirm(e, action, "yes"); err != nil {
			return err
		}
	}
	var warnings []string
	if err := c.await(e, m, "has not confirmed the release", func(ctx context.Context, m api.Mirror) (err error) {
		warnings, err = m.Release(ctx, mirrorcheck.Wait{Table: c.Table, Force: c.Force, Consent: loss.Consent{AcceptLoss: c.AcceptLoss}})
		return err
	}); err != nil {
		return err
	}
	printLines(e, "warning:", warnings...)
	return c.Printf(e, map[string]any{"stream": m.Name, "released": []string{c.Table}},
		"released table %s of mirror %s: clients can now write to it", cli.Cell(c.Table), m.Name)
}
