package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"encoding/base64"
	"encoding/hex"
	"io"
	"net"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/cmd/internal/connect"
	"shardstream/cmd/internal/sdk"
)

func gunzip(t *testing.T, packed []byte) []byte {
	t.Helper()
	r, err := gzip.NewReader(bytes.NewReader(packed))
	must(t, err)
	plain, err := io.ReadAll(r)
	must(t, err)
	return plain
}

// unpack returns a bundle's files without the top folder. It decompresses the profiles too.
func unpack(t *testing.T, name string) map[string]string {
	t.Helper()
	packed, err := os.ReadFile(name)
	must(t, err)
	files := make(map[string]string)
	for r := tar.NewReader(bytes.NewReader(gunzip(t, packed))); ; {
		h, err := r.Next()
		if err == io.EOF {
			return files
		}
		must(t, err)
		content, err := io.ReadAll(r)
		must(t, err)
		if strings.HasSuffix(h.Name, ".pprof") {
			content = gunzip(t, content)
		}
		_, name, _ := strings.Cut(h.Name, "/")
		files[name] = string(content)
	}
}

// hangUp returns the address of a port that closes each connection.
func hangUp(t *testing.T) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	t.Cleanup(func() { l.Close() })
	go func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			c.Close()
		}
	}()
	return l.Addr().String()
}

// TestSupportBundleHasNoSecrets uses every kind of secret in a cluster, and searches the bundle
// for each.
func TestSupportBundleHasNoSecrets(t *testing.T) {
	expect := inEmptyDir(t)
	for _, args := range []string{
		"certs init", "certs issue broker b", "certs issue gateway g", "certs issue operator alice", "keyring init keyring.yaml",
	} {
		expect(args, exitOK, "")
	}
	const keys = `keys:
- {access-key: ADMIN, secret-key: planted-secret-key, session-token: planted-session-token}
- {access-key: LIMITED, secret-key: planted-secret-key, session-token: planted-session-token, streams: [s]}`
	writeFile(t, "keys.yaml", keys)
	t.Setenv("AWS_ACCESS_KEY_ID", "ADMIN")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "planted-secret-key")
	t.Setenv("AWS_SESSION_TOKEN", "planted-session-token")
	b := startCommand(t, strings.Fields("broker --log-level debug --certs certs/b --node-id b --bootstrap-expect 1 --http-listen= "+
		"--journal-budget 8388608 --disk-reserve 1 "+
		"--grpc-listen 127.0.0.1:0 --raft-listen 127.0.0.1:0 --gossip-listen 127.0.0.1:0 "+
		"--kms-endpoint https://me:planted-password@kms.invalid/?token=planted-query")...)
	address := b.printed(`(?s)grpc: +(\S+).*ready`)
	g := startCommand(t, strings.Fields("gateway --log-level debug --certs certs/g --listen 127.0.0.1:0 --http-listen= --transition-delay 0 "+
		"--auth sigv4 --credentials keys.yaml --kms-keyring keyring.yaml --audit-log - --brokers "+address)...)
	endpoint := g.printed(`(?s)endpoint: (\S+).*ready`)

	client, err := sdk.Connect(t.Context(), sdk.Target{Endpoint: endpoint, Region: "us-east-1"})
	must(t, err)
	s := aws.String("s")
	_, err = client.CreateStream(t.Context(), &kinesis.CreateStreamInput{StreamName: s, ShardCount: aws.Int32(1)})
	must(t, err)
	must(t, kinesis.NewStreamExistsWaiter(client).Wait(t.Context(), &kinesis.DescribeStreamInput{StreamName: s},
		time.Hour, func(o *kinesis.StreamExistsWaiterOptions) {
			o.MinDelay, o.MaxDelay = time.Millisecond, 10*time.Millisecond
		}))
	_, err = client.StartStreamEncryption(t.Context(), &kinesis.StartStreamEncryptionInput{
		StreamName: s, EncryptionType: types.EncryptionTypeKms, KeyId: aws.String("alias/aws/kinesis"),
	})
	must(t, err)
	_, err = client.PutRecord(t.Context(), &kinesis.PutRecordInput{
		StreamName: s, PartitionKey: aws.String("planted-partition-key"), Data: []byte("planted-record"),
	})
	must(t, err)
	writeFile(t, "keys.yaml", keys+"\n- planted-typo\n")
	g.printed(`a changed file can't be used`)

	bundle := "support-bundle --duration 1ms --broker " + address + " --gateway " + endpoint
	down := hangUp(t)
	expect(bundle+" --certs certs/alice -o all.tar.gz --gateway http://"+down, exitOK, "missing: gateways/"+strings.Replace(down, ":", "_", 1))
	files, gateway := unpack(t, "all.tar.gz"), "gateways/"+strings.Replace(strings.TrimPrefix(endpoint, "http://"), ":", "_", 1)
	for name, want := range map[string]string{
		"status.txt": "metadata: leader", "metadata.json": "alias/aws/kinesis", "brokers/b/node.json": "highWatermark",
		"brokers/b/log.txt":       "broker is up",
		"brokers/b/settings.json": "https://REDACTED@kms.invalid", "brokers/b/metrics-1.txt": "shardstream_fsync_seconds",
		"brokers/b/metrics-2.txt": "# read at",
		"brokers/b/cpu.pprof":     "nanoseconds", "brokers/b/heap.pprof": "inuse_space", "brokers/b/goroutines.txt": "recordlog",
		gateway + "/log.txt": "a changed file can't be used", gateway + "/settings.json": `"credentials": "keys.yaml"`,
		gateway + "/cpu.pprof": "nanoseconds",
	} {
		if !strings.Contains(files[name], want) {
			t.Errorf("%s lacks %q", name, want)
		}
	}
	if missing := files["missing.txt"]; strings.Count(missing, "\n") != 1 {
		t.Errorf("want only the gateway that is down in missing.txt, got %s", missing)
	}
	g.printed(`console:CollectSupport.*support/log`) // the audit log

	v, err := (&connect.BrokerFlags{Broker: []string{address}, Certs: "certs/alice"}).FetchView(t.Context())
	must(t, err)
	secrets := []string{"planted", base64.StdEncoding.EncodeToString([]byte("planted-record"))}
	for _, key := range [][]byte{v.Meta.Cluster.TokenKey, v.Meta.StreamByName("s").DataKeys[0].Wrapped} {
		secrets = append(secrets, string(key), hex.EncodeToString(key), base64.StdEncoding.EncodeToString(key))
	}
	for _, file := range []string{"keyring.yaml", "certs/b/gossip.key", "certs/b/tls.key", "certs/g/tls.key", "certs/alice/tls.key"} {
		text, err := os.ReadFile(file)
		keys := regexp.MustCompile(`[\w+/]{40,}`).FindAllString(string(text), -1)
		if len(keys) == 0 {
			t.Errorf("found no key in %s: %v", file, err)
		}
		secrets = append(secrets, keys...)
	}
	for name, content := range files {
		for _, secret := range secrets {
			if strings.Contains(content, secret) {
				t.Errorf("%s contains the secret %q", name, secret)
			}
		}
	}

	expect(bundle+" --certs certs/alice -o all.tar.gz", exitFailure, "file exists")
	t.Setenv("AWS_ACCESS_KEY_ID", "LIMITED")
	expect(bundle+" -o none.tar.gz", exitFailure, "no process responds")
	if _, err := os.Stat("none.tar.gz"); err == nil {
		t.Error("an empty bundle is left")
	}
}

// TestSupportBundleOfABrokerThatWaits asks a broker that has not found its cluster.
func TestSupportBundleOfABrokerThatWaits(t *testing.T) {
	expect := inEmptyDir(t)
	b := startCommand(t, strings.Fields("broker --bootstrap-expect 3 --http-listen= --journal-budget 8388608 "+
		"--grpc-listen 127.0.0.1:0 --raft-listen 127.0.0.1:0 --gossip-listen 127.0.0.1:0")...)
	address := b.printed(`grpc: +(\S+)`)
	for status := exitFailure; status != exitOK; { // the port opens before the broker serves it
		status, _, _ = runCLI(t, "", "support-bundle", "--duration", "0s", "--broker", address, "-o", "b.tar.gz")
		select {
		case <-b.ended:
			t.Fatalf("the broker has ended: %s", b.err.String())
		default:
		}
	}
	files := unpack(t, "b.tar.gz")
	if !strings.Contains(files["brokers/"+strings.Replace(address, ":", "_", 1)+"/settings.json"], `"bootstrap-expect": "3"`) ||
		!strings.Contains(files["missing.txt"], "metadata.json") {
		t.Errorf("%d files, and missing: %s", len(files), files["missing.txt"])
	}
	expect("support-bundle --duration 11s", exitUsage, "want 0s to 10s")
}
