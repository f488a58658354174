//go:build linux

package kubernetes

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/test/history"
	"shardstream/test/proctest"
)

const (
	stream  = "orders"
	writers = 4
	pace    = 40 * time.Millisecond // of each writer, so 100 puts per second in total
)

// clients has what applications need, and the history of all their puts.
type clients struct {
	history *history.History
	key     credentials.StaticCredentialsProvider
	roots   atomic.Pointer[x509.CertPool]
	lastID  atomic.Int64 // makes keys and values unique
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
	transport := &http.Transport{ForceAttemptHTTP2: true, DialTLSContext: func(ctx context.Context, network, address string) (net.Conn, error) {
		d := tls.Dialer{NetDialer: &net.Dialer{Timeout: 5 * time.Second}, Config: &tls.Config{RootCAs: c.roots.Load(), NextProtos: []string{protocol}}}
		return d.DialContext(ctx, network, address)
	}}
	t.Cleanup(transport.CloseIdleConnections)
	// The timeout is longer than the gateways' --request-timeout.
	return proctest.Client("https://shardstream.shardstream.svc:4567", &http.Client{Transport: transport, Timeout: 15 * time.Second},
		func(o *kinesis.Options) { o.Credentials = c.key })
}

// load is the puts of one scenario.
type load struct {
	stop func() // waits for the running puts

	mu      sync.Mutex
	puts    int
	errs    []error
	slowest time.Duration // of the acknowledged puts
}

// startLoad starts the writers. Each has its own connection, half of them with HTTP/2.
func (c *clients) startLoad(t *testing.T) *load {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	l := &load{stop: func() { cancel(); running.Wait() }}
	t.Cleanup(l.stop)
	for w := range writers {
		k := c.connect(t, []string{"http/1.1", "h2"}[w%2])
		running.Go(func() {
			keys, ticks := c.lastID.Add(1), time.Tick(pace)
			for n := 0; ctx.Err() == nil; n++ {
				started := time.Now()
				err := c.history.PutRecord(context.Background(), k, stream, types.PutRecordsRequestEntry{
					PartitionKey: new(fmt.Sprintf("%d-%d", keys, n%32)), Data: fmt.Append(nil, c.lastID.Add(1)),
				})
				l.mu.Lock()
				l.puts++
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
