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

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"
	"golang.org/x/sync/errgroup"

	harness "shardstream/test/harness/cluster"
	"shardstream/test/harness/proctest"
)

// TestProxies runs the shipped configurations with only their addresses, users and certificates changed.
func TestProxies(t *testing.T) {
	if os.Getenv("SHARDSTREAM_PROXIES") == "" {
		t.Skip("make test-outside ONLY=proxies runs it")
	}
	for _, file := range []string{"nginx.conf", "haproxy.cfg"} {
		for _, http2 := range []bool{false, true} {
			t.Run(fmt.Sprint(file, "/http2=", http2), func(t *testing.T) {
				t.Parallel()
				c, flags := newCluster(t, 1), append(twoKeys(t), "--shutdown-delay", "5s", "--queues-on-provisioned")
				gateways := []*process{c.addGateway(flags...), c.Add(harness.Gateway, "second", flags...)}
				c.up(t)
				k := startProxy(t, file, http2, gateways)
				proctest.CreateStream(t, k, stream, 1)
				checkLargestRequest(t, k)
				checkFanOutAndLongPoll(t, k)
				checkRollingRestart(t, k, gateways, file == "haproxy.cfg")
			})
		}
	}
}

// startProxy returns a client that signs, and does not retry.
func startProxy(t *testing.T, file string, http2 bool, gateways []*process) *kinesis.Client {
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
	client := &http.Client{Transport: model.Client().Transport, Timeout: proctest.MaxWait}
	proctest.Start(t, file, filepath.Join(dir, "log"), cmd).AwaitReady(t, client, "https://"+address+"/_shardstream/readyz")
	return proctest.Client("https://"+address, client, signedBy("AKIDFIRST"))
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
