package use

import (
	"context"

	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/sdk"
)

type mirrorReleaseCmd struct {
	mirrorFlags
	Table string `arg:"" help:"Name of the lease table."`
	Force bool   `env:"-" help:"Keep the table as it is, without a last copy. Use this if the source's table is gone."`
}

func (mirrorReleaseCmd) Help() string {
	return `Stop the table's application at the source first. After the release, start the application with this cluster's
endpoint: it continues at its checkpoints, and the mirror continues to copy records. A release can't be undone.

Examples:
  shardstream mirror release orders billing`
}

func (c *mirrorReleaseCmd) Run(e *cli.Env) error {
	m, err := c.find(e)
	if err != nil {
		return err
	}
	if err := c.await(e, m, "has not confirmed the release", func(ctx context.Context, m sdk.Mirror) error {
		return m.Release(ctx, c.Table, c.Force)
	}); err != nil {
		return err
	}
	return c.Printf(e, map[string]any{"stream": m.Name, "released": []string{c.Table}},
		"released table %s of mirror %s: clients can now write to it", cell(c.Table), m.Name)
}
