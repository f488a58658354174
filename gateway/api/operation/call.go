// Package operation leads a request to its operation and back. It runs the steps that all calls share, in AWS's order:
// it authenticates, charges, decodes and authorizes the call, runs the operation, and responds and audits. The rules of
// each step are in packages of their own, which Service holds.
//
// A family of operations is a package that returns a Table. Its functions receive a Call.
package operation

import (
	"context"
	"net/url"
	"strings"
	"time"

	"shardstream/gateway/access/credentials"
	"shardstream/gateway/access/sigv4"
	"shardstream/gateway/cluster/leaders"
	"shardstream/gateway/kinesis"
	"shardstream/gateway/kinesis/address"
	"shardstream/gateway/transport"
	"shardstream/internal/tracing"
	"shardstream/metadata"
	"shardstream/stream"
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
	unsigned  bool // the operation is API.Unsigned
	isOwn     bool // see Service.OwnCall
	// reauthorized is the metadata by which a long call has last found that who still has its permissions.
	reauthorized *metadata.View
	audited      audited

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

// Region returns the region in the request's signature, or address.DefaultRegion.
func (c *Call) Region() string {
	if c.inSession {
		return c.ConsoleRegion()
	}
	return regionOf(c.Header, c.Query)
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
		return address.DefaultRegion
	}
	return parts[2]
}

// RequestID returns the id that the response and the logs show.
func (c *Call) RequestID() string { return transport.FormatID(c.ID) }

// AtLeader is leaders.Client.Call within the call's deadline.
func (c *Call) AtLeader(t leaders.Target, attempt leaders.Attempt) error {
	err := c.Leaders.Call(c.Context(), t, attempt)
	c.NoteIfDeleted(t, err)
	return err
}

// OnceAtLeader is leaders.Client.CallOnce within the call's deadline. It does not change the call, so
// several goroutines may use it at once.
func (c *Call) OnceAtLeader(m *metadata.View, id stream.ShardID, attempt leaders.Attempt) error {
	ctx, cancel := context.WithDeadline(c.Client, c.Deadline)
	defer cancel()
	return c.Leaders.CallOnce(ctx, m, id, attempt)
}

// NoteIfDeleted sets Missing if a call to a leader has failed because the stream is gone.
func (c *Call) NoteIfDeleted(t leaders.Target, err error) {
	if leaders.IsStreamDeleted(err) {
		c.Missing = t.Stream
	}
}

// IsDeleted reports whether up-to-date metadata confirms that the stream is gone.
func (c *Call) IsDeleted(v *metadata.Stream) bool {
	m, err := c.Metacache.Linearizable(c.Context())
	return err == nil && !v.IsSame(m.Stream(v.Id))
}
