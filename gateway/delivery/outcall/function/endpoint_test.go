package function

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/credentials"

	"shardstream/internal/foreign"
)

// serve returns a function whose server is handler.
func serve(t *testing.T, c Config, handler http.HandlerFunc) *Function {
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	c.URL = server.URL + c.URL
	return mustNew(t, c)
}

func mustNew(t *testing.T, c Config) *Function {
	t.Helper()
	c.Name = cmp.Or(c.Name, "charge")
	f, err := New(c)
	if err != nil {
		t.Fatal(err)
	}
	return f
}

func check(t *testing.T, name string, r Result, want Outcome, problem string) {
	t.Helper()
	r.Problem = foreign.Reveal(r.Err())
	isPlain := len(r.Problem) < 1000 && !strings.ContainsAny(r.Problem, "\n\x1b") && !strings.Contains(r.Problem, "127.0.0.1") && !strings.Contains(r.Problem, "hush")
	if r.Outcome != want || !strings.Contains(r.Problem, problem) || !isPlain || (r.Problem == "") != (want == Responded) {
		t.Errorf("%s: got outcome %d and %q, want %d and %q", name, r.Outcome, r.Problem, want, problem)
	}
}

func TestAnswers_E5(t *testing.T) {
	const thrown = `{"errorType":"KeyError","errorMessage":"no\nid"}`
	for i, c := range []struct {
		protocol     string
		status       int
		header, body string
		want         Outcome
		problem      string
	}{
		{"invoke", 200, "X-Amz-Executed-Version=1", thrown, Responded, ""},
		{"invoke", 502, "", `{"errorType":"Runtime.ExitError"}`, Failed, "Runtime.ExitError"},
		{"invoke", 502, "", "", NotReached, "502"},
		{"invoke", 404, "", "404 page not found\n", NotReached, "status 404"},
		{"invoke", 200, "", strings.Repeat("x", maxAnswer), Responded, ""},
		{"invoke", 200, "", strings.Repeat("x", maxAnswer+1), Failed, "more than 6 MiB"},
		{"invoke", 200, "X-Amz-Function-Error=Unhandled", thrown, Failed, `the function failed: KeyError: no\nid`},
		{"invoke", 200, "X-Amz-Function-Error=Unhandled", "\x1b" + strings.Repeat("ä", 5000), Failed, "ä..."},
		{"invoke", 202, "", "", NotReached, "status 202"},
		{"invoke", 307, "Location=/other", "", NotReached, "no redirect"},
		{"invoke", 403, "X-Amzn-Errortype=InvalidSignatureException:http://x", `{"message":"token:hush"}`, NotReached, "check the role's keys"},
		{"invoke", 404, "X-Amzn-Errortype=ResourceNotFoundException", `{"Message":"none"}`, NotReached, "404: ResourceNotFoundException: none"},
		{"invoke", 429, "", "", NotReached, "429"},
		{"invoke", 500, "", "<html>hush", NotReached, "500"},
		{"http", 200, "X-Amz-Function-Error=Unhandled", thrown, Failed, "failed"},
		{"http", 502, "", thrown, Failed, "KeyError"},
		{"http", 204, "", "", Responded, ""},
		{"http", 307, "Location=/other", "", Failed, "no redirect"},
		{"http", 400, "", "bad order\n", Failed, "with status 400: bad order"},
		{"http", 500, "", thrown, Failed, "KeyError"},
		{"http", 429, "", "", NotReached, "429"},
		{"http", 502, "", "", NotReached, "502"},
		{"http", 503, "", "", NotReached, "503"},
		{"rie", 200, "", `{"state":{"errorType":"x"}}`, Responded, ""},
		{"rie", 200, "", `"Task timed out"`, Responded, ""},
		{"rie", 200, "", thrown, Failed, "KeyError"},
		{"rie", 200, "", "Task timed out after 3.00 seconds", Failed, "after 3.00 seconds"},
		{"rie", 200, "Error-Type=Runtime.Unknown", "", Failed, "failed"},
		{"rie", 502, "", "", Failed, "502"},
		{"rie", 400, "", "", NotReached, "400"},
	} {
		r := serve(t, Config{Protocol: c.protocol}, func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/other" {
				t.Error("a call has followed a redirect")
			}
			if name, value, ok := strings.Cut(c.header, "="); ok {
				w.Header().Set(name, value)
			}
			w.WriteHeader(c.status)
			_, _ = io.WriteString(w, c.body)
		}).Invoke(t.Context(), Call{})
		check(t, fmt.Sprint("row ", i+1), r, c.want, c.problem)
		if c.want == Responded && string(r.Body) != c.body || (r.FunctionError != "") != (c.want == Failed) || r.Status != c.status {
			t.Errorf("row %d: status %d, function error %q, %d bytes", i+1, r.Status, r.FunctionError, len(r.Body))
		}
	}
}

func TestRequests(t *testing.T) {
	for protocol, want := range map[string]string{
		"invoke": "/base/2015-03-31/functions/charge/invocations?Qualifier=%24LATEST event signed=true",
		"rie":    "/base/2015-03-31/functions/function/invocations event signed=false",
		"http":   "/base/ event signed=false",
	} {
		c := Config{Protocol: protocol, URL: "/base/", Region: "eu-west-1", Keys: credentials.NewStaticCredentialsProvider("a", "b", "")}
		r := serve(t, c, func(w http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			fmt.Fprintf(w, "%s %s signed=%t", r.RequestURI, body, r.Header.Get("Authorization") != "")
		}).Invoke(t.Context(), Call{Qualifier: "$LATEST", Event: []byte("event")})
		if string(r.Body) != want {
			t.Errorf("%s: got %q, want %q", protocol, r.Body, want)
		}
	}
}

func TestAddressesOfAWS(t *testing.T) {
	if got := (Config{Name: "f", URL: "aws", Region: "eu-west-1"}).invoke().url; got != "https://lambda.eu-west-1.amazonaws.com/2015-03-31/functions/f/invocations" {
		t.Error(got)
	}
	if got := (Config{URL: "aws", Region: "cn-north-1"}).kinesis().url; got != "https://kinesis.cn-north-1.amazonaws.com.cn/" {
		t.Error(got)
	}
}

func TestCallsWithoutAnAnswer_E5(t *testing.T) {
	crash := func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }
	check(t, "crash", serve(t, Config{Protocol: "http"}, crash).Invoke(t.Context(), Call{}), Failed, "closed the connection")
	check(t, "crash of a server for Invoke", serve(t, Config{}, crash).Invoke(t.Context(), Call{}), NotReached, "closed the connection")

	hang := func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }
	var r Result
	for timeout := 50 * time.Millisecond; r.Outcome == NotReached && timeout < time.Minute; timeout *= 2 { // a slow machine has not sent the request yet
		r = serve(t, Config{Timeout: timeout}, hang).Invoke(t.Context(), Call{})
	}
	check(t, "timeout", r, Failed, "within its timeout")

	ctx, stop := context.WithCancel(t.Context())
	check(t, "stop", serve(t, Config{}, func(w http.ResponseWriter, r *http.Request) { stop(); hang(w, r) }).Invoke(ctx, Call{}), NotReached, "has stopped")

	server := httptest.NewUnstartedServer(nil)
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	f := mustNew(t, Config{Protocol: "http", URL: server.URL})
	check(t, "unknown issuer", f.Invoke(t.Context(), Call{}), NotReached, "certificate")
	server.Close()
	check(t, "no server", f.Invoke(t.Context(), Call{}), NotReached, "connection refused")
}

func TestClosedIdleConnectionIsNoCrash_E5(t *testing.T) {
	var seen sync.Map
	f := serve(t, Config{Protocol: "http"}, func(_ http.ResponseWriter, r *http.Request) {
		if _, reused := seen.LoadOrStore(r.RemoteAddr, true); reused {
			panic(http.ErrAbortHandler)
		}
	})
	for range 4 {
		check(t, "call", f.Invoke(t.Context(), Call{Event: []byte("{}")}), Responded, "")
	}
}

func TestConnectionsStayOpen(t *testing.T) {
	const callers = 16
	var connections atomic.Int32
	var arrived [3]sync.WaitGroup
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		round, _ := io.ReadAll(r.Body)
		arrived[round[0]].Done()
		arrived[round[0]].Wait()
		_, _ = io.WriteString(w, "null")
	}))
	server.Config.ConnState = func(_ net.Conn, s http.ConnState) {
		if s == http.StateNew {
			connections.Add(1)
		}
	}
	server.Start()
	defer server.Close()
	f := mustNew(t, Config{URL: server.URL})
	for round := range arrived {
		arrived[round].Add(callers)
		var calls sync.WaitGroup
		for range callers {
			calls.Go(func() { f.Invoke(t.Context(), Call{Event: []byte{byte(round)}}) })
		}
		calls.Wait()
	}
	if n := connections.Load(); n >= 2*callers {
		t.Errorf("%d callers have opened %d connections", callers, n)
	}
}
