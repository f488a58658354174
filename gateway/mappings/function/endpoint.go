package function

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"

	"shardstream/internal/foreign"
	"shardstream/internal/tcp"
	"shardstream/internal/text"
)

const (
	maxAnswer = 6 << 20
	maxQuote  = 200 // bytes of a server's text in Result.Quote
)

// All functions share the connections, so a changed roles file leaves none behind. A transport follows no redirect.
var pooled, unpooled = newTransport(dialWatched, true), newTransport(dialWatched, false)

// dialWatched returns a connection that notices a cut link within seconds. Otherwise the cut would pass
// for a function's timeout (E5).
func dialWatched(ctx context.Context, _, address string) (net.Conn, error) {
	return tcp.Dial(ctx, address)
}

func newTransport(dial func(ctx context.Context, network, address string) (net.Conn, error), keepAlive bool) *http.Transport {
	return &http.Transport{
		Proxy: http.ProxyFromEnvironment, DialContext: dial,
		TLSHandshakeTimeout: 10 * time.Second, IdleConnTimeout: time.Minute, MaxIdleConnsPerHost: 1024,
		MaxResponseHeaderBytes: 64 << 10, DisableCompression: true, DisableKeepAlives: !keepAlive,
	}
}

// endpoint is a URL that takes events.
type endpoint struct {
	url             string
	timeout         time.Duration
	qualifies       bool // the query has the qualifier
	service, region string
	keys            aws.CredentialsProvider // nil: no signature
	broken          Outcome                 // of a call whose connection ends between request and answer
	judge           func(answer) Result
}

func (e *endpoint) call(parent context.Context, c Call) Result {
	ctx, cancel := context.WithTimeout(parent, e.timeout)
	defer cancel()
	var query string
	if e.qualifies && c.Qualifier != "" {
		query = "?Qualifier=" + url.QueryEscape(c.Qualifier)
	}
	request, err := e.request(ctx, query, c.Event, http.Header{"Content-Type": {"application/json"}})
	if err != nil {
		return Result{Problem: err.Error()}
	}
	var x *exchange
	// A server can close an idle connection while a request is on its way. That looks like a crash, and
	// only a new connection shows the difference (E5).
	for _, transport := range []*http.Transport{pooled, unpooled} {
		x = new(exchange)
		if err = x.run(transport, request); err == nil {
			return e.judge(x.answer)
		}
		if !x.reused.Load() || x.status != 0 || ctx.Err() != nil {
			break
		}
	}
	var r Result
	switch {
	case parent.Err() != nil:
		return Result{Problem: "the gateway has stopped the call"}
	case !x.sent.Load() || errors.Is(err, syscall.ETIMEDOUT) || errors.Is(err, syscall.EHOSTUNREACH):
		return Result{Problem: "cannot reach the function", Quote: explain(err)}
	case ctx.Err() != nil:
		r = Result{Outcome: Failed, Problem: fmt.Sprint("the function has not answered within its timeout of ", e.timeout)}
	default:
		r = Result{Outcome: e.broken, Problem: "the function's server gave no complete answer", Quote: explain(err)}
	}
	r.Status, r.Version, r.FunctionError = http.StatusOK, "$LATEST", unhandled // as Lambda reports a timeout or a crash
	return r
}

var signer = v4.NewSigner()

// request returns a request, which is signed if the endpoint has keys.
func (e *endpoint) request(ctx context.Context, query string, body []byte, header http.Header) (*http.Request, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, e.url+query, bytes.NewReader(body))
	if err != nil {
		return nil, errors.New("the function's URL is not valid")
	}
	r.Header = header
	if e.keys == nil {
		return r, nil
	}
	keys, err := e.keys.Retrieve(ctx)
	if err != nil {
		return nil, errNoKeys
	}
	sum := sha256.Sum256(body)
	return r, signer.SignHTTP(ctx, keys, r, hex.EncodeToString(sum[:]), e.service, e.region, time.Now())
}

var errNoKeys = errors.New("the gateway finds no AWS credentials for the role: set AWS's variables, or give the role access-key and secret-key")

// exchange is one request with its answer. The transport's goroutines set the flags.
type exchange struct {
	answer
	reused, sent atomic.Bool
}

func (x *exchange) run(t *http.Transport, r *http.Request) error {
	r = r.WithContext(httptrace.WithClientTrace(r.Context(), &httptrace.ClientTrace{
		GetConn:      func(string) { x.reused.Store(false); x.sent.Store(false) },
		GotConn:      func(c httptrace.GotConnInfo) { x.reused.Store(c.Reused || c.WasIdle) },
		WroteRequest: func(w httptrace.WroteRequestInfo) { x.sent.Store(w.Err == nil) },
	}))
	r.Body, _ = r.GetBody() // a previous exchange may have read the body
	response, err := t.RoundTrip(r)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	x.status, x.header = response.StatusCode, response.Header
	x.body, err = io.ReadAll(io.LimitReader(response.Body, maxAnswer+1))
	return err
}

// explain returns the cause of a network error, without the addresses that the error's text has.
func explain(err error) foreign.Text {
	if cause := knownCause(err); cause != "" {
		return foreign.Own(cause)
	}
	for errors.Unwrap(err) != nil {
		err = errors.Unwrap(err)
	}
	return quote(err.Error()) // net/http quotes an answer that it can't parse
}

func knownCause(err error) string {
	errno, isErrno := errors.AsType[syscall.Errno](err)
	slow, isNetwork := errors.AsType[net.Error](err)
	switch {
	case errors.As(err, new(*net.DNSError)):
		return "the host name does not resolve"
	case errors.As(err, new(*tls.CertificateVerificationError)):
		return "the server's certificate has expired, names another host, or has an unknown issuer (see SSL_CERT_FILE)"
	case errors.As(err, new(tls.RecordHeaderError)), errors.Is(err, http.ErrSchemeMismatch):
		return "the server does not speak TLS: try http://"
	case errors.Is(err, errNoKeys):
		return errNoKeys.Error()
	case isErrno:
		return errno.Error()
	case isNetwork && slow.Timeout():
		return "the server does not answer"
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return "the server closed the connection"
	}
	return ""
}

// quote returns a server's texts, separated by colons.
func quote(texts ...string) foreign.Text {
	var parts []string
	for _, t := range texts {
		if t = clip(t); t != "" {
			parts = append(parts, t)
		}
	}
	return foreign.Quote(strings.Join(parts, ": "))
}

// clip returns a server's text as one short line.
func clip(s string) string {
	if s = strings.TrimSpace(s); len(s) > maxQuote {
		s = strings.ToValidUTF8(s[:maxQuote], "") + "..."
	}
	return text.Printable([]byte(s))
}
