package use

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/alecthomas/kong"
	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/arn"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/admin/mirrorcheck"
	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/sdk"
	"shardstream/internal/loss"
	"shardstream/internal/values"
)

// sourceFlags choose the records of a new queue or channel.
type sourceFlags struct {
	StreamName   string `arg:"" optional:"" name:"stream" help:"Name or ARN of the stream whose records it delivers."`
	StreamFlag   string `name:"stream" env:"-" placeholder:"NAME" help:"The stream, instead of the second argument."`
	CreateStream bool   `help:"Create the stream in on-demand mode if it does not exist."`
	From         string `default:"latest" aliases:"since" placeholder:"POSITION" help:"Where to start: trim-horizon (the oldest record), latest (new records only), or a time such as 10m or 2026-01-31T12:00:00Z (${default})."`
	Standby      bool   `env:"-" help:"On a mirror: do nothing until the promotion, and then continue where the source's consumer was. --from then defaults to trim-horizon."`
	cli.LossFlag
}

func (f sourceFlags) source(e *cli.Env, command *kong.Context) (stream string, from values.StreamPosition, err error) {
	stream = cmp.Or(f.StreamFlag, f.StreamName)
	switch {
	case stream == "":
		return "", from, cli.Usagef("name the stream, as the second argument or with --stream")
	case f.StreamName != "" && f.StreamName != stream:
		return "", from, cli.Usagef("the argument names the stream %s, but --stream names %s", f.StreamName, stream)
	case f.Standby && f.CreateStream:
		return "", from, cli.Usagef("--standby needs a mirror, so it can't be used with --create-stream")
	case f.Standby && cli.OriginOf(command, "from").Rank == cli.ByDefault:
		f.From = "trim-horizon"
	}
	from, err = cli.ParseFrom(f.From)
	return stream, from, err
}

// awaitSource returns the ARN of the stream when it is ready. It refuses a standby that the endpoint would make active, and
// an active consumer of a mirror unless the user accepts the duplicates. The gateway can't refuse that, because AWS's clients
// make the same calls.
func (f sourceFlags) awaitSource(e *cli.Env, client *kinesis.Client, name, kind string) (arn.ARN, error) {
	s, err := sdk.AwaitStream(e.Ctx, client, name, f.CreateStream)
	switch {
	case err != nil:
		return arn.ARN{}, err
	case f.Standby && s.IsMirror == nil:
		return arn.ARN{}, errors.New("--standby: the endpoint has no standby consumers; give a Shardstream gateway as --endpoint")
	case f.Standby && !*s.IsMirror:
		return arn.ARN{}, fmt.Errorf("--standby: stream %s is not a mirror", *s.StreamName)
	case !f.Standby && aws.ToBool(s.IsMirror):
		twice := loss.Named(mirrorcheck.LossDuplicates, "stream %s is a mirror. If its source has this %s too, both sites process each record. "+
			"With --standby, the %[2]s waits for the promotion", *s.StreamName, kind)
		if err := loss.Check([]loss.Loss{twice}, f.AcceptLoss); err != nil {
			return arn.ARN{}, err
		}
	}
	return arn.Parse(*s.StreamARN)
}

// withStandby returns a consumer's status for a table or a title. It has no space, because scripts count columns.
func withStandby(status string, standby bool) string {
	if standby {
		return status + ",standby"
	}
	return status
}

// removalFlags belong to the commands that delete a queue, a channel or a mapping.
type removalFlags struct {
	cli.ConfirmFlag
	cli.JSONFlag
}

func (f removalFlags) remove(e *cli.Env, kind, name, arn, action string, remove func(context.Context) error) error {
	if err := f.Confirm(e, action, "yes"); err != nil {
		return err
	}
	if err := remove(e.Ctx); err != nil {
		return err
	}
	return f.Printf(e, map[string]any{"name": name, "arn": arn, "deleted": true}, "%s %s deleted", kind, name)
}
