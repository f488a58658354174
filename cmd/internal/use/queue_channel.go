package use

import (
	"cmp"
	"context"

	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/sdk"
)

// sourceFlags choose the records of a new queue or channel.
type sourceFlags struct {
	StreamName   string `arg:"" optional:"" name:"stream" help:"Name or ARN of the stream whose records it delivers."`
	StreamFlag   string `name:"stream" env:"-" placeholder:"NAME" help:"The stream, instead of the second argument."`
	CreateStream bool   `help:"Create the stream in on-demand mode if it does not exist."`
	From         string `default:"latest" aliases:"since" placeholder:"POSITION" help:"Where to start: trim-horizon (the oldest record), latest (new records only), or a time such as 10m or 2026-01-31T12:00:00Z (${default})."`
}

func (f sourceFlags) source() (stream string, from sdk.Position, err error) {
	switch stream = cmp.Or(f.StreamFlag, f.StreamName); {
	case stream == "":
		return "", from, cli.Usagef("name the stream, as the second argument or with --stream")
	case f.StreamName != "" && f.StreamName != stream:
		return "", from, cli.Usagef("the argument names the stream %s, but --stream names %s", f.StreamName, stream)
	}
	from, err = parsePosition(f.From)
	return stream, from, err
}

// removalFlags belong to the commands that delete a queue or a channel. They can't ask, because
// released scripts call them without --yes, also on a terminal.
type removalFlags struct {
	Yes bool `short:"y" env:"-" help:"Accepted as in 'stream delete'. This command never asks."`
	cli.JSONFlag
}

func (f removalFlags) remove(e *cli.Env, kind, name, arn string, remove func(context.Context) error) error {
	if err := remove(e.Ctx); err != nil {
		return err
	}
	return f.Printf(e, map[string]any{"name": name, "arn": arn, "deleted": true}, "%s %s deleted", kind, name)
}
