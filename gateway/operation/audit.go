package operation

import (
	"cmp"
	"net/http"
	"net/netip"
	"strings"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"shardstream/gateway/access/audit"
	"shardstream/gateway/access/sigv4"
	"shardstream/gateway/kinesis"
)

// auditCall notes the use of the call's access key, and adds a line to the audit log unless the
// call is a successful put or read. outcome is "ok" or an error code.
func (c *Call) auditCall(op kinesis.Op, status int, outcome string) {
	line := func() audit.Line { return c.auditLine(op, outcome) }
	key := ""
	if c.who != nil {
		key = c.who.Owner
		if c.noteUse(key) && c.Audit != nil {
			c.Audit.Add(audit.KeyUsed, key, line)
		}
	}
	switch {
	case c.Audit == nil:
	case c.who == nil && c.Config.Credentials != nil:
		c.Audit.Add(audit.Unauthenticated, "", line)
	case c.class == Data || c.class == DataOnce:
		if status != http.StatusOK {
			c.Audit.Add(audit.Refused, key, line)
		}
	case c.issued != nil: // a caller without any right can repeat this, so it must not push out changes
		c.Audit.Add(audit.Control, key, line)
	case c.class == Change && status/100 != 4: // after a 5xx, the command may still be applied
		c.Audit.Add(audit.Change, key, line)
	default:
		c.Audit.Add(audit.Control, key, line)
	}
}

// AuditSearch adds a line about an authorized search. The line lacks the query, which can quote a record.
func (c *Call) AuditSearch() {
	c.Audit.Add(audit.Search, c.Owner, func() audit.Line { return c.auditLine(c.Op, "ok") })
}

// AuditResources names the call's resources in the audit log, each as KIND/NAME.
func (c *Call) AuditResources(kind string, names []string) { c.resourceKind, c.resources = kind, names }

// auditLine omits the error's message, which can quote the request's header or body.
func (c *Call) auditLine(op kinesis.Op, outcome string) audit.Line {
	line := audit.Line{Request: c.RequestID(), Proven: new(c.who != nil), Operation: string(op), Outcome: outcome}
	if c.isReplay {
		line.Outcome = "Replayed"
	}
	if c.From.IsValid() {
		line.Address = netip.AddrPortFrom(c.From.Addr().Unmap(), c.From.Port()).String()
	}
	m := c.Metacache.Load()
	if c.who != nil {
		line.Key = c.who.AccessKey
		line.User, _ = c.who.Principal(m.Cluster.GetAccountId())
	} else {
		line.Key = c.unverifiedKey()
	}
	if line.Subject = c.subject; c.RoleSession() != nil {
		line.Subject = c.RoleSession().Subject
	}
	if c.issued != nil {
		line.Issued = c.issued.AccessKey
	}
	all := appendStreams(nil, c.streamName, c.streamARN)
	if c.input != nil && m.Cluster != nil {
		all = c.mentions(m, c.input)
	}
	var names []string
	for _, n := range all {
		name := "stream/" + cmp.Or(n.Name, "?")
		if n.queue == anyQueue && c.Op == kinesis.CreateQueue {
			name = "queue/" + cmp.Or(c.newQueueID, n.queue)
		} else if n.queue != "" {
			name = "queue/" + n.queue
		} else if n.channel != "" {
			name = "channel/" + n.channel
		} else if n.consumer != nil {
			name += "/consumer/" + n.consumer.Name
		} else if in, ok := c.input.(*kinesis.RegisterStreamConsumerInput); ok {
			name += "/consumer/" + Deref(in.ConsumerName)
		}
		if n.association != kinesis.AssociateStreamsWithChannel { // the previous mention has this stream
			names = append(names, name)
		}
	}
	for _, name := range c.resources {
		names = append(names, c.resourceKind+"/"+name)
	}
	line.Resource = strings.Join(names, " ")
	return line
}

// unverifiedKey returns the access key that the request names. If the key is unknown, it returns only
// the end, because a client may have swapped its access key and its secret.
func (c *Call) unverifiedKey() string {
	key := sigv4.UnverifiedOf(c.Query, c.Header).AccessKey
	if key == "" || c.Config.Credentials != nil && c.Config.Credentials().Find([]byte(key)) != nil {
		return key
	}
	return "..." + key[len(key)-min(4, len(key)/2):]
}

// keyUsedEvery is the least time between two audit lines about the use of one access key.
const keyUsedEvery = 10 * time.Minute

type keyUse struct {
	last    prometheus.Gauge
	audited atomic.Int64 // Unix ms
}

// noteUse sets the metric of the last use of an access key or a role, and reports whether an audit line is due.
func (s *Service) noteUse(key string) bool {
	known, ok := s.keyUses.Load(key)
	if !ok {
		s.forgetRemovedKeys()
		known, _ = s.keyUses.LoadOrStore(key, &keyUse{last: s.Metrics.KeyLastUsed.WithLabelValues(key)})
	}
	use, now := known.(*keyUse), s.Clock.NowMs()
	use.last.Set(float64(now / 1000))
	audited := use.audited.Load()
	// The cluster's time can go back.
	return max(now-audited, audited-now) >= keyUsedEvery.Milliseconds() && use.audited.CompareAndSwap(audited, now)
}

func (s *Service) forgetRemovedKeys() {
	set := s.Config.Credentials()
	for key := range s.keyUses.Range {
		if key := key.(string); !set.HasOwner(key) {
			s.Metrics.KeyLastUsed.DeleteLabelValues(key)
			s.keyUses.Delete(key)
		}
	}
}
