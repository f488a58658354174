package bucket

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	awsmiddleware "github.com/aws/aws-sdk-go-v2/aws/middleware"

	"shardstream/internal/tcp"
)

// leastProgress is the number of bytes of a download that count as progress. A trickle is a stall too.
const leastProgress = 1 << 10

// transfers is the HTTP client of all calls to one S3 server. It counts requests, and cancels those that stall.
type transfers struct {
	client *http.Client
	use    string // the label in metrics
	limits stallLimits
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
	keepsMethod := status == http.StatusTemporaryRedirect || status == http.StatusPermanentRedirect
	if !keepsMethod || len(via) >= maxRedirects {
		return http.ErrUseLastResponse
	}
	if r.URL.Host != via[0].URL.Host {
		r.Header.Del("X-Amz-Security-Token")
	}
	return nil
}

// Do sends a request. Its timer runs until the response's header arrives, and then during each read of the body.
func (t *transfers) Do(r *http.Request) (*http.Response, error) {
	ctx, cancel := context.WithCancelCause(r.Context())
	x := &transfer{owner: t, operation: awsmiddleware.GetOperationName(ctx), ctx: ctx, cancel: cancel, report: progressOf(ctx)}
	x.limit = t.limits.of(x.operation, attemptOf(r))
	x.timer = time.AfterFunc(x.limit, func() { cancel(stallError{x.limit}) })
	x.sentAt.Store(new(time.Now()))
	r = r.WithContext(ctx)
	if r.Body != nil && r.Body != http.NoBody {
		r.Body = &requestBody{r.Body, x}
	}
	response, err := t.client.Do(r)
	x.timer.Stop()
	if err != nil {
		return nil, x.finish(err)
	}
	x.status.Store(int32(response.StatusCode))
	x.progress(time.Since(*x.sentAt.Load()))
	response.Body = &responseBody{ReadCloser: response.Body, transfer: x}
	return response, nil
}

// transfer is one request with its response. The HTTP client reads the request's body in its own goroutine.
type transfer struct {
	owner     *transfers
	operation string
	ctx       context.Context
	cancel    context.CancelCauseFunc
	report    func()                    // see OnProgress
	limit     time.Duration             // of a wait for progress
	timer     *time.Timer               // cancels the request at the limit
	sentAt    atomic.Pointer[time.Time] // of the request's last progress
	status    atomic.Int32              // 0 before the response
	counted   sync.Once
}

// progress records that bytes have moved after a wait. An error response is no progress for the caller.
func (x *transfer) progress(waited time.Duration) {
	x.owner.limits.observe(x.operation, waited)
	if x.status.Load() < http.StatusBadRequest {
		x.report()
	}
}

// finish counts the request once, and returns its error.
func (x *transfer) finish(err error) error {
	stall, stalled := errors.AsType[stallError](context.Cause(x.ctx))
	if err != nil && stalled {
		err = stall
		x.owner.client.CloseIdleConnections() // whatever has killed this connection may have killed them too
	}
	x.cancel(nil)
	x.counted.Do(func() { traffic.addRequest(x.owner.use, x.operation, int(x.status.Load()), err) })
	return err
}

type requestBody struct {
	io.ReadCloser
	*transfer
}

func (b *requestBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	traffic.addBytes(b.owner.use, b.operation, "sent", n)
	if b.status.Load() == 0 { // a server can respond before it has the whole body
		b.timer.Reset(b.limit)
		b.progress(time.Since(*b.sentAt.Load()))
		b.sentAt.Store(new(time.Now()))
	}
	return n, err
}

// responseBody counts only the time within Read, so a slow caller is no stall.
type responseBody struct {
	io.ReadCloser
	*transfer
	// These count since the last progress.
	received int
	waited   time.Duration
}

func (b *responseBody) Read(p []byte) (int, error) {
	began := time.Now()
	b.timer.Reset(b.limit - b.waited)
	n, err := b.ReadCloser.Read(p)
	b.timer.Stop()
	b.waited += time.Since(began)
	traffic.addBytes(b.owner.use, b.operation, "received", n)
	b.received += n
	keepAlive := n > 0 && b.operation != "GetObject" // stores send single spaces during long operations
	if keepAlive || b.received >= leastProgress {
		b.progress(b.waited)
		b.received, b.waited = 0, 0
	}
	if err != nil && err != io.EOF {
		err = b.finish(err)
	}
	return n, err
}

func (b *responseBody) Close() error { return b.finish(b.ReadCloser.Close()) }
