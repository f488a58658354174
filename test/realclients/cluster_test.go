package realclients

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os/exec"
	"strings"
	"testing"

	"shardstream/test/harness/proctest"
)

// cluster is three brokers and a gateway that verifies signatures.
type cluster struct {
	server
	brokers   map[string]*process // by node id
	addresses string              // the brokers' gRPC addresses, separated by commas
}

// startCluster starts a cluster and waits until it is healthy.
func startCluster(t *testing.T) *cluster {
	t.Helper()
	free := proctest.Addresses(t, 14)
	grpc, raft, gossip, admin, api := free[:3], free[3:6], free[6:9], free[9:13], free[13]
	c := &cluster{server{endpoint: "http://" + api, admin: admin[3]}, map[string]*process{}, strings.Join(grpc, ",")}
	for i := range grpc {
		id := fmt.Sprintf("node-%d", i+1)
		c.brokers[id] = launch(t, id, clientEnv(), nil, program, "broker", "--node-id", id, "--data-dir", t.TempDir(),
			"--grpc-listen", grpc[i], "--raft-listen", raft[i], "--gossip-listen", gossip[i], "--http-listen", admin[i],
			"--join", strings.Join(gossip, ","), "--bootstrap-expect", "3", "--journal-budget", "67108864", "--disk-reserve", "67108864")
	}
	gateway := launch(t, "gateway", clientEnv(), nil, program, "gateway", "--listen", api, "--http-listen", admin[3], "--brokers", c.addresses,
		"--request-timeout", "60s", "--transition-delay", "100ms", "--auth", "sigv4", "--credentials", writeKeys(t))
	gateway.AwaitReady(t, &http.Client{Timeout: proctest.MaxWait}, c.endpoint+"/_shardstream/readyz")
	proctest.Eventually(t, func() error { return c.command(t, new(any), "cluster", "status") })
	return c
}

// command runs an operator's command, and decodes its output into out.
func (c *cluster) command(t *testing.T, out any, args ...string) error {
	cmd := exec.CommandContext(t.Context(), program, append(args, "--json", "--broker", c.addresses)...)
	cmd.Env = clientEnv()
	text, err := cmd.CombinedOutput()
	if err != nil {
		return fmt.Errorf("%v: %w: %s", args, err, text)
	}
	return json.Unmarshal(text, out)
}

// killLeader kills the broker that leads the first shard of a stream.
func (c *cluster) killLeader(t *testing.T, stream string) {
	t.Helper()
	var d struct{ ShardList []struct{ Leader string } }
	if err := c.command(t, &d, "stream", "describe", stream); err != nil || len(d.ShardList) == 0 || c.brokers[d.ShardList[0].Leader] == nil {
		t.Fatalf("found no leader of %s: %+v, %v", stream, d, err)
	}
	c.brokers[d.ShardList[0].Leader].Kill(t)
}
