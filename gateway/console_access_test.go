package gateway

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"os"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"
	"uuid"

	"shardstream/gateway/access/audit"
	"shardstream/gateway/access/authn"
	"shardstream/gateway/access/credentials"
)

// visit sends a request such as "GET session" to the console's API, or to an absolute path.
func (e *env) visit(call, body string, headers ...string) answer {
	e.t.Helper()
	method, path, _ := strings.Cut(call, " ")
	if !strings.HasPrefix(path, "/") {
		path = "/_shardstream/api/" + path
	}
	r, err := http.NewRequest(method, e.url+path, strings.NewReader(body))
	must(e.t, err)
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	r.Host = r.Header.Get("Host")
	return e.do(r)
}

func (e *env) expectStatus(status int, call, body string, headers ...string) answer {
	e.t.Helper()
	a := e.visit(call, body, headers...)
	if a.status != status {
		e.t.Errorf("%s %q: got %d %.200s, want %d", call, headers, a.status, a.raw, status)
	}
	return a
}

var signInBody = fmt.Sprintf(`{"proofHash":"%x"}`, sha256.Sum256([]byte("proof")))

func signInHeaders(origin string) []string {
	return []string{"Host", "balancer", "Origin", origin, "Amz-Sdk-Invocation-Id", uuid.New().String(), "Amz-Sdk-Request", "attempt=1"}
}

func (e *env) signIn(origin string) *http.Cookie {
	e.t.Helper()
	cookie, err := http.ParseSetCookie(e.expectStatus(200, "POST session", signInBody, signInHeaders(origin)...).header.Get("Set-Cookie"))
	must(e.t, err)
	return cookie
}

// withSession returns a copy of e that sends a session instead of a signature.
func (e *env) withSession(cookie *http.Cookie, proof string) *env {
	o := *e
	o.sign = func(r *http.Request) {
		r.Host = "balancer"
		r.AddCookie(cookie)
		r.Header.Set("X-Console-Proof", proof)
	}
	return &o
}

func TestEveryConsoleRouteNeedsAKey(t *testing.T) {
	e := newSignedEnv(t)
	e.create("s", 1)
	table, err := os.ReadFile("console/routes.go")
	calls := regexp.MustCompile(`\b(GET|POST|PUT|PATCH|DELETE) [^" ]+`).FindAllString(string(table), -1)
	if len(calls) < 3 {
		t.Fatalf("found only %q: %v", calls, err)
	}
	e.sign = nil
	for _, call := range append(calls, "POST kinesis/ListStreams", "POST kinesis/Nonsense", "GET nonsense") {
		call = regexp.MustCompile(`{\w+}`).ReplaceAllString(call, "s")
		e.expectStatus(401, call, "{}")
		e.as("UNKNOWN").expectStatus(401, call, "{}")
	}
}

func TestConsoleSession(t *testing.T) {
	e := newSignedEnv(t)
	e.create("orders", 1)
	cookie := e.as("WRITER").signIn("https://balancer")
	if !cookie.HttpOnly || !cookie.Secure || cookie.SameSite != http.SameSiteStrictMode || e.signIn("http://balancer").Secure {
		t.Errorf("wrong attributes: %v", cookie)
	}
	browser := e.withSession(cookie, "proof")
	if got := string(browser.visit("GET session", "").raw); !strings.Contains(got, "user/writer") || !strings.Contains(got, `"unrestricted":false`) {
		t.Errorf("session: %s", got)
	}
	browser.overH2C().expectStatus(200, "POST kinesis/PutRecord", `{"StreamName":"orders","PartitionKey":"k","Data":"`+strings.Repeat("A", 100_000)+`"}`)
	for range 2 { // equal calls of a session are not replays
		browser.expectStatus(403, "POST kinesis/DeleteStream", `{"StreamName":"orders"}`)
		e.clock.advance(time.Minute)
	}
	browser.expectStatus(400, "POST session", signInBody, signInHeaders("http://balancer")...)
	browser.refused("ListStreams", m{}, "MissingAuthenticationTokenException", "Missing Authentication Token")
	newSignedEnv(t).withSession(cookie, "proof").expectStatus(200, "GET session", "")

	e.withSession(cookie, "").expectStatus(401, "GET session", "")
	for _, start := range []string{"ADMIN:", "WRITER:9"} {
		forged := &http.Cookie{Name: cookie.Name, Value: strings.Replace(cookie.Value, "WRITER:", start, 1)}
		e.withSession(forged, "proof").expectStatus(401, "GET session", "")
	}
	e.clock.advance(authn.SessionLife)
	browser.expectStatus(401, "GET session", "")
}

func TestConsoleSessionEndsWithItsKey(t *testing.T) {
	var keys atomic.Pointer[credentials.Set]
	use := func(key string) {
		set, err := credentials.Parse([]byte("keys: [{access-key: " + key + "}]"))
		must(t, err)
		keys.Store(set)
	}
	use("A, secret-key: s")
	e := newEnv(t, func(c *Config, _ *fakeBroker) { c.Credentials = keys.Load })
	browser := e.withSession(e.as("A").signIn("http://balancer"), "proof")
	for key, status := range map[string]int{
		"A, secret-key: s": 200, "A, secret-key: s, actions: []": 403, "B, secret-key: s": 401, "A, secret-key: new": 401,
		"A, secret-key: s, session-token: new": 401, "A, secret-key: s, expires: 2020-01-01T00:00:00Z": 401,
	} {
		use(key)
		if a := browser.visit("POST kinesis/ListStreams", "{}"); a.status != status {
			t.Errorf("%s: got %d, want %d", key, a.status, status)
		}
	}
}

func TestReplayedSignIn(t *testing.T) {
	e, headers := newSignedEnv(t), signInHeaders("http://balancer")
	e.expectStatus(200, "POST session", signInBody, headers...)
	e.expectStatus(503, "POST session", signInBody, headers...)
	e.expectStatus(400, "POST session", signInBody) // the gateway could not recognise a replay of this request
}

func TestConsoleRefusesOtherSites(t *testing.T) {
	e := newEnv(t, func(c *Config, _ *fakeBroker) {
		c.CORSOrigins, c.ConsoleHosts = []string{"*"}, []string{"ours.example"}
	})
	for header, status := range map[string]int{
		"Origin " + e.url: 200, "Origin http://127.0.0.1:1": 403, "Origin null": 403,
		"Sec-Fetch-Site same-origin": 200, "Sec-Fetch-Site same-site": 403, "Sec-Fetch-Site cross-site": 403,
		"Host localhost:1": 200, "Host [::1]:1": 200, "Host ours.example:1": 200, "Host localhost.theirs.example": 403,
	} {
		for _, call := range []string{"GET session", "POST kinesis/ListStreams"} {
			if e.expectStatus(status, call, "{}", strings.Fields(header)...).header.Get("Access-Control-Allow-Origin") != "" {
				t.Errorf("%s with %s allows CORS", call, header)
			}
		}
	}
	e.expectStatus(403, "OPTIONS session", "", "Origin", "https://theirs.example")
}

func TestConsolePollsAreNotAudited(t *testing.T) {
	out := &logText{}
	e := newSignedEnv(t, func(c *Config, _ *fakeBroker) { c.Audit = audit.Writer(out) })
	browser := e.withSession(e.as("ORDERS").signIn("http://balancer"), "proof")
	browser.expectStatus(200, "GET session", "")
	browser.expectStatus(404, "POST kinesis/ListShards", `{"StreamName":"orders"}`)
	browser.expectStatus(200, "POST kinesis/CreateStream", `{"StreamName":"orders","ShardCount":1}`)
	browser.expectStatus(403, "POST kinesis/DescribeStream", `{"StreamName":"other"}`)
	must(t, e.g.Shutdown(t.Context()))
	var got []string
	for _, found := range regexp.MustCompile(`"operation":"(.*?)"`).FindAllStringSubmatch(out.String(), -1) {
		got = append(got, found[1])
	}
	if strings.Join(got, " ") != "console:SignIn console:SignIn CreateStream DescribeStream" { // the first line is key-used
		t.Errorf("audit log:\n%s", out)
	}
}

func TestConsolePage(t *testing.T) {
	e := newSignedEnv(t)
	e.sign = nil
	page := e.expectStatus(200, "GET /", "", "Accept", "text/html", "Accept-Encoding", "gzip").header
	if page.Get("Content-Encoding") != "gzip" || !strings.Contains(page.Get("Content-Security-Policy"), "default-src 'none'") {
		t.Errorf("header: %v", page)
	}
	e.expectStatus(304, "GET /_shardstream/console", "", "If-None-Match", page.Get("ETag"))
	e.expectStatus(404, "GET /_shardstream/console/../assets.go", "")
	e.expectStatus(403, "GET /", "")

	off := newEnv(t, func(c *Config, _ *fakeBroker) { c.NoConsole = true })
	off.expectStatus(403, "GET /", "", "Accept", "text/html")
	off.expectStatus(404, "GET /_shardstream/console/", "")
	off.expectStatus(404, "GET session", "")
}
