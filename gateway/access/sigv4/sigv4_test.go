package sigv4

import (
	"encoding/hex"
	"maps"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"

	"shardstream/gateway/kinesis"
)

// These keys come from AWS's published examples.
const (
	exampleAccess = "AKIDEXAMPLE"
	exampleSecret = "wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY"
)

var exampleTime = time.Date(2015, 8, 30, 12, 36, 0, 0, time.UTC)

// TestExamples verifies the signed requests that AWS has published.
func TestExamples(t *testing.T) {
	for _, c := range []struct{ name, method, path, query, signature string }{
		{"get-vanilla", "GET", "/", "", "5fa00fa31553b73ebf1942676e86291e8372ff2a2260956d9b8aae1d763fbf31"},
		{"get-vanilla-query-order-key-case", "GET", "/", "Param2=value2&Param1=value1", "b97d918cfa904a5beff61c982a1b6f458b799221646efd99d3219ec94cdf2500"},
		{"get-relative", "GET", "/example/..", "", "5fa00fa31553b73ebf1942676e86291e8372ff2a2260956d9b8aae1d763fbf31"},
		{"get-relative-relative", "GET", "/example1/example2/../..", "", "5fa00fa31553b73ebf1942676e86291e8372ff2a2260956d9b8aae1d763fbf31"},
		{"get-slash", "GET", "//", "", "5fa00fa31553b73ebf1942676e86291e8372ff2a2260956d9b8aae1d763fbf31"},
		{"get-slash-dot-slash", "GET", "/./", "", "5fa00fa31553b73ebf1942676e86291e8372ff2a2260956d9b8aae1d763fbf31"},
		{"post-vanilla", "POST", "/", "", "5da7c1a2acd57cee7505fc6676e4e544621c30862966e37dddb68e92efbe5d6b"},
	} {
		h := http.Header{
			"X-Amz-Date":    {"20150830T123600Z"},
			"Authorization": {"AWS4-HMAC-SHA256 Credential=AKIDEXAMPLE/20150830/us-east-1/service/aws4_request, SignedHeaders=host;x-amz-date, Signature=" + c.signature},
		}
		r := &Request{Method: c.method, Path: c.path, Query: c.query, Fields: sent{h, "example.amazonaws.com"}}
		if refusal := (Scope{Service: "service"}).Verify(r, one(exampleAccess, &Secret{Key: exampleSecret}), exampleTime); refusal != nil {
			t.Errorf("%s: %+v", c.name, refusal)
		}
	}
	if key := hex.EncodeToString(derive(exampleSecret, "20150830", "us-east-1", "iam")); key != "c4afb1cc5771d871763a393e44b703571b55cc28424d1a5e86da6ed3c154a4b9" {
		t.Errorf("the key of the documentation's example is %s", key)
	}
}

func TestCanonicalFields(t *testing.T) {
	f := sent{http.Header{
		"X-A": {"  a   b\t \tc  "}, "X-B": {"1 ", " 2", ""}, "X-Empty": {""},
	}, "h:1"}
	for name, want := range map[string]string{
		"x-a": "x-a:a b c\n", "x-b": "x-b:1,2,\n", "x-empty": "x-empty:\n", "x-none": "x-none:\n", "host": "host:h:1\n", ":authority": ":authority:h:1\n",
	} {
		if got := string(appendField(nil, f, []byte(name))); got != want {
			t.Errorf("%s: %q, not %q", name, got, want)
		}
	}
}

func TestCanonicalPath(t *testing.T) {
	for path, want := range map[string]string{
		"": "/", "/": "/", "//": "/", "/.": "/", "/..": "/", "/a": "/a", "/a/": "/a/", "/a//b": "/a/b", "/a/./b": "/a/b", "/a/../b": "/b",
		"/a/..": "/", "/a/b/..": "/a/", "/../a": "/a", "/a%20b": "/a%2520b", "/a b": "/a%20b", "/%2e%2E/": "/%252e%252E/", "/~_-.": "/~_-.",
	} {
		if got := string(appendPath(nil, path)); got != want {
			t.Errorf("%q: %q, not %q", path, got, want)
		}
	}
}

func TestTimes(t *testing.T) {
	want := time.Date(2026, 11, 24, 8, 0, 1, 0, time.UTC)
	for _, s := range []string{"20261124T080001Z", "Tue, 24 Nov 2026 08:00:01 GMT"} {
		if got, ok := parseTime([]byte(s)); !ok || !got.Equal(want) {
			t.Errorf("%s: %v, %v", s, got, ok)
		}
	}
	for _, s := range []string{"", "x", "20261124T080001", "20261124T080001z", "20261324T080001Z", "20260230T080001Z", "20261124T250001Z", "2026112 T080001Z", "+0261124T080001Z", "2026-11-24T08:00:01Z"} {
		if got, ok := parseTime([]byte(s)); ok {
			t.Errorf("%q is read as %v", s, got)
		}
	}
}

// signedPut returns a PutRecord that the Go SDK has signed.
func signedPut(t testing.TB, body string, change ...func(*http.Request)) *Request {
	t.Helper()
	r, err := http.NewRequest("POST", "http://localhost:4567/", strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("X-Amz-Target", "Kinesis_20131202.PutRecord")
	r.Header.Set("Content-Type", "application/x-amz-json-1.1")
	r.Header.Set("Amz-Sdk-Invocation-Id", "1b2c3d4e-0000-4000-8000-000000000000")
	r.Header.Set("Amz-Sdk-Request", "attempt=1; max=3")
	for _, f := range change {
		f(r)
	}
	keys := aws.Credentials{AccessKeyID: exampleAccess, SecretAccessKey: exampleSecret, SessionToken: r.Header.Get("X-Amz-Security-Token")}
	if err := v4.NewSigner().SignHTTP(t.Context(), keys, r, hashOf([]byte(body)), "kinesis", "us-east-1", testNow); err != nil {
		t.Fatal(err)
	}
	return received(r, []byte(body))
}

// TestOrder checks that Verify makes its checks in AWS's order. Each request has its own
// fault, and as many of the later faults as possible.
func TestOrder(t *testing.T) {
	faulty := func(authorization string, more http.Header, query string) *Request {
		h := http.Header{"X-Amz-Date": {"20261124T080000Z"}}
		if authorization != "" {
			h.Set("Authorization", authorization)
		}
		maps.Copy(h, more)
		return &Request{Method: "POST", Path: "/", Query: query, Fields: sent{h, "h"}, Body: []byte("b")}
	}
	const all = "HMAC Credential=nobody/20000101/R/s3/end, SignedHeaders=x-amz-date, Signature=00"
	for _, c := range []struct {
		name string
		r    *Request
		want *kinesis.Error
	}{
		{"nothing", faulty("", nil, ""), kinesis.Errorf(kinesis.CodeMissingAuthenticationToken, "Missing Authentication Token")},
		{"both", faulty("x", nil, "X-Amz-Algorithm"), kinesis.Errorf(kinesis.CodeInvalidSignature,
			"Found both 'X-Amz-Algorithm' as a query-string param and 'Authorization' as HTTP header.")},
		{"incomplete", faulty("HMAC SignedHeaders=x", http.Header{"X-Amz-Date": {"x"}}, ""), kinesis.Errorf(kinesis.CodeIncompleteSignature, "Authorization header requires 'Credential' parameter. Authorization header requires 'Signature' parameter. Authorization=HMAC SignedHeaders=x")},
		{"no date", faulty("AWS4 Signature=x", http.Header{"X-Amz-Date": {""}}, ""), kinesis.Errorf(kinesis.CodeIncompleteSignature, "Authorization header requires 'Credential' parameter. Authorization header requires 'SignedHeaders' parameter. Authorization header requires existence of either a 'X-Amz-Date' or a 'Date' header. Authorization=AWS4 Signature=x")},
		{"incomplete query", faulty("", nil, "X-Amz-Algorithm=&X-Amz-Date=x"), kinesis.Errorf(kinesis.CodeIncompleteSignature, "AWS query-string parameters must include 'X-Amz-Algorithm'. AWS query-string parameters must include 'X-Amz-Credential'. AWS query-string parameters must include 'X-Amz-Signature'. AWS query-string parameters must include 'X-Amz-SignedHeaders'. Re-examine the query-string parameters.")},
		{"date", faulty(all, http.Header{"X-Amz-Date": {"201"}}, ""), kinesis.Errorf(kinesis.CodeIncompleteSignature,
			"Date must be in ISO-8601 'basic format'. Got '%s'. See http://en.wikipedia.org/wiki/ISO_8601", "201")},
		{"too old", faulty(all, http.Header{"X-Amz-Date": {"20261124T075459Z"}}, ""), kinesis.Errorf(kinesis.CodeInvalidSignature, "Signature expired: 20261124T075459Z is now earlier than 20261124T075500Z (20261124T080000Z - 5 min.)")},
		{"in the future", faulty(all, http.Header{"X-Amz-Date": {"20261124T080501Z"}}, ""), kinesis.Errorf(kinesis.CodeInvalidSignature, "Signature not yet current: 20261124T080501Z is still later than 20261124T080500Z (20261124T080000Z + 5 min.)")},
		{"host", faulty(all, nil, ""), kinesis.Errorf(kinesis.CodeInvalidSignature,
			"'Host' or ':authority' must be a 'SignedHeader' in the AWS Authorization.")},
		{"algorithm", faulty(strings.Replace(all, "SignedHeaders=", "SignedHeaders=Host;", 1), nil, ""), kinesis.Errorf(kinesis.CodeIncompleteSignature,
			"Unsupported AWS 'algorithm': '%s' (only AWS4-HMAC-SHA256 for now). ", "HMAC")},
		{"credential", faulty("AWS4-HMAC-SHA256 Credential=a/b/c/d SignedHeaders=:authority Signature=0", nil, ""), kinesis.Errorf(kinesis.CodeIncompleteSignature,
			"Credential must have exactly 5 slash-delimited elements, e.g. keyid/date/region/service/term, got '%s'", "a/b/c/d")},
		{"credential with six parts", faulty("AWS4-HMAC-SHA256 Credential=a/b/c/d/e/f SignedHeaders=host Signature=0", nil, ""), kinesis.Errorf(kinesis.CodeIncompleteSignature,
			"Credential must have exactly 5 slash-delimited elements, e.g. keyid/date/region/service/term, got '%s'", "a/b/c/d/e/f")},
		{"scope", faulty(strings.Replace(all, "HMAC Credential=", "AWS4-HMAC-SHA256 SignedHeaders=host,Credential=", 1)+",SignedHeaders=host", nil, ""), kinesis.Errorf(kinesis.CodeInvalidSignature, "Credential should be scoped to a valid region, not 'R'. Credential should be scoped to correct service: 'kinesis'. Credential should be scoped with a valid terminator: 'aws4_request', not 'end'. Date in Credential scope does not match YYYYMMDD from ISO-8601 version of date from HTTP: '20000101' != '20261124', from '20261124T080000Z'.")},
		{"key", faulty("AWS4-HMAC-SHA256 Credential=nobody/20261124/r/kinesis/aws4_request/,SignedHeaders=host,Signature=0", nil, ""), kinesis.UnrecognizedClient()},
		{"signature", faulty("AWS4-HMAC-SHA256 Credential=AKIDEXAMPLE/20261124/r/kinesis/aws4_request,SignedHeaders=host,Signature=0", nil, ""), kinesis.SignatureMismatch()},
	} {
		refusal := Scope{Service: "kinesis"}.Verify(c.r, one(exampleAccess, &Secret{Key: exampleSecret, Token: "t"}), testNow)
		if refusal == nil || *refusal != *c.want {
			t.Errorf("%s: got %v, want %v", c.name, refusal, c.want)
		}
	}
}

// TestSecrets checks session tokens and expired keys. Verify must report a wrong signature
// first.
func TestSecrets(t *testing.T) {
	withToken := signedPut(t, "b", func(r *http.Request) { r.Header.Set("X-Amz-Security-Token", "t") })
	plain := signedPut(t, "b")
	for _, c := range []struct {
		name   string
		r      *Request
		secret *Secret
		want   *kinesis.Error
	}{
		{"no token needed", plain, &Secret{Key: exampleSecret}, nil},
		{"the token", withToken, &Secret{Key: exampleSecret, Token: "t"}, nil},
		{"no token", plain, &Secret{Key: exampleSecret, Token: "t"}, kinesis.UnrecognizedClient()},
		{"another token", withToken, &Secret{Key: exampleSecret, Token: "T"}, kinesis.UnrecognizedClient()},
		{"an unexpected token", withToken, &Secret{Key: exampleSecret}, kinesis.UnrecognizedClient()},
		{"not expired yet", plain, &Secret{Key: exampleSecret, Expires: testNow.Add(1)}, nil},
		{"expired", plain, &Secret{Key: exampleSecret, Expires: testNow}, kinesis.Errorf(kinesis.CodeExpiredToken,
			"The security token included in the request is expired")},
		{"expired, and a wrong signature", plain, &Secret{Key: "x", Expires: testNow}, kinesis.SignatureMismatch()},
	} {
		refusal := Scope{Service: "kinesis"}.Verify(c.r, one(exampleAccess, c.secret), testNow)
		if (refusal == nil) != (c.want == nil) || refusal != nil && *refusal != *c.want {
			t.Errorf("%s: %+v", c.name, refusal)
		}
	}
}

// TestBody checks that x-amz-content-sha256 must match the body.
func TestBody(t *testing.T) {
	for _, c := range []struct {
		name, hash string
		ok         bool
	}{
		{"hash", hashOf([]byte("body")), true},
		{"not signed at all", "UNSIGNED-PAYLOAD", false},
		{"of another body", hashOf([]byte("x")), false},
		{"chunks", "STREAMING-AWS4-HMAC-SHA256-PAYLOAD", false},
		{"nothing", "", false},
	} {
		r, err := http.NewRequest("POST", "http://localhost:4567/", strings.NewReader("body"))
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("X-Amz-Content-Sha256", c.hash)
		keys := aws.Credentials{AccessKeyID: exampleAccess, SecretAccessKey: exampleSecret}
		if err := v4.NewSigner().SignHTTP(t.Context(), keys, r, c.hash, "kinesis", "us-east-1", testNow); err != nil {
			if c.hash != "" {
				t.Fatal(err)
			}
		}
		if refusal := (Scope{Service: "kinesis"}).Verify(received(r, []byte("body")), one(exampleAccess, &Secret{Key: exampleSecret}), testNow); (refusal == nil) != c.ok {
			t.Errorf("%s: %+v", c.name, refusal)
		}
	}
}

// TestKeptKeys checks that a secret caches only signing keys of correct signatures, and at
// most maxDerived.
func TestKeptKeys(t *testing.T) {
	s := &Secret{Key: exampleSecret}
	wrong := signedPut(t, "b")
	wrong.Body = []byte("c")
	if refusal := (Scope{Service: "kinesis"}).Verify(wrong, one(exampleAccess, s), testNow); refusal == nil || len(s.kept()) != 0 {
		t.Errorf("%+v, %d keys kept", refusal, len(s.kept()))
	}
	for i := range 3 * maxDerived {
		k := s.key("kinesis", []byte("20261124"), []byte{'a' + byte(i)})
		s.keep(k)
		s.keep(k)
		if got := s.key("kinesis", []byte("20261124"), []byte{'a' + byte(i)}); got != k {
			t.Fatal("a cached key was derived again")
		}
	}
	if n := len(s.kept()); n != maxDerived {
		t.Errorf("%d cached keys", n)
	}
}

// FuzzVerify checks that Verify refuses all requests without a valid signature, and does
// not panic.
func FuzzVerify(f *testing.F) {
	f.Add("AWS4-HMAC-SHA256 Credential=AKIDEXAMPLE/20261124/us-east-1/kinesis/aws4_request, SignedHeaders=host;x-amz-date, Signature=00", "20261124T080000Z", "", "/")
	f.Add("", "", "X-Amz-Algorithm=AWS4-HMAC-SHA256&X-Amz-Credential=AKIDEXAMPLE%2F20261124%2Fa%2Fkinesis%2Faws4_request&X-Amz-Date=20261124T080000Z&X-Amz-SignedHeaders=host%0a&X-Amz-Signature=0", "/a/../b")
	f.Add("x", "Tue, 24 Nov 2026 08:00:00 GMT", "X-Amz-Algorithm", "//")
	f.Fuzz(func(t *testing.T, authorization, date, query, path string) {
		h := http.Header{"Authorization": {authorization}, "X-Amz-Date": {date}, "Date": {date}}
		r := &Request{Method: "POST", Path: path, Query: query, Fields: sent{h, "h"}, Body: []byte("b")}
		if refusal := (Scope{Service: "kinesis"}).Verify(r, one(exampleAccess, &Secret{Key: exampleSecret}), testNow); refusal == nil {
			t.Fatalf("%+v", refusal)
		}
	})
}
