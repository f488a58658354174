//go:build linux

package rehearsal

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"shardstream/test/faults/chaos/network"
	"shardstream/test/faults/chaos/powerfs"
	"shardstream/test/harness/cluster"
	"shardstream/test/harness/lake"
	"shardstream/test/harness/proctest"
	"shardstream/test/harness/site"
	"shardstream/test/harness/testkit"
)

const (
	diskSize    = 128 << 20
	largestDisk = 3 * diskSize // after the operator has enlarged it
	memoryLimit = 384 << 20
)

var zones = []string{"a", "b", "c"}

// deployment is three zones behind a proxy, an object store and a second site. Each node has a host of its own.
type deployment struct {
	*site.Site // its Gateway is the proxy
	t          *testing.T
	links      *cluster.Links

	gateways, spares []*cluster.Node // one of each in each zone
	store, mirror    *cluster.Node
	batchHost        *network.Host // of the runaway producer and the replay
	slowDisk         *powerfs.Mount
	onSlowDisk       *cluster.Node
	machines         machines
}

// startDeployment starts the deployment. Only one broker gets a disk that can become slow, because FUSE costs CPU time.
func startDeployment(t *testing.T, withSlowDisk string) *deployment {
	s := &deployment{Site: site.New(t, proctest.Build(t), site.Key{ID: "ADMIN", Secret: secret}), t: t}
	s.machines.peaks = make(map[string]int)
	s.addNodes()
	s.createSecrets()
	s.configureServers()
	s.mountSlowDisk(s.broker(withSlowDisk))
	s.configureProxy()
	s.startStore()
	s.machines.inService = slices.Concat(s.Brokers, s.gateways, []*cluster.Node{s.mirror})
	cluster.Serve(t, s.machines.inService...)
	s.Gateway.Start(t)
	s.Gateway.Process.AwaitReady(t, s.https(s.links.Clients), s.Endpoint()+"/_shardstream/readyz")
	s.shapeLinks()
	s.AwaitHealthy()
	return s
}

func (s *deployment) addNodes() {
	for _, n := range s.AddFounders(founders...) {
		n.Zone = zoneOf(n.Name)
	}
	for _, zone := range zones {
		gateway, spare := s.Add(cluster.Gateway, "gateway-"+zone), s.Add(cluster.Broker, zone+"3")
		gateway.Zone, spare.Zone = zone, zone
		s.gateways = append(s.gateways, gateway)
		s.spares = append(s.spares, spare)
		s.Forget(spare)
	}
	s.Gateway = s.Add(cluster.Other, "proxy")
	s.store = s.Add(cluster.Other, "store")
	s.mirror = s.Add(cluster.Dev, "second-site")
	s.Forget(s.mirror)

	s.links = s.UseLinks(s.t)
	for _, n := range s.spares {
		n.Join(s.Brokers, 0)
	}
	var err error
	s.batchHost, err = s.links.AddHost("batch")
	testkit.Must(s.t, err)
}

// configureServers scales sizes and times down, and leaves all automatic actions on.
func (s *deployment) configureServers() {
	s.Env = proctest.ClientEnv(lake.AccessKey, lake.SecretKey)
	s.OperatorEnv = append(s.OperatorEnv, "AWS_ENDPOINT_URL="+s.Endpoint(), "AWS_CA_BUNDLE="+s.CAFile)
	s.BrokerFlags, s.GatewayFlags = nil, nil
	for _, n := range slices.Concat(s.Brokers, s.spares) {
		n.Flags = slices.Concat(cluster.TinyDisk, []string{
			"--certs", s.Path("certs/broker"), "--replace-after", "1m",
			"--archive", "s3://archive/main", "--archive-endpoint", s.store.Endpoint(), "--archive-after", "2m",
		})
		// The kernel charges the disk's files to the cgroup, so checkMemory enforces the broker's own share.
		n.LimitDisk(s.t, diskSize)
		n.LimitMemory(s.t, memoryLimit+largestDisk)
		n.Env = []string{fmt.Sprint("GOMEMLIMIT=", memoryLimit*85/100)}
	}
	forAPI := []string{
		"--auth", "sigv4", "--credentials", s.Path("keys.yaml"), "--delivery-roles", s.Path("roles.yaml"), "--kms-keyring", s.Path("keyring.yaml"),
	}
	for _, n := range s.gateways {
		n.Flags = slices.Concat(forAPI, []string{"--certs", s.Path("certs/gateway"), "--zone", n.Zone, "--queues-on-provisioned"})
		n.LimitMemory(s.t, memoryLimit)
	}
	s.mirror.Flags = slices.Concat(forAPI, cluster.SmallDisk, []string{"--insecure"})
	s.mirror.LimitMemory(s.t, memoryLimit)
}

// configureProxy changes the addresses, the user and the certificate of the shipped configuration, and calls the gateways
// over plain HTTP.
func (s *deployment) configureProxy() {
	content, err := os.ReadFile(proctest.Repository("deploy/proxy/haproxy.cfg"))
	testkit.Must(s.t, err)
	shipped := string(content)
	_, lastServer, _ := strings.Cut(shipped, "server gateway-2 10.0.0.2:4567")
	shipped += "    server gateway-3 " + s.gateways[2].API + lastServer
	config := strings.NewReplacer(
		"10.0.0.1:4567", s.gateways[0].API,
		"10.0.0.2:4567", s.gateways[1].API,
		"bind :443", "bind "+s.Gateway.API,
		"/etc/shardstream/proxy.pem", s.Path("proxy.pem"),
		"default-server ssl ", "# ",
		"user haproxy", "",
		"group haproxy", "",
	).Replace(shipped)
	testkit.Must(s.t, s.WriteFile("haproxy.cfg", config))
	s.Gateway.Program = "haproxy"
	s.Gateway.Flags = []string{"-db", "-f", s.Path("haproxy.cfg")}
}

func (s *deployment) startStore() {
	args, env := lake.MinIOCommand(s.t, s.store.API, s.t.TempDir())
	s.store.Program, s.store.Flags, s.store.Env = args[0], args[1:], env
	s.store.ReadyURL = s.store.Endpoint() + lake.MinIOReady
	s.store.StartAndWait(s.t)
	for _, name := range []string{"archive", "lake"} {
		_, err := s.s3().CreateBucket(s.t.Context(), &s3.CreateBucketInput{Bucket: &name})
		testkit.Must(s.t, err)
	}
}

func (s *deployment) s3() *s3.Client {
	return s3.New(s3.Options{
		Region: "us-east-1", BaseEndpoint: new(s.store.Endpoint()), UsePathStyle: true, HTTPClient: s.HTTP,
		Credentials: credentials.NewStaticCredentialsProvider(lake.AccessKey, lake.SecretKey, ""),
	})
}

func (s *deployment) broker(name string) *cluster.Node {
	return s.Brokers[slices.IndexFunc(s.Brokers, func(n *cluster.Node) bool { return n.Name == name })]
}

func (s *deployment) functionAddress() string { return s.links.Clients.Address + ":9100" }
