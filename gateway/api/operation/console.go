package operation

import (
	"cmp"
	"net/http"
	"net/url"
	"slices"
	"time"

	"shardstream/gateway/access/permission"
	"shardstream/gateway/kinesis"
	"shardstream/gateway/kinesis/address"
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
	c := &Call{Request: r, Service: s, api: &lambda, Op: permission.UpdateMapping, class: Change}
	return c.runForConsole(func(c *Call) *kinesis.Error {
		// The signature covers the console's path, so the path changes only after authentication.
		defer func(sent string) { c.Path = sent }(c.Path)
		c.Path = "/2015-03-31/event-source-mappings/" + url.PathEscape(id)
		return lambda.Serve(c)
	})
}

func (c *Call) runForConsole(serve Handler) *kinesis.Error {
	defer c.StopWaiting()
	c.Format = kinesis.JSON
	c.Out = transport.GetBuffer(0)
	c.Deadline = time.Now().Add(c.Config.RequestTimeout)
	op := c.Op
	failure := c.run(serve)
	code, status := "ok", http.StatusOK
	if failure != nil {
		code, status = failure.Code, failure.Status
	}
	c.Metrics.Observe(string(op), code, c.Started)
	// A read is a call that describes or lists, or a data call of the console's own API.
	isRead := c.class == Control || (c.class == Data && c.api != nil)
	if isRead {
		// The page repeats its reads every few seconds, so the audit log gets only their denials.
		c.class = Data
		if code != kinesis.CodeAccessDenied {
			status = http.StatusOK
		}
	}
	c.auditCall(op, status, code)
	return failure
}

// ConsoleRegion returns the region that the page signs in with, and that its ARNs name.
func (s *Service) ConsoleRegion() string {
	return cmp.Or(s.Config.SigningRegion, address.DefaultRegion)
}
