package function

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"

	"shardstream/gateway/delivery/outcall"
)

// maxAnswer is Lambda's limit on the size of a function's response, in bytes.
const maxAnswer = 6 << 20

// endpoint is a URL at which a function takes events. Its fields hold what differs between the protocols.
type endpoint struct {
	url             string
	timeout         time.Duration
	qualifies       bool // the query has the qualifier
	service, region string
	keys            aws.CredentialsProvider // nil: no signature
	broken          Outcome                 // of a call whose connection ends between request and answer
	judge           func(answer) Result     // interprets a complete response
}

// call invokes the function. Only a call that has reached the function counts as a failed attempt (E5).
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
		// Retry only if a reused connection has failed before any response, and there is time left.
		if !x.reused.Load() || x.status != 0 || ctx.Err() != nil {
			break
		}
	}
	// No complete response has arrived. A Result without an Outcome is NotReached. ETIMEDOUT and EHOSTUNREACH mean that the link
	// is cut (see dial), which is not the function's fault even if the request was sent.
	var r Result
	switch {
	case parent.Err() != nil:
		return Result{Problem: "the gateway has stopped the call"}
	case !x.sent.Load() || errors.Is(err, syscall.ETIMEDOUT) || errors.Is(err, syscall.EHOSTUNREACH):
		return Result{Problem: "cannot reach the function", Quote: outcall.Explain(err)}
	case ctx.Err() != nil:
		r = Result{Outcome: Failed, Problem: fmt.Sprint("the function has not responded within its timeout of ", e.timeout)}
	default:
		r = Result{Outcome: e.broken, Problem: "the function's server gave no complete response", Quote: outcall.Explain(err)}
	}
	// Fill in the fields with which Lambda itself reports a function's timeout or crash.
	r.Status = http.StatusOK
	r.Version = "$LATEST"
	r.FunctionError = unhandled
	return r
}

// request returns a request, which is signed if the endpoint has keys.
func (e *endpoint) request(ctx context.Context, query string, body []byte, header http.Header) (*http.Request, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, e.url+query, bytes.NewReader(body))
	if err != nil {
		return nil, errors.New("the function's URL is not valid")
	}
	r.Header = header
	return r, outcall.Sign(r, body, e.keys, e.service, e.region)
}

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
