package use

import (
	"github.com/alecthomas/kong"

	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/connect"
	"shardstream/cmd/internal/control"
	"shardstream/cmd/internal/sdk"
)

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
	client, err := f.Gateway(e.Ctx)
	if err != nil {
		return nil, err
	}
	return control.Gateway{Client: client, Endpoint: f.Endpoint}.FindStream(e.Ctx, f.Name)
}

// open returns the cluster and the stream for a command that works through a gateway or the brokers.
func (f *streamFlags) open(e *cli.Env) (control.Cluster, *control.Target, error) {
	cluster, err := control.Open(e, &f.ClusterFlags)
	if err != nil {
		return nil, nil, err
	}
	s, err := cluster.Find(e.Ctx, f.Name)
	return cluster, s, err
}
