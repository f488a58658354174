package operation

import (
	"cmp"
	"net/http"
	"runtime/debug"
	"strings"
	"time"

	"shardstream/gateway/kinesis"
	"shardstream/gateway/transport"
)

// Behaviour: the gateway checks a request in AWS's order: CORS, method, body
// and content type, syntax, operation, signature, permissions, types, constraints,
// semantics.

const (
	contentTypePlainJSON = "application/json"

	xmlUnknown = "<UnknownOperationException/>\n"

	// Coral is the name that AWS's front end has in its errors. It sends these bodies for the content type application/json.
	coralSerialization = `{"Output":{"__type":"com.amazon.coral.service#SerializationException"},"Version":"1.0"}`
	coralUnknown       = `{"Output":{"__type":"com.amazon.coral.service#UnknownOperationException"},"Version":"1.0"}`
)

// Respond checks and runs a request. The reply uses the request's buffers, so
// the caller must write the reply before it releases them.
func (s *Service) Respond(r *transport.Request) transport.Reply {
	c := &Call{Request: r, Service: s}
	defer c.StopWaiting()
	t := parseTarget(c.Header.Get("X-Amz-Target"))
	if !t.known {
		api := s.apiOf(r)
		if answer, other := transport.RefuseOtherService(r); other && !api.knows(r) {
			return c.refuse(t, answer)
		}
		c.api = api
		if api != nil {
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
	if c.WantsOrderedPuts() {
		answer.Fields = []transport.Field{{Name: kinesis.OrderedPutsHeader, Value: "true"}}
	}
	// Measure before writing, so that a slow client does not count as a slow
	// operation.
	s.Metrics.Observe(string(t.op), code, c.Started)
	c.auditCall(t.op, answer.Status, code)
	return answer
}

// WantsOrderedPuts reports whether the caller relies on the guarantees of kinesis.OrderedPutsHeader.
func (c *Call) WantsOrderedPuts() bool { return c.Header.Get(kinesis.OrderedPutsHeader) == "true" }

// refuse counts and audits a request that reaches no operation, and returns its answer.
func (c *Call) refuse(t target, answer transport.Reply) transport.Reply {
	label := cmp.Or(string(t.op), "none") // unknown operations share one, so that clients cannot create new series
	c.Metrics.Observe(label, "BadRequest", c.Started)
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
	// The transport had no memory for the body, and has kept only its hash for the signature. The connection is authenticated
	// now, so a retry gets memory from the access key's share.
	if c.DroppedHash != nil {
		return transport.Busy()
	}
	if failure := c.refuseReplay(); failure != nil {
		return failure
	}
	if failure := c.Payer().ChargeRequest(); failure != nil {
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
		c.Payer().RefundDryRun()
	}
	return failure
}

// sortOut returns the request's format. If the request is not a Kinesis call,
// it also returns the error reply. Otherwise the reply has status 0, and the
// caller must still authenticate the request.
//
// The statuses and the bodies of these errors imitate AWS, which chooses them by the content type.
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
	isLarge := c.DroppedHash != nil || len(c.Body) > transport.SmallBody
	if c.IsCompressed() || (c.Config.Credentials != nil && isLarge) {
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
