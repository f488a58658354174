package main

import (
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"

	"shardstream/internal/mtls"
	"shardstream/test/harness/certs"
)

const nodeKeys = `keys:
- {access-key: ADMIN, secret-key: s}
- {access-key: APP, secret-key: s, streams: [orders], leases: [billing]}
- {access-key: VIEWER, secret-key: s, streams: [orders], leases: [billing], actions: ["List*", "Describe*", "dynamodb:Scan"]}
- {access-key: ELSEWHERE, secret-key: s, streams: [other], leases: [billing]}
`

// devNode is a running 'shardstream dev'.
type devNode struct {
	*started
	endpoint, broker string
}

func startNode(t *testing.T, flags ...string) *devNode {
	t.Helper()
	s := startCommand(t, append([]string{"dev", "--ephemeral", "--listen", "127.0.0.1:0", "--grpc-listen", "127.0.0.1:0"}, flags...)...)
	return &devNode{s, s.printed(`endpoint: (\S+)`), s.printed(`--broker (127[\d.:]+)`)}
}

// withKeys returns the flags of a node with this credentials file.
func withKeys(t *testing.T, keys string) []string {
	path := filepath.Join(t.TempDir(), "keys.yaml")
	writeFile(t, path, keys)
	return []string{"--auth", "sigv4", "--credentials", path}
}

// expect makes a signed call, and checks that the status and the answer contain want. A call is an
// operation of DynamoDB, or a method and a path of the console's API.
func (n *devNode) expect(key, call, body string, want ...string) {
	n.t.Helper()
	method, path, isConsole := strings.Cut(call, " ")
	service, url := "kinesis", n.endpoint+"/_shardstream/api/"+path
	if !isConsole {
		service, method, url = "dynamodb", http.MethodPost, n.endpoint
	}
	r, err := http.NewRequest(method, url, strings.NewReader(body))
	must(n.t, err)
	r.Header.Set("Amz-Sdk-Invocation-Id", rand.Text())
	if !isConsole {
		r.Header.Set("X-Amz-Target", "DynamoDB_20120810."+call)
		r.Header.Set("Content-Type", "application/x-amz-json-1.0")
	}
	hash := fmt.Sprintf("%x", sha256.Sum256([]byte(body)))
	must(n.t, v4.NewSigner().SignHTTP(r.Context(), aws.Credentials{AccessKeyID: key, SecretAccessKey: "s"}, r, hash, service,
		"us-east-1", time.Now()))
	response, err := http.DefaultClient.Do(r)
	must(n.t, err)
	defer response.Body.Close()
	answer, err := io.ReadAll(response.Body)
	must(n.t, err)
	for _, text := range want {
		if got := response.Status + " " + string(answer); !strings.Contains(got, text) {
			n.t.Errorf("%s %s as %s: got %s, want %s", call, body, key, got, text)
		}
	}
}

// fill puts three records into the stream orders, and creates the KCL application billing, which
// has not read them. A worker holds its lease.
func (n *devNode) fill() {
	n.t.Helper()
	for range 3 {
		n.expect("ADMIN", "POST kinesis/PutRecord", `{"StreamName":"orders","PartitionKey":"k","Data":"`+strings.Repeat("AAAA", 1000)+`"}`, "200")
	}
	n.expect("ADMIN", "CreateTable",
		`{"TableName":"billing","BillingMode":"PAY_PER_REQUEST","Tags":[{"Key":"shardstream:stream","Value":"orders"}],
		"KeySchema":[{"AttributeName":"leaseKey","KeyType":"HASH"}],
		"AttributeDefinitions":[{"AttributeName":"leaseKey","AttributeType":"S"}]}`, "200")
	n.expect("ADMIN", "PutItem", `{"TableName":"billing","Item":{"leaseKey":{"S":"shardId-000000000000"},"checkpoint":{"S":"TRIM_HORIZON"},
		"leaseOwner":{"S":"worker-1"},"leaseCounter":{"N":"1"}}}`, "200")
}

func TestRoutesForSizesRewindAndProtection(t *testing.T) {
	n := startNode(t, append(withKeys(t, nodeKeys), "--stream", "orders:1", "--stream", "other:1", "--audit-log=-", "--compression=off")...)
	n.fill()
	n.expect("ADMIN", "GET stream-sizes", "", `"orders":{"records":3,"bytes":9`, `"other":{"records":0,"bytes":0}`, `"partial":false`)
	n.expect("ELSEWHERE", "GET stream-sizes", "", `"streams":{"other":{"records":0,"bytes":0}}`)
	n.expect("ELSEWHERE", "GET stream-sizes?stream=orders", "", "403")
	n.expect("ADMIN", "GET stream-sizes?stream=none", "", "404")

	const rewind, skip = "POST consumers/rewind", `{"name":"billing","to":"latest","idleMs":0`
	n.expect("APP", rewind, `{"name":"billing","to":"latest"}`, "409", "worker-1")
	n.expect("APP", rewind, `{"name":"billing","to":"time"}`, "400")
	n.expect("ADMIN", rewind, `{"name":"none","to":"latest"}`, "404")
	n.expect("APP", rewind, `{"name":"none","to":"latest"}`, "403")
	n.expect("VIEWER", rewind, skip+"}", "403")
	n.expect("ELSEWHERE", rewind, skip+"}", "403")
	n.expect("APP", rewind, skip+`,"dryRun":true}`, `"before":3,"after":0`)
	n.expect("APP", rewind, skip+"}", `"before":3,"after":0`)
	n.expect("APP", rewind, `{"name":"billing","to":"time","atMs":1}`, `"before":0,"after":3`)
	n.printed(`console:RewindConsumer.*table/billing"`)

	const protection = "PUT streams/orders/protection"
	n.expect("APP", protection, `{"protected":true}`, "403")
	n.expect("ADMIN", protection, `{}`, "400")
	n.expect("ADMIN", protection, `{"protected":true}`, "200")
	n.expect("ADMIN", protection, `{"protected":false}`, "403", "shardstream stream unprotect orders")
	n.expect("APP", "GET streams", "", `"protected":true`)

	const compression = "PUT streams/orders/compression"
	n.expect("APP", compression, `{"compression":"small"}`, "403")
	n.expect("ADMIN", compression, `{}`, "400")
	n.expect("ADMIN", "PUT streams/none/compression", `{"compression":"small"}`, "404")
	n.expect("APP", "GET streams", "", `"compression":"default","compressionInUse":"off"`)
	n.expect("ADMIN", compression, `{"compression":"small"}`, "200")
	n.expect("APP", "GET streams", "", `"compression":"small","compressionInUse":"small"`)
	n.printed(`console:SetCompression.*orders/compression/small"`)

	open := startNode(t, "--stream", "orders:1")
	for _, body := range []string{`{"protected":true}`, `{"protected":false}`} {
		open.expect("", protection, body, "200")
		open.expect("", "GET streams/orders", "", strings.Trim(body, "{}"))
	}
}

// The gateway in a broker calls that broker directly, so no certificate is checked on the way.
func TestGatewayInBrokerCannotActAsOperator(t *testing.T) {
	t.Parallel()
	s := startCommand(t, "broker", "--node-id=b", "--bootstrap-expect=1", "--data-dir", t.TempDir(), "--disk-reserve=1MiB",
		"--shutdown-delay=0s",
		"--certs", certs.New(t).Folder("b", mtls.Broker, time.Hour), "--advertise=127.0.0.1", "--http-listen=",
		"--grpc-listen=127.0.0.1:0", "--raft-listen=127.0.0.1:0", "--gossip-listen=127.0.0.1:0", "--gateway-listen=127.0.0.1:0")
	cli := (&devNode{started: s, endpoint: s.printed(`endpoint: (\S+)`)}).at(t)
	cli("stream create orders --shards 1", exitOK)
	cli("stream protect orders", exitFailure, "OperatorNeeded")
	cli("stream unprotect orders", exitFailure, "OperatorNeeded")
}
