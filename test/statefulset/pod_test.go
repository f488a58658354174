//go:build linux

package statefulset

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/internal/mtls"
	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
)

// pod is a process and its namespace. Each start gets a new namespace but keeps the log and disk.
type pod struct {
	name, file  string // the pod's name, and its manifest in deploy/kubernetes
	log, disk   string
	readyPort   string
	readyPath   string
	net         *network
	environment []string
	secrets     string    // the directory from setup.sh
	mode        mtls.Mode // the step of the move to TLS; Require leaves the manifest unchanged

	at                *namespace // the namespace of the current run
	*proctest.Process            // the current run
}

// start runs the pod in a new namespace, which has a new address.
func (p *pod) start(t *testing.T) {
	t.Helper()
	p.at = p.net.plug(t, p.name[strings.LastIndex(p.name, "-")+1:])
	args, readyPath := manifestContainer(t, p.file, map[string]string{
		"$(POD_NAME)": p.name, "$(POD_IP)": p.at.address, "/var/lib/shardstream/data": p.disk, "/etc/shardstream": p.secrets,
	})
	switch p.mode {
	case mtls.Off:
		args = append(slices.DeleteFunc(args, regexp.MustCompile(`^--certs=`).MatchString), "--insecure")
	case mtls.Accept, mtls.Prefer:
		args = append(args, "--insecure", "--tls-mode="+string(p.mode))
	}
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

const apiHost = "shardstream" // the gateways' Service

// cluster has the pods of the manifests, and a namespace for clients.
type cluster struct {
	net     *network
	brokers []*pod
	gateway *pod
	clients *namespace
	secrets string // the directory from setup.sh
}

// startCluster starts all pods at once and waits until the cluster is healthy.
func startCluster(t *testing.T, mode mtls.Mode) *cluster {
	t.Helper()
	needsNamespaces(t)
	dir := t.TempDir()
	c := &cluster{net: newNetwork(t), secrets: proctest.Setup(t, program, dir, apiHost)}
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
	for _, p := range append(c.brokers, c.gateway) {
		p.secrets, p.mode = c.secrets, mode
		p.start(t)
	}
	for _, p := range append(c.brokers, c.gateway) {
		p.awaitReady(t)
	}
	c.awaitHealthy(t)
	return c
}

// update replaces the brokers' pods like a StatefulSet, which begins with the highest ordinal.
func (c *cluster) update(t *testing.T, mode mtls.Mode, l *history.Load) {
	t.Helper()
	for _, p := range slices.Backward(c.brokers) {
		took := p.stop(t)
		started := time.Now()
		p.mode = mode
		p.start(t)
		p.awaitReady(t)
		t.Logf("%s: stopped within %s, ready again after %s: %s", p.name, took.Round(time.Millisecond), time.Since(started).Round(time.Millisecond), l.Phase())
	}
	c.awaitHealthy(t)
}

// awaitHealthy waits until `cluster status` finds nothing wrong.
func (c *cluster) awaitHealthy(t *testing.T) {
	t.Helper()
	args := []string{"cluster", "status", "--json", "--broker", service + ":7070"}
	if c.brokers[0].mode != mtls.Off {
		args = append(args, "--certs", filepath.Join(c.secrets, "operator"))
	}
	proctest.Eventually(t, func() error {
		ctx, cancel := context.WithTimeout(t.Context(), proctest.MaxWait)
		defer cancel()
		out, err := c.clients.command(ctx, args...).Output()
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
func (c *cluster) kinesis(t *testing.T) *kinesis.Client {
	t.Helper()
	read := func(name string) []byte {
		text, err := os.ReadFile(filepath.Join(c.secrets, name))
		if err != nil {
			t.Fatal(err)
		}
		return text
	}
	client, roots := c.clients.client(proctest.MaxWait), x509.NewCertPool()
	roots.AppendCertsFromPEM(read("ca.crt"))
	client.Transport.(*http.Transport).TLSClientConfig = &tls.Config{RootCAs: roots, ServerName: apiHost}
	_, secret, _ := strings.Cut(string(read("admin.env")), "AWS_SECRET_ACCESS_KEY=")
	return proctest.Client("https://"+c.gateway.at.address+":4567", client, func(o *kinesis.Options) {
		o.Credentials = credentials.NewStaticCredentialsProvider("admin", strings.TrimSpace(secret), "")
	})
}
