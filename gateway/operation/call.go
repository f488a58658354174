// Package operation provides what all operations share: authorization,
// decoding, metadata, calls to shard leaders, retries, and error answers.
//
// A family of operations is a package that returns a Table. Its functions
// receive a Call.
package operation

import (
	"cmp"
	"context"
	"encoding/hex"
	"net/http"
	"net/url"
	"runtime/debug"
	"strings"
	"time"

	"shardstream/gateway/access/credentials"
	"shardstream/gateway/access/policy"
	"shardstream/gateway/access/sigv4"
	"shardstream/gateway/kinesis"
	"shardstream/gateway/transport"
	"shardstream/internal/tracing"
	"shardstream/metadata"
)

// Behaviour: the gateway checks a request in AWS's order: CORS, method, body
// and content type, syntax, operation, signature, rights, types, constraints,
// semantics.

const (
	contentTypePlainJSON = "application/json"
	defaultRegion        = "us-east-1"

	xmlUnknown = "<UnknownOperationException/>\n"

	coralSerialization = `{"Output":{"__type":"com.amazon.coral.service#SerializationException"},"Version":"1.0"}`
	coralUnknown       = `{"Output":{"__type":"com.amazon.coral.service#UnknownOperationException"},"Version":"1.0"}`
)

// Call gives an operation its request and the shared Service.
type Call struct {
	*transport.Request
	*Service
	Deadline time.Time
	Op       kinesis.Op
	Format   kinesis.Format
	// DryRun is the input's member of that name. The operation sets it, makes its checks, and then
	// returns kinesis.DryRunPassed.
	DryRun bool
	who    *credentials.Credential // the caller; nil if authentication is off
	api    *API                    // nil for Kinesis
	class  Class
	// inSession means that a session of the console has authenticated the call. It has no signature.
	inSession bool
	unsigned  bool        // the operation is API.Unsigned
	supposed  policy.Case // only Explain sets it
	// reauthorized is the metadata by which a long call has last found that who still has its rights.
	reauthorized *metadata.View

	// These fields are for the audit log. Most puts have no decoded input.
	input                 any
	streamName, streamARN string
	newQueueID            string
	resourceKind          string
	resources             []string // of another API
	isReplay              bool
	subject               string                  // of a token with a valid signature
	issued                *credentials.Credential // the session that the call has started

	// waiting is nil until the first call of Context. Most puts never need it,
	// because they wait only for their Append.
	waiting context.Context
	cancel  context.CancelFunc

	// Missing is set if the call's stream turns out to be deleted. run then
	// repeats the operation, because a new stream may have the same name.
	Missing *metadata.Stream
	charged bool // ChargePut has charged this call

	spanEnd func(tracing.Outcome) // nil if the call has no span
}

// Context returns a context that ends at the call's deadline, or with c.Client.
func (c *Call) Context() context.Context {
	if c.waiting == nil {
		c.waiting, c.cancel = context.WithDeadline(c.Client, c.Deadline)
	}
	return c.waiting
}

// Fork returns a copy of the call, with which another goroutine can call shard leaders.
func (c *Call) Fork() *Call {
	c.Context() // both share one context, which c cancels
	fork := *c
	return &fork
}

// StopWaiting cancels the context that Context returned.
func (c *Call) StopWaiting() {
	if c.cancel != nil {
		c.cancel()
	}
	c.waiting, c.cancel = nil, nil
}

// WaitAgain replaces the call's context with a child of ctx that lasts another
// RequestTimeout.
func (c *Call) WaitAgain(ctx context.Context) {
	c.StopWaiting()
	c.waiting, c.cancel = context.WithTimeout(ctx, c.Config.RequestTimeout)
}

// Within replaces the limits of the call's further work. That work ends with ctx or at the deadline.
func (c *Call) Within(ctx context.Context, deadline time.Time) {
	c.StopWaiting()
	c.Client, c.Deadline = ctx, deadline
}

// Reserve makes room for an answer of about n bytes.
func (c *Call) Reserve(n int) *kinesis.Error {
	if err := c.Request.Reserve(c.Context, n); err != nil {
		return c.Fail(err, Subject{})
	}
	return nil
}

// Region returns the region in the request's signature, or defaultRegion.
func (c *Call) Region() string {
	if c.inSession {
		return c.ConsoleRegion()
	}
	return regionOf(c.Header, c.Query)
}

// Answer checks and runs a request. The reply uses the request's buffers, so
// the caller must write the reply before it releases them.
func (s *Service) Answer(r *transport.Request) transport.Reply {
	c := &Call{Request: r, Service: s}
	defer c.StopWaiting()
	t := parseTarget(c.Header.Get("X-Amz-Target"))
	if !t.known {
		api := s.apiOf(r)
		if answer, other := transport.RefuseOtherService(r); other && !api.knows(r) {
			return c.refuse(t, answer)
		}
		if c.api = api; api != nil {
			return c.answerAPI()
		}
	}
	c.class = classOf(t.op)
	format, answer := c.sortOut(t)
	if answer.Status != 0 {
		return c.refuse(t, answer)
	}
	c.Op, c.Format, c.Out = t.op, format, transport.GetBuffer(0)
	c.Deadline = time.Now().Add(s.Config.RequestTimeout)
	failure := c.run(s.served[t.op])
	code := "ok"
	answer = transport.Reply{Status: http.StatusOK, ContentType: format.ContentType()}
	if failure != nil {
		code = failure.Code
		answer.Status = failure.Status
		c.Out = failure.AppendBody(c.Out[:0], format)
	}
	answer.Body = c.Out
	// Measure before writing, so that a slow client does not count as a slow
	// operation.
	s.Metrics.Observe(string(t.op), code, c.Started)
	c.auditCall(t.op, answer.Status, code)
	return answer
}

// refuse counts and audits a request that reaches no operation, and returns its answer.
func (c *Call) refuse(t target, answer transport.Reply) transport.Reply {
	c.Metrics.Observe(t.label(), "BadRequest", c.Started)
	c.auditCall(t.op, answer.Status, "BadRequest")
	return answer
}

// run authenticates the caller and runs the operation. A panic fails only this
// request.
func (c *Call) run(serve Handler) (failure *kinesis.Error) {
	defer func() {
		if p := recover(); p != nil {
			c.Log.Error("panic in an operation", "operation", c.Op, "request", c.RequestID(), "panic", p, "stack", string(debug.Stack()))
			failure = kinesis.InternalFailure()
		}
		if c.spanEnd != nil {
			c.endSpan(failure)
		}
	}()
	if failure := c.authenticate(); failure != nil {
		if c.api == nil && !c.ForSite {
			return cmp.Or(c.syntaxError(c.Format), failure) // AWS checks the syntax before the signature
		}
		return failure
	}
	if c.Config.Tracer != nil {
		c.beginSpan()
	}
	if c.DroppedHash != nil {
		return transport.Busy() // the retry will get memory from its key's share
	}
	if failure := c.refuseReplay(); failure != nil {
		return failure
	}
	if failure := c.chargeRequest(); failure != nil {
		return failure
	}
	if c.api == nil {
		if failure := c.Inflate(); failure != nil {
			return failure
		}
	}
	failure = serve(c)
	if c.api == nil && c.Missing != nil && c.IsDeleted(c.Missing) {
		// The metadata was stale. Retry, because a new stream may have the same
		// name.
		failure = serve(c)
	}
	if c.DryRun {
		c.refundDryRun()
	}
	return failure
}

func (c *Call) RequestID() string { return transport.FormatID(c.ID) }

// sortOut returns the request's format. If the request is not a Kinesis call,
// it also returns the error reply. Otherwise the reply has status 0, and the
// caller must still authenticate the request.
func (c *Call) sortOut(t target) (kinesis.Format, transport.Reply) {
	contentType := transport.MediaType(c.Header.Get("Content-Type"))
	if len(c.Body) == 0 && c.DroppedHash == nil {
		// AWS answers in CBOR unless the request has AWS's JSON content type.
		f := kinesis.CBOR
		if contentType == kinesis.JSON.ContentType() {
			f = kinesis.JSON
		}
		e := kinesis.UnknownOperation()
		if t.known {
			e = kinesis.MalformedBody()
		}
		return f, errorReply(e, f)
	}
	switch contentType {
	case kinesis.JSON.ContentType(), kinesis.CBOR.ContentType():
	case contentTypePlainJSON:
		if c.syntaxError(kinesis.JSON) != nil {
			return 0, transport.Reply{Status: http.StatusBadRequest, ContentType: contentTypePlainJSON, Body: []byte(coralSerialization)}
		}
		return 0, transport.Reply{Status: http.StatusNotFound, ContentType: contentTypePlainJSON, Body: []byte(coralUnknown)}
	default:
		if t.service == "" || t.operation == "" {
			return 0, transport.Reply{Status: http.StatusForbidden, Body: []byte(transport.AccessDenied)}
		}
		if failure := c.authenticate(); failure != nil {
			return 0, asXML(failure)
		}
		return 0, transport.Reply{Status: http.StatusNotFound, Body: []byte(xmlUnknown)}
	}
	f := transport.FormatOf(contentType)
	if t.known && c.served[t.op] != nil {
		return f, transport.Reply{} // the operation's decoder checks the body
	}
	return f, errorReply(cmp.Or(c.syntaxError(f), kinesis.UnknownOperation()), f)
}

func errorReply(e *kinesis.Error, f kinesis.Format) transport.Reply {
	return transport.Reply{Status: e.Status, ContentType: f.ContentType(), Body: e.AppendBody(nil, f)}
}

// syntaxError returns an error if the body of a refused request is not an object. With authentication it
// parses only small bodies, because the caller may be anybody. It never inflates a body.
func (c *Call) syntaxError(f kinesis.Format) *kinesis.Error {
	if c.IsCompressed() || c.Config.Credentials != nil && (c.DroppedHash != nil || len(c.Body) > transport.SmallBody) {
		return nil
	}
	return kinesis.CheckSyntax(f, c.Body)
}

// target is the X-Amz-Target header, split at the first dot.
type target struct {
	service, operation string
	op                 kinesis.Op
	known              bool // the header names a Kinesis operation
}

func parseTarget(s string) target {
	var t target
	t.service, t.operation, _ = strings.Cut(s, ".")
	if t.service == kinesis.TargetPrefix {
		t.op, t.known = kinesis.LookupOp(t.operation)
	}
	return t
}

// label returns the operation's metric label. Unknown operations share one
// label, so that clients cannot create new series.
func (t target) label() string {
	if t.known {
		return string(t.op)
	}
	return "none"
}

// regionOf returns the region of a request's credential scope,
// KEY/DATE/REGION/SERVICE/aws4_request.
func regionOf(h transport.Header, query string) string {
	_, scope, ok := strings.Cut(h.Get("Authorization"), "Credential=")
	if ok {
		scope, _, _ = strings.Cut(scope, ",")
	} else if query != "" {
		values, _ := url.ParseQuery(query) // on error, values still has the valid parameters
		scope = values.Get("X-Amz-Credential")
	}
	parts := strings.SplitN(strings.TrimSpace(scope), "/", 4)
	if len(parts) < 4 || !sigv4.IsRegion([]byte(parts[2])) {
		return defaultRegion
	}
	return parts[2]
}

// ParseID parses a UUID in the form 8-4-4-4-12, in upper or lower case.
func ParseID(s string) (id [16]byte, ok bool) {
	if len(s) != 36 || s[8] != '-' || s[13] != '-' || s[18] != '-' || s[23] != '-' {
		return id, false
	}
	digits := s[:8] + s[9:13] + s[14:18] + s[19:23] + s[24:]
	if _, err := hex.Decode(id[:], []byte(digits)); err != nil {
		return [16]byte{}, false
	}
	return id, true
}

// Handler runs one operation. It reads c.Body and writes the answer to c.Out.
type Handler func(c *Call) *kinesis.Error

type Table map[kinesis.Op]Handler

// Decode decodes a call's body, authorizes the call, and validates the input.
func Decode[In any](c *Call) (*In, *kinesis.Error) {
	return DecodeWith[In](c, kinesis.Validate)
}

// DecodeWith is like Decode, but checks the input's constraints with validate.
func DecodeWith[In any](c *Call, validate func(in any) *kinesis.Error) (*In, *kinesis.Error) {
	in, failure := kinesis.Decode(c.Op, c.Format, c.Body)
	c.input = in
	if failure = c.permit(in, failure); failure != nil {
		return nil, failure
	}
	if failure := validate(in); failure != nil {
		return nil, failure
	}
	return in.(*In), nil
}

// Typed returns a handler that decodes the input, applies the call rate, calls
// f, and encodes the output. If f returns a nil output, the answer is empty.
func Typed[In, Out any](f func(*Call, *In) (*Out, *kinesis.Error)) Handler {
	return func(c *Call) *kinesis.Error {
		in, failure := Decode[In](c)
		if failure != nil {
			return failure
		}
		if failure := c.countCall(in); failure != nil {
			return failure
		}
		out, failure := f(c, in)
		if failure != nil {
			return failure
		}
		if out != nil {
			c.Out = kinesis.AppendOutput(c.Out[:0], c.Format, out)
		}
		return nil
	}
}

// Empty is the output type of operations whose answer has no body.
type Empty struct{}
