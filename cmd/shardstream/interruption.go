package main

import (
	"context"
	"errors"
	"slices"

	"github.com/alecthomas/kong"

	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/sdk"
)

// These lists declare when a command that a signal has cancelled exits with status 0. A command that is in none of
// them exits with 1, because its change may be half done. A command can also fail with an error of its own.
var (
	// stoppable lists the commands that have no change to complete.
	stoppable = []string{
		"dev", "broker", "gateway", "playground", "function", "work", "work-guard", "queue receive",
		"bench ceiling", "bench e2e", "bench get", "bench put", "bench put-batch", "bench queue", "bench subscribe",
		"access check", "access explain", "archive check", "certs list", "channel list", "channel status", "cluster members",
		"cluster status", "cluster upgrade status", "complete", "completion", "consumers describe", "consumers list", "fault list",
		"help", "keyring list", "log verify", "manual", "mapping describe", "mapping list", "mirror list", "mirror status",
		"queue dead-letters", "queue describe", "queue list", "search", "stream describe", "stream list", "tail", "version",
	}
	// showsWithoutValue lists the commands that only show a setting if they get no new value.
	showsWithoutValue = []string{
		"stream compression", "stream encryption", "stream mode", "stream record-size", "stream retention", "stream tags",
	}
	// completedByServer lists the commands that only wait once the server has accepted their change. See sdk.Accepted.
	completedByServer = []string{
		"channel create", "channel delete", "channel update", "queue create", "queue delete",
		"mapping create", "mapping delete", "mapping pause", "mapping resume", "mapping update",
		"stream create", "stream delete", "stream encryption", "stream merge", "stream mode", "stream record-size",
		"stream retention", "stream scale", "stream split", "stream tags",
	}
	// extraStep has the flags that add a second change to a command of the last two lists.
	extraStep = map[string]string{"stream retention": "max-size", "stream tags": "remove"}
)

var errInterrupted = errors.New("interrupted, so the change may be incomplete: check the result, or run the command again")

// checkInterruption replaces a command's cancellation, which would exit with status 0, if its change may be half done.
func checkInterruption(ctx context.Context, command *kong.Context, err error) error {
	if ctx.Err() == nil || !errors.Is(err, context.Canceled) {
		return err
	}
	path := cli.CommandPath(command.Selected())
	switch {
	case slices.Contains(stoppable, path), hasFlag(command, "dry-run"), hasFlag(command, "list"):
		return err
	case hasFlag(command, extraStep[path]):
		return errInterrupted
	case slices.Contains(showsWithoutValue, path) && command.Selected().Positional[1].Target.Len() == 0:
		return err
	case slices.Contains(completedByServer, path) && sdk.IsAccepted(err):
		return err
	}
	return errInterrupted
}
