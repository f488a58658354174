package systems

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"

	"github.com/aws/aws-sdk-go-v2/credentials"

	"shardstream/internal/bench/client"
	"shardstream/internal/mtls"
	"shardstream/test/bench/servers"
	"shardstream/test/harness/cluster"
	"shardstream/test/harness/proctest"
	"shardstream/test/harness/zones"
)

const accessKey = "bench"

// The Helm chart gives the servers 85 % of its default memory limits.
const brokerMemory, gatewayMemory = "GOMEMLIMIT=3480MiB", "GOMEMLIMIT=870MiB"

// Shardstream has a broker and a gateway in each zone of a site, and clients use the gateway of their zone.
// Without a site, it has three brokers and one gateway.
type Shardstream struct {
	Program                   string
	BrokerFlags, GatewayFlags []string
	SingleNode                bool // one `dev` process instead of a cluster, without a site
	Shards                    int  // if set, it replaces the number in the setup
	Streams                   int  // if set, the producers use so many streams in turn, and each application reads all of them
	SkewedKeys                bool // a few hash keys get most of the records
	Encrypted                 bool
}

// Settings implements System.
func (Shardstream) Settings() string { return "" }

// Start implements System.
func (s Shardstream) Start(ctx context.Context, setup Setup) (Deployment, error) {
	own, err := setup.newServers(ctx, s.Program)
	if err != nil {
		return nil, err
	}
	k := &Kinesis{ownServers: own, skewedKeys: s.SkewedKeys}
	if err := s.start(ctx, setup, k); err != nil {
		return nil, errors.Join(err, k.Close(ctx))
	}
	return k, nil
}

func (s Shardstream) start(ctx context.Context, setup Setup, k *Kinesis) error {
	g := k.group
	g.BrokerFlags = slices.Concat([]string{"--pprof"}, s.BrokerFlags)
	g.GatewayFlags = slices.Concat([]string{"--pprof", "--transition-delay", "0s"}, s.GatewayFlags)
	if setup.Mapping {
		if err := k.startFunction(); err != nil {
			return err
		}
	}
	if s.Encrypted {
		keyring := filepath.Join(g.Dir, "keyring.yaml")
		if _, err := g.Run(ctx, "keyring", "init", keyring); err != nil {
			return err
		}
		g.GatewayFlags = append(g.GatewayFlags, "--kms-keyring", keyring)
	}
	secretKey := rand.Text()
	var gateways []*cluster.Node
	switch {
	case setup.Site != nil:
		if err := secure(g, secretKey); err != nil {
			return err
		}
		gateways = addZones(g)
	case s.SingleNode:
		gateways = append(gateways, g.Add(cluster.Dev, "node-1"))
	default:
		g.AddFounders(cluster.Names(3)...)
		gateways = append(gateways, g.Add(cluster.Gateway, "gateway"))
	}
	if err := cluster.Up(ctx, g.Nodes()...); err != nil {
		return err
	}
	for _, gateway := range gateways {
		target, err := newTarget(gateway, setup.Site, secretKey)
		if err != nil {
			return err
		}
		if err := k.open(ctx, target, max(s.Streams, 1), cmp.Or(s.Shards, setup.Shards)); err != nil {
			return err
		}
	}
	if s.Encrypted {
		return k.encrypt(ctx)
	}
	return nil
}

func (k *Kinesis) encrypt(ctx context.Context) error {
	for _, stream := range k.streams[0] {
		_, err := k.group.Run(ctx, "stream", "encryption", stream.Name, "on", "--endpoint", stream.Target.URL().String())
		if err != nil {
			return err
		}
	}
	return nil
}

// secure turns on mTLS, HTTPS and SigV4, and writes the credentials file.
func secure(g *servers.Group, secretKey string) error {
	site := g.Site
	keys := filepath.Join(g.Dir, "keys.yaml")
	g.BrokerFlags = append(g.BrokerFlags, "--certs", site.CertsDir(mtls.Broker))
	g.GatewayFlags = append(g.GatewayFlags, "--certs", site.CertsDir(mtls.Gateway),
		"--tls-cert", site.CertFile(mtls.Gateway), "--tls-key", site.KeyFile(mtls.Gateway), "--auth", "sigv4", "--credentials", keys)
	g.OperatorEnv = proctest.ClientEnv(accessKey, secretKey, "SHARDSTREAM_CERTS="+site.CertsDir(mtls.Operator), "AWS_CA_BUNDLE="+site.CAFile())
	g.HTTP = &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: site.Roots}}}
	return os.WriteFile(keys, fmt.Appendf(nil, "keys:\n  - {access-key: %s, secret-key: %s}\n", accessKey, secretKey), 0o600)
}

// addZones adds a broker and a gateway in each zone. As in the Helm chart, each gateway reads from the replica in its zone.
func addZones(g *servers.Group) (gateways []*cluster.Node) {
	for i, broker := range g.AddFounders(cluster.Names(zones.Count)...) {
		zone := zones.Of(i)
		gateway := g.Add(cluster.Gateway, fmt.Sprint("gateway-", i+1))
		for _, n := range []*cluster.Node{broker, gateway} {
			n.Listen(zone.Host(), g.Ports(cluster.PortsOfNode))
			g.Place(n, zone)
		}
		broker.Zone = zone.String()
		broker.Env = []string{brokerMemory}
		gateway.Env = []string{gatewayMemory, "SHARDSTREAM_ZONE=" + zone.String()} // an older program would reject the flag
		gateway.ReadyURL = "https://" + gateway.API + "/_shardstream/readyz"
		gateways = append(gateways, gateway)
	}
	for _, broker := range g.Brokers {
		broker.Join(g.Brokers, zones.Count) // with the new addresses
	}
	return gateways
}

func newTarget(gateway *cluster.Node, site *servers.Site, secretKey string) (*client.Target, error) {
	if site == nil {
		return client.NewTarget(gateway.Endpoint())
	}
	target, err := client.NewTarget("https://" + gateway.API)
	if err != nil {
		return nil, err
	}
	target.Trust(site.Roots)
	target.Sign("us-east-1", credentials.NewStaticCredentialsProvider(accessKey, secretKey, ""))
	return target, nil
}
