// Package outcall has what a gateway's HTTP calls to other servers share: transports, signatures, and errors
// that tell neither an address nor a secret.
package outcall

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"syscall"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/retry"

	"shardstream/internal/awsconfig"
	"shardstream/internal/foreign"
	"shardstream/internal/text"
	"shardstream/stream"
)

const maxQuote = 200 // bytes of a server's text

// NewTransport returns a transport that speaks HTTP/1.1. Its RoundTrip follows no redirect.
func NewTransport(dial func(ctx context.Context, network, address string) (net.Conn, error), keepAlive bool) *http.Transport {
	return &http.Transport{
		Proxy: http.ProxyFromEnvironment, DialContext: dial,
		TLSHandshakeTimeout: 10 * time.Second, IdleConnTimeout: time.Minute, MaxIdleConnsPerHost: 1024,
		MaxResponseHeaderBytes: 64 << 10, DisableCompression: true, DisableKeepAlives: !keepAlive,
	}
}

// Server returns a URL without a final slash. For the URL aws, it returns that of a service in a region.
func Server(url, service, region string) string {
	if url == "aws" {
		return "https://" + stream.AWSHost(service, region)
	}
	return strings.TrimRight(url, "/")
}

var errNoKeys = errors.New("the gateway finds no AWS credentials for the role: set AWS's environment variables, or give the role access-key and secret-key")

// Sign adds a signature to a request, unless keys is nil.
func Sign(r *http.Request, body []byte, keys aws.CredentialsProvider, service, region string) error {
	if keys == nil {
		return nil
	}
	current, err := keys.Retrieve(r.Context())
	if err != nil {
		return errNoKeys
	}
	return awsconfig.Sign(r, body, current, service, region)
}

// APIError returns the error in an answer of a function or of one of AWS's APIs.
func APIError(header http.Header, body []byte) (code, message string) {
	var e struct {
		ErrorType, ErrorMessage, Message string
		Code                             string `json:"__type"`
	}
	_ = json.Unmarshal(body, &e) // the body may be plain text
	code, _, _ = strings.Cut(header.Get("X-Amzn-Errortype"), ":")
	return cmp.Or(e.ErrorType, code, e.Code[strings.LastIndex(e.Code, "#")+1:]), cmp.Or(e.ErrorMessage, e.Message)
}

// IsThrottle reports whether an error of one of AWS's APIs only asks the caller to slow down.
func IsThrottle(status int, code string) bool {
	_, isListed := retry.DefaultThrottleErrorCodes[code]
	return isListed || strings.Contains(code, "Throttl") || strings.HasSuffix(code, "ExceededException") || status == http.StatusTooManyRequests
}

// IsTransient reports whether AWS's SDKs retry an error for another reason than throttling.
func IsTransient(status int, code string) bool {
	_, byStatus := retry.DefaultRetryableHTTPStatusCodes[status]
	_, byCode := retry.DefaultRetryableErrorCodes[code]
	return byStatus || byCode
}

// Explain returns the cause of a network error, without the addresses that the error's text has.
func Explain(err error) foreign.Text {
	if cause := knownCause(err); cause != "" {
		return foreign.Own(cause)
	}
	for errors.Unwrap(err) != nil {
		err = errors.Unwrap(err)
	}
	return Quote(err.Error()) // net/http quotes an answer that it can't parse
}

func knownCause(err error) string {
	errno, isErrno := errors.AsType[syscall.Errno](err)
	slow, isNetwork := errors.AsType[net.Error](err)
	switch {
	case errors.As(err, new(*net.DNSError)):
		return "the host name does not resolve"
	case errors.As(err, new(*tls.CertificateVerificationError)):
		return "the server's certificate has expired, names another host, or has an unknown issuer (see SSL_CERT_FILE)"
	case errors.As(err, new(tls.RecordHeaderError)), errors.Is(err, http.ErrSchemeMismatch):
		return "the server does not speak TLS: try http://"
	case errors.Is(err, errNoKeys):
		return errNoKeys.Error()
	case isErrno:
		return errno.Error()
	case isNetwork && slow.Timeout():
		return "the server does not respond"
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return "the server closed the connection"
	}
	return ""
}

// Quote returns a server's texts, separated by colons.
func Quote(texts ...string) foreign.Text {
	var parts []string
	for _, t := range texts {
		t = clip(t)
		if t != "" {
			parts = append(parts, t)
		}
	}
	return foreign.Quote(strings.Join(parts, ": "))
}

// clip returns a server's text as one short line.
func clip(s string) string {
	s = strings.TrimSpace(s)
	if len(s) > maxQuote {
		s = strings.ToValidUTF8(s[:maxQuote], "") + "..."
	}
	return text.Printable([]byte(s))
}
