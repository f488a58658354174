package operation

import (
	"shardstream/gateway/access/audit"
	"shardstream/internal/usage"
)

// Each way to read or write records ends in one of these methods, which feed the usage figures and the audit log.

// CountWrite notes that the caller has stored records in a stream.
func (c *Call) CountWrite(stream string, bytes int) { c.count(audit.Write, stream, bytes) }

func (c *Call) count(direction audit.Event, stream string, bytes int) {
	if c.isOwn { // the code that made the call knows for whom it runs, and does any counting
		return
	}
	var tenant string
	access := audit.Access{Direction: direction, Stream: stream}
	if c.who == nil {
		access.Address = c.From.Addr()
	} else {
		tenant = c.who.Tenant
		access.Owner, access.Subject = c.who.Owner, c.sessionSubject()
	}
	c.countAccess(tenant, access, bytes, func() audit.Line { return c.callerLine(c.Op, "ok") })
}

// CountDelivery notes that a mapping, a channel or a mirror has read or written a stream. delivery has the form KIND/NAME.
func (s *Service) CountDelivery(delivery string, direction audit.Event, stream string, bytes int) {
	access := audit.Access{Direction: direction, Stream: stream, Owner: delivery}
	s.countAccess("", access, bytes, func() audit.Line { return audit.Line{User: delivery, Outcome: "ok"} })
}

func (s *Service) countAccess(tenant string, access audit.Access, bytes int, identify func() audit.Line) {
	counted := usage.Bytes{Read: uint64(bytes)}
	if access.Direction == audit.Write {
		counted = usage.Bytes{Written: uint64(bytes)}
	}
	s.Meter.Count(tenant, access.Stream, counted)
	if s.Audit == nil {
		return
	}
	s.Audit.AddAccess(access, func() audit.Line {
		line := identify()
		line.Resource = "stream/" + access.Stream
		return line
	})
}
