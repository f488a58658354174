package operation

import (
	"cmp"
	"net/http"
	"net/url"
	"slices"
	"time"

	"shardstream/gateway/kinesis"
	"shardstream/gateway/transport"
)

// consoleAPI marks the console's own calls. Scripts sign them like calls of Kinesis.
var consoleAPI = &API{Prefix: "console:", Service: "kinesis"}

// RunConsole authenticates, charges, runs, measures and audits a call of the console's API. After a
// success, r.Out holds the answer. serve must authorize the caller.
func (s *Service) RunConsole(r *transport.Request, name string, class Class, serve Handler) *kinesis.Error {
	c := &Call{Request: r, Service: s, api: consoleAPI, Op: kinesis.Op(consoleAPI.Prefix + name), class: class}
	return c.runForConsole(serve)
}

// RunForConsole is like RunConsole, but runs a Kinesis operation whose input and output are JSON.
func (s *Service) RunForConsole(r *transport.Request, name string) *kinesis.Error {
	op, _ := kinesis.LookupOp(name)
	if s.served[op] == nil || op == kinesis.SubscribeToShard {
		return s.RunConsole(r, "none", Data, func(*Call) *kinesis.Error { return kinesis.UnknownOperation() })
	}
	c := &Call{Request: r, Service: s, Op: op, class: classOf(op)}
	return c.runForConsole(s.served[op])
}

// UpdateMappingForConsole is like RunForConsole for Lambda's UpdateEventSourceMapping. r must be a PUT.
func (s *Service) UpdateMappingForConsole(r *transport.Request, id string) *kinesis.Error {
	i := slices.IndexFunc(s.apis, func(api *API) bool { return api.Service == "lambda" })
	if i < 0 {
		return s.RunConsole(r, "none", Data, func(*Call) *kinesis.Error { return kinesis.UnknownOperation() })
	}
	lambda := *s.apis[i]
	lambda.Service = consoleAPI.Service
	c := &Call{Request: r, Service: s, api: &lambda, Op: UpdateMapping, class: Change}
	return c.runForConsole(func(c *Call) *kinesis.Error {
		// The signature covers the console's path, so the path changes only after authentication.
		defer func(sent string) { c.Path = sent }(c.Path)
		c.Path = "/2015-03-31/event-source-mappings/" + url.PathEscape(id)
		return lambda.Serve(c)
	})
}

func (c *Call) runForConsole(serve Handler) *kinesis.Error {
	defer c.StopWaiting()
	c.Format, c.Out, c.Deadline = kinesis.JSON, transport.GetBuffer(0), time.Now().Add(c.Config.RequestTimeout)
	op := c.Op
	failure := c.run(serve)
	code, status := "ok", http.StatusOK
	if failure != nil {
		code, status = failure.Code, failure.Status
	}
	c.Metrics.Observe(string(op), code, c.Started)
	if c.class == Control || c.class == Data && c.api != nil {
		// The page repeats its reads every few seconds, so the audit log gets only their denials.
		if c.class = Data; code != kinesis.CodeAccessDenied {
			status = http.StatusOK
		}
	}
	c.auditCall(op, status, code)
	return failure
}

// ConsoleRegion returns the region that the page signs in with, and that its ARNs name.
func (s *Service) ConsoleRegion() string { return cmp.Or(s.Config.SigningRegion, defaultRegion) }

// Require refuses the call unless the caller may use op on a stream, by its lists and the stream's
// policy. The stream need not exist. For an operation on the account, streamName is "".
func (c *Call) Require(op kinesis.Op, streamName string) *kinesis.Error {
	c.streamName = streamName
	return c.denial(op, mention{Address: Address{Name: streamName}})
}

// May reports whether Require would pass. Use it to filter lists.
func (c *Call) May(op kinesis.Op, streamName string) bool {
	return c.denial(op, mention{Address: Address{Name: streamName}}) == nil
}

// MayARN is like May for the ARN of a consumer or a queue.
func (c *Call) MayARN(op kinesis.Op, arn string) bool {
	return c.denial(op, resourceMention(c.Metacache.Load(), arn)) == nil
}

func (c *Call) denial(op kinesis.Op, n mention) *kinesis.Error {
	if c.who == nil {
		return nil
	}
	m, failure := c.Cached()
	if failure != nil {
		return failure
	}
	return c.authorizeOp(op, m, n)
}

// IsUnrestricted reports whether the caller's key belongs to the cluster's account and has no lists
// and no tenant. Without authentication, every caller is unrestricted.
func (c *Call) IsUnrestricted() bool {
	return c.Has(Operate)
}

// Has reports whether the caller may use an action on itself or on the cluster.
func (c *Call) Has(op kinesis.Op) bool { return c.decide(op, c.Metacache.Load(), mention{}).allows() }
