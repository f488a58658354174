package conformance

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"io"
	"maps"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"shardstream/test/harness/form"
)

const (
	invalidArgument = "InvalidArgumentException"
	limitExceeded   = "LimitExceededException"
	resourceInUse   = "ResourceInUseException"
	notFound        = "ResourceNotFoundException"
	validation      = "ValidationException"
	serialization   = "SerializationException"
	unknownOp       = "UnknownOperationException"
	expiredIterator = "ExpiredIteratorException"
	expiredToken    = "ExpiredNextTokenException"
)

const (
	accountID = "000000000000"
	region    = "us-east-1"
	target    = "Kinesis_20131202."
)

// caller is the client that runs one row with one format and one version of HTTP.
type caller struct {
	*testing.T
	node   *node
	way    string
	format *format
	http   *http.Client
	url    string
	s      string                                   // the row's stream
	sign   func(r *http.Request, body []byte) error // nil: requests are not signed

	impatient bool // do not repeat calls that were refused for their rate
}

// way is a format and a version of HTTP.
type way struct {
	name   string // also a part of stream names
	format *format
	http   *http.Client
}

// ways are JSON over HTTP/1.1 (AWS CLI) and CBOR over HTTP/2 (Java SDK 2). SHARDSTREAM_LONG adds
// JSON over HTTP/2 (JavaScript SDK) and CBOR over HTTP/1.1 (Java SDK 1).
var ways = func() []way {
	over1, over2 := newClient(false), newClient(true)
	all := []way{{"JSON", inJSON, over1}, {"CBOR", inCBOR, over2}}
	if form.Long() {
		all = append(all, way{"JSON-HTTP2", inJSON, over2}, way{"CBOR-HTTP1", inCBOR, over1})
	}
	return all
}()

func newClient(h2c bool) *http.Client {
	tr := &http.Transport{Protocols: new(http.Protocols), MaxIdleConnsPerHost: 8, DisableCompression: true}
	tr.Protocols.SetHTTP1(!h2c)
	tr.Protocols.SetUnencryptedHTTP2(h2c)
	return &http.Client{Transport: tr}
}

func newCaller(t *testing.T, n *node, w way, stream string) *caller {
	t.Helper()
	c := &caller{T: t, node: n, way: w.name, format: w.format, http: w.http, url: n.url(t), s: stream}
	if n == guarded {
		c.sign = admin().sign
	}
	return c
}

// text replaces the placeholders in a text, such as <S>.
func (c *caller) text(s string) string {
	if !strings.Contains(s, "<") {
		return s
	}
	return strings.NewReplacer("<S>", c.s, "<A>", accountID, "<R>", region, "<ARN>", c.arn(c.s)).Replace(s)
}

func (c *caller) arn(stream string) string {
	return "arn:aws:kinesis:" + region + ":" + accountID + ":stream/" + stream
}

// fill replaces the placeholders in all strings of a value.
func (c *caller) fill(v any) any {
	switch v := v.(type) {
	case string:
		return c.text(v)
	case m:
		filled := m{}
		for key, value := range v {
			filled[key] = c.fill(value)
		}
		return filled
	case some:
		return some(c.fill(m(v)).(m))
	case list:
		filled := make(list, len(v))
		for i := range v {
			filled[i] = c.fill(v[i])
		}
		return filled
	}
	return v
}

type answer struct {
	status int
	header http.Header
	raw    []byte
	body   m // raw, decoded; nil if raw is empty or the answer comes from send or do
}

// send sends a request with any body and headers ("Name", "value", ...).
func (c *caller) send(method, target, contentType string, body []byte, headers ...string) answer {
	c.Helper()
	r, err := http.NewRequestWithContext(c.Context(), method, c.url+"/", bytes.NewReader(body))
	if err != nil {
		c.Fatal(err)
	}
	if target != "" {
		r.Header.Set("X-Amz-Target", target)
	}
	if contentType != "" {
		r.Header.Set("Content-Type", contentType)
	}
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	if c.sign != nil {
		if err := c.sign(r, body); err != nil {
			c.Fatal(err)
		}
	}
	return c.do(r)
}

func (c *caller) do(r *http.Request) answer {
	c.Helper()
	resp, err := c.http.Do(r)
	if err != nil {
		c.Fatal(err)
	}
	defer resp.Body.Close()
	raw, err := io.ReadAll(resp.Body)
	if err != nil {
		c.Fatal(err)
	}
	return answer{status: resp.StatusCode, header: resp.Header, raw: raw}
}

var requestID = regexp.MustCompile(`^[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}$`)

// wantHeaders checks the headers that all answers have.
func (c *caller) wantHeaders(a answer, contentType string) {
	c.Helper()
	if id := a.header.Get("x-amzn-RequestId"); !requestID.MatchString(id) {
		c.Errorf("x-amzn-RequestId %q", id)
	}
	if id, err := base64.StdEncoding.DecodeString(a.header.Get("x-amz-id-2")); err != nil || len(id) < 64 || len(id) > 80 {
		c.Errorf("x-amz-id-2 %q", a.header.Get("x-amz-id-2"))
	}
	if got := a.header.Values("Content-Type"); contentType == "" && len(got) > 0 || contentType != "" && (len(got) != 1 || got[0] != contentType) {
		c.Errorf("Content-Type %q, want %q", got, contentType)
	}
	if got := a.header.Get("Content-Length"); got != strconv.Itoa(len(a.raw)) {
		c.Errorf("Content-Length %q of %d bytes", got, len(a.raw))
	}
	if _, err := http.ParseTime(a.header.Get("Date")); err != nil {
		c.Errorf("Date: %v", err)
	}
	if got, there := a.header["Connection"]; there {
		c.Errorf("Connection: %q", got)
	}
}

// call calls an operation. On a patient node, it repeats a call that was refused for its rate.
func (c *caller) call(op string, in m) answer {
	c.Helper()
	body := c.format.encode(c.fill(in))
	a := c.callRaw(op, body)
	if c.node.patient && !c.impatient && tooFast(a) {
		c.eventually(func() error {
			if a = c.callRaw(op, body); tooFast(a) {
				return fmt.Errorf("%s: %s", op, a.raw)
			}
			return nil
		})
	}
	return a
}

// callRaw calls an operation with an encoded body.
func (c *caller) callRaw(op string, body []byte) answer {
	c.Helper()
	a := c.send(http.MethodPost, target+op, c.format.contentType, body)
	c.wantHeaders(a, c.format.contentType)
	if len(a.raw) > 0 {
		var err error
		if a.body, err = c.format.decode(a.raw); err != nil {
			c.Fatalf("%s answered %q: %v", op, a.raw, err)
		}
	}
	return a
}

// ok makes a call that must succeed, and returns the body of the answer.
func (c *caller) ok(op string, in m) m {
	c.Helper()
	a := c.call(op, in)
	if a.status != http.StatusOK || a.body == nil {
		c.Fatalf("%s %v: %d %s", op, c.fill(in), a.status, a.raw)
	}
	return a.body
}

// gives makes a call that must succeed with a body that matches want, and returns the body.
func (c *caller) gives(op string, in m, want any) m {
	c.Helper()
	got := c.ok(op, in)
	c.want(op, c.fill(want), got)
	return got
}

// want reports each difference between want, with its placeholders filled, and got.
func (c *caller) want(what string, want, got any) {
	c.Helper()
	for _, d := range differences(c.format, "", c.fill(want), got) {
		c.Errorf("%s %s", what, d)
	}
}

// empty makes a call that must succeed with an empty body, not even "{}".
func (c *caller) empty(op string, in m) {
	c.Helper()
	if a := c.call(op, in); a.status != http.StatusOK || len(a.raw) != 0 {
		c.Fatalf("%s %v: %d %q, want 200 and an empty body", op, c.fill(in), a.status, a.raw)
	}
}

// refused makes a call that must fail with status 400 and exactly this class and message.
func (c *caller) refused(op string, in m, class, message string) {
	c.Helper()
	c.refusal(op, c.call(op, in), class, message)
}

func (c *caller) refusal(what string, a answer, class, message string) {
	c.Helper()
	want := m{"__type": class, "message": c.text(message)}
	if class == serialization {
		want = m{"__type": class, "Message": message}
	}
	if a.status != http.StatusBadRequest {
		c.Errorf("%s: status %d %s, want 400 %s", what, a.status, a.raw, class)
		return
	}
	c.want(what, want, a.body)
}

// refusedLike works like refused, but matches the message against a regular expression.
func (c *caller) refusedLike(op string, in m, class, pattern string) {
	c.Helper()
	a := c.call(op, in)
	if a.status != http.StatusBadRequest {
		c.Fatalf("%s: status %d %s, want 400 %s", op, a.status, a.raw, class)
	}
	c.want(op, m{"__type": class, "message": like(c.text(pattern))}, a.body)
}

// eventually calls check until it returns nil, and fails the test after maxWait.
func (c *caller) eventually(check func() error) {
	c.Helper()
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	late := time.After(maxWait)
	for {
		err := check()
		if err == nil {
			return
		}
		select {
		case <-tick.C:
		case <-late:
			c.Fatalf("after %s: %v", maxWait, err)
		}
	}
}

// create creates the row's stream and waits until it is ACTIVE. more adds members to the request.
func (c *caller) create(shards int, more ...m) {
	c.Helper()
	in := m{"StreamName": "<S>", "ShardCount": shards}
	for _, more := range more {
		maps.Copy(in, more)
	}
	var a answer
	c.eventually(func() error { // other rows may have five streams in CREATING
		a = c.call("CreateStream", in)
		if a.status == http.StatusServiceUnavailable || bytes.Contains(a.raw, []byte("streams in CREATING state")) {
			return fmt.Errorf("%s", a.raw)
		}
		return nil
	})
	if a.status != http.StatusOK || len(a.raw) != 0 {
		c.Fatalf("CreateStream %v: %d %q, want 200 and an empty body", c.fill(in), a.status, a.raw)
	}
	c.active()
}

// active waits until the row's stream is ACTIVE.
func (c *caller) active() {
	c.Helper()
	c.eventually(func() error {
		if got := c.summary()["StreamStatus"]; got != "ACTIVE" {
			return fmt.Errorf("stream %s is %v", c.s, got)
		}
		return nil
	})
}

// gone waits until the row's stream does not exist any more.
func (c *caller) gone() {
	c.Helper()
	c.eventually(func() error {
		if a := c.call("DescribeStreamSummary", m{"StreamName": "<S>"}); a.status == http.StatusOK {
			return fmt.Errorf("stream %s still exists: %s", c.s, a.raw)
		}
		return nil
	})
}

func (c *caller) summary() m {
	c.Helper()
	return c.ok("DescribeStreamSummary", m{"StreamName": "<S>"})["StreamDescriptionSummary"].(m)
}

func (c *caller) shards() []m {
	c.Helper()
	var all []m
	for _, s := range c.ok("ListShards", m{"StreamName": "<S>"})["Shards"].(list) {
		all = append(all, s.(m))
	}
	return all
}

// put puts a record and returns its sequence number.
func (c *caller) put(key, data string, more ...m) string {
	c.Helper()
	in := m{"StreamName": "<S>", "PartitionKey": key, "Data": []byte(data)}
	for _, more := range more {
		maps.Copy(in, more)
	}
	return c.ok("PutRecord", in)["SequenceNumber"].(string)
}

func (c *caller) iterator(shard, kind string, more ...m) string {
	c.Helper()
	in := m{"StreamName": "<S>", "ShardId": shard, "ShardIteratorType": kind}
	for _, more := range more {
		maps.Copy(in, more)
	}
	return c.ok("GetShardIterator", in)["ShardIterator"].(string)
}

func (c *caller) read(iterator string) m {
	c.Helper()
	return c.ok("GetRecords", m{"ShardIterator": iterator})
}

// data returns the data of the records in an answer, separated by spaces.
func (c *caller) data(out m) string {
	c.Helper()
	var all []string
	for _, r := range out["Records"].(list) {
		b, ok := blob(c.format, r.(m)["Data"])
		if !ok {
			c.Fatalf("record %v", r)
		}
		all = append(all, string(b))
	}
	return strings.Join(all, " ")
}

func shardID(n int) string { return fmt.Sprintf("shardId-%012d", n) }
