package main

import (
	"context"
	"errors"
	"slices"

	"github.com/alecthomas/kong"

	"shardstream/cmd/internal/cli"
)

// endless lists the commands that run until a signal stops them. A command that has an end only with some flags,
// such as tail, returns nil by itself if it has none.
var endless = []string{"dev", "broker", "gateway", "playground", "function", "work", "work-guard"}

var errInterrupted = errors.New("interrupted, so the result may be incomplete: check it, or run the command again")

// checkInterruption replaces a command's cancellation, which would exit with status 0, if the command has an end.
func checkInterruption(ctx context.Context, command *kong.Context, err error) error {
	if ctx.Err() == nil || !errors.Is(err, context.Canceled) || slices.Contains(endless, cli.CommandPath(command.Selected())) {
		return err
	}
	return errInterrupted
}
