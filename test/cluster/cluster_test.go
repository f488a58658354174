// Package cluster tests clusters of real brokers and a gateway on loopback. It kills, pauses and
// restarts them while writers without retries put. Then it compares the stored records with the
// acknowledgements.
//
// The tests control the processes only through the command line, signals, the network and files.
// They print durations but assert no speed.
package cluster

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
)

// program is the path of the shardstream program, which TestMain builds.
var program string

func TestMain(m *testing.M) {
	if len(os.Args) == 3 && os.Args[1] == handlerCommand {
		panic(relayCalls(os.Args[2]))
	}
	os.Setenv("SHARDSTREAM_SHUTDOWN_DELAY", "0s") // not a flag, because the previous release would refuse it
	os.Exit(proctest.Run(&program, m.Run))
}

type broker struct {
	process
	first int // the gRPC port; the next three are for raft, gossip and HTTP
}

func (b *broker) grpc() string   { return hostPort(b.first) }
func (b *broker) gossip() string { return hostPort(b.first + 2) }

type cluster struct {
	dir      string
	flags    []string // additional flags of each broker
	certs    string   // the folder for `cluster status --certs`; empty without TLS
	nodes    []*broker
	gateway  *process
	endpoint string // http://HOST:PORT
}

// patientGateway holds the flags that keep a gateway from timing out on a slow machine.
var patientGateway = []string{"--request-timeout", "60s"}

// startCluster starts brokers and a gateway, and waits until the cluster is healthy.
func startCluster(t *testing.T, nodes int, gatewayArgs ...string) *cluster {
	t.Helper()
	return startClusterOf(t, nodes, nil, gatewayArgs...)
}

// startClusterOf is startCluster with additional flags for the brokers.
func startClusterOf(t *testing.T, nodes int, flags []string, gatewayArgs ...string) *cluster {
	t.Helper()
	return startClusterFrom(t, program, nodes, flags, gatewayArgs...)
}

// startClusterFrom is startClusterOf with another binary.
func startClusterFrom(t *testing.T, binary string, nodes int, flags []string, gatewayArgs ...string) *cluster {
	t.Helper()
	c := &cluster{dir: t.TempDir(), flags: flags}
	if i := slices.Index(flags, "--certs"); i >= 0 {
		c.certs = flags[i+1] // a broker's certificate may read the status
	}
	showLogs(t, c.dir, func() (ps []*process) {
		for _, n := range c.nodes {
			ps = append(ps, &n.process)
		}
		return append(ps, c.gateway)
	})
	for range nodes {
		c.add(t)
	}
	for _, n := range c.nodes {
		n.program, n.args = binary, c.args(n, nodes)
		n.start(t)
	}
	c.gateway, c.endpoint = c.startGateway(t, "gateway", binary, gatewayArgs...)
	for _, n := range c.nodes {
		n.awaitReady(t)
	}
	c.gateway.awaitReady(t)
	c.awaitHealthy(t)
	return c
}

// startGateway starts a gateway, and does not wait until it serves. The brokers may start later.
func (c *cluster) startGateway(t *testing.T, name, binary string, more ...string) (p *process, endpoint string) {
	t.Helper()
	port := freePorts(t, 2)
	endpoint = "http://" + hostPort(port)
	p = &process{
		name: name, program: binary, log: filepath.Join(c.dir, name+".log"), ready: endpoint + "/_shardstream/readyz",
		args: append([]string{
			"gateway", "--listen", hostPort(port), "--brokers", c.brokers(), "--http-listen", hostPort(port + 1),
			// With a delay of 0, calls would answer after their transitions, and faults would miss those.
			"--transition-delay", "1ns",
		}, more...),
	}
	p.start(t)
	return p, endpoint
}

// add prepares another node without starting it.
func (c *cluster) add(t *testing.T) *broker {
	t.Helper()
	name := fmt.Sprintf("node-%d", len(c.nodes)+1)
	n := &broker{process: process{name: name, log: filepath.Join(c.dir, name+".log")}, first: freePorts(t, 4)}
	n.ready = "http://" + hostPort(n.first+3) + "/readyz"
	c.nodes = append(c.nodes, n)
	return n
}

// args returns the node's command line. expect is the number of nodes that form the cluster, or 0
// if the node joins an existing cluster.
func (c *cluster) args(n *broker, expect int) []string {
	var seeds []string
	for _, other := range c.nodes {
		seeds = append(seeds, other.gossip())
	}
	args := []string{
		"broker", "--node-id", n.name, "--data-dir", filepath.Join(c.dir, n.name),
		"--grpc-listen", n.grpc(), "--raft-listen", hostPort(n.first + 1), "--gossip-listen", n.gossip(), "--http-listen", hostPort(n.first + 3),
		"--join", strings.Join(seeds, ","), "--journal-budget", "67108864", "--disk-reserve", "67108864",
	}
	if expect > 0 {
		args = append(args, "--bootstrap-expect", strconv.Itoa(expect))
	}
	return append(args, c.flags...)
}

// emptyDisk removes the data directory of a broker that is down.
func (c *cluster) emptyDisk(t *testing.T, n *broker) {
	t.Helper()
	if err := os.RemoveAll(filepath.Join(c.dir, n.name)); err != nil {
		t.Fatal(err)
	}
}

func (c *cluster) brokers() string {
	var list []string
	for _, n := range c.nodes {
		list = append(list, n.grpc())
	}
	return strings.Join(list, ",")
}

// status has the fields of `cluster status --json` that the tests use.
type status struct {
	Healthy bool
	Raft    struct {
		Leader string
		Term   uint64
	}
	Nodes []struct {
		Node, State, GRPCAddress, RaftRole string
		TLSMode                            string
		CertificateExpiryMs                int64
		Reachable                          bool
		Replicas, InSync, Leads            int
	}
	Shards   struct{ Total, Offline, BelowMinInSync, UnderReplicated int }
	Findings []struct{ Severity, What, Do string }
}

func (c *cluster) status(t *testing.T) (status, error) {
	t.Helper()
	var s status
	out, errs, code := proctest.Command(program, nil, "cluster", "status", "--json", "--broker", c.brokers(), "--certs="+c.certs)
	if err := json.Unmarshal([]byte(out), &s); err != nil {
		return s, fmt.Errorf("cluster status: status %d: %s%s", code, errs, out)
	}
	if s.Healthy != (code == 0) {
		t.Errorf("cluster status says healthy: %v, with exit status %d", s.Healthy, code)
	}
	return s, nil
}

// awaitStatus waits until check accepts the output of `cluster status`, and returns that output.
func (c *cluster) awaitStatus(t *testing.T, check func(status) error) (s status) {
	t.Helper()
	proctest.Eventually(t, func() (err error) {
		if s, err = c.status(t); err != nil {
			return err
		}
		return check(s)
	})
	return s
}

// awaitHealthy waits until `cluster status` finds nothing wrong.
func (c *cluster) awaitHealthy(t *testing.T) status {
	t.Helper()
	return c.awaitStatus(t, func(s status) error {
		if !s.Healthy {
			return fmt.Errorf("not healthy: %+v", s.Findings)
		}
		return nil
	})
}

// awaitFinding waits until `cluster status` reports a finding that contains what and do.
func (c *cluster) awaitFinding(t *testing.T, what, do string) {
	t.Helper()
	c.awaitStatus(t, func(s status) error {
		for _, f := range s.Findings {
			if strings.Contains(f.What, what) && strings.Contains(f.Do, do) {
				return nil
			}
		}
		return fmt.Errorf("no finding %q with %q in %+v", what, do, s.Findings)
	})
}

// client returns a client without retries, so that the test sees every error of the gateway.
func (c *cluster) client() *kinesis.Client { return clientOf(c.endpoint, aws.NopRetryer{}) }

func clientOf(endpoint string, retryer aws.Retryer) *kinesis.Client {
	pool := awshttp.NewBuildableClient().WithTransportOptions(func(t *http.Transport) { t.MaxIdleConnsPerHost = 64 })
	return proctest.Client(endpoint, pool.WithTimeout(proctest.MaxWait), func(o *kinesis.Options) { o.Retryer = retryer })
}

func (c *cluster) createStream(t *testing.T, name string, shards int32) {
	t.Helper()
	proctest.CreateStream(t, c.client(), name, shards)
}

// load is a group of writers, and the shards that their stream had when they started.
type load struct {
	*history.Load
	shards []types.Shard
}

func startLoad(t *testing.T, k *kinesis.Client, stream string, h *history.History, writers int) load {
	t.Helper()
	return load{shards: proctest.Shards(t, k, stream), Load: h.StartLoad(t, k, stream, t.Name(), writers)}
}

// createWithLoad creates the test's stream and starts writers without retries.
func (c *cluster) createWithLoad(t *testing.T, shards int32, writers int) load {
	t.Helper()
	c.createStream(t, stream, shards)
	return startLoad(t, c.client(), stream, history.New(), writers)
}

// putTo makes one attempt to put a value to a shard. The value is also the partition key.
func (l load) putTo(shard types.Shard, value string) error {
	return l.Put(types.PutRecordsRequestEntry{PartitionKey: &value, ExplicitHashKey: shard.HashKeyRange.StartingHashKey, Data: []byte(value)})
}

// writable puts one record to each shard concurrently, and retries until the puts succeed. It
// returns the time of each shard's last answer. round must be unique.
func (l load) writable(t *testing.T, round string) []time.Time {
	t.Helper()
	answered, deadline := make([]time.Time, len(l.shards)), time.Now().Add(proctest.MaxWait)
	var probes sync.WaitGroup
	for i, shard := range l.shards {
		probes.Go(func() {
			for attempt := 0; ; attempt++ {
				err := l.putTo(shard, fmt.Sprintf("probe %s %s %d", round, *shard.ShardId, attempt))
				if answered[i] = time.Now(); err == nil {
					return
				}
				if answered[i].After(deadline) {
					t.Errorf("round %s: %s accepts no records: %v", round, *shard.ShardId, err)
					return
				}
			}
		})
	}
	probes.Wait()
	return answered
}

// verify stops the writers, and compares their stream with their history.
func (c *cluster) verify(t *testing.T, l load) {
	t.Helper()
	l.Stop()
	t.Log(l.Phase())
	l.History.Verify(t, c.client(), l.Stream)
}
