package sdk

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"syscall"
)

// This file names the fixes for common mistakes with an endpoint's scheme, its CA and the credentials.

// SetCredentials tells the user how to give a command an access key.
const SetCredentials = "set both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or name a profile that has a key with --profile"

// advisedError is an error whose text ends with a fix. It wraps its cause, which decides whether a call is retried.
type advisedError struct {
	cause error
	text  string
}

func (a *advisedError) Error() string { return a.text }
func (a *advisedError) Unwrap() error { return a.cause }

func withAdvice(err error, advice string) error {
	if advice == "" {
		return err
	}
	shown := err
	if request, ok := errors.AsType[*url.Error](err); ok {
		shown = request.Err
	}
	return &advisedError{err, strings.TrimRight(shown.Error(), ". ") + "; " + advice}
}

// ExplainConnection adds the fix to an error that a wrong scheme or an untrusted certificate can cause, and returns
// other errors unchanged. It is only for an endpoint that has not responded yet.
func ExplainConnection(err error, endpoint *url.URL) error {
	return withAdvice(err, connectionAdvice(err, endpoint))
}

// isWrongEndpoint reports whether err shows a mistake in an endpoint's scheme, port or certificate, which no wait would fix.
func isWrongEndpoint(err error, endpoint string) bool {
	address, invalid := url.Parse(endpoint)
	return invalid == nil && connectionAdvice(err, address) != ""
}

func connectionAdvice(err error, endpoint *url.URL) string {
	invalid, isInvalid := errors.AsType[x509.CertificateInvalidError](err)
	switch {
	case errors.As(err, new(x509.HostnameError)):
		return "use a name from the certificate in --endpoint, or add this name to the certificate " +
			"with 'shardstream cluster init --tls-host', 'shardstream certs issue --host' or 'shardstream dev --tls-host'"
	case isInvalid && invalid.Reason == x509.Expired:
		return "check this machine's clock, or renew the gateway's certificate"
	case errors.As(err, new(*tls.CertificateVerificationError)):
		return "set AWS_CA_BUNDLE, or the profile's ca_bundle, to the endpoint's CA certificate: " +
			"ca.crt from 'shardstream certs', or tls/cert.pem in the data directory of 'shardstream dev'"
	case errors.Is(err, http.ErrSchemeMismatch), errors.As(err, new(tls.RecordHeaderError)):
		return fmt.Sprintf("this port does not serve TLS: check the port, or use --endpoint http://%s", endpoint.Host)
	case strings.Contains(err.Error(), "malformed HTTP"), strings.Contains(err.Error(), "tls: certificate required"):
		return "check that --endpoint has the scheme and the port of a gateway (4567 by default), not the port of a broker"
	case endpoint.Scheme == "http" && isClosedByPeer(err):
		return fmt.Sprintf("the endpoint closed the connection without a response: if it serves TLS, use --endpoint https://%s", endpoint.Host)
	}
	return ""
}

func isClosedByPeer(err error) bool {
	signs := []error{io.EOF, io.ErrUnexpectedEOF, syscall.ECONNRESET, syscall.EPIPE, net.ErrClosed}
	return slices.ContainsFunc(signs, func(sign error) bool { return errors.Is(err, sign) })
}

// ExplainCredentials adds the fix to an endpoint's error with an AWS error code, if the endpoint has rejected the key.
func ExplainCredentials(err error, code string) error {
	return withAdvice(err, credentialsAdvice[code])
}

// credentialsAdvice has the fixes by error code.
var credentialsAdvice = map[string]string{
	"UnrecognizedClientException": SetCredentials + "; the key must be one of this endpoint, and only a temporary key has an AWS_SESSION_TOKEN",
	"ExpiredTokenException":       "renew the temporary credentials, or ask for a new access key",
	"InvalidSignatureException":   "check AWS_SECRET_ACCESS_KEY or the profile's secret, --region, and this machine's clock",
}
