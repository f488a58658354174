package gateway

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/fxamacker/cbor/v2"
	"go.uber.org/goleak"

	_ "shardstream/test/harness/bubble"
	"shardstream/test/harness/testkit"
)

func TestMain(m *testing.M) {
	// net/http keeps a goroutine for half a second after it disconnects a client.
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction("net/http.(*conn).closeWriteAndWait"))
}

// clock is the cluster's time. It moves only when a test moves it.
type clock struct{ ms atomic.Int64 }

func newClock() *clock {
	c := &clock{}
	c.ms.Store(time.Date(2026, 11, 24, 8, 0, 0, 123e6, time.UTC).UnixMilli())
	return c
}

func (c *clock) now() time.Time          { return time.UnixMilli(c.ms.Load()).UTC() }
func (c *clock) advance(d time.Duration) { c.ms.Add(d.Milliseconds()) }

// env is a gateway with a fake broker. The gateway listens on a real port. Use env for tests
// that need faults, an exact clock or the calls to brokers. test/e2e/conformance checks the rest of the API.
type env struct {
	t      testing.TB
	clock  *clock
	broker *fakeBroker
	g      *Gateway
	url    string
	http   *http.Client
	sign   func(*http.Request) // if nil, requests are unsigned
}

// gatewayAhead is how far the clock of new gateways is ahead of the cluster's
// clock. A global is safe because top-level tests here never run in parallel.
var gatewayAhead time.Duration

func newEnv(t testing.TB, change ...func(*Config, *fakeBroker)) *env {
	t.Helper()
	e := &env{t: t, clock: newClock()}
	e.broker = newFakeBroker(e.clock.now)
	ahead := gatewayAhead
	cfg := Config{
		Cluster: e.broker, Data: e.broker.data, WatchSilence: time.Hour,
		Now: func() time.Time { return e.clock.now().Add(ahead) },
	}
	for _, f := range change {
		f(&cfg, e.broker)
	}
	g, err := New(cfg, e.broker.destinations)
	must(t, err)
	e.g = g
	e.broker.mu.Lock()
	e.broker.shown = func(index uint64) {
		if _, err := g.service.Metacache.Reach(t.Context(), index); err != nil {
			t.Errorf("waiting for index %d: %v", index, err)
		}
	}
	silent := e.broker.silentWatches
	e.broker.mu.Unlock()
	if !silent { // until a gateway has the metadata, it uses its own clock and knows no session
		must(t, g.Ready(t.Context()))
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	served := make(chan error, 1)
	go func() { served <- g.Serve(l, nil) }()
	e.url = "http://" + l.Addr().String()
	e.http = newClient(false)
	t.Cleanup(func() {
		e.http.CloseIdleConnections()
		ctx, cancel := context.WithCancel(context.Background())
		cancel() // do not wait for running requests
		if err := g.Shutdown(ctx); err != nil && !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
		if err := <-served; err != nil {
			t.Error(err)
		}
	})
	return e
}

func newClient(h2c bool) *http.Client {
	tr := &http.Transport{Protocols: new(http.Protocols)}
	tr.Protocols.SetHTTP1(!h2c)
	tr.Protocols.SetUnencryptedHTTP2(h2c)
	return &http.Client{Transport: tr}
}

// overH2C returns a copy of e that uses HTTP/2 with prior knowledge.
func (e *env) overH2C() *env {
	o := *e
	o.http = newClient(true)
	e.t.Cleanup(o.http.CloseIdleConnections)
	return &o
}

type answer struct {
	status int
	header http.Header
	raw    []byte
	body   map[string]any // the decoded JSON or CBOR body, if any
}

func (e *env) do(r *http.Request) answer {
	e.t.Helper()
	if e.sign != nil {
		e.sign(r)
	}
	resp, err := e.http.Do(r)
	must(e.t, err)
	defer resp.Body.Close()
	raw, err := io.ReadAll(resp.Body)
	must(e.t, err)
	a := answer{status: resp.StatusCode, header: resp.Header, raw: raw}
	if len(raw) > 0 {
		switch resp.Header.Get("Content-Type") {
		case "application/x-amz-cbor-1.1":
			err = cborDecoder.Unmarshal(raw, &a.body)
		case "application/x-amz-json-1.1":
			d := json.NewDecoder(bytes.NewReader(raw))
			d.UseNumber()
			err = d.Decode(&a.body)
		}
	}
	if err != nil {
		e.t.Fatalf("answer %q: %v", raw, err)
	}
	return a
}

// cborDecoder decodes answers in CBOR. Nested maps become map[any]any; see
// toMap.
var cborDecoder = func() cbor.DecMode {
	m, err := cbor.DecOptions{DefaultMapType: nil, TimeTag: cbor.DecTagIgnored}.DecMode()
	if err != nil {
		panic(err)
	}
	return m
}()

// request returns a POST request with a raw body. headers holds pairs of name
// and value.
func (e *env) request(target, contentType string, body []byte, headers ...string) *http.Request {
	e.t.Helper()
	r, err := http.NewRequest(http.MethodPost, e.url+"/", bytes.NewReader(body))
	must(e.t, err)
	if target != "" {
		r.Header.Set("X-Amz-Target", target)
	}
	if contentType != "" {
		r.Header.Set("Content-Type", contentType)
	}
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	return r
}

var must, eventually = testkit.Must, testkit.Eventually

type m = map[string]any

// call makes a call in JSON; []byte members become base64.
func (e *env) call(op string, in m, headers ...string) answer {
	e.t.Helper()
	body, err := json.Marshal(in)
	must(e.t, err)
	return e.do(e.request("Kinesis_20131202."+op, "application/x-amz-json-1.1", body, headers...))
}

func (e *env) callCBOR(op string, in m) answer {
	e.t.Helper()
	body, err := cbor.Marshal(in)
	must(e.t, err)
	return e.do(e.request("Kinesis_20131202."+op, "application/x-amz-cbor-1.1", body))
}

func (e *env) ok(op string, in m) map[string]any {
	e.t.Helper()
	a := e.call(op, in)
	if a.status != 200 {
		e.t.Fatalf("%s: %d %s", op, a.status, a.raw)
	}
	return a.body
}

// refused checks that a call fails with the given code and message, in both
// JSON and CBOR.
func (e *env) refused(op string, in m, code, message string) {
	e.t.Helper()
	e.call(op, in).mustBe(e.t, 400, code, message)
	e.callCBOR(op, in).mustBe(e.t, 400, code, message)
}

func (a answer) mustBe(t testing.TB, status int, code, message string) {
	t.Helper()
	if a.status != status || a.body["__type"] != code {
		t.Fatalf("%d %s, want %d %s", a.status, a.raw, status, code)
	}
	got, there := a.body["message"]
	if message == "" && there || message != "" && got != message {
		t.Fatalf("message\n  %v, want\n  %s", got, message)
	}
}

func (e *env) create(name string, shards int) uint64 {
	e.t.Helper()
	e.ok("CreateStream", m{"StreamName": name, "ShardCount": shards})
	return e.broker.streamID(name)
}

func (e *env) put(name, key, data string) map[string]any {
	e.t.Helper()
	return e.ok("PutRecord", m{"StreamName": name, "PartitionKey": key, "Data": []byte(data)})
}

func (e *env) iterator(name, shard, kind string, more m) string {
	e.t.Helper()
	in := m{"StreamName": name, "ShardId": shard, "ShardIteratorType": kind}
	maps.Copy(in, more)
	return e.ok("GetShardIterator", in)["ShardIterator"].(string)
}

func (e *env) read(iterator string, more m) map[string]any {
	e.t.Helper()
	in := m{"ShardIterator": iterator}
	maps.Copy(in, more)
	return e.ok("GetRecords", in)
}

// dataOf returns the data of the records of a JSON answer, joined by spaces.
func dataOf(t testing.TB, out map[string]any) string {
	t.Helper()
	var all []string
	for _, r := range out["Records"].([]any) {
		b, err := base64.StdEncoding.DecodeString(r.(m)["Data"].(string))
		must(t, err)
		all = append(all, string(b))
	}
	return strings.Join(all, " ")
}

// allReleased waits until requests have released the whole memory budget.
func (e *env) allReleased() {
	e.t.Helper()
	must(e.t, e.g.memory.Acquire(e.t.Context(), e.g.memory.Size))
	e.g.memory.Release(e.g.memory.Size)
}

// stored checks the data that a reader gets from the first shard of stream s.
func (e *env) stored(want string) {
	e.t.Helper()
	if got := dataOf(e.t, e.read(e.iterator("s", "0", "TRIM_HORIZON", nil), nil)); got != want {
		e.t.Errorf("the shard holds %q, want %q", got, want)
	}
}
