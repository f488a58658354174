package main

import (
	"context"
	"errors"
	"slices"

	"github.com/alecthomas/kong"

	"shardstream/cmd/internal/cli"
)

// endless lists the commands for which a signal is the normal end. tail is not listed, because it is endless only with some
// flags. In that case, it returns no cancellation.
var endless = []string{"dev", "broker", "gateway", "playground", "function", "work", "work-guard"}

var errInterrupted = errors.New("interrupted, so the result may be incomplete: check it, or run the command again")

// checkInterruption returns errInterrupted if a signal has cancelled a command that should have run to its end. The cancellation
// itself would exit with status 0, which a script would take for success.
func checkInterruption(ctx context.Context, command *kong.Context, err error) error {
	if ctx.Err() == nil || !errors.Is(err, context.Canceled) || slices.Contains(endless, cli.CommandPath(command.Selected())) {
		return err
	}
	return errInterrupted
}
