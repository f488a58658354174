//go:build linux

package statefulset

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/test/proctest"
)

// pod is a process and its namespace. Each start gets a new namespace but keeps the log and disk.
type pod struct {
	name, file  string // the pod's name, and its manifest in deploy/kubernetes
	log, disk   string
	readyPort   string
	readyPath   string
	net         *network
	environment []string

	at                *namespace // the namespace of the current run
	*proctest.Process            // the current run
}

// start runs the pod in a new namespace, which has a new address.
func (p *pod) start(t *testing.T) {
	t.Helper()
	p.at = p.net.plug(t, p.name[strings.LastIndex(p.name, "-")+1:])
	args, readyPath := manifestContainer(t, p.file, map[string]string{
		"$(POD_NAME)": p.name, "$(POD_IP)": p.at.address, "/var/lib/shardstream/data": p.disk,
	})
	t.Logf("%s starts at %s", p.name, p.at.address)
	cmd := p.at.command(context.Background(), args...)
	cmd.Env = append(os.Environ(), p.environment...)
	p.Process, p.readyPath = proctest.Start(t, p.name, p.log, cmd), readyPath
	if p.file == "broker.yaml" {
		p.net.publish(t, p.at) // at once, because of publishNotReadyAddresses
	}
}

// awaitReady waits until the pod's readiness probe succeeds.
func (p *pod) awaitReady(t *testing.T) {
	t.Helper()
	p.AwaitReady(t, p.at.client(5*time.Second), "http://"+p.at.address+":"+p.readyPort+p.readyPath)
}

// stop deletes the pod like Kubernetes: it sends SIGTERM and removes the address after the process
// exits. It returns how long the exit took, and enforces no grace period.
func (p *pod) stop(t *testing.T) time.Duration {
	t.Helper()
	started := time.Now()
	p.Stop(t, syscall.SIGTERM)
	took := time.Since(started)
	p.net.forget(t, p.at)
	p.net.unplug(t, p.at)
	return took
}

// kill simulates the loss of the pod's machine. It disconnects the pod first, so that peers do not
// see the connections close.
func (p *pod) kill(t *testing.T) {
	t.Helper()
	ip(t, "-n", p.at.name, "link", "set", "eth0", "down")
	p.Kill(t)
	p.net.forget(t, p.at)
	p.net.unplug(t, p.at)
}

// cluster has the pods of the manifests, and a namespace for clients.
type cluster struct {
	net     *network
	brokers []*pod
	gateway *pod
	clients *namespace
}

// startCluster starts all pods at once and waits until the cluster is healthy.
func startCluster(t *testing.T) *cluster {
	t.Helper()
	needsNamespaces(t)
	dir := t.TempDir()
	c := &cluster{net: newNetwork(t)}
	t.Cleanup(func() {
		if t.Failed() {
			for _, p := range append(c.brokers, c.gateway) {
				t.Logf("the log of %s ends with:\n%s", p.name, p.LastLines(40))
			}
		}
	})
	c.clients = c.net.plug(t, "clients")
	small := []string{"SHARDSTREAM_JOURNAL_BUDGET=67108864", "SHARDSTREAM_DISK_RESERVE=67108864", "SHARDSTREAM_TRANSITION_DELAY=0s"}
	for i := range 3 {
		name := fmt.Sprintf("%s-%d", service, i)
		c.brokers = append(c.brokers, &pod{
			name: name, file: "broker.yaml", log: filepath.Join(dir, name+".log"), disk: filepath.Join(dir, name),
			readyPort: "7073", net: c.net, environment: small,
		})
	}
	c.gateway = &pod{
		name: "shardstream-gateway", file: "gateway.yaml", log: filepath.Join(dir, "gateway.log"), readyPort: "7083", net: c.net, environment: small,
	}
	for _, p := range c.brokers {
		p.start(t)
	}
	c.gateway.start(t)
	for _, p := range append(c.brokers, c.gateway) {
		p.awaitReady(t)
	}
	c.awaitHealthy(t)
	return c
}

// awaitHealthy waits until `cluster status` finds nothing wrong.
func (c *cluster) awaitHealthy(t *testing.T) {
	t.Helper()
	proctest.Eventually(t, func() error {
		ctx, cancel := context.WithTimeout(t.Context(), proctest.MaxWait)
		defer cancel()
		out, err := c.clients.command(ctx, "cluster", "status", "--json", "--broker", service+":7070").Output()
		var s struct {
			Healthy  bool
			Findings []struct{ What string }
		}
		if jsonErr := json.Unmarshal(out, &s); jsonErr != nil {
			return fmt.Errorf("cluster status: %w: %s", err, out)
		}
		if !s.Healthy {
			return fmt.Errorf("not healthy: %+v", s.Findings)
		}
		return nil
	})
}

// kinesis returns a client without retries, so that the test sees every error of the gateway.
func (c *cluster) kinesis() *kinesis.Client {
	return proctest.Client("http://"+c.gateway.at.address+":4567", c.clients.client(proctest.MaxWait))
}
