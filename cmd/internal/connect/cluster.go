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

// ClusterFlags serve the commands for streams and consumers, which can reach a cluster through a
// gateway or through its brokers. With the same settings, all these commands reach the same cluster,
// or they fail. docs/reference/settings.md has the rules.
type ClusterFlags struct {
	EndpointFlags
	Broker []string `default:"127.0.0.1:7070" aliases:"brokers" placeholder:"HOST:PORT" help:"For operators: gRPC addresses of the cluster's brokers, repeatable or comma-separated (${default})."`
	Certs  string   `placeholder:"DIR" help:"For operators: your certificate directory from 'shardstream certs issue operator', if the cluster uses TLS."`

	brokers     BrokerFlags
	usesBrokers bool       // the result of Reach is from the brokers
	clusters    comparison // of the endpoint with the brokers
}

type comparison int

const (
	notCompared comparison = iota
	sameCluster
	differentClusters
)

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

// Brokers returns the flags for calls to the brokers. Use them only after Reach has returned a view.
func (f *ClusterFlags) Brokers() *BrokerFlags { return &f.brokers }

// strengths returns how firmly the user has named the endpoint and the brokers. A variable counts
// no more than the file here, because AWS's variables are often meant for other programs.
func (f *ClusterFlags) strengths() (endpoint, brokers cli.Rank) {
	level := func(r cli.Rank) cli.Rank {
		if r == cli.ByFile || r == cli.ByAWSProfile {
			return cli.ByVariable
		}
		return r
	}
	if f.from.Rank == cli.ByAWSProfile && f.brokers.from.Rank == cli.ByDefault {
		return cli.ByProfile, cli.ByDefault
	}
	if certs := f.brokers.certsFrom.Rank; certs >= cli.ByProfile {
		return level(f.from.Rank), max(certs, f.brokers.from.Rank)
	}
	return level(f.from.Rank), level(f.brokers.from.Rank)
}

// Need is what a command does with a cluster.
type Need int

// The needs, from the least.
const (
	ToRead    Need = iota
	ToChange       // through a gateway or the brokers
	ToOperate      // only through the brokers
)

// Reach returns either the brokers' view or a client of the endpoint. It prefers the brokers, which
// need no access key and know more, unless they belong to another cluster than the endpoint.
func (f *ClusterFlags) Reach(e *cli.Env, n Need) (*health.View, *kinesis.Client, error) {
	endpoint, brokers := f.strengths()
	viaEndpoint := func() (*health.View, *kinesis.Client, error) {
		f.usesBrokers = false
		client, err := f.Client(e.Ctx)
		return nil, client, err
	}
	if endpoint >= cli.ByProfile && brokers < endpoint && n != ToOperate {
		return viaEndpoint()
	}
	f.usesBrokers = true
	v, err := f.brokers.FetchView(e.Ctx)
	if err != nil && n == ToOperate && endpoint > brokers {
		err = fmt.Errorf("this command needs the brokers, because gateways give no access to deleted streams: %w", err)
	}
	mayLeaveBrokers := brokers == cli.ByDefault && n != ToOperate
	if brokers > endpoint || err != nil && !mayLeaveBrokers {
		return v, nil, err
	}
	if err != nil {
		f.alsoTried = err
		return viaEndpoint()
	}
	same, doubt := f.compare(e.Ctx, v)
	switch {
	case same:
	case doubt == nil && mayLeaveBrokers:
		return viaEndpoint()
	case doubt == nil:
		return nil, nil, f.conflict(v)
	case endpoint <= max(brokers, f.brokers.certsFrom.Rank), brokers == cli.ByDefault && f.IsDefault():
		// Nothing suggests that the endpoint is another cluster. Operators often have no access key.
	case n == ToRead:
		fmt.Fprintf(e.Stderr, "warning: this response is from %s. %s may be another cluster: %v\n", f.brokerTitle(v), f.title(), doubt)
	default:
		return nil, nil, fmt.Errorf("can't tell whether %s and %s are the same cluster; to use that broker, add --broker %s. "+
			"The check failed with: %w",
			f.title(), f.brokerTitle(v), v.AskedAt, doubt)
	}
	return v, nil, nil
}

// Gateway returns a client for a command that needs the Kinesis API. It fails if Reach would go to
// the brokers of another cluster. It also fails if it can't tell, and the brokers are named more
// firmly than the endpoint and than mayIgnore.
func (f *ClusterFlags) Gateway(e *cli.Env, mayIgnore cli.Rank) (*kinesis.Client, error) {
	if err := f.EndpointFlags.CheckProfile(); err != nil { // Run may have checked only the brokers' addresses
		return nil, err
	}
	endpoint, brokers := f.strengths()
	if brokers == cli.ByDefault || brokers < endpoint || f.invalid != nil {
		return f.Client(e.Ctx)
	}
	dns.System.Await(e.Ctx, f.brokers.Broker...)
	ctx, cancel := context.WithTimeout(e.Ctx, compareTimeout)
	defer cancel()
	v, doubt := f.brokers.FetchView(ctx)
	if doubt == nil {
		var same bool
		if same, doubt = f.compare(e.Ctx, v); !same && doubt == nil {
			return nil, f.conflict(v)
		}
	}
	if doubt != nil && brokers > max(endpoint, mayIgnore) {
		return nil, fmt.Errorf("this command calls a gateway, so name one with --endpoint. "+
			"It can't tell whether %s belongs to these brokers: %w", f.title(), doubt)
	}
	return f.Client(e.Ctx)
}

const compareTimeout = 5 * time.Second

// compare reports whether the endpoint belongs to the brokers' cluster, or why that is unknown.
func (f *ClusterFlags) compare(ctx context.Context, v *health.View) (same bool, doubt error) {
	if f.Endpoint == "aws" {
		return false, nil
	}
	resolveEndpoint(ctx, f.Endpoint)
	ctx, cancel := context.WithTimeout(ctx, compareTimeout)
	defer cancel()
	client, err := f.Client(ctx)
	if err != nil {
		return false, err
	}
	same, doubt = sdk.ServesCluster(ctx, client, v.Meta)
	if same {
		f.clusters = sameCluster
	} else if doubt == nil {
		f.clusters = differentClusters
	}
	return same, doubt
}

// resolveEndpoint waits for the lookup of an endpoint's host, or of its proxy. The call that follows reports any error.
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

func (f *ClusterFlags) conflict(v *health.View) error {
	return fmt.Errorf("%s and %s are different clusters: name the gateway and the brokers of one cluster with --endpoint and --broker",
		f.title(), f.brokerTitle(v))
}
