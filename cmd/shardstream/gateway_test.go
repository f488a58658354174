package main

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"
)

// output collects what a command writes. It is safe for concurrent use.
type output struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (o *output) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.b.Write(p)
}

func (o *output) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.b.String()
}

// started is a running command. It ends with the test, or when stop is called.
type started struct {
	t        *testing.T
	out, err output
	stop     context.CancelFunc
	ended    chan struct{}
	status   int
}

func startCommand(t *testing.T, args ...string) *started {
	t.Helper()
	if args[0] == "gateway" { // no load balancer needs time to drop it. A later flag overrides this one
		args = append([]string{"gateway", "--shutdown-delay=0s"}, args[1:]...)
	}
	ctx, cancel := context.WithCancel(context.Background())
	s := &started{t: t, stop: cancel, ended: make(chan struct{})}
	go func() {
		defer close(s.ended)
		s.status = run(ctx, args, strings.NewReader(""), &s.out, &s.err)
	}()
	t.Cleanup(func() { cancel(); <-s.ended })
	return s
}

// printed waits until the output matches the expression. It returns the last group, or the whole
// match if there is no group.
func (s *started) printed(expression string) string {
	s.t.Helper()
	re := regexp.MustCompile(expression)
	for {
		if found := re.FindStringSubmatch(s.out.String() + s.err.String()); found != nil {
			return found[len(found)-1]
		}
		select {
		case <-time.After(time.Millisecond):
		case <-s.ended:
			s.t.Fatalf("ended with %d before it printed %q\n%s%s", s.status, expression, s.out.String(), s.err.String())
		}
	}
}

func statusOf(t *testing.T, url string) (int, string) {
	t.Helper()
	resp, err := http.Get(url)
	must(t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	must(t, err)
	return resp.StatusCode, string(body)
}

func callKinesis(t *testing.T, endpoint, op, body string) (int, string) {
	t.Helper()
	r, err := http.NewRequest(http.MethodPost, endpoint, strings.NewReader(body))
	must(t, err)
	r.Header.Set("X-Amz-Target", "Kinesis_20131202."+op)
	r.Header.Set("Content-Type", "application/x-amz-json-1.1")
	resp, err := http.DefaultClient.Do(r)
	must(t, err)
	defer resp.Body.Close()
	got, err := io.ReadAll(resp.Body)
	must(t, err)
	return resp.StatusCode, string(got)
}

// TestGatewayCommand starts a gateway before its broker, and checks that the gateway becomes ready
// and serves the broker's streams.
func TestGatewayCommand(t *testing.T) {
	grpc := closedPort(t)
	g := startCommand(t, "gateway", "--brokers", grpc, "--listen", "127.0.0.1:0", "--http-listen", "127.0.0.1:0", "--transition-delay", "0")
	admin := g.printed(`admin: +(http://\S+)/metrics`)
	endpoint := g.printed(`endpoint: (\S+)`)
	if code, why := statusOf(t, admin+"/readyz"); code != http.StatusServiceUnavailable {
		t.Errorf("ready without a broker: %d %s", code, why)
	}
	if code, _ := statusOf(t, admin+"/healthz"); code != http.StatusOK {
		t.Errorf("healthz: %d", code)
	}

	dev := startCommand(t, "dev", "--listen", "127.0.0.1:0", "--grpc-listen", grpc, "--ephemeral", "--stream", "s:2",
		"--transition-delay", "0")
	dev.printed(`endpoint: (\S+)`) // the stream exists before this line is printed
	g.printed(`(?m)^(ready)$`)
	if code, why := statusOf(t, admin+"/readyz"); code != http.StatusOK {
		t.Errorf("readyz: %d %s", code, why)
	}
	if code, body := callKinesis(t, endpoint, "PutRecord", `{"StreamName":"s","PartitionKey":"k","Data":"eA=="}`); code != 200 ||
		!strings.Contains(body, "SequenceNumber") {
		t.Errorf("%d %s", code, body)
	}
	if code, body := callKinesis(t, endpoint, "ListStreams", `{}`); code != 200 || !strings.Contains(body, `"s"`) {
		t.Errorf("%d %s", code, body)
	}
	if _, metrics := statusOf(t,
		admin+"/metrics"); !regexp.MustCompile(`shardstream_build_info\{.*version="\d+\.\d+\.\d+[^"]*"\} 1`).MatchString(metrics) {
		t.Error("the metrics lack the build info")
	}
	g.stop()
	<-g.ended
	if g.status != exitOK {
		t.Errorf("status %d: %s", g.status, g.err.String())
	}
	if strings.Contains(g.err.String(), "--insecure") {
		t.Errorf("a warning about a port that only this machine can reach: %s", g.err.String())
	}
}

func TestWrongGatewayFlags(t *testing.T) {
	empty := filepath.Join(t.TempDir(), "empty")
	must(t, os.WriteFile(empty, nil, 0o600))
	for _, c := range []struct {
		args   []string
		status int
		text   string
	}{
		{nil, exitUsage, "--brokers"},
		{[]string{"--brokers", "a"}, exitUsage, "--brokers a: want HOST:PORT"},
		{[]string{"--brokers", "a:1", "--tls-cert", empty}, exitUsage, "go together"},
		{[]string{"--brokers", "a:1", "--tls-cert", empty, "--tls-key", empty}, exitFailure, "--tls-cert"},
		{[]string{"--brokers", "a:1", "--max-in-flight", "5B"}, exitUsage, "cannot hold a body"},
		{[]string{"--brokers", "a:1", "--stream-metrics", "team-*,orders|jobs"}, exitUsage, `"orders|jobs": want a stream's name`},
		{[]string{"--brokers", "a:1", "--cors-origin", "https://page/app"}, exitUsage, "without a path"},
		{[]string{"--brokers", "a:1", "--delivery-endpoint", "ftp://minio"}, exitUsage, "want http://HOST:PORT or https://HOST:PORT"},
		{[]string{"--brokers", "a:1", "--iceberg-catalog", "http://catalog"}, exitUsage, "needs --delivery-endpoint"},
		{[]string{"--brokers", "a:1", "--delivery-roles", empty}, exitUsage, "there is no list \"roles\""},
		{[]string{"--brokers", "a:1", "--delivery-roles", empty, "--delivery-endpoint", "aws"}, exitUsage, "name the servers in the file"},
		{[]string{"--brokers", "a:1", "--auth", "sigv4"}, exitUsage, "--auth sigv4 needs --credentials FILE"},
		{[]string{"--brokers", "a:1", "--credentials", empty}, exitUsage, "give --auth sigv4 too"},
		{[]string{"--brokers", "a:1", "--auth-region", "x"}, exitUsage, "give --auth sigv4 too"},
		{[]string{"--brokers", "a:1", "--kubernetes-audience", "x"}, exitUsage, "give --auth sigv4 too"},
		{
			[]string{"--brokers", "a:1", "--auth", "sigv4", "--credentials", empty},
			exitUsage,
			"--credentials " + empty + ": there is no list \"keys\"",
		},
		{
			[]string{"--brokers", "a:1", "--auth", "sigv4", "--credentials", "no/such"},
			exitUsage,
			"--credentials no/such: open no/such: no such file",
		},
	} {
		status, _, errs := runCLI(t, "", append([]string{"gateway", "--listen", "127.0.0.1:0", "--http-listen", ""}, c.args...)...)
		if status != c.status || !strings.Contains(errs, c.text) || strings.Count(errs, "\n") != 1 {
			t.Errorf("%q: %d %s", c.args, status, errs)
		}
	}
}
