package bucket

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"time"

	awsmiddleware "github.com/aws/aws-sdk-go-v2/aws/middleware"

	"shardstream/internal/tcp"
)

const (
	// shortStall is how long the first quickAttempts of a call may go without progress. Later attempts get longStall,
	// because the store or the link may just be slow.
	shortStall    = 6 * time.Second
	longStall     = time.Minute
	quickAttempts = 2
	// completionStall applies to the end of a multipart upload, for which stores can need minutes.
	completionStall = 4 * time.Minute
	// slowMemory is how long all attempts of an operation get longStall after one has needed it. Otherwise a slow
	// store would get each request three times.
	slowMemory = time.Minute
	// leastProgress is the number of bytes of an object that count as progress. A trickle is a stall too.
	leastProgress = 1 << 10
)

// earlierAttemptsKey is the context key for the number of attempts that the SDK does not know.
type earlierAttemptsKey struct{}

// transfers is the HTTP client of all calls to one S3 server. It counts requests, and ends those that stall.
type transfers struct {
	client *http.Client
	use    string
	slowAt sync.Map // by operation, the time.Time when a request has last made progress after more than shortStall
}

func newTransfers(t *http.Transport, use string) *transfers {
	// With HTTP/2, all transfers and their retries would share one connection, and stall together.
	t.Protocols = new(http.Protocols)
	t.Protocols.SetHTTP1(true)
	t.TLSNextProto, t.TLSClientConfig.NextProtos = nil, nil
	t.MaxIdleConnsPerHost = 32
	t.TLSHandshakeTimeout = longStall
	dial := t.DialContext
	t.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		if err == nil {
			tcp.LimitUnsent(conn) // a large send buffer would hide an upload's progress
		}
		return conn, err
	}
	return &transfers{client: &http.Client{Transport: t, CheckRedirect: followLikeSDK}, use: use}
}

// followLikeSDK follows only the redirects that keep the method, and keeps a session token from other hosts.
func followLikeSDK(r *http.Request, via []*http.Request) error {
	const maxRedirects = 10
	status := r.Response.StatusCode
	if status != http.StatusTemporaryRedirect && status != http.StatusPermanentRedirect || len(via) >= maxRedirects {
		return http.ErrUseLastResponse
	}
	if r.URL.Host != via[0].URL.Host {
		r.Header.Del("X-Amz-Security-Token")
	}
	return nil
}

// stallLimit returns how long a request may go without progress.
func (t *transfers) stallLimit(r *http.Request, operation string) time.Duration {
	attempt := 1
	_, _ = fmt.Sscanf(r.Header.Get("Amz-Sdk-Request"), "attempt=%d", &attempt)
	earlier, _ := r.Context().Value(earlierAttemptsKey{}).(int)
	slowAt, wasSlow := t.slowAt.Load(operation)
	switch {
	case operation == "CompleteMultipartUpload":
		return completionStall
	case attempt+earlier > quickAttempts, wasSlow && time.Since(slowAt.(time.Time)) < slowMemory:
		return longStall
	}
	return shortStall
}

func (t *transfers) Do(r *http.Request) (*http.Response, error) {
	x := &transfer{owner: t, operation: awsmiddleware.GetOperationName(r.Context()), report: progressOf(r.Context())}
	x.limit = t.stallLimit(r, x.operation)
	x.ctx, x.cancel = context.WithCancelCause(r.Context())
	x.timer = time.AfterFunc(x.limit, func() { x.cancel(stallError{x.limit}) })
	x.waitingSince = time.Now()
	r = r.WithContext(x.ctx)
	if r.Body != nil && r.Body != http.NoBody {
		r.Body = &requestBody{r.Body, x}
	}
	response, err := t.client.Do(r)
	if err != nil {
		return nil, x.finish(err)
	}
	x.responded(response.StatusCode)
	response.Body = &responseBody{ReadCloser: response.Body, transfer: x}
	return response, nil
}

// transfer is one request with its response.
type transfer struct {
	owner     *transfers
	operation string
	report    func()
	limit     time.Duration
	ctx       context.Context
	cancel    context.CancelCauseFunc
	timer     *time.Timer // runs while the transfer waits for the server
	counted   sync.Once

	mu           sync.Mutex // guards the fields below, because the transport sends the body in its own goroutine
	waitingSince time.Time
	status       int // 0 before the response
}

// progress records that bytes have moved after a wait.
func (x *transfer) progress(waited time.Duration) {
	if waited > shortStall {
		x.owner.slowAt.Store(x.operation, time.Now())
	}
	if x.status < http.StatusBadRequest {
		x.report()
	}
}

func (x *transfer) sent(bytes int) {
	traffic.addBytes(x.owner.use, x.operation, "sent", bytes)
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.status == 0 {
		x.progress(time.Since(x.waitingSince))
		x.waitingSince = time.Now()
		x.timer.Reset(x.limit)
	}
}

func (x *transfer) responded(status int) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.status = status
	x.timer.Stop()
	x.progress(time.Since(x.waitingSince))
}

// finish counts the request once, and returns its error.
func (x *transfer) finish(err error) error {
	stall, stalled := errors.AsType[stallError](context.Cause(x.ctx))
	if err != nil && stalled {
		err = stall
		x.owner.client.CloseIdleConnections() // whatever has killed this connection may have killed them too
	}
	x.timer.Stop()
	x.cancel(nil)
	x.counted.Do(func() { traffic.addRequest(x.owner.use, x.operation, x.status, err) })
	return err
}

type requestBody struct {
	io.ReadCloser
	*transfer
}

func (b *requestBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.sent(n)
	return n, err
}

// responseBody counts only the time within Read, so a slow caller is no stall.
type responseBody struct {
	io.ReadCloser
	*transfer
	// Since the last progress.
	waited   time.Duration
	received int
}

func (b *responseBody) Read(p []byte) (int, error) {
	began := time.Now()
	b.timer.Reset(b.limit - b.waited)
	n, err := b.ReadCloser.Read(p)
	b.timer.Stop()
	traffic.addBytes(b.owner.use, b.operation, "received", n)
	b.waited += time.Since(began)
	b.received += n
	// Stores keep other long operations alive with single spaces.
	if b.received >= leastProgress || n > 0 && b.operation != "GetObject" {
		b.progress(b.waited)
		b.waited, b.received = 0, 0
	}
	if err != nil && err != io.EOF {
		err = b.finish(err)
	}
	return n, err
}

func (b *responseBody) Close() error { return b.finish(b.ReadCloser.Close()) }
