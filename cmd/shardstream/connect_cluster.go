package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/alecthomas/kong"
	"github.com/aws/aws-sdk-go-v2/aws/arn"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/admin/health"
	"shardstream/cmd/internal/sdk"
)

// clusterFlags serve the commands for streams and consumers, which can reach a cluster through a
// gateway or through its brokers. With the same settings, all these commands reach the same cluster,
// or they fail. docs/streams.md has the rules.
type clusterFlags struct {
	endpointFlags
	Broker []string `default:"127.0.0.1:7070" aliases:"brokers" placeholder:"HOST:PORT" help:"For operators: gRPC addresses of the cluster's brokers, repeatable or comma-separated (${default})."`
	Certs  string   `placeholder:"DIR" help:"For operators: your folder from 'shardstream certs issue operator', if the cluster uses TLS."`

	brokers brokerFlags
}

// AfterApply is called by kong.
func (f *clusterFlags) AfterApply(command *kong.Context) error {
	p, err := loadProfile(command, f.Profile)
	if err != nil {
		return err
	}
	f.brokers = brokerFlags{Broker: f.Broker, Certs: f.Certs}
	return errors.Join(f.apply(p), f.brokers.apply(p))
}

// strengths returns how firmly the user has named the endpoint and the brokers. A variable counts
// no more than the file here, because AWS's variables are often meant for other programs.
func (f *clusterFlags) strengths() (endpoint, brokers rank) {
	level := func(r rank) rank {
		if r == byFile {
			return byVariable
		}
		return r
	}
	if certs := f.brokers.certsFrom.rank; certs >= byProfile {
		return level(f.from.rank), max(certs, f.brokers.from.rank)
	}
	return level(f.from.rank), level(f.brokers.from.rank)
}

// need is what a command does with a cluster.
type need int

const (
	toRead    need = iota
	toChange       // through a gateway or the brokers
	toOperate      // only through the brokers
)

// reach returns either the brokers' view or a client of the endpoint. It prefers the brokers, which
// need no access key and know more, unless they belong to another cluster than the endpoint.
func (f *clusterFlags) reach(e *env, n need) (*health.View, *kinesis.Client, error) {
	endpoint, brokers := f.strengths()
	viaEndpoint := func() (*health.View, *kinesis.Client, error) {
		client, err := f.client(e.ctx)
		return nil, client, err
	}
	if endpoint >= byProfile && brokers < endpoint && n != toOperate {
		return viaEndpoint()
	}
	v, err := f.brokers.look(e.ctx)
	mayLeaveBrokers := brokers == byDefault && n != toOperate
	if brokers > endpoint || err != nil && !mayLeaveBrokers {
		return v, nil, err
	}
	if err != nil {
		f.alsoTried = err
		return viaEndpoint()
	}
	same, doubt := f.compare(e.ctx, v)
	switch {
	case same:
	case doubt == nil && mayLeaveBrokers:
		return viaEndpoint()
	case doubt == nil:
		return nil, nil, f.conflict(v)
	case endpoint <= max(brokers, f.brokers.certsFrom.rank), brokers == byDefault && f.isDefault():
		// Nothing suggests that the endpoint is another cluster. Operators often have no access key.
	case n == toRead:
		fmt.Fprintf(e.stderr, "warning: this answer is from %s. %s may be another cluster: %v\n", f.brokerTitle(v), f.title(), doubt)
	default:
		return nil, nil, fmt.Errorf("can't tell whether %s and %s are the same cluster; to use that broker, add --broker %s. The check failed with: %w",
			f.title(), f.brokerTitle(v), v.AskedAt, doubt)
	}
	return v, nil, nil
}

// gateway returns a client for a command that needs the Kinesis API. It fails if reach would go to
// the brokers of another cluster. It also fails if it can't tell, and the brokers are named more
// firmly than the endpoint and than mayIgnore.
func (f *clusterFlags) gateway(e *env, mayIgnore rank) (*kinesis.Client, error) {
	endpoint, brokers := f.strengths()
	if brokers == byDefault || brokers < endpoint || f.invalid != nil {
		return f.client(e.ctx)
	}
	ctx, cancel := context.WithTimeout(e.ctx, compareTimeout)
	defer cancel()
	v, doubt := f.brokers.look(ctx)
	if doubt == nil {
		var same bool
		if same, doubt = f.compare(e.ctx, v); !same && doubt == nil {
			return nil, f.conflict(v)
		}
	}
	if doubt != nil && brokers > max(endpoint, mayIgnore) {
		return nil, fmt.Errorf("this command calls a gateway, so name one with --endpoint. It can't tell whether %s belongs to these brokers: %w", f.title(), doubt)
	}
	return f.client(e.ctx)
}

const compareTimeout = 5 * time.Second

// compare reports whether the endpoint belongs to the brokers' cluster, or why that is unknown.
func (f *clusterFlags) compare(ctx context.Context, v *health.View) (same bool, doubt error) {
	if f.Endpoint == "aws" {
		return false, nil
	}
	ctx, cancel := context.WithTimeout(ctx, compareTimeout)
	defer cancel()
	client, err := f.client(ctx)
	if err != nil {
		return false, err
	}
	return sdk.ServesCluster(ctx, client, v.Meta)
}

func (f *clusterFlags) brokerTitle(v *health.View) string {
	return fmt.Sprintf("broker %s (%s)", v.AskedAt, f.brokers.from.text)
}

func (f *clusterFlags) conflict(v *health.View) error {
	return fmt.Errorf("%s and %s are different clusters: name the gateway and the brokers of one cluster with --endpoint and --broker",
		f.title(), f.brokerTitle(v))
}

// parseStreamARN returns the parts of a stream's ARN. Any other text is a name without a region and an account.
func parseStreamARN(nameOrARN string) (name, region, account string) {
	if a, err := arn.Parse(nameOrARN); err == nil {
		if name, ok := strings.CutPrefix(a.Resource, "stream/"); ok {
			return name, a.Region, a.AccountID
		}
	}
	return nameOrARN, "", ""
}

// streamFlags name a stream and its cluster.
type streamFlags struct {
	Name string `arg:"" help:"The stream's name or ARN."`
	clusterFlags
}

// AfterApply is called by kong.
func (f *streamFlags) AfterApply(command *kong.Context) error {
	err := f.clusterFlags.AfterApply(command)
	if _, region, _ := parseStreamARN(f.Name); region != "" && f.Endpoint == "aws" {
		f.Region = region
	}
	return err
}

// find returns the stream for a command that needs the Kinesis API.
func (f *streamFlags) find(e *env) (*sdk.Stream, error) {
	client, err := f.gateway(e, byDefault)
	if err != nil {
		return nil, err
	}
	return f.findAt(e, client)
}

func (f *streamFlags) findAt(e *env, client *kinesis.Client) (*sdk.Stream, error) {
	s, err := sdk.FindStream(e.ctx, client, f.Name)
	if errors.Is(err, sdk.ErrNoStream) {
		err = fmt.Errorf("%w at %s (see 'shardstream stream list')", err, f.Endpoint)
	}
	return s, err
}

// nameIn returns the name of a stream in the brokers' cluster. It returns an ARN of another account
// unchanged, which then matches no stream.
func nameIn(v *health.View, nameOrARN string) string {
	if name, _, account := parseStreamARN(nameOrARN); account == v.Meta.Cluster.GetAccountId() {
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
