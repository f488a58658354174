package bucket

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"shardstream/internal/wait"
	"shardstream/test/harness/testkit"
)

// fakeLink is a bucket whose server is behind connections in memory, so that tests can use a simulated clock.
type fakeLink struct {
	Bucket
	requests, connections atomic.Int64
}

// newFakeLink passes each request to serve, with its number from 1 on.
func newFakeLink(t *testing.T, serve func(n int64, w http.ResponseWriter, r *http.Request)) *fakeLink {
	b, err := S3Config{Endpoint: "http://s3.test", AccessKey: "a", SecretKey: "s"}.Open(t.Context(), "s3://lake")
	testkit.Must(t, err)
	l, listener := &fakeLink{Bucket: b}, pipeListener{make(chan net.Conn, 100), make(chan struct{})}
	transport := b.(*s3Bucket).client.Options().HTTPClient.(*transfers).client.Transport.(*http.Transport)
	transport.Proxy = nil
	transport.DialContext = func(context.Context, string, string) (net.Conn, error) {
		l.connections.Add(1)
		near, far := net.Pipe()
		listener.conns <- far
		return near, nil
	}
	server := &http.Server{
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("ETag", `"1"`)
			serve(l.requests.Add(1), w, r)
		}),
		BaseContext: func(net.Listener) context.Context { return t.Context() },
	}
	go server.Serve(listener)
	t.Cleanup(func() {
		server.Close()
		time.Sleep(time.Minute) // the simulated clock stops with the test
	})
	return l
}

// pipeListener accepts pipes. With gRPC's bufconn, a deadline can fire after net/http has cleared it.
type pipeListener struct {
	conns  chan net.Conn
	closed chan struct{}
}

func (l pipeListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l pipeListener) Close() error {
	close(l.closed)
	return nil
}

func (pipeListener) Addr() net.Addr { return new(net.TCPAddr) }

var object = func() []byte {
	b := make([]byte, 1<<20)
	rand.Read(b)
	return b
}()

// call uploads or downloads object as the archive does, and returns the simulated time.
func (l *fakeLink) call(t *testing.T, method string) time.Duration {
	t.Helper()
	began := time.Now()
	ctx, cancel := UntilStalled(t.Context(), time.Minute)
	defer cancel()
	if method == http.MethodPut {
		testkit.Must(t, l.Put(ctx, "k", object))
	} else if got, err := l.Get(ctx, "k"); err != nil || !bytes.Equal(got, object) {
		t.Fatalf("got %d bytes: %v", len(got), err)
	}
	return time.Since(began)
}

func serveObject(w http.ResponseWriter, r *http.Request) {
	io.Copy(io.Discard, r.Body)
	if r.Method == http.MethodGet {
		http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(object))
	}
}

// move transfers the first bytes of object in the request's direction, with a pause after each step.
func move(w http.ResponseWriter, r *http.Request, size, step int, pause time.Duration) {
	for at := 0; at < size && r.Context().Err() == nil; at += step {
		if r.Method == http.MethodPut {
			io.CopyN(io.Discard, r.Body, int64(step))
		} else {
			w.Header().Set("Content-Length", fmt.Sprint(len(object)))
			w.Write(object[at : at+step])
			http.NewResponseController(w).Flush()
		}
		wait.For(r.Context(), pause)
	}
}

func inBothDirections(t *testing.T, name string, test func(t *testing.T, method string)) {
	for _, method := range []string{http.MethodGet, http.MethodPut} {
		t.Run(name+" "+method, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { test(t, method) }) })
	}
}

func TestStalledConnectionIsReplaced(t *testing.T) {
	for name, begin := range map[string]http.HandlerFunc{
		"at once":         func(http.ResponseWriter, *http.Request) {},
		"in the middle":   func(w http.ResponseWriter, r *http.Request) { move(w, r, len(object)/2, 1024, 0) },
		"after a request": func(_ http.ResponseWriter, r *http.Request) { io.Copy(io.Discard, r.Body) },
		"to a trickle":    func(w http.ResponseWriter, r *http.Request) { move(w, r, len(object), 1, time.Second) },
	} {
		inBothDirections(t, name, func(t *testing.T, method string) {
			const idle = 5
			l := newFakeLink(t, func(n int64, w http.ResponseWriter, r *http.Request) {
				switch {
				case n <= idle:
					time.Sleep(time.Second)
				case n == idle+1:
					begin(w, r)
					<-r.Context().Done()
				default:
					serveObject(w, r)
				}
			})
			var warming sync.WaitGroup
			for range idle {
				warming.Go(func() { l.Delete(t.Context(), "k") })
			}
			warming.Wait()
			if took := l.call(t, method); took > 7*time.Second || l.connections.Load() != idle+1 {
				t.Errorf("the call took %v, with %d connections", took, l.connections.Load())
			}
		})
	}
}

func TestTransfersCompleteOverASlowLink(t *testing.T) {
	inBothDirections(t, "2 KiB a second", func(t *testing.T, method string) {
		l := newFakeLink(t, func(_ int64, w http.ResponseWriter, r *http.Request) { move(w, r, len(object), 2048, time.Second) })
		if took := l.call(t, method); took > 9*time.Minute {
			t.Errorf("the call took %v, with %d requests", took, l.requests.Load())
		}
	})
	inBothDirections(t, "late responses", func(t *testing.T, method string) {
		l := newFakeLink(t, func(_ int64, w http.ResponseWriter, r *http.Request) {
			wait.For(r.Context(), 30*time.Second)
			serveObject(w, r)
		})
		for range 10 {
			l.call(t, method)
		}
		if n := l.requests.Load(); n != 10+quickAttempts {
			t.Errorf("10 calls have made %d requests", n)
		}
	})
}

func TestThrottledCallsBackOff(t *testing.T) {
	for _, status := range []int{http.StatusServiceUnavailable, http.StatusTooManyRequests} {
		inBothDirections(t, fmt.Sprint(status), func(t *testing.T, method string) {
			began := time.Now()
			l := newFakeLink(t, func(_ int64, w http.ResponseWriter, r *http.Request) {
				if time.Since(began) > 30*time.Second {
					serveObject(w, r)
					return
				}
				io.Copy(io.Discard, r.Body)
				w.Header().Set("Retry-After", "4")
				w.WriteHeader(status)
			})
			l.call(t, method)
			if n := l.requests.Load(); n > 9 {
				t.Errorf("%d requests within 30 s", n)
			}
		})
	}
}

func TestBrokenDownloadResumes(t *testing.T) {
	for _, second := range []string{"range", "whole", "replaced"} {
		synctest.Test(t, func(t *testing.T) {
			l := newFakeLink(t, func(n int64, w http.ResponseWriter, r *http.Request) {
				switch {
				case n == 1:
					move(w, r, 4096, 4096, 0)
					return
				case r.Header.Get("Range") != "bytes=4096-":
					t.Errorf("the retry asks for %q", r.Header.Get("Range"))
				case second == "whole":
					r.Header.Del("Range")
				case second == "replaced":
					w.Header().Set("ETag", `"2"`)
				}
				serveObject(w, r)
			})
			if second == "range" {
				l.call(t, http.MethodGet)
			} else if _, err := l.Get(t.Context(), "k"); err == nil || errors.Is(err, errReplaced) != (second == "replaced") {
				t.Errorf("%s: a mix of two responses has the error %v", second, err)
			}
		})
	}
}
