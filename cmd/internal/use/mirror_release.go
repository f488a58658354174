package use

import (
	"context"
	"fmt"

	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/sdk"
	"shardstream/internal/text"
)

type mirrorReleaseCmd struct {
	mirrorFlags
	Table string `arg:"" help:"Name of the lease table."`
	Force bool   `env:"-" help:"Keep the table as it is, without copying it one last time. Use this if the source's table is gone."`
	cli.ConfirmFlag
}

func (mirrorReleaseCmd) Help() string {
	return `Stop the table's application at the source first. After the release, start the application with this cluster's
endpoint: it continues at its checkpoints, and the mirror continues to copy records.
If a worker at the source still writes to the table, the command asks for 'yes' at an interactive shell, and otherwise warns.
To undo a release, and discard the checkpoints made here: shardstream mirror update MIRROR --add-leases TABLE --replace

Examples:
  shardstream mirror release orders billing`
}

func (c *mirrorReleaseCmd) Run(e *cli.Env) error {
	m, err := c.find(e)
	if err != nil {
		return err
	}
	warnings, err := c.release(e, m, !c.Yes && e.IsInteractive())
	if sdk.CallCode(err) == sdk.TableIsActive {
		const loss = "A worker at the source still writes to the table %s. After a release, both sites can process each record"
		if err := cli.Confirm(e, fmt.Sprintf(loss, cell(c.Table)), "yes"); err != nil {
			return err
		}
		warnings, err = c.release(e, m, false)
	}
	if err != nil {
		return err
	}
	printMirrorWarnings(e, warnings)
	return c.Printf(e, map[string]any{"stream": m.Name, "released": []string{c.Table}},
		"released table %s of mirror %s: clients can now write to it", cell(c.Table), m.Name)
}

func (c *mirrorReleaseCmd) release(e *cli.Env, m sdk.Mirror, ifIdle bool) (warnings []string, err error) {
	err = c.await(e, m, "has not confirmed the release", func(ctx context.Context, m sdk.Mirror) (err error) {
		warnings, err = m.Release(ctx, sdk.TableRelease{Table: c.Table, Force: c.Force, IfIdle: ifIdle})
		return err
	})
	return warnings, err
}

func printMirrorWarnings(e *cli.Env, warnings []string) {
	for _, warning := range warnings {
		fmt.Fprintln(e.Stderr, "warning:", text.Printable([]byte(warning)))
	}
}
