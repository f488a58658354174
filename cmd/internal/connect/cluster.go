package connect

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/alecthomas/kong"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/admin/health"
	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/sdk"
	"shardstream/internal/dns"
)

// ClusterFlags serve the commands for streams and consumers, which can reach a cluster through a gateway or through its brokers.
// The settings alone decide which of the two a command calls. docs/reference/settings.md has the rules.
type ClusterFlags struct {
	EndpointFlags
	Broker []string `default:"127.0.0.1:7070" aliases:"brokers" placeholder:"HOST:PORT" group:"Connection:" help:"For operators: gRPC addresses of the cluster's brokers, repeatable or comma-separated (${default})."`
	Certs  string   `placeholder:"DIR" group:"Connection:" help:"For operators: your certificate directory from 'shardstream certs issue operator', if the cluster uses TLS."`

	brokers        BrokerFlags
	hasUsedBrokers bool // View was called
	isSameCluster  bool // the gateway and the brokers have reported the same cluster
}

// AfterApply is called by kong.
func (f *ClusterFlags) AfterApply(command *kong.Context) error {
	p, err := loadProfile(command, f.Profile)
	if err != nil {
		return err
	}
	f.brokers = BrokerFlags{Broker: f.Broker, Certs: f.Certs}
	if p.ambient && cli.OriginOf(command, "endpoint").Rank > p.rank() { // the profile's brokers may be another cluster's
		p.Broker, p.Certs = "", ""
	}
	return errors.Join(f.apply(p), f.brokers.apply(p))
}

// Brokers returns the flags for further calls to the brokers, after View has succeeded.
func (f *ClusterFlags) Brokers() *BrokerFlags { return &f.brokers }

// strengths returns how firmly the user has named the endpoint and the brokers, as the ranks of their origins. The config file,
// AWS_PROFILE and environment variables count equally here, because AWS's variables are often meant for other programs. Only
// brokers need a certificate, so --certs or the certificates of a named profile count as naming the brokers.
func (f *ClusterFlags) strengths() (endpoint, brokers cli.Rank) {
	level := func(r cli.Rank) cli.Rank {
		if r == cli.ByFile || r == cli.ByAWSProfile {
			return cli.ByVariable
		}
		return r
	}
	if certs := f.brokers.certsFrom.Rank; certs >= cli.ByProfile {
		return level(f.from.Rank), max(certs, f.brokers.from.Rank)
	}
	return level(f.from.Rank), level(f.brokers.from.Rank)
}

// UsesBrokers reports whether a command that could use either calls the brokers. It prefers them to a gateway that is named
// equally firmly, because they need no access key and know more.
func (f *ClusterFlags) UsesBrokers() bool {
	endpoint, brokers := f.strengths()
	return brokers > cli.ByDefault && brokers >= endpoint
}

// isOneProfile reports whether both addresses are from one profile, and so are of one cluster.
func (f *ClusterFlags) isOneProfile() bool {
	return f.profile.name != "" && f.from == f.profile.origin() && f.brokers.from == f.from
}

// View reads the brokers' metadata. If the user has named an endpoint at least as firmly, View also asks that gateway for its
// cluster, and fails if the two differ. If the gateway can't tell, View fails only if the endpoint is named more firmly than
// the brokers and the certificates, and the two addresses are not both the defaults.
func (f *ClusterFlags) View(ctx context.Context) (*health.View, error) {
	endpoint, brokers := f.strengths()
	f.hasUsedBrokers = true
	v, err := f.brokers.FetchView(ctx)
	switch {
	case err != nil && endpoint > brokers:
		return nil, fmt.Errorf("this command needs the brokers, because gateways give no access to deleted streams: %w", err)
	case err != nil, endpoint == cli.ByDefault, endpoint < brokers, f.isOneProfile():
		return v, err
	}
	err = f.checkSameCluster(ctx, v)
	switch {
	case err == nil, errors.Is(err, errDifferentClusters):
		return v, err
	case endpoint <= max(brokers, f.brokers.certsFrom.Rank), brokers == cli.ByDefault && f.IsDefault():
		return v, nil // nothing suggests that the endpoint is another cluster, and operators often have no access key
	}
	return nil, fmt.Errorf("can't tell whether %s and %s are the same cluster; to use that broker, add --broker %s. The check failed with: %w",
		f.title(), f.brokerTitle(v), v.AskedAt, err)
}

// Gateway returns a client of the endpoint. If the user has named brokers at least as firmly, those must not be another cluster's.
func (f *ClusterFlags) Gateway(ctx context.Context) (*kinesis.Client, error) {
	if err := f.EndpointFlags.CheckProfile(); err != nil { // Run may have checked only the brokers' addresses
		return nil, err
	}
	if !f.UsesBrokers() || f.isOneProfile() || f.invalid != nil {
		return f.Client(ctx)
	}
	dns.System.Await(ctx, f.brokers.Broker...)
	limited, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	v, err := f.brokers.FetchView(limited)
	if err == nil {
		err = f.checkSameCluster(ctx, v)
	}
	if errors.Is(err, errDifferentClusters) {
		return nil, err
	}
	if endpoint, brokers := f.strengths(); err != nil && brokers > endpoint {
		return nil, fmt.Errorf("this command calls a gateway, so name one with --endpoint. "+
			"It can't tell whether %s belongs to these brokers: %w", f.title(), err)
	}
	return f.Client(ctx)
}

const checkTimeout = 5 * time.Second

var errDifferentClusters = errors.New("are different clusters: name the gateway and the brokers of one cluster with --endpoint and --broker")

// checkSameCluster returns errDifferentClusters if the endpoint is not of the brokers' cluster, and another error if that is unknown.
func (f *ClusterFlags) checkSameCluster(ctx context.Context, v *health.View) error {
	if f.Endpoint != "aws" {
		id, err := f.gatewayClusterID(ctx)
		if err != nil {
			return err
		}
		f.isSameCluster = id == v.Meta.Cluster.GetId()
	}
	if !f.isSameCluster {
		return fmt.Errorf("%s and %s %w", f.title(), f.brokerTitle(v), errDifferentClusters)
	}
	return nil
}

func (f *ClusterFlags) gatewayClusterID(ctx context.Context) (string, error) {
	resolveEndpoint(ctx, f.Endpoint)
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	client, err := f.Client(ctx)
	if err != nil {
		return "", err
	}
	return sdk.ClusterID(ctx, client)
}

// resolveEndpoint waits for the DNS lookup of an endpoint's host, or of its proxy, so that a slow lookup does not use up
// checkTimeout. The call that follows reports any error.
func resolveEndpoint(ctx context.Context, endpoint string) {
	request, err := http.NewRequest(http.MethodGet, endpoint, nil)
	if err != nil {
		return
	}
	proxy, _ := http.ProxyFromEnvironment(request)
	_, _ = dns.System.Lookup(ctx, cmp.Or(proxy, request.URL).Hostname())
}

func (f *ClusterFlags) brokerTitle(v *health.View) string {
	return fmt.Sprintf("broker %s (%s)", v.AskedAt, f.brokers.from.Text)
}
