// Package connect turns a command's flags and profile into clients: of a gateway, of brokers, of the archive and of the key service.
//
// Commands embed its structs of flags. kong calls AfterApply on each exported struct that is embedded, from the
// outermost, so a second call must change nothing. It calls only the outermost method of an unexported struct.
//
// A profile is a section of ~/.aws/config, which can name a gateway's endpoint, the brokers, and an access key. Each address
// can also come from a flag, an environment variable or the config file, and cli.Rank orders these origins. They can disagree,
// so the package checks that a command does not mix the addresses of two clusters (cluster.go, profile.go).
package connect

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"os"
	"strings"

	"github.com/alecthomas/kong"
	"github.com/aws/aws-sdk-go-v2/aws/arn"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/admin"
	"shardstream/admin/health"
	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/sdk"
	"shardstream/internal/mtls"
	"shardstream/internal/values"
	pb "shardstream/proto/shardstream/v1"
)

// EndpointFlags name a gateway, or AWS.
type EndpointFlags struct {
	Endpoint string `default:"http://127.0.0.1:4567" env:"SHARDSTREAM_ENDPOINT,AWS_ENDPOINT_URL_KINESIS,AWS_ENDPOINT_URL" placeholder:"URL" group:"Connection:" help:"Kinesis endpoint${or_aws=, or 'aws' for AWS's endpoint in the region} (${default})."`
	Region   string `default:"us-east-1" env:"SHARDSTREAM_REGION,AWS_REGION,AWS_DEFAULT_REGION" group:"Connection:" help:"AWS region to sign requests for (${default})."`
	Profile  string `placeholder:"NAME" group:"Connection:" help:"Take the access key, the region and the endpoint from this profile of ~/.aws/config (default: AWS_PROFILE)."`

	profile    profile
	from       cli.Origin // of Endpoint
	regionFrom cli.Origin
	invalid    error // why the variable with the endpoint is unusable
	stderr     io.Writer
}

// AfterApply is called by kong.
func (f *EndpointFlags) AfterApply(command *kong.Context) error {
	p, err := loadProfile(command, f.Profile)
	return cmp.Or(err, f.apply(p))
}

func (f *EndpointFlags) apply(p profile) (err error) {
	f.profile, f.stderr = p, p.command.Stderr
	var replaces bool
	f.regionFrom, replaces = p.overrides("region", p.Region)
	if replaces {
		f.Region = p.Region
	}
	f.from, replaces = p.overrides("endpoint", p.Endpoint)
	if replaces {
		if f.Endpoint, err = values.URL(p.Endpoint); err != nil {
			return fmt.Errorf("profile %s: endpoint_url %s: %w", p.name, p.Endpoint, err)
		}
	} else if f.invalid = cli.PostponedError(p.command); f.invalid != nil {
		f.Endpoint = "..." // for messages
	}
	return nil
}

func (f EndpointFlags) title() string {
	shown := f.Endpoint
	if u, err := url.Parse(shown); err == nil {
		u.User, u.RawQuery = nil, "" // they may have a secret
		shown = u.String()
	}
	return fmt.Sprintf("endpoint %s (%s)", shown, f.from.Text)
}

// IsDefault reports whether the endpoint has the address of a gateway on this machine with default flags.
func (f EndpointFlags) IsDefault() bool {
	u, err := url.Parse(f.Endpoint)
	return err == nil && (u.Host == "127.0.0.1:4567" || u.Host == "localhost:4567")
}

// Err returns why the variable with the endpoint is unusable, or nil.
func (f EndpointFlags) Err() error { return f.invalid }

func (f EndpointFlags) Client(ctx context.Context) (*kinesis.Client, error) {
	if f.invalid != nil {
		return nil, f.invalid
	}
	target := sdk.Target{Region: f.Region, Profile: f.Profile, Warnings: f.stderr}
	if f.Endpoint == "aws" {
		return sdk.Connect(ctx, target)
	}
	u, err := url.Parse(f.Endpoint)
	if err != nil || (u.Scheme != "http" && u.Scheme != "https") || u.Host == "" {
		return nil, cli.Usagef("--endpoint %s: want http://HOST:PORT or https://HOST:PORT, or aws", f.Endpoint)
	}
	target.Endpoint, target.Advice = f.Endpoint, f.advice()
	return sdk.Connect(ctx, target)
}

// FollowARN takes the region from an ARN, if the endpoint is AWS. A gateway serves the same resources in every region.
func (f *EndpointFlags) FollowARN(nameOrARN string) {
	if a, _ := arn.Parse(nameOrARN); a.Region != "" && f.Endpoint == "aws" {
		f.Region = a.Region
	}
}

// Find returns the resource with a name or an ARN, in the ARN's region.
func Find[T any](e *cli.Env, f EndpointFlags, name string, find func(context.Context, *kinesis.Client, string) (*T, error)) (*T, error) {
	f.FollowARN(name)
	client, err := f.Client(e.Ctx)
	if err != nil {
		return nil, err
	}
	return find(e.Ctx, client, name)
}

// CallConsole calls a route of the console's API.
func (f EndpointFlags) CallConsole(e *cli.Env, method, path string, in, out any) error {
	client, err := f.Client(e.Ctx)
	if err != nil {
		return err
	}
	return sdk.CallConsole(e.Ctx, client, method, path, in, out)
}

// advice returns the hint for an endpoint at which nothing listens.
func (f EndpointFlags) advice() string {
	if f.from.Rank == cli.ByDefault {
		return "the address is the default: start 'shardstream dev', or name a gateway with --endpoint"
	}
	return "the address is " + f.from.Text + ": check it, and that the gateway runs"
}

// BrokerFlags name the brokers through which a command finds the cluster.
type BrokerFlags struct {
	Broker  []string `default:"127.0.0.1:7070" aliases:"brokers" placeholder:"HOST:PORT" group:"Connection:" help:"gRPC addresses of brokers, repeatable or comma-separated. One reachable broker is enough (${default})."`
	Certs   string   `placeholder:"DIR" group:"Connection:" help:"Your certificate directory from 'shardstream certs issue ${role=operator}', if the cluster uses TLS."`
	Profile string   `placeholder:"NAME" group:"Connection:" help:"Take the brokers and the certificate directory from this profile of ~/.aws/config (default: AWS_PROFILE)."`

	profile         profile
	from, certsFrom cli.Origin // of Broker and Certs
}

// AfterApply is called by kong.
func (f *BrokerFlags) AfterApply(command *kong.Context) error {
	p, err := loadProfile(command, f.Profile)
	return cmp.Or(err, f.apply(p))
}

func (f *BrokerFlags) apply(p profile) (err error) {
	f.profile = p
	var replaces bool
	f.from, replaces = p.overrides("broker", p.Broker)
	if replaces {
		if f.Broker, err = parseBrokers(p.Broker); err != nil {
			return fmt.Errorf("profile %s: %w", p.name, err)
		}
	}
	f.certsFrom, replaces = p.overrides("certs", p.Certs)
	if replaces {
		f.Certs, err = values.Path(p.Certs)
	} else if f.Certs == "" {
		f.certsFrom = cli.Origin{}
	}
	return err
}

// OpenCerts reads the directory of --certs. It returns nil without that flag.
func OpenCerts(cfg mtls.Config) (*mtls.Identity, error) {
	if cfg.Dir == "" {
		return nil, nil
	}
	id, err := mtls.Open(cfg)
	if errors.As(err, new(*os.PathError)) {
		return nil, cli.Settingf("--certs %s: %w", cfg.Dir, err)
	} else if err != nil { // a renewal or a corrected clock can cure it
		return nil, fmt.Errorf("--certs %s: %w", cfg.Dir, err)
	}
	return id, nil
}

// Identity returns the operator's certificate, or nil without --certs.
func (f *BrokerFlags) Identity() (*mtls.Identity, error) {
	return OpenCerts(mtls.Config{Dir: f.Certs, Roles: []mtls.Role{mtls.Operator, mtls.Broker}})
}

// FetchView reads the metadata from the first broker that answers.
func (f *BrokerFlags) FetchView(ctx context.Context) (*health.View, error) {
	if len(f.Broker) == 0 {
		return nil, cli.Usagef("--broker: no broker is named")
	}
	id, err := f.Identity()
	if err != nil {
		return nil, err
	}
	v, err := health.FetchView(ctx, id, f.Broker)
	if err != nil { // brokers that start without a majority serve no metadata
		if lost := health.FindQuorumLoss(ctx, id, f.Broker); lost != nil {
			err = fmt.Errorf("%s. To do: %s", lost.Finding().What, lost.Finding().Do)
		} else if strings.Contains(err.Error(), "connection refused") && f.from.Text != "" {
			err = fmt.Errorf("%w; the address is %s: name a running broker with --broker", err, f.from.Text)
		}
	}
	return v, err
}

// FetchViewAndStatus reads the metadata and asks every node for its status, which includes the node's
// replicas and its measurement of the consumers if replicas is true.
func (f *BrokerFlags) FetchViewAndStatus(ctx context.Context, replicas bool) (*health.View, error) {
	v, err := f.FetchView(ctx)
	if err == nil {
		v.AskNodes(ctx, &pb.NodeStatusRequest{Replicas: replicas, Lag: replicas})
		if v.Raft().Leader == "" {
			v.Lost = health.FindQuorumLoss(ctx, v.TLS, f.Broker)
		}
	}
	return v, err
}

// Propose proposes a command at the brokers of --broker; see admin.Propose.
func (f *BrokerFlags) Propose(ctx context.Context, cmd *pb.Command, acceptLoss ...string) (*pb.CommandResult, error) {
	id, err := f.Identity()
	if err != nil {
		return nil, err
	}
	if len(f.Broker) == 0 {
		return nil, cli.Usagef("--broker: no broker is named")
	}
	return admin.Propose(ctx, id, f.Broker, cmd, acceptLoss...)
}

// Change proposes a command that takes effect at once, and then prints the message.
func (f *BrokerFlags) Change(e *cli.Env, asJSON bool, cmd *pb.Command, message string) error {
	if _, err := f.Propose(e.Ctx, cmd); err != nil {
		return err
	}
	return cli.JSONFlag{JSON: asJSON}.PrintDone(e, message)
}

// Reachable replaces an unspecified host in a listen address with the loopback address.
func Reachable(listen string) string {
	host, port, err := net.SplitHostPort(listen)
	isUnspecified := host == "" || net.ParseIP(host).IsUnspecified()
	if err == nil && isUnspecified {
		return net.JoinHostPort("127.0.0.1", port)
	}
	return listen
}

// ResolveStream returns the name of the stream with a name or an ARN. It calls the endpoint only for an ARN, to check the account.
func (f EndpointFlags) ResolveStream(e *cli.Env, nameOrARN string) (string, error) {
	if !arn.IsARN(nameOrARN) {
		return nameOrARN, nil
	}
	client, err := f.Client(e.Ctx)
	if err != nil {
		return "", err
	}
	return sdk.StreamName(e.Ctx, client, nameOrARN)
}
