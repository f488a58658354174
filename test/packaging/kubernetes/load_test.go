//go:build linux

package kubernetes

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"
	"github.com/aws/smithy-go"

	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
)

const (
	stream = "orders"
	pace   = 10 * time.Millisecond // of all writers together, so 100 puts per second
	// maxAttempts is what "A lost node" in docs/deploy/kubernetes.md recommends. The SDK's default is 3.
	maxAttempts = 10
)

// clients has what applications need, and the history of all their puts.
type clients struct {
	history *history.History
	key     credentials.StaticCredentialsProvider
	roots   atomic.Pointer[x509.CertPool]
	lastID  atomic.Int64 // makes keys and values unique

	pause sync.RWMutex // Lock waits for the running puts, and holds back the next ones
}

// readSecrets gets the access key and the authority's current certificates.
func (c *clients) readSecrets(t *testing.T) {
	t.Helper()
	admin, roots := secret(t, "shardstream-admin"), x509.NewCertPool()
	c.key = credentials.NewStaticCredentialsProvider(string(admin["AWS_ACCESS_KEY_ID"]), string(admin["AWS_SECRET_ACCESS_KEY"]), "")
	roots.AppendCertsFromPEM(secret(t, "shardstream-gateway")["ca.crt"])
	c.roots.Store(roots)
}

// connect returns a client of the gateways' Service that does not retry.
func (c *clients) connect(t *testing.T, protocol string) *kinesis.Client {
	if protocol == "h2" {
		return c.client(rewinding{c.transport(t, protocol)})
	}
	return c.client(c.transport(t, protocol))
}

// rewinding lets net/http send a request again that has crossed a GOAWAY. A server can't prevent that
// crossing, and the GOAWAY promises that it has ignored the request.
type rewinding struct{ next http.RoundTripper }

func (w rewinding) RoundTrip(r *http.Request) (*http.Response, error) {
	body, err := io.ReadAll(r.Body)
	if err = errors.Join(err, r.Body.Close()); err != nil {
		return nil, err
	}
	r = r.Clone(r.Context())
	r.GetBody = func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(body)), nil }
	r.Body, _ = r.GetBody()
	return w.next.RoundTrip(r)
}

func (c *clients) transport(t *testing.T, protocol string) *http.Transport {
	transport := &http.Transport{ForceAttemptHTTP2: true, DialTLSContext: func(ctx context.Context, network, address string) (net.Conn, error) {
		d := tls.Dialer{NetDialer: &net.Dialer{Timeout: 5 * time.Second}, Config: &tls.Config{RootCAs: c.roots.Load(), NextProtos: []string{protocol}}}
		return d.DialContext(ctx, network, address)
	}}
	t.Cleanup(transport.CloseIdleConnections)
	return transport
}

func (c *clients) client(transport http.RoundTripper, options ...func(*kinesis.Options)) *kinesis.Client {
	// The timeout is longer than the gateways' --request-timeout.
	return proctest.Client("https://shardstream.shardstream.svc:4567", &http.Client{Transport: transport, Timeout: 15 * time.Second},
		append(options, func(o *kinesis.Options) { o.Credentials = c.key })...)
}

// connectWithRetries returns a client with the settings of "A lost node" in docs/deploy/kubernetes.md.
// The client adds each request to attempts.
func (c *clients) connectWithRetries(t *testing.T, protocol string, attempts *int) *kinesis.Client {
	transport := c.transport(t, protocol)
	transport.HTTP2 = &http.HTTP2Config{SendPingTimeout: 5 * time.Second, PingTimeout: 5 * time.Second}
	return c.client(counter{transport, attempts}, func(o *kinesis.Options) {
		o.Retryer = retry.NewStandard(func(o *retry.StandardOptions) {
			o.MaxAttempts = maxAttempts
			o.Retryables = append(o.Retryables, retry.IsErrorRetryableFunc(retryCutAnswer))
		})
	})
}

// retryCutAnswer retries a call whose gateway died between the headers and the body of its answer.
// By default, the SDK does not.
func retryCutAnswer(err error) aws.Ternary {
	if _, ok := errors.AsType[*smithy.DeserializationError](err); ok {
		return aws.TrueTernary
	}
	return aws.UnknownTernary
}

// counter counts the requests of one goroutine.
type counter struct {
	next     http.RoundTripper
	requests *int
}

func (c counter) RoundTrip(r *http.Request) (*http.Response, error) {
	*c.requests++
	return c.next.RoundTrip(r)
}

// load is the puts of one scenario.
type load struct {
	stop func() // waits for the running puts

	mu      sync.Mutex
	puts    int
	errs    []error
	slowest time.Duration // of the acknowledged puts

	retries     int // of all puts
	mostRetries int // of one put
}

// startLoad starts the writers. Each has its own connection, half of them with HTTP/2.
func (c *clients) startLoad(t *testing.T, retries bool) *load {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	l := &load{stop: func() { cancel(); running.Wait() }}
	t.Cleanup(l.stop)
	writers := 4
	if retries {
		writers = 40 // so that some writers reach a dead gateway several times in a row
	}
	for w := range writers {
		protocol, attempts := []string{"http/1.1", "h2"}[w%2], 0
		k := c.connect(t, protocol)
		if retries {
			k = c.connectWithRetries(t, protocol, &attempts)
		}
		running.Go(func() {
			keys, ticks := c.lastID.Add(1), time.Tick(time.Duration(writers)*pace)
			for n := 0; ctx.Err() == nil; n++ {
				c.pause.RLock()
				started := time.Now()
				attempts = 0
				err := c.history.PutRecord(context.Background(), k, stream, types.PutRecordsRequestEntry{
					PartitionKey: new(fmt.Sprintf("%d-%d", keys, n%32)), Data: fmt.Append(nil, c.lastID.Add(1)),
				})
				c.pause.RUnlock()
				l.mu.Lock()
				l.puts++
				l.retries += max(0, attempts-1)
				l.mostRetries = max(l.mostRetries, attempts-1)
				if err != nil {
					l.errs = append(l.errs, fmt.Errorf("%s: %w", started.Format(time.StampMilli), err))
					keys = c.lastID.Add(1) // the failed put may still be stored, after later ones
				} else {
					l.slowest = max(l.slowest, time.Since(started))
				}
				l.mu.Unlock()
				<-ticks
			}
		})
	}
	return l
}
