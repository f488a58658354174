//go:build linux

package rehearsal

import (
	"fmt"
	"os"
	"path/filepath"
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
	"shardstream/test/harness/testkit"
)

const (
	diskSize    = 128 << 20
	largestDisk = 3 * diskSize // after the operator has enlarged it
	memoryLimit = 384 << 20
)

var zones = []string{"a", "b", "c"}

// site is the deployment. Each node has a host of its own.
type site struct {
	*cluster.Cluster
	t     *testing.T
	links *cluster.Links

	gateways, spares     []*cluster.Node // one of each in each zone
	proxy, store, mirror *cluster.Node
	batchHost            *network.Host // of the runaway producer and the replay
	slowDisk             *powerfs.Mount
	onSlowDisk           *cluster.Node
	machines             machines
}

// startSite starts the deployment. Only one broker gets a disk that can become slow, because FUSE costs CPU time.
func startSite(t *testing.T, withSlowDisk string) *site {
	s := &site{Cluster: cluster.New(t, proctest.Build(t)), t: t}
	s.machines.peaks = make(map[string]int)
	s.addNodes()
	s.createSecrets()
	s.configureServers()
	s.mountSlowDisk(s.broker(withSlowDisk))
	s.configureProxy()
	s.startStore()
	s.machines.inService = slices.Concat(s.Brokers, s.gateways, []*cluster.Node{s.mirror})
	cluster.Serve(t, s.machines.inService...)
	s.proxy.Start(t)
	s.proxy.Process.AwaitReady(t, s.https(s.links.Clients), s.endpoint()+"/_shardstream/readyz")
	s.shapeLinks()
	_, err := s.AwaitStatus(t.Context(), cluster.Healthy)
	testkit.Must(t, err)
	return s
}

func (s *site) addNodes() {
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
	s.proxy = s.Add(cluster.Other, "proxy")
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
func (s *site) configureServers() {
	s.Env = proctest.ClientEnv(lake.AccessKey, lake.SecretKey)
	s.OperatorEnv = []string{
		"AWS_ACCESS_KEY_ID=ADMIN", "AWS_SECRET_ACCESS_KEY=" + secret,
		"AWS_ENDPOINT_URL=" + s.endpoint(), "AWS_CA_BUNDLE=" + s.path("public/ca.crt"), "SHARDSTREAM_CERTS=" + s.path("certs/operator"),
	}
	for _, n := range slices.Concat(s.Brokers, s.spares) {
		n.Flags = slices.Concat(cluster.TinyDisk, []string{
			"--certs", s.path("certs/broker"), "--replace-after", "1m",
			"--archive", "s3://archive/main", "--archive-endpoint", s.store.Endpoint(), "--archive-after", "2m",
		})
		// The kernel charges the disk's files to the cgroup, so checkMemory enforces the broker's own share.
		n.LimitDisk(s.t, diskSize)
		n.LimitMemory(s.t, memoryLimit+largestDisk)
		n.Env = []string{fmt.Sprint("GOMEMLIMIT=", memoryLimit*85/100)}
	}
	forAPI := []string{
		"--auth", "sigv4", "--credentials", s.path("keys.yaml"), "--delivery-roles", s.path("roles.yaml"), "--kms-keyring", s.path("keyring.yaml"),
	}
	for _, n := range s.gateways {
		n.Flags = slices.Concat(forAPI, []string{"--certs", s.path("certs/gateway"), "--zone", n.Zone, "--queues-on-provisioned"})
		n.LimitMemory(s.t, memoryLimit)
	}
	s.mirror.Flags = slices.Concat(forAPI, cluster.SmallDisk, []string{"--insecure"})
	s.mirror.LimitMemory(s.t, memoryLimit)
}

// configureProxy changes the addresses, the user and the certificate of the shipped configuration, and calls the gateways
// over plain HTTP.
func (s *site) configureProxy() {
	shipped := s.read(proctest.Repository("deploy/proxy/haproxy.cfg"))
	_, lastServer, _ := strings.Cut(shipped, "server gateway-2 10.0.0.2:4567")
	shipped += "    server gateway-3 " + s.gateways[2].API + lastServer
	config := strings.NewReplacer(
		"10.0.0.1:4567", s.gateways[0].API,
		"10.0.0.2:4567", s.gateways[1].API,
		"bind :443", "bind "+s.proxy.API,
		"/etc/shardstream/proxy.pem", s.path("proxy.pem"),
		"default-server ssl ", "# ",
		"user haproxy", "",
		"group haproxy", "",
	).Replace(shipped)
	testkit.Must(s.t, s.write("haproxy.cfg", config))
	s.proxy.Program = "haproxy"
	s.proxy.Flags = []string{"-db", "-f", s.path("haproxy.cfg")}
}

func (s *site) startStore() {
	args, env := lake.MinIOCommand(s.t, s.store.API, s.t.TempDir())
	s.store.Program, s.store.Flags, s.store.Env = args[0], args[1:], env
	s.store.ReadyURL = s.store.Endpoint() + lake.MinIOReady
	s.store.StartAndWait(s.t)
	for _, name := range []string{"archive", "lake"} {
		_, err := s.s3().CreateBucket(s.t.Context(), &s3.CreateBucketInput{Bucket: &name})
		testkit.Must(s.t, err)
	}
}

func (s *site) s3() *s3.Client {
	return s3.New(s3.Options{
		Region: "us-east-1", BaseEndpoint: new(s.store.Endpoint()), UsePathStyle: true, HTTPClient: s.HTTP,
		Credentials: credentials.NewStaticCredentialsProvider(lake.AccessKey, lake.SecretKey, ""),
	})
}

func (s *site) broker(name string) *cluster.Node {
	return s.Brokers[slices.IndexFunc(s.Brokers, func(n *cluster.Node) bool { return n.Name == name })]
}

func (s *site) endpoint() string { return "https://" + s.proxy.API }

func (s *site) functionAddress() string { return s.links.Clients.Address + ":9100" }

func (s *site) mustRun(args ...string) {
	s.t.Helper()
	_, err := s.Run(s.t.Context(), args...)
	testkit.Must(s.t, err)
}

func (s *site) path(name string) string { return filepath.Join(s.Dir, name) }

func (s *site) read(path string) string {
	text, err := os.ReadFile(path)
	testkit.Must(s.t, err)
	return string(text)
}

// write replaces a file atomically, because servers reload it.
func (s *site) write(name, text string) error {
	if err := os.WriteFile(s.path(name+".new"), []byte(text), 0o600); err != nil {
		return err
	}
	return os.Rename(s.path(name+".new"), s.path(name))
}
