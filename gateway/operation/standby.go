package operation

import (
	"fmt"

	"shardstream/gateway/kinesis"
	"shardstream/metadata"
)

// WantsStandby reports whether the request has kinesis.StandbyHeader.
func (c *Call) WantsStandby() bool { return c.Header.Get(kinesis.StandbyHeader) == "true" }

// StandbyObstacle returns why the call can't create the standby consumer that it asks for, or "". It refuses another value
// of the header, because the caller would get an active consumer.
func (c *Call) StandbyObstacle(m *metadata.View, v *metadata.Stream) string {
	switch {
	case c.Header.Get(kinesis.StandbyHeader) == "":
		return ""
	case !c.WantsStandby():
		return "The header " + kinesis.StandbyHeader + " must be true, or absent."
	case v.Mirror == nil:
		return "Stream " + v.Name + " is not a mirror, so it can't have a standby consumer."
	case metadata.Lacking(m.Brokers, metadata.FeatureFailover) != nil:
		return "Standby consumers are not available " + metadata.UntilUpdated + "."
	}
	return ""
}

// WarnOfDoubleProcessing logs that the call has created an active consumer of a mirror, if it has.
func (c *Call) WarnOfDoubleProcessing(v *metadata.Stream, kind, name string) {
	if v.Mirror != nil && !c.WantsStandby() {
		c.Log.Warn("a new consumer of a mirror is active, so both sites may process each record; for a failover, create it with --standby",
			"stream", v.Name, "kind", kind, "name", name)
	}
}

// WithStandbyField returns a handler's output. For a request in JSON with kinesis.StandbyHeader, it instead writes the
// response with one more field, and returns nil.
func WithStandbyField[Out any](c *Call, out *Out, field string, value bool) *Out {
	if !c.WantsStandby() || c.Format != kinesis.JSON {
		return out
	}
	object := kinesis.AppendOutput(c.Out[:0], kinesis.JSON, out)
	c.Out = fmt.Appendf(object[:len(object)-1], `,%q:%t}`, field, value)
	return nil
}
