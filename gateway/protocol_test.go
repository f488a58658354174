package gateway

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"testing"

	"shardstream/gateway/kinesis"
)

const (
	typeJSON = "application/x-amz-json-1.1"
	typeCBOR = "application/x-amz-cbor-1.1"
)

// TestMalformedRequests adds to the rows "1.5 malformed" of test/e2e/conformance.
func TestMalformedRequests(t *testing.T) {
	e := newEnv(t)
	for _, c := range []struct{ target, contentType, body, class string }{
		{"Kinesis_20990101.ListStreams", typeJSON, "", "UnknownOperationException"},
		{"Kinesis_20131202.NoSuchOperation", typeCBOR, "\xbf", "SerializationException"},
		{"Kinesis_20131202.PutRecords", typeJSON, "7", "SerializationException"},
	} {
		a := e.do(e.request(c.target, c.contentType, []byte(c.body)))
		a.mustBe(t, 400, c.class, "")
		if len(a.body) != 1 || a.header.Get("Content-Type") != c.contentType || a.header.Get("X-Amzn-Errortype") != "" {
			t.Errorf("%s: headers %v, body %v", c.target, a.header, a.body)
		}
	}
}

func TestBodyTooLarge(t *testing.T) {
	e := newEnv(t, func(c *Config, _ *fakeBroker) { c.MaxBody = 100_000 })
	for _, chunked := range []bool{false, true} {
		for _, size := range []int{100_000, 100_001, 3_000_000} {
			t.Run(fmt.Sprintf("chunked=%v size=%d", chunked, size), func(t *testing.T) {
				body := append([]byte(`{"x":"`), bytes.Repeat([]byte("y"), size-8)...)
				body = append(body, `"}`...)
				r := e.request("Kinesis_20131202.ListStreams", typeJSON, body)
				if chunked {
					r.ContentLength = -1
					r.Body = io.NopCloser(bytes.NewReader(body))
				}
				resp, err := e.http.Do(r)
				must(t, err)
				defer resp.Body.Close()
				got, err := io.ReadAll(resp.Body)
				must(t, err)
				if size <= 100_000 {
					if resp.StatusCode != 200 {
						t.Fatalf("%d %s", resp.StatusCode, got)
					}
					return
				}
				if resp.StatusCode != 413 || len(got) != 0 {
					t.Errorf("%d %q", resp.StatusCode, got)
				}
				if resp.Header.Get("X-Amzn-Requestid") != "" || resp.ContentLength != -1 {
					t.Errorf("headers %v, length %d", resp.Header, resp.ContentLength)
				}
			})
		}
	}
	e.allReleased()
}

// TestTypeErrors checks that a type error has "Message" instead of "message", as on AWS.
func TestTypeErrors(t *testing.T) {
	e := newEnv(t)
	for _, c := range []struct{ op, in, message string }{
		{"PutRecord", `{"Data":"abc","PartitionKey":"k","StreamName":"none"}`, "'abc' can not be converted to a Blob: Base64 encoded length is expected a multiple of 4 bytes but found: 3"},
		{"PutRecord", `{"Data":"ab$=","PartitionKey":"k","StreamName":"none"}`, "'ab$=' can not be converted to a Blob: Invalid Base64 character: '$'"},
		{"PutRecords", `{"Records":[{"Data":"YQ==","PartitionKey":"k"},{"Data":"a===","PartitionKey":"k"}],"StreamName":"none"}`, ""},
		{"PutRecords", `{"Records":{},"StreamName":"none"}`, "Start of structure or map found where not expected."},
	} {
		a := e.do(e.request("Kinesis_20131202."+c.op, typeJSON, []byte(c.in)))
		if a.status != 400 || a.body["__type"] != "SerializationException" || c.message != "" && a.body["Message"] != c.message {
			t.Errorf("%s %s: %d %s", c.op, c.in, a.status, a.raw)
		}
		if _, lower := a.body["message"]; lower {
			t.Errorf("%s %s: lower-case message: %s", c.op, c.in, a.raw)
		}
	}
}

func TestEveryOperationIsServed(t *testing.T) {
	e := newEnv(t)
	for _, op := range kinesis.Ops() {
		if a := e.call(string(op), m{}); a.body["__type"] == "UnknownOperationException" {
			t.Errorf("%s is not served", op)
		}
	}
}

func TestRegionOfCredentialScope(t *testing.T) {
	e := newEnv(t)
	e.create("s", 1)
	arn := func(a answer) string {
		return a.body["StreamDescriptionSummary"].(m)["StreamARN"].(string)
	}
	in := m{"StreamName": "s"}
	if got := arn(e.call("DescribeStreamSummary", in, "Authorization", "AWS4-HMAC-SHA256 Credential=A/1/<evil>/kinesis/x")); got != "arn:aws:kinesis:us-east-1:123456789012:stream/s" {
		t.Error(got)
	}
	r := e.request("Kinesis_20131202.DescribeStreamSummary", typeJSON, []byte(`{"StreamName":"s"}`))
	r.URL.RawQuery = "X-Amz-Credential=AKID%2F20261124%2Fap-south-1%2Fkinesis%2Faws4_request"
	if got := arn(e.do(r)); got != "arn:aws:kinesis:ap-south-1:123456789012:stream/s" {
		t.Error(got)
	}
}

func TestOwnPaths(t *testing.T) {
	e := newEnv(t)
	get := func(path string) int {
		r := e.request("", "", nil)
		r.Method, r.URL.Path = http.MethodGet, path
		return e.do(r).status
	}
	must(t, e.g.Ready(t.Context()))
	for path, want := range map[string]int{
		"/_shardstream/healthz": 200, "/_shardstream/readyz": 200, "/_shardstream/other": 404,
		"/healthz": 403, "/_shardstream": 403,
	} {
		if got := get(path); got != want {
			t.Errorf("%s: %d, want %d", path, got, want)
		}
	}
}

func TestNotReadyWithoutMetadata(t *testing.T) {
	e := newEnv(t, func(_ *Config, f *fakeBroker) { f.silentWatches = true })
	r := e.request("", "", nil)
	r.Method, r.URL.Path = http.MethodGet, "/_shardstream/readyz"
	if a := e.do(r); a.status != 503 {
		t.Errorf("readyz: %d", a.status)
	}
}

func TestCORSAnswersOnlyConfiguredOrigins(t *testing.T) {
	for _, c := range []struct {
		origins []string
		want    string
	}{
		{nil, ""},
		{[]string{"https://page", "http://page.example"}, ""},
		{[]string{"http://other", "http://page"}, "http://page"},
	} {
		e := newEnv(t, func(cfg *Config, _ *fakeBroker) { cfg.CORSOrigins = c.origins })
		for _, method := range []string{http.MethodOptions, http.MethodPost} {
			r := e.request("", "", nil, "Origin", "http://page")
			r.Method = method
			if got := e.do(r).header.Get("Access-Control-Allow-Origin"); got != c.want {
				t.Errorf("%s with %q allows %q, want %q", method, c.origins, got, c.want)
			}
		}
	}
}
