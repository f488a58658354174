package sigv4

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net/http"
	"net/textproto"
	"net/url"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"pgregory.net/rapid"

	"shardstream/gateway/kinesis"
)

var testNow = time.Date(2026, 11, 24, 8, 0, 0, 0, time.UTC)

// sent implements Fields with an http.Header, as a server receives it.
type sent struct {
	http.Header
	host string
}

func (f sent) Append(dst, name []byte, i int) ([]byte, bool) {
	values := f.Values(textproto.CanonicalMIMEHeaderKey(string(name)))
	if string(name) == "host" {
		values = []string{f.host}
	}
	if i >= len(values) {
		return dst, false
	}
	return append(dst, values[i]...), true
}

// received converts a request of the SDK to the Request that a server receives.
func received(r *http.Request, body []byte) *Request {
	host := r.Host
	if host == "" {
		host = r.URL.Host
	}
	h := r.Header.Clone()
	if r.ContentLength > 0 {
		h.Set("Content-Length", strconv.FormatInt(r.ContentLength, 10))
	}
	return &Request{Method: r.Method, Path: r.URL.EscapedPath(), Query: r.URL.RawQuery, Fields: sent{h, host}, Body: body}
}

func hashOf(body []byte) string {
	sum := sha256.Sum256(body)
	return hex.EncodeToString(sum[:])
}

// one returns a find function for Verify that knows a single access key.
func one(accessKey string, s *Secret) func(_, _ []byte) *Secret {
	return func(b, _ []byte) *Secret {
		if string(b) != accessKey {
			return nil
		}
		return s
	}
}

// signedCase is a random request that the SDK has signed.
type signedCase struct {
	scope  Scope
	access string
	secret *Secret
	at     time.Time
	r      *Request
	signed []string // names of signed headers
}

func drawSigned(t *rapid.T) signedCase {
	word := rapid.StringMatching(`[A-Za-z0-9]{1,12}`)
	any := rapid.StringMatching(`[ -~é漢]{0,20}`)
	c := signedCase{
		scope:  Scope{Service: "kinesis"},
		access: rapid.StringMatching(`[A-Z0-9]{4,20}`).Draw(t, "access"),
		secret: &Secret{Key: rapid.StringMatching(`[!-~]{1,80}`).Draw(t, "secret")},
		at:     testNow.Add(time.Duration(rapid.IntRange(-300, 300).Draw(t, "skew")) * time.Second),
	}
	if rapid.Bool().Draw(t, "session") {
		c.secret.Token = rapid.StringMatching(`[A-Za-z0-9+/=]{1,100}`).Draw(t, "token")
	}
	method := rapid.SampledFrom([]string{"POST", "GET", "PUT"}).Draw(t, "method")
	path := ""
	for range rapid.IntRange(0, 3).Draw(t, "segments") {
		path += "/" + rapid.StringMatching(`[a-z0-9~_ %é漢=:+]{1,8}`).Draw(t, "segment")
	}
	if path == "" || rapid.Bool().Draw(t, "slash") {
		path += "/"
	}
	body := []byte(any.Draw(t, "body"))
	u := &url.URL{Scheme: "http", Host: word.Draw(t, "host") + ":4567", Path: path}
	query := url.Values{}
	for range rapid.IntRange(0, 3).Draw(t, "params") {
		query.Add(word.Draw(t, "param"), any.Draw(t, "value"))
	}
	u.RawQuery = query.Encode()
	r, err := http.NewRequest(method, u.String(), strings.NewReader(string(body)))
	if err != nil {
		t.Fatal(err)
	}
	for range rapid.IntRange(0, 4).Draw(t, "headers") {
		r.Header.Add("X-"+word.Draw(t, "name"), strings.TrimSpace(any.Draw(t, "field")))
	}
	r.Header.Set("X-Amz-Target", "Kinesis_20131202.PutRecord")
	hash := hashOf(body)
	if rapid.Bool().Draw(t, "hash") {
		r.Header.Set("X-Amz-Content-Sha256", hash)
	}
	region := rapid.StringMatching(`[a-z]{2}-[a-z]{4,9}-[1-9]`).Draw(t, "region")
	if rapid.Bool().Draw(t, "one region") {
		c.scope.Region = region
	}
	keys := aws.Credentials{AccessKeyID: c.access, SecretAccessKey: c.secret.Key, SessionToken: c.secret.Token}
	signer := v4.NewSigner(func(o *v4.SignerOptions) { o.DisableHeaderHoisting = true })
	names := ""
	if rapid.Bool().Draw(t, "presigned") {
		uri, headers, err := signer.PresignHTTP(t.Context(), keys, r, hash, "kinesis", region, c.at)
		if err != nil {
			t.Fatal(err)
		}
		p, err := http.NewRequest(method, uri, strings.NewReader(string(body)))
		if err != nil {
			t.Fatal(err)
		}
		headers.Del("Host")
		p.Header = headers
		r, names = p, p.URL.Query().Get("X-Amz-SignedHeaders")
	} else {
		if err := signer.SignHTTP(t.Context(), keys, r, hash, "kinesis", region, c.at); err != nil {
			t.Fatal(err)
		}
		_, names, _ = strings.Cut(r.Header.Get("Authorization"), "SignedHeaders=")
		names, _, _ = strings.Cut(names, ",")
	}
	c.r, c.signed = received(r, body), strings.Split(names, ";")
	return c
}

func (c signedCase) verify() *kinesis.Error {
	return c.scope.Verify(c.r, one(c.access, c.secret), testNow)
}

// TestOracle checks that Verify accepts requests that the SDK has signed. It must refuse
// them with another secret, or after a change of one signed byte.
func TestOracle(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := drawSigned(t)
		for range 2 { // the second time with the cached signing key
			if refusal := c.verify(); refusal != nil {
				t.Fatalf("refused: %+v", refusal)
			}
		}
		if refusal := c.scope.Verify(c.r, one(c.access, &Secret{Key: c.secret.Key + "x", Token: c.secret.Token}), testNow); refusal == nil || *refusal != *kinesis.SignatureMismatch() {
			t.Fatalf("another secret: %+v", refusal)
		}
		what := c.spoil(t)
		if refusal := c.verify(); refusal == nil {
			t.Fatalf("accepted although %s has changed", what)
		}
	})
}

// spoil changes one byte of a random signed part. It returns the name of that part.
func (c *signedCase) spoil(t *rapid.T) string {
	change := func(s string) string {
		if s == "" {
			return "x"
		}
		i := rapid.IntRange(0, len(s)-1).Draw(t, "at")
		with := byte('x') // not a hexadecimal digit, so that a changed escape is invalid
		if s[i] == with {
			with = 'y'
		}
		return s[:i] + string(with) + s[i+1:]
	}
	fields := c.r.Fields.(sent)
	parts := []string{"method", "path", "host", "query", "body"}
	if fields.Get("Authorization") != "" {
		parts = append(parts, "Authorization")
	}
	for _, name := range c.signed {
		if name != "host" {
			parts = append(parts, name)
		}
	}
	part := rapid.SampledFrom(parts).Draw(t, "part")
	switch part {
	case "method":
		c.r.Method = change(c.r.Method)
	case "path":
		c.r.Path = change(c.r.Path)
	case "query":
		c.r.Query = change(c.r.Query)
	case "host":
		fields.host = change(fields.host)
		c.r.Fields = fields
	case "body":
		c.r.Body = []byte(change(string(c.r.Body)))
	default:
		values := fields.Values(part)
		i := rapid.IntRange(0, len(values)-1).Draw(t, "value")
		before := values[i]
		if part == "Authorization" {
			// Change only a value or the algorithm. The spaces in the header do not matter.
			name := rapid.SampledFrom([]string{"AWS4-HMAC-SHA256", "Credential=", "SignedHeaders=", "Signature="}).Draw(t, "of it")
			head, tail, _ := strings.Cut(before, name)
			value, rest, _ := strings.Cut(tail, ",")
			if name == "AWS4-HMAC-SHA256" {
				values[i] = head + change(name) + tail
			} else {
				values[i] = head + name + change(value)
				if rest != "" {
					values[i] += "," + rest
				}
			}
		} else {
			values[i] = change(before)
		}
		return fmt.Sprintf("%s from %q to %q", part, before, values[i])
	}
	return part
}
