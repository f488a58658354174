// Package client is the Kinesis client of the load generator. It builds each request once
// and only patches it before it is sent again. This leaves most of the processor time to
// the server under test, which usually runs on the same machine.
//
// It is not for applications: it never retries, and reads only the parts of an answer that
// a measurement needs. Because it sends nothing twice, a record that is found twice was
// stored twice.
package client

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
)

// API has the parts of a request that depend on the service.
type API struct{ Service, Prefix, ContentType string }

var kinesisAPI = API{"kinesis", "Kinesis_20131202.", "application/x-amz-json-1.1"}

type Target struct {
	API     API // Kinesis, unless the caller changes it
	url     *url.URL
	address string // host and port to dial
	tls     *tls.Config

	// These fields are unset until Sign is called.
	region      string
	credentials aws.CredentialsProvider
	signer      *v4.Signer // caches the signing key
}

func NewTarget(endpoint string) (*Target, error) {
	u, err := url.Parse(endpoint)
	if err != nil || (u.Scheme != "http" && u.Scheme != "https") || u.Host == "" {
		return nil, fmt.Errorf("want http://HOST:PORT or https://HOST:PORT")
	}
	t := &Target{url: u, address: u.Host, API: kinesisAPI}
	if u.Port() == "" {
		t.address = net.JoinHostPort(u.Hostname(), map[string]string{"http": "80", "https": "443"}[u.Scheme])
	}
	if u.Scheme == "https" {
		t.tls = &tls.Config{ServerName: u.Hostname(), NextProtos: []string{"http/1.1"}}
	}
	return t, nil
}

// URL returns the endpoint. The caller must not change it.
func (t *Target) URL() *url.URL { return t.url }

// SkipVerify makes https connections trust any certificate.
func (t *Target) SkipVerify() {
	if t.tls != nil {
		t.tls.InsecureSkipVerify = true
	}
}

// Trust makes https connections trust these authorities. nil stands for those of the system.
func (t *Target) Trust(authorities *x509.CertPool) {
	if t.tls != nil {
		t.tls.RootCAs = authorities
	}
}

// Sign adds a valid SigV4 signature to every request. The client then hashes every body.
func (t *Target) Sign(region string, credentials aws.CredentialsProvider) {
	t.region, t.credentials = region, credentials
	t.signer = v4.NewSigner()
}

// Request is a complete HTTP request, ready to be sent. Its body may change in place before
// it is sent again.
type Request struct {
	op   string
	wire []byte
	body int // where the body begins in wire
}

// Op returns the name of the operation.
func (r *Request) Op() string { return r.op }

// Body returns the request's body, which the caller may change in place.
func (r *Request) Body() []byte { return r.wire[r.body:] }

func (t *Target) NewRequest(op string, body []byte) *Request {
	r := &Request{wire: make([]byte, 0, 512+len(body))}
	t.SetRequest(r, op, body)
	return r
}

// SetRequest replaces a request, and reuses its memory.
func (t *Target) SetRequest(r *Request, op string, body []byte) {
	r.op, r.wire = op, t.appendHeader(r.wire[:0], op, len(body))
	if t.credentials == nil {
		// Some emulators only check that there is a signature.
		r.wire = fmt.Appendf(r.wire, "X-Amz-Date: 20200101T000000Z\r\nAuthorization: AWS4-HMAC-SHA256 "+
			"Credential=bench/20200101/us-east-1/%s/aws4_request, SignedHeaders=host;x-amz-date, Signature=%064d\r\n", t.API.Service, 0)
	}
	r.wire = append(r.wire, "\r\n"...)
	r.body = len(r.wire)
	r.wire = append(r.wire, body...)
}

func (t *Target) appendHeader(dst []byte, op string, bodyLen int) []byte {
	path := cmp.Or(t.url.EscapedPath(), "/")
	dst = append(dst, "POST "+path+" HTTP/1.1\r\nHost: "+t.url.Host+"\r\nContent-Type: "+t.API.ContentType+
		"\r\nX-Amz-Target: "+t.API.Prefix+op+"\r\nContent-Length: "...)
	dst = strconv.AppendInt(dst, int64(bodyLen), 10)
	return append(dst, "\r\n"...)
}

// signedHeader returns the complete header for a body, signed now.
func (t *Target) signedHeader(ctx context.Context, op string, body []byte) ([]byte, error) {
	r, err := t.httpRequest(ctx, op, body)
	if err != nil {
		return nil, err
	}
	header := t.appendHeader(nil, op, len(body))
	for _, name := range []string{"X-Amz-Date", "X-Amz-Security-Token", "Authorization"} {
		if v := r.Header.Get(name); v != "" {
			header = append(header, name+": "+v+"\r\n"...)
		}
	}
	return append(header, "\r\n"...), nil
}

// httpRequest returns a request for net/http. It signs the request if the target has credentials.
func (t *Target) httpRequest(ctx context.Context, op string, body []byte) (*http.Request, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, t.url.String(), bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	r.Header.Set("Content-Type", t.API.ContentType)
	r.Header.Set("X-Amz-Target", t.API.Prefix+op)
	if t.credentials == nil {
		return r, nil
	}
	credentials, err := t.credentials.Retrieve(ctx)
	if err != nil {
		return nil, err
	}
	sum := sha256.Sum256(body)
	return r, t.signer.SignHTTP(ctx, credentials, r, hex.EncodeToString(sum[:]), t.API.Service, t.region, time.Now())
}
