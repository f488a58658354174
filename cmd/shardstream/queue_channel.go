package main

import (
	"cmp"
	"context"
	"fmt"
	"os"

	"shardstream/cmd/internal/sdk"
	"shardstream/internal/text"
)

// sourceFlags choose the records of a new queue or channel.
type sourceFlags struct {
	StreamName   string `arg:"" optional:"" name:"stream" help:"Name or ARN of the stream whose records it delivers."`
	StreamFlag   string `name:"stream" env:"-" placeholder:"NAME" help:"The stream, instead of the second argument."`
	CreateStream bool   `help:"Create the stream in on-demand mode if it does not exist."`
	From         string `default:"latest" placeholder:"POSITION" help:"Where to start: trim-horizon (the oldest record), latest (new records only), or a time such as 10m or 2026-01-31T12:00:00Z (${default})."`
}

func (f sourceFlags) source() (stream string, from sdk.Position, err error) {
	switch stream = cmp.Or(f.StreamFlag, f.StreamName); {
	case stream == "":
		return "", from, usagef("name the stream, as the second argument or with --stream")
	case f.StreamName != "" && f.StreamName != stream:
		return "", from, usagef("the argument names the stream %s, but --stream names %s", f.StreamName, stream)
	}
	from, err = parsePosition(f.From)
	return stream, from, err
}

// removalFlags belong to the commands that delete a queue or a channel.
type removalFlags struct {
	Yes bool `env:"-" help:"Do not ask."`
	jsonFlag
}

// remove asks, deletes, and prints the result. It asks only a person, because scripts do not pass --yes.
func (f removalFlags) remove(e *env, kind, name, arn, loss string, remove func(context.Context) error) error {
	if !f.Yes && isInteractive(e) {
		fmt.Fprintf(f.notes(e), "This deletes the %s %s. %s\nType its name to continue: ", kind, name, loss)
		if err := expectAnswer(e, name); err != nil {
			return err
		}
	}
	if err := remove(e.ctx); err != nil {
		return err
	}
	return f.printf(e, map[string]any{"name": name, "arn": arn, "deleted": true}, "%s %s deleted", kind, name)
}

// isInteractive reports whether stdin and stdout are a terminal. cron and xargs give a command the null
// device, which text.IsTerminal recognizes only by its name.
func isInteractive(e *env) bool {
	in, ok := e.stdin.(*os.File)
	if !ok || !text.IsTerminal(in) || !text.IsTerminal(e.stdout) {
		return false
	}
	input, _ := in.Stat()
	output, _ := e.stdout.(*os.File).Stat()
	null, _ := os.Stat(os.DevNull)
	return !os.SameFile(input, null) && !os.SameFile(output, null)
}
