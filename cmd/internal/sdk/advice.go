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
	"strings"
	"syscall"

	"github.com/aws/aws-sdk-go-v2/aws"
)

// This file names the fixes for common mistakes with an endpoint's scheme, its CA and the credentials.

// dummyKey is the access key ID and the secret of a client that has no credentials.
const dummyKey = "shardstream"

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
	for _, closed := range []error{io.EOF, io.ErrUnexpectedEOF, syscall.ECONNRESET, syscall.EPIPE, net.ErrClosed} {
		if errors.Is(err, closed) {
			return true
		}
	}
	return false
}

// ExplainCredentials adds the fix to an endpoint's error with an AWS error code, if the endpoint has rejected the key.
// The fix never quotes the access key ID, which is the secret if the user has swapped the two.
func ExplainCredentials(err error, code string, key aws.Credentials) error {
	return withAdvice(err, credentialsAdvice(code, err.Error(), key))
}

func credentialsAdvice(code, message string, key aws.Credentials) string {
	switch code {
	case "UnrecognizedClientException":
		if key.AccessKeyID == dummyKey {
			return "this command found no credentials: " + SetCredentials
		}
		if key.SessionToken != "" {
			return "check AWS_ACCESS_KEY_ID or the profile, and unset AWS_SESSION_TOKEN if it belongs to another access key"
		}
		return "check that AWS_ACCESS_KEY_ID or the profile names an access key of this endpoint (a temporary key also needs AWS_SESSION_TOKEN)"
	case "ExpiredTokenException":
		return "renew the temporary credentials, or ask for a new access key"
	case "InvalidSignatureException":
		return signatureAdvice(message)
	}
	return ""
}

func signatureAdvice(message string) string {
	switch {
	case strings.Contains(message, "valid region"):
		return "set --region or AWS_REGION to the endpoint's region (a gateway's --auth-region)"
	case strings.Contains(message, "Signature expired"), strings.Contains(message, "not yet current"):
		return "synchronise the clocks of this machine and the cluster"
	case strings.Contains(message, "signature we calculated"):
		return "check AWS_SECRET_ACCESS_KEY or the profile's secret, and that no proxy changes the Host header"
	}
	return ""
}

// explainResponse is like ExplainCredentials, for the key that has signed a response's request.
func explainResponse(err error, code string, response *http.Response) error {
	if response == nil || response.Request == nil {
		return err
	}
	header := response.Request.Header
	_, scope, isSigned := strings.Cut(header.Get("Authorization"), "Credential=")
	if !isSigned {
		return err
	}
	id, _, _ := strings.Cut(scope, "/")
	return ExplainCredentials(err, code, aws.Credentials{AccessKeyID: id, SessionToken: header.Get("X-Amz-Security-Token")})
}
