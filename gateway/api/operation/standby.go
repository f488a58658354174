package operation

import (
	"shardstream/gateway/kinesis"
	"shardstream/metadata"
)

// A standby consumer is a mapping, a queue or a channel of a mirror that does nothing until a failover promotes the mirror. An
// active consumer of a mirror may process the same records as the consumers at the source's site.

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

// WithStandbyField is like WithExtraField, but adds the field only if the request has kinesis.StandbyHeader.
func WithStandbyField[Out any](c *Call, out *Out, field string, value bool) *Out {
	if !c.WantsStandby() {
		return out
	}
	return WithExtraField(c, out, field, value)
}
