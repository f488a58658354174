package gateway

import (
	"bufio"
	"bytes"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"shardstream/test/harness/testkit"
)

// These tests check a gateway with authentication against callers without a secret key, and against
// greedy tenants. test/cluster/flood measures the same with the program.

// listing returns a ListStreams request with a body of size bytes.
func (e *env) listing(size int, headers ...string) *http.Request {
	return e.request("Kinesis_20131202.ListStreams", typeJSON, []byte(strings.Repeat(" ", size-2)+"{}"), headers...)
}

// forger returns a copy of e that knows ADMIN's access key id, but not its secret.
func (e *env) forger() *env {
	o := *e
	o.sign = func(r *http.Request) {
		e.signWith(r, signing{access: "ADMIN", secret: "wrong", at: e.clock.now(), service: "kinesis", region: "eu-west-1"})
	}
	return &o
}

// send signs a request and sends it without its last missing bytes.
func (e *env) send(c net.Conn, r *http.Request, missing int) {
	e.t.Helper()
	e.sign(r)
	var text bytes.Buffer
	must(e.t, r.Write(&text))
	if _, err := c.Write(text.Bytes()[:text.Len()-missing]); err != nil {
		e.t.Fatal(err)
	}
}

// expect sends a request over c, checks the answer's status, and returns c.
func (e *env) expect(c net.Conn, r *http.Request, status int) net.Conn {
	e.t.Helper()
	e.send(c, r, 0)
	a, err := http.ReadResponse(bufio.NewReader(c), nil)
	must(e.t, err)
	if text, _ := io.ReadAll(a.Body); a.StatusCode != status {
		e.t.Fatalf("%d %s, want %d", a.StatusCode, text, status)
	}
	return c
}

// patient turns the timeouts off, so that they cannot free what an attacker holds.
func patient(c *Config, _ *fakeBroker) {
	c.HeaderTimeout, c.IdleTimeout, c.BodyGrace, c.RequestTimeout = time.Hour, time.Hour, time.Hour, time.Hour
}

func TestUnauthenticatedMemoryFollowsBytesReceived(t *testing.T) {
	e := newSignedEnv(t, patient)
	const declared = 1 << 20
	e.as("UNKNOWN").send(e.dial(), e.listing(declared), 1)
	e.forger().send(e.dial(), e.listing(declared), declared-100)
	// Earlier tests leave grown buffers in the pool. This size fills each buffer below 64 KiB.
	e.forger().send(e.dial(), e.listing(declared), declared-(64<<10-1))
	e.expect(e.dial(), e.listing(declared), 200)
	eventually(t, "only the last forged body has memory", func() bool { return e.g.memory.InUse() == 64<<10 })
}

// TestLargeBodiesGetSignatureErrors also checks that the gateway does not parse those bodies.
func TestLargeBodiesGetSignatureErrors(t *testing.T) {
	e := newSignedEnv(t, patient)
	for _, taken := range []int64{0, e.g.memory.Size} {
		must(t, e.g.memory.Acquire(t.Context(), taken))
		for _, e := range []*env{e, e.overH2C()} {
			unsigned := *e
			unsigned.sign = nil
			for code, e := range map[string]*env{
				"MissingAuthenticationTokenException": &unsigned, "UnrecognizedClientException": e.as("SESSION"), "InvalidSignatureException": e.forger(),
			} {
				for _, length := range []int64{300_000, -1} {
					r := e.request("Kinesis_20131202.PutRecords", typeJSON, make([]byte, 300_000))
					r.ContentLength = length
					if a := e.do(r); a.body["__type"] != code {
						t.Errorf("%d %s, want %s", a.status, a.raw, code)
					}
				}
			}
		}
	}
}

// TestForgedBodiesCostAtMostOneRetry lets forgers use up the share of the address that the key's
// owner calls from too, as behind a load balancer.
func TestForgedBodiesCostAtMostOneRetry(t *testing.T) {
	const size = 256 << 10
	e := newSignedEnv(t, patient, func(c *Config, _ *fakeBroker) { c.MaxBody, c.MaxInFlight = size, 4*size })
	for i := range int64(2) {
		e.forger().send(e.dial(), e.listing(size), 1)
		eventually(t, "the forged body has memory", func() bool { return e.g.memory.InUse() == (i+1)*size })
	}
	e.expect(e.expect(e.dial(), e.listing(10_000), 200), e.listing(size), 200)
	e.expect(e.expect(e.dial(), e.listing(size), 503), e.listing(size), 200)
	for _, status := range []int{503, 200, 503} { // the id proves one new connection
		e.expect(e.dial(), e.listing(size, "Amz-Sdk-Invocation-Id", "random"), status)
	}
}

func TestSlowTenantLeavesMemoryForOthers(t *testing.T) {
	const size = 64 << 10
	e := newSignedEnv(t, patient, func(c *Config, _ *fakeBroker) { c.MaxBody, c.MaxInFlight = size, 8*size })
	slow := e.as("WRITER")
	var conns []net.Conn
	for range 10 {
		c := slow.expect(e.dial(), e.listing(2), 200)
		slow.send(c, e.listing(size), size)
		conns = append(conns, c)
	}
	eventually(t, "the tenant waits for its own share", func() bool { return e.g.memory.Waiting() == 3 })
	e.expect(e.expect(e.dial(), e.listing(size), 200), e.listing(size), 200)
	for _, c := range conns {
		c.Close()
	}
	e.allReleased()
}

func TestIdleConnectionsLockNobodyOut(t *testing.T) {
	e := newSignedEnv(t, patient, func(c *Config, _ *fakeBroker) { c.MaxConnections = 12 })
	proven, idle := e.expect(e.dial(), e.listing(2), 200), e.dial()
	for range 20 {
		e.dial()
		e.as("WRITER").expect(e.dial(), e.listing(2), 200) // a tenant's idle connections
	}
	closedByServer(t, idle)
	e.expect(e.dial(), e.listing(2), 200)
	e.expect(proven, e.listing(2), 200)
}

// TestUnauthenticatedHTTP2StreamsAreLimited opens streams and never sends their bodies.
func TestUnauthenticatedHTTP2StreamsAreLimited(t *testing.T) {
	c := newSignedEnv(t, patient).dial()
	out := []byte("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\x00\x00\x00\x04\x00\x00\x00\x00\x00")
	for id := 1; id < 6000; id += 2 {
		out = append(out, 0, 0, 3, 1, 4, 0, 0, byte(id>>8), byte(id), 0x83, 0x84, 0x86) // POST /
	}
	_, _ = c.Write(out)
	closedByServer(t, c)
}

func TestRepeatedSignedHeadersCostLittle(t *testing.T) {
	e := newSignedEnv(t)
	r := e.listing(2, "X", strings.Repeat("x", 30_000))
	e.sign(r)
	r.Header.Set("Authorization", strings.Replace(r.Header.Get("Authorization"), ";x;", strings.Repeat(";x", 2000)+";", 1))
	e.sign = nil
	var a answer
	if n := testkit.Allocated(func() { a = e.do(r) }); n > 30<<20 || a.body["__type"] != "InvalidSignatureException" {
		t.Errorf("allocated %d bytes for %s", n, a.raw)
	}
}
