package lake

import (
	"bytes"
	"context"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"
)

// Fault is what a Proxy does to one request.
type Fault string

const (
	None       Fault = ""
	Fail       Fault = "500"          // the server does not get the request
	SlowDown   Fault = "503 SlowDown" // the server does not get the request
	Hang       Fault = "hang"         // nothing happens for Delay; then the connection breaks
	Late       Fault = "late"         // the server gets the request after Delay, even if the client has gone
	CutRequest Fault = "cut request"  // the server gets half of the body
	CutAnswer  Fault = "cut answer"   // the client gets half of the body
	LoseAnswer Fault = "lose answer"  // the server carries out the request, and the connection breaks
	FailAfter  Fault = "500 after"    // the server carries out the request, and the client gets a 500
)

// Faults lists all faults except None.
var Faults = []Fault{Fail, SlowDown, Hang, Late, CutRequest, CutAnswer, LoseAnswer, FailAfter}

// Delay is the duration of Hang and Late.
const Delay = 3 * time.Second

// Proxy passes HTTP requests on to a server. It keeps the Host header, so signatures stay valid.
type Proxy struct {
	URL    string
	target string
	ended  context.Context
	choose atomic.Pointer[func(*http.Request) Fault]
	client http.Transport
}

// NewProxy starts a proxy without faults in front of a URL.
func NewProxy(t *testing.T, target string) *Proxy {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return NewProxyOn(t, l, target)
}

// NewProxyOn is NewProxy with a given listener.
func NewProxyOn(t *testing.T, l net.Listener, target string) *Proxy {
	p := &Proxy{target: target, ended: t.Context(), client: http.Transport{DisableCompression: true, MaxIdleConnsPerHost: 16}}
	server := &httptest.Server{Listener: l, Config: &http.Server{Handler: p}}
	server.Start()
	t.Cleanup(func() {
		server.Close()
		p.client.CloseIdleConnections()
	})
	p.URL = server.URL
	return p
}

// Break sets the function that chooses each request's fault. It is called concurrently. nil ends all faults.
func (p *Proxy) Break(choose func(*http.Request) Fault) { p.choose.Store(&choose) }

func (p *Proxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		panic(http.ErrAbortHandler)
	}
	fault := None
	if choose := p.choose.Load(); choose != nil && *choose != nil {
		r.Body = io.NopCloser(bytes.NewReader(body))
		fault = (*choose)(r)
	}
	if fault == Hang || fault == Late {
		select {
		case <-time.After(Delay):
		case <-p.ended.Done():
		}
	}
	switch fault {
	case Fail:
		refuse(w, http.StatusInternalServerError, "InternalError")
		return
	case SlowDown:
		refuse(w, http.StatusServiceUnavailable, "SlowDown")
		return
	case Hang:
		panic(http.ErrAbortHandler)
	case CutRequest:
		body = body[:len(body)/2]
	}
	out, err := http.NewRequestWithContext(p.ended, r.Method, p.target+r.RequestURI, bytes.NewReader(body))
	if err != nil {
		panic(err)
	}
	out.Host, out.Header = r.Host, r.Header
	if fault == CutRequest {
		out.ContentLength = r.ContentLength
	}
	answer, err := p.client.RoundTrip(out)
	if err != nil {
		panic(http.ErrAbortHandler)
	}
	defer answer.Body.Close()
	if body, err = io.ReadAll(answer.Body); err != nil || fault == LoseAnswer {
		panic(http.ErrAbortHandler)
	}
	if fault == FailAfter {
		refuse(w, http.StatusInternalServerError, "InternalError")
		return
	}
	maps.Copy(w.Header(), answer.Header)
	w.WriteHeader(answer.StatusCode)
	if fault == CutAnswer {
		_, _ = w.Write(body[:len(body)/2])
		_ = http.NewResponseController(w).Flush()
		panic(http.ErrAbortHandler)
	}
	_, _ = w.Write(body)
}

func refuse(w http.ResponseWriter, status int, code string) {
	w.WriteHeader(status)
	_, _ = io.WriteString(w, "<Error><Code>"+code+"</Code><Message>injected by the test</Message></Error>")
}
