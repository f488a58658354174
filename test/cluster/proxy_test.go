package cluster

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"
	"golang.org/x/sync/errgroup"

	harness "shardstream/test/harness/cluster"
	"shardstream/test/harness/proctest"
)

var proxyFiles = []string{"nginx.conf", "haproxy.cfg"}

// gatewayName is the example name in the proxies' files and in docs/deploy/cluster.md. Nothing resolves it.
const gatewayName = "kinesis.example.org"

func needsProxies(t *testing.T) {
	if os.Getenv("SHARDSTREAM_PROXIES") == "" {
		t.Skip("make test-outside ONLY=proxies runs it")
	}
}

// TestProxies runs the shipped configurations of the proxies and the gateway, with their addresses, users and paths changed.
func TestProxies(t *testing.T) {
	needsProxies(t)
	for _, file := range proxyFiles {
		for _, http2 := range []bool{false, true} {
			t.Run(fmt.Sprint(file, "/http2=", http2), func(t *testing.T) {
				t.Parallel()
				certs := proctest.Setup(t, program, t.TempDir(), gatewayName)
				gateways := startPackagedGateways(t, certs)
				p := startProxy(t, file, http2, certs, gateways)
				p.AwaitReady(t, p.client, p.endpoint+"/_shardstream/readyz")
				k := proctest.Client(p.endpoint, p.client, signedByAdmin(t, certs))
				proctest.CreateStream(t, k, stream, 1)
				checkLargestRequest(t, k)
				checkFanOutAndLongPoll(t, k)
				checkRollingRestart(t, k, gateways, file == "haproxy.cfg")
			})
		}
	}
}

func TestProxiesVerifyTheGateways(t *testing.T) {
	needsProxies(t)
	right := proctest.Setup(t, program, t.TempDir(), gatewayName)
	other := proctest.Setup(t, program, t.TempDir(), "other.example.org")
	for name, certs := range map[string]string{"another CA": right, "another name": other} {
		gateways := startPackagedGateways(t, certs)
		for _, file := range proxyFiles {
			t.Run(name+"/"+file, func(t *testing.T) {
				p := startProxy(t, file, false, other, gateways)
				var response *http.Response
				proctest.Eventually(t, func() (err error) {
					response, err = p.client.Get(p.endpoint + "/_shardstream/readyz")
					return err
				})
				defer response.Body.Close()
				if response.StatusCode != http.StatusBadGateway && response.StatusCode != http.StatusServiceUnavailable {
					t.Errorf("got status %d, want 502 or 503", response.StatusCode)
				}
			})
		}
	}
}

// startPackagedGateways starts a broker, and two gateways with the packages' gateway.yaml. certs comes from setup.sh.
func startPackagedGateways(t *testing.T, certs string) (gateways []*process) {
	shipped, err := os.ReadFile(proctest.Repository("deploy", "systemd", "gateway.yaml"))
	must(t, err)
	c := newCluster(t, 1, "--certs", filepath.Join(certs, "broker"))
	config := filepath.Join(c.Dir, "gateway.yaml")
	local := strings.NewReplacer("/etc/shardstream", certs, "10.0.0.1:7070, 10.0.0.2:7070, 10.0.0.3:7070", c.Addresses())
	must(t, os.WriteFile(config, []byte(local.Replace(string(shipped))), 0o600))
	for _, name := range []string{"first", "second"} {
		g := c.Add(harness.Gateway, name, "--config", config, "--shutdown-delay", "5s", "--queues-on-provisioned")
		g.ReadyURL = "http://" + g.Admin + "/readyz"
		gateways = append(gateways, g)
	}
	c.up(t)
	return gateways
}

// signedByAdmin returns an option for the access key that setup.sh has created.
func signedByAdmin(t *testing.T, certs string) func(*kinesis.Options) {
	env, err := os.ReadFile(filepath.Join(certs, "admin.env"))
	must(t, err)
	_, secret, _ := strings.Cut(strings.TrimSpace(string(env)), "AWS_SECRET_ACCESS_KEY=")
	return func(o *kinesis.Options) {
		o.Credentials = credentials.NewStaticCredentialsProvider("admin", secret, "")
	}
}

type loadBalancer struct {
	*proctest.Process
	endpoint string
	client   *http.Client // trusts the load balancer's certificate
}

// startProxy starts a proxy that trusts the CA in certs. It does not wait until the proxy serves.
func startProxy(t *testing.T, file string, http2 bool, certs string, gateways []*process) loadBalancer {
	dir, address := t.TempDir(), proctest.Addresses(t, 1)[0]
	write := func(name, text string) string {
		must(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
		return filepath.Join(dir, name)
	}
	model := httptest.NewUnstartedServer(nil) // provides a certificate, and a client that trusts it
	model.EnableHTTP2 = http2
	model.StartTLS()
	model.Close()
	key, err := x509.MarshalPKCS8PrivateKey(model.TLS.Certificates[0].PrivateKey)
	must(t, err)
	pair := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: model.Certificate().Raw})
	pair = append(pair, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...)
	shipped, err := os.ReadFile(proctest.Repository("deploy", "proxy", file))
	must(t, err)
	config := write(file, strings.NewReplacer(
		"10.0.0.1:4567", gateways[0].API, "10.0.0.2:4567", gateways[1].API, "listen 443", "listen "+address, "bind :443", "bind "+address,
		"/etc/shardstream/proxy.pem", write("proxy.pem", string(pair)), "user haproxy", "", "group haproxy", "",
		"/etc/shardstream/ca.crt", filepath.Join(certs, "ca.crt"),
	).Replace(string(shipped)))
	cmd := exec.Command("haproxy", "-db", "-f", config)
	if file == "nginx.conf" {
		// The default user does not exist in a user namespace. Without root, nginx ignores the directive.
		outer := "user root; daemon off; master_process off; pid pid; events {} http { access_log off; include " + config + ";"
		for _, kind := range []string{"client_body", "proxy", "fastcgi", "uwsgi", "scgi"} {
			outer += kind + "_temp_path " + kind + ";"
		}
		cmd = exec.Command("nginx", "-p", dir, "-e", "stderr", "-c", write("outer.conf", outer+"}"))
	}
	return loadBalancer{
		Process:  proctest.Start(t, file, filepath.Join(dir, "log"), cmd),
		endpoint: "https://" + address,
		client:   &http.Client{Transport: model.Client().Transport, Timeout: proctest.MaxWait},
	}
}

func checkLargestRequest(t *testing.T, k *kinesis.Client) {
	records := make([]types.PutRecordsRequestEntry, 500)
	for i := range records {
		records[i] = types.PutRecordsRequestEntry{PartitionKey: new("k"), Data: make([]byte, 10<<20/len(records)-1)}
	}
	out, err := k.PutRecords(t.Context(), &kinesis.PutRecordsInput{StreamName: new(stream), Records: records})
	if must(t, err); *out.FailedRecordCount > 0 {
		t.Errorf("%d records have failed", *out.FailedRecordCount)
	}
}

func putSmall(ctx context.Context, k *kinesis.Client, name string) error {
	_, err := k.PutRecord(ctx, &kinesis.PutRecordInput{StreamName: &name, PartitionKey: new("k"), Data: []byte("x")})
	return err
}

func checkFanOutAndLongPoll(t *testing.T, k *kinesis.Client) {
	events := proctest.Subscribe(t, k, proctest.RegisterConsumer(t, k, stream, "app"), types.ShardIteratorTypeLatest)
	defer events.Close()
	<-events.Events()
	must(t, putSmall(t.Context(), k, stream))
	for empty := 0; ; empty++ { // a proxy that buffers would have collected many empty events before it passed on the first
		event, ok := (<-events.Events()).(*types.SubscribeToShardEventStreamMemberSubscribeToShardEvent)
		if !ok || empty > 3 {
			t.Fatalf("no record after %d events: %v", empty, events.Err())
		}
		if len(event.Value.Records) > 0 {
			break
		}
	}
	arn := succeed(t, k.CreateQueue, &kinesis.CreateQueueInput{
		QueueName: new("q"), StreamConfigurationList: []types.QueueStreamConfiguration{{
			StreamARN: proctest.AwaitActive(t, k, stream).StreamARN, StartingPosition: &types.QueueStartingPosition{Type: "LATEST"},
		}},
	}).QueueDescription.QueueARN
	proctest.Eventually(t, func() error { // until the queue is active
		_, err := k.ReceiveQueueRecords(t.Context(), &kinesis.ReceiveQueueRecordsInput{QueueARN: arn, WaitTimeSeconds: new(int32(20))})
		return err
	})
}

// checkRollingRestart wants no failure. Without health checks, a connection can arrive just as a gateway closes its port.
func checkRollingRestart(t *testing.T, k *kinesis.Client, gateways []*process, checksHealth bool) {
	restarting, done := context.WithCancel(t.Context())
	defer done()
	var writers errgroup.Group
	for range 2 {
		writers.Go(func() (err error) {
			for resets := 0; err == nil && restarting.Err() == nil; {
				err = putSmall(t.Context(), k, stream)
				if !checksHealth && resets < len(gateways) && strings.Contains(fmt.Sprint(err), "StatusCode: 502") {
					t.Log("an SDK would retry:", err)
					resets, err = resets+1, nil
				}
			}
			return err
		})
	}
	for _, g := range gateways {
		g.Stop(t, syscall.SIGTERM)
		g.StartAndWait(t)
	}
	done()
	must(t, writers.Wait())
}
