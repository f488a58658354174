package operation

import (
	"net/http"

	"shardstream/gateway/kinesis"
	"shardstream/internal/tracing"
)

// beginSpan begins the call's span. Call it after authentication, so that callers without a key
// can't flood the collector.
func (c *Call) beginSpan() {
	ctx, end := c.Config.Tracer.BeginAPI(c.Client, string(c.Op), c.Header.Get("Traceparent"), c.Started)
	c.Within(ctx, c.Deadline)
	c.spanEnd = end
}

func (c *Call) endSpan(failure *kinesis.Error) {
	o := tracing.Outcome{RequestID: c.RequestID(), Stream: c.audited.streamName}
	if failure != nil {
		o.Code, o.Fault = failure.Code, failure.Status >= http.StatusInternalServerError
	}
	c.spanEnd(o)
}
