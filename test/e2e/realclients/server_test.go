package realclients

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
)

// server is a running `shardstream dev`.
type server struct {
	endpoint string // its URL
	trust    string // the path of its certificate; "" without TLS
	admin    string // the address of its admin port
	process  *process
}

// startServer starts `shardstream dev` on free ports and waits until it accepts requests. Requests
// must be signed with the credentials in clientEnv. Streams stay CREATING or UPDATING for 100 ms.
func startServer(t testing.TB, args ...string) *server {
	t.Helper()
	return startNamedServer(t, "shardstream", args...)
}

// startNamedServer works like startServer, for a test that needs the logs of several servers.
func startNamedServer(t testing.TB, name string, args ...string) *server {
	t.Helper()
	admin := proctest.Addresses(t, 1)[0]
	args = append([]string{program, "dev", "--http-listen", admin, "--data-dir", t.TempDir(), "--listen", "127.0.0.1:0", "--grpc-listen", "127.0.0.1:0", "--transition-delay", "100ms", "--auth", "sigv4", "--credentials", writeKeys(t)}, args...)
	p := launch(t, name, clientEnv(), nil, args...)
	return &server{endpoint: p.Banner(t, "endpoint"), trust: p.Banner(t, "trust"), admin: admin, process: p}
}

// workerKey is an access key that may use only the stream and the tables of the KCL's tests.
const workerKey = "AKIDWORKER"

// writeKeys writes a file with workerKey and the credentials in clientEnv, and returns its path.
func writeKeys(t testing.TB) string {
	t.Helper()
	keys := filepath.Join(t.TempDir(), "keys.yaml")
	const text = `keys:
  - {access-key: %s, secret-key: %s}
  - {access-key: %s, secret-key: %[2]s, streams: [kcl], leases: [application, "application-*"]}
`
	must(t, os.WriteFile(keys, fmt.Appendf(nil, text, accessKey, secretKey, workerKey), 0o600))
	return keys
}

func (s *server) client(t testing.TB) *kinesis.Client {
	t.Helper()
	options := kinesis.Options{
		Region: "us-east-1", BaseEndpoint: aws.String(s.endpoint),
		Credentials: credentials.NewStaticCredentialsProvider(accessKey, secretKey, ""),
	}
	if s.trust != "" {
		certificate, err := os.ReadFile(s.trust)
		must(t, err)
		options.HTTPClient = awshttp.NewBuildableClient().WithTransportOptions(func(tr *http.Transport) {
			tr.TLSClientConfig = proctest.Trusting(string(certificate))
		})
	}
	return kinesis.New(options)
}

// metrics returns the server's metrics as text.
func (s *server) metrics(t *testing.T) string {
	t.Helper()
	resp, err := (&http.Client{Timeout: proctest.MaxWait}).Get("http://" + s.admin + "/metrics")
	must(t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	must(t, err)
	return string(text)
}

// awaitBehindMetric waits until the server exports a MillisBehindLatest that a KCL has reported.
func (s *server) awaitBehindMetric(t *testing.T) {
	t.Helper()
	series := regexp.MustCompile(`shardstream_client_behind_seconds\{application="application",shard="shardId-.*`)
	proctest.Eventually(t, func() error {
		found := series.FindAllString(s.metrics(t), -1)
		if len(found) == 0 {
			return fmt.Errorf("no metric matches %s", series)
		}
		t.Logf("%d series such as %s", len(found), found[0])
		return nil
	})
}

// listShards returns the open and the closed shards of a stream.
func listShards(t *testing.T, c *kinesis.Client, name string) (open, closed []string) {
	t.Helper()
	for _, s := range proctest.Shards(t, c, name) {
		if s.SequenceNumberRange.EndingSequenceNumber == nil {
			open = append(open, *s.ShardId)
		} else {
			closed = append(closed, *s.ShardId)
		}
	}
	return open, closed
}

// The load puts batchSize records per batchInterval: 200 records a second. The tests check that
// consumers miss nothing, not that they are fast.
const (
	batchSize     = 40
	batchInterval = 200 * time.Millisecond
)

// startLoad starts a writer whose keys spread the records over all shards.
func startLoad(t *testing.T, c *kinesis.Client, stream string) *history.Load {
	return startLoadEvery(t, c, stream, batchInterval)
}

// startLoadEvery works like startLoad, with another interval between batches.
func startLoadEvery(t *testing.T, c *kinesis.Client, stream string, interval time.Duration) *history.Load {
	l := history.New().StartLoad(t, c, stream, "", 0)
	putBatches(l, "value", interval)
	return l
}

// putBatches adds the writer of startLoad to a load. Its values begin with prefix.
func putBatches(l *history.Load, prefix string, interval time.Duration) {
	l.Every(interval, func(batch int) {
		entries := make([]types.PutRecordsRequestEntry, batchSize)
		for i := range entries {
			key := fmt.Sprintf("key-%d-%d", batch%5, i)
			entries[i] = types.PutRecordsRequestEntry{PartitionKey: &key, Data: fmt.Appendf(nil, "%s-%d-%d", prefix, batch, i)}
		}
		_ = l.Put(entries...) // NoErrors reports the error
	})
}
