package operation

import (
	"net/http"

	"shardstream/gateway/kinesis"
	"shardstream/internal/tracing"
	pb "shardstream/proto/shardstream/v1"
)

// withTracedClients returns a configuration whose calls to brokers get spans.
func (c Config) withTracedClients() Config {
	t, data := c.Tracer, c.Data
	if t == nil {
		return c
	}
	c.Cluster = t.Cluster(c.Cluster)
	c.Data = func(node, address string) (pb.DataClient, error) {
		client, err := data(node, address)
		if err != nil {
			return nil, err
		}
		return t.Data(client, node), nil
	}
	return c
}

// beginSpan begins the call's span. Call it after authentication, so that callers without a key
// can't flood the collector.
func (c *Call) beginSpan() {
	ctx, end := c.Config.Tracer.BeginAPI(c.Client, string(c.Op), c.Header.Get("Traceparent"), c.Started)
	c.Within(ctx, c.Deadline)
	c.spanEnd = end
}

func (c *Call) endSpan(failure *kinesis.Error) {
	o := tracing.Outcome{RequestID: c.RequestID(), Stream: c.streamName}
	if failure != nil {
		o.Code, o.Fault = failure.Code, failure.Status >= http.StatusInternalServerError
	}
	c.spanEnd(o)
}
