package use

import (
	"errors"
	"fmt"
	"strings"

	"github.com/alecthomas/kong"
	"github.com/aws/aws-sdk-go-v2/aws/arn"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/admin/health"
	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/connect"
	"shardstream/cmd/internal/sdk"
)

// parseStreamARN returns the parts of a stream's ARN. Any other text is a name without an account.
func parseStreamARN(nameOrARN string) (name, account string) {
	if a, err := arn.Parse(nameOrARN); err == nil {
		if name, ok := strings.CutPrefix(a.Resource, "stream/"); ok {
			return name, a.AccountID
		}
	}
	return nameOrARN, ""
}

// streamFlags name a stream and its cluster.
type streamFlags struct {
	Name string `arg:"" help:"The stream's name or ARN."`
	connect.ClusterFlags
}

// AfterApply is called by kong.
func (f *streamFlags) AfterApply(command *kong.Context) error {
	err := f.ClusterFlags.AfterApply(command)
	f.FollowARN(f.Name)
	return err
}

// find returns the stream for a command that needs the Kinesis API.
func (f *streamFlags) find(e *cli.Env) (*sdk.Stream, error) {
	client, err := f.Gateway(e, cli.ByDefault)
	if err != nil {
		return nil, err
	}
	return f.findAt(e, client)
}

func (f *streamFlags) findAt(e *cli.Env, client *kinesis.Client) (*sdk.Stream, error) {
	s, err := sdk.FindStream(e.Ctx, client, f.Name)
	if errors.Is(err, sdk.ErrNoStream) {
		err = fmt.Errorf("%w at %s (see 'shardstream stream list')", err, f.Endpoint)
	}
	return s, err
}

// nameIn returns the name of a stream in the brokers' cluster. It returns an ARN of another account
// unchanged, which then matches no stream.
func nameIn(v *health.View, nameOrARN string) string {
	if name, account := parseStreamARN(nameOrARN); account == v.Meta.Cluster.GetAccountId() {
		return name
	}
	return nameOrARN
}

// adviseBrokers adds a cure to the error of a gateway that has no console's API, or may not do what was asked.
func adviseBrokers(err error) error {
	if code := sdk.CallCode(err); errors.Is(err, sdk.ErrNoConsole) || code == "UnknownRoute" || code == "OperatorNeeded" {
		return fmt.Errorf("%w; an operator can ask the brokers instead, with --broker", err)
	}
	return err
}
