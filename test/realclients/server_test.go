package realclients

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/test/history"
	"shardstream/test/proctest"
)

// server is a running `shardstream dev`.
type server struct {
	endpoint string // its URL
	trust    string // the path of its certificate; "" without TLS
}

// startServer starts `shardstream dev` on free ports and waits until it accepts requests. Requests
// must be signed with the credentials in clientEnv. Streams stay CREATING or UPDATING for 100 ms.
func startServer(t *testing.T, args ...string) *server {
	t.Helper()
	args = append([]string{program, "dev", "--data-dir", t.TempDir(), "--listen", "127.0.0.1:0", "--grpc-listen", "127.0.0.1:0", "--transition-delay", "100ms", "--auth", "sigv4", "--credentials", writeKeys(t)}, args...)
	p := launch(t, "shardstream", clientEnv(), nil, args...)
	return &server{endpoint: p.Banner(t, "endpoint"), trust: p.Banner(t, "trust")}
}

// writeKeys writes a file with the credentials in clientEnv, and returns its path.
func writeKeys(t *testing.T) string {
	t.Helper()
	keys := filepath.Join(t.TempDir(), "keys.yaml")
	if err := os.WriteFile(keys, fmt.Appendf(nil, "keys:\n  - access-key: %s\n    secret-key: %s\n", accessKey, secretKey), 0o600); err != nil {
		t.Fatal(err)
	}
	return keys
}

func (s *server) client(t *testing.T) *kinesis.Client {
	t.Helper()
	options := kinesis.Options{
		Region: "us-east-1", BaseEndpoint: aws.String(s.endpoint),
		Credentials: credentials.NewStaticCredentialsProvider(accessKey, secretKey, ""),
	}
	if s.trust != "" {
		certificate, err := os.ReadFile(s.trust)
		if err != nil {
			t.Fatal(err)
		}
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM(certificate)
		options.HTTPClient = awshttp.NewBuildableClient().WithTransportOptions(func(tr *http.Transport) {
			tr.TLSClientConfig = &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}
		})
	}
	return kinesis.New(options)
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
	l := history.New().StartLoad(t, c, stream, "", 0)
	l.Every(batchInterval, func(batch int) {
		entries := make([]types.PutRecordsRequestEntry, batchSize)
		for i := range entries {
			key := fmt.Sprintf("key-%d-%d", batch%5, i)
			entries[i] = types.PutRecordsRequestEntry{PartitionKey: &key, Data: fmt.Appendf(nil, "value-%d-%d", batch, i)}
		}
		_ = l.Put(entries...) // NoErrors reports the error
	})
	return l
}
