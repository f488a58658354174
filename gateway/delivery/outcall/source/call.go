// Package source reads the stream and the lease tables that a mirror follows, through the public APIs of Kinesis and DynamoDB. A
// mirror is a read-only stream that copies a stream at AWS or in another Shardstream cluster, its source. The role is the entry
// in the operator's delivery roles file that has the source's endpoint, region and credentials.
//
// The package has no call that changes anything, follows no redirect, and takes no address from a request (M9). Its errors name
// nothing in this cluster, so a restricted caller may see them in a mirror's status (I31).
package source

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"

	"shardstream/admin/mirrorcheck"
	"shardstream/gateway/delivery/mirrors/redact"
	"shardstream/gateway/delivery/outcall"
	"shardstream/gateway/kinesis"
	"shardstream/gateway/transport"
	"shardstream/internal/dns"
	"shardstream/internal/foreign"
	"shardstream/internal/memplan"
)

const (
	// MaxResponse is the size of the largest answer.
	MaxResponse = memplan.MirrorResponse
	// headerTimeout ends a call to a silent source. callTimeout leaves a slow link the time for the largest answer.
	headerTimeout, callTimeout = 10 * time.Second, 2 * time.Minute
	// freeAnswer is the size up to which an answer needs no reservation.
	freeAnswer = 16 << 10
)

// trimsCached is the value of kinesis.TrimsHeader that asks a Shardstream source for no more than its cached trims.
const trimsCached = "cached"

// ErrUnreachable is wrapped by the error of a call that got no complete response.
var ErrUnreachable = errors.New("cannot reach the source")

// Config describes a server. A URL can be aws.
type Config struct {
	URL, LeasesURL string
	Region         string
	Keys           aws.CredentialsProvider
	Authorities    *x509.CertPool // nil: those of the system
}

// Server is a service with streams and tables.
type Server struct {
	Config
	connections *http.Transport
	budget      *budget
}

// NewServer makes no call. Its idle connections close by themselves.
func NewServer(c Config) *Server {
	t := outcall.NewTransport(dns.Dialer(headerTimeout), true)
	t.ResponseHeaderTimeout, t.TLSClientConfig = headerTimeout, &tls.Config{RootCAs: c.Authorities}
	return &Server{c, t, newBudget()}
}

// Error is a source's refusal. Its text has only the product's own words, so it may be stored (I31).
type Error struct {
	Text      string
	Quote     foreign.Text // what the source has said
	Throttled bool

	code              string
	transient         bool // see outcall.IsTransient
	hidesRestrictions bool // see HidesRestrictions
}

func (e *Error) Error() string { return e.Text }

// PublicText marks the error as public for package redact.
func (e *Error) PublicText() string { return e.Text }

// refusalIn returns the source's refusal in err, or a zero Error.
func refusalIn(err error) *Error {
	e, _ := errors.AsType[*Error](err)
	return cmp.Or(e, &Error{})
}

// IsThrottle reports whether the source only asks the caller to slow down.
func IsThrottle(err error) bool { return refusalIn(err).Throttled }

// IsInvalidArgument reports whether the source has rejected a value, such as a sequence number that it can't have issued.
func IsInvalidArgument(err error) bool { return refusalIn(err).code == "InvalidArgumentException" }

// IsExpiredIterator reports whether the source has rejected an iterator for its age, or because its position is lost.
func IsExpiredIterator(err error) bool { return refusalIn(err).code == "ExpiredIteratorException" }

// Detail adds what the source has said to an error.
func Detail(err error) error {
	if e, ok := errors.AsType[*Error](err); ok && e.Quote != (foreign.Text{}) {
		return fmt.Errorf("%w (the source says: %w)", err, e.Quote)
	}
	return err
}

// Reserve waits until a caller may hold an answer of n bytes.
type Reserve func(ctx context.Context, n int64) error

type api struct{ service, target, contentType string }

var (
	kinesisAPI = api{"kinesis", "Kinesis_20131202.", "application/x-amz-json-1.1"}
	tablesAPI  = api{"dynamodb", "DynamoDB_20120810.", "application/x-amz-json-1.0"}
)

// request is one call. about names its resource, such as "stream orders".
type request struct {
	api
	op, about string
	in        map[string]any
	reserve   Reserve // may be nil
	trims     string  // the value of kinesis.TrimsHeader, or empty
	mirror    string  // the value of kinesis.MirrorHeader, or empty
	asksIdle  bool    // the request has kinesis.IdleHeader
	route     string  // of a GET in the console's API, which replaces op and in
	urgent    bool    // see Stream.Urgent
}

func (s *Server) call(ctx context.Context, r request, out any) error {
	return s.callWith(ctx, r, func(body []byte) error {
		if json.Unmarshal(body, out) != nil {
			return r.misfit()
		}
		return nil
	})
}

// callWith lends the body of a successful answer to parse.
func (s *Server) callWith(ctx context.Context, r request, parse func(body []byte) error) error {
	once := func() error { return s.callOnce(ctx, r, parse) }
	switch {
	case r.isControl():
		return s.budget.run(ctx, r, func() error { return retryTransient(ctx, once) })
	case r.reserve != nil: // each attempt would add a reservation, so the copier retries by itself
		return once()
	}
	return retryTransient(ctx, once)
}

func (s *Server) callOnce(ctx context.Context, r request, parse func(body []byte) error) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	response, body, err := s.exchange(ctx, r)
	defer transport.PutBuffer(body)
	switch {
	case err != nil:
		return redact.Public(fmt.Errorf("%w: %w", ErrUnreachable, outcall.Explain(err)))
	case response.StatusCode != http.StatusOK && r.route != "":
		return inventoryRefusal(r.about, response.StatusCode, body)
	case response.StatusCode != http.StatusOK:
		return s.refusal(r, response, body)
	}
	return parse(body)
}

// misfit returns the error for a successful response that lacks the form of the operation's output.
func (r request) misfit() error {
	return &Error{Text: "the source's response is not that of " + r.op + ": check the role's endpoint"}
}

// newRequest returns a signed request.
func (s *Server) newRequest(ctx context.Context, r request) (*http.Request, error) {
	url := s.URL
	if r.api == tablesAPI {
		url = s.LeasesURL
	}
	method, path := http.MethodPost, "/"
	header := http.Header{"Content-Type": {r.contentType}, "X-Amz-Target": {r.target + r.op}}
	in, _ := json.Marshal(r.in) // strings and numbers always encode
	if r.route != "" {
		method, path, header, in = http.MethodGet, "/_shardstream/api/"+r.route, http.Header{}, nil
	}
	sent, err := http.NewRequestWithContext(ctx, method, outcall.Server(url, r.service, s.Region)+path, bytes.NewReader(in))
	if err != nil {
		return nil, err
	}
	sent.Header = header
	if r.trims != "" {
		sent.Header.Set(kinesis.TrimsHeader, r.trims) // signed, so that no proxy can drop it unnoticed
	}
	if r.asksIdle {
		sent.Header.Set(kinesis.IdleHeader, "true")
	}
	if r.mirror != "" {
		sent.Header.Set(kinesis.MirrorHeader, r.mirror)
	}
	return sent, outcall.Sign(sent, in, s.Keys, r.service, s.Region)
}

// exchange sends a request, and returns the response with its body, of which it reads at most MaxResponse bytes. The caller
// passes the body to transport.PutBuffer. Before it reads a body above freeAnswer, exchange reserves the body's size, or
// MaxResponse if the size is unknown.
func (s *Server) exchange(ctx context.Context, r request) (*http.Response, []byte, error) {
	sent, err := s.newRequest(ctx, r)
	if err != nil {
		return nil, nil, err
	}
	sent.Header["Idempotency-Key"] = nil // the transport then repeats a call that meets a closed idle connection
	response, err := s.connections.RoundTrip(sent)
	if err != nil {
		return nil, nil, err
	}
	defer response.Body.Close()
	size := min(response.ContentLength, MaxResponse)
	var head []byte
	if size < 0 { // the size is unknown: read the beginning to see whether the body is small
		if head, err = io.ReadAll(io.LimitReader(response.Body, freeAnswer)); len(head) < freeAnswer {
			return response, head, err
		}
		size = MaxResponse
	}
	if size > freeAnswer && r.reserve != nil {
		if err := r.reserve(ctx, size); err != nil {
			return nil, nil, err
		}
	}
	body := bytes.NewBuffer(append(transport.GetBuffer(int(min(size, max(0, response.ContentLength)))+bytes.MinRead), head...))
	_, err = body.ReadFrom(io.LimitReader(response.Body, size))
	return response, body.Bytes(), err
}

// refusal names the cause of an error, and its remedy.
func (s *Server) refusal(r request, response *http.Response, body []byte) error {
	code, message := outcall.APIError(response.Header, body)
	e := &Error{Quote: outcall.Quote(code, strings.TrimSuffix(message, ".")), Throttled: outcall.IsThrottle(response.StatusCode, code), code: code}
	e.transient = outcall.IsTransient(response.StatusCode, code)
	switch {
	case e.Throttled:
		e.Text = "the source throttles " + r.op + " for the " + r.about + ": other consumers may use up its limits"
	case code == kinesis.CodeOwnMirror:
		e.Text = "the role's endpoint leads to this mirror itself: give the role an address that only the source has"
	case code == "ResourceNotFoundException" && r.in["ShardId"] != nil: // AWS has one answer for both causes
		e.Text = fmt.Sprintf("the source has no %s any more, or that stream lacks %s", r.about, r.in["ShardId"])
	case code == "ResourceNotFoundException":
		e.Text = fmt.Sprintf("the source has no %s in the region %s: check the name, and the role's region and endpoint", r.about, s.Region)
	case strings.HasPrefix(code, "AccessDenied"):
		e.Text = fmt.Sprintf("%s %s:%s on the %s at the source", mirrorcheck.SourceDenies, r.service, r.op, r.about)
	case strings.HasPrefix(code, "KMS"):
		e.Text = fmt.Sprintf("%s the %s for the role, which needs kms:Decrypt on an enabled key: %v",
			mirrorcheck.SourceCannotDecrypt, r.about, foreign.Code(code))
	case strings.Contains(code, "Signature"): // AWS's text can quote the session token
		e.Text, e.Quote = "the source refuses the signature: check the role's secret key, and the gateway's clock", foreign.Text{}
		if strings.Contains(message, "region") {
			e.Text = "the source is not in the region " + s.Region + ": correct the role's region"
		}
	case code == "UnrecognizedClientException" || code == "InvalidClientTokenId" || code == "ExpiredTokenException":
		e.Text = "the source does not know the role's access key, or that key has expired"
	case code == "":
		e.Text = fmt.Sprintf("the source responds to %s with status %d: check the role's endpoint", r.op, response.StatusCode)
	default:
		e.Text = fmt.Sprintf("the source refuses %s for the %s: %v", r.op, r.about, foreign.Code(code))
	}
	return e
}
