// Package cluster tests clusters of real brokers and a gateway on loopback. It kills, pauses and
// restarts them while writers without retries put. Then it compares the stored records with the
// acknowledgements.
//
// The tests control the processes only through the command line, signals, the network and files.
// They print durations but assert no speed.
package cluster

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	harness "shardstream/test/harness/cluster"
	"shardstream/test/harness/form"
	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
	"shardstream/test/harness/testkit"
)

// program is the path of the shardstream program, which TestMain builds.
var program string

func TestMain(m *testing.M) {
	if len(os.Args) == 3 && os.Args[1] == handlerCommand {
		panic(relayCalls(os.Args[2]))
	}
	form.SlowSuiteWithSmokeTests()
	form.Parallel(4)
	os.Exit(proctest.Run(&program, m.Run))
}

type (
	process = harness.Node
	broker  = harness.Node
	status  = harness.Status
)

type cluster struct {
	*harness.Cluster
	certs    string // the operator's folder; empty without TLS
	gateway  *process
	endpoint string // http://HOST:PORT
}

var must = testkit.Must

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
	c := newCluster(t, nodes, flags...)
	c.addGateway(gatewayArgs...)
	for _, n := range c.Nodes() {
		n.Program = binary
	}
	return c.up(t)
}

// newCluster prepares brokers with these flags, and does not start them.
func newCluster(t *testing.T, nodes int, flags ...string) *cluster {
	c := &cluster{Cluster: harness.New(t, program)}
	c.BrokerFlags = slices.Concat(harness.SmallDisk, flags)
	// With a delay of 0, calls would answer after their transitions, and faults would miss those.
	c.GatewayFlags = []string{"--transition-delay", "1ns"}
	if i := slices.Index(flags, "--certs"); i >= 0 {
		c.useCerts(flags[i+1]) // a broker's certificate may read the status
	}
	c.AddFounders(harness.Names(nodes)...)
	return c
}

func (c *cluster) useCerts(dir string) {
	c.certs, c.OperatorEnv = dir, []string{"SHARDSTREAM_CERTS=" + dir}
}

// addGateway prepares the gateway that the cluster's clients call.
func (c *cluster) addGateway(flags ...string) *process {
	c.gateway = c.Add(harness.Gateway, "gateway", flags...)
	c.endpoint = c.gateway.Endpoint()
	return c.gateway
}

// up starts all nodes, and waits until the cluster is healthy.
func (c *cluster) up(t *testing.T) *cluster {
	t.Helper()
	harness.Serve(t, c.Nodes()...)
	c.awaitStatus(t, func(s status) error {
		if len(s.Nodes) < len(c.Brokers) {
			return fmt.Errorf("brokers are missing: %+v", s)
		}
		return harness.Healthy(s)
	})
	return c
}

// startGateway starts another gateway, and does not wait until it serves.
func (c *cluster) startGateway(t *testing.T, name, binary string, flags ...string) (p *process, endpoint string) {
	t.Helper()
	p = c.Add(harness.Gateway, name, flags...)
	p.Program = binary
	p.Start(t)
	return p, p.Endpoint()
}

// add prepares another broker without starting it.
func (c *cluster) add(flags ...string) *broker {
	return c.Add(harness.Broker, fmt.Sprint("node-", len(c.Brokers)+1), flags...)
}

func (c *cluster) status(t *testing.T) (status, error) {
	t.Helper()
	s, err := c.Status(t.Context())
	if errors.Is(err, harness.ErrFinal) {
		t.Error(err)
	}
	return s, err
}

// awaitStatus waits until check accepts the output of `cluster status`, and returns that output.
func (c *cluster) awaitStatus(t *testing.T, check func(status) error) status {
	t.Helper()
	s, err := c.AwaitStatus(t.Context(), check)
	must(t, err)
	return s
}

// awaitHealthy waits until `cluster status` finds nothing wrong.
func (c *cluster) awaitHealthy(t *testing.T) status {
	t.Helper()
	return c.awaitStatus(t, harness.Healthy)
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
	return load{shards: proctest.Shards(t, proctest.Retrying(k), stream), Load: h.StartLoad(t, k, stream, t.Name(), writers)}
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
