package operation

import (
	"cmp"
	"net/http"
	"net/netip"
	"strings"

	"shardstream/gateway/access/audit"
	"shardstream/gateway/access/credentials"
	"shardstream/gateway/access/permission"
	"shardstream/gateway/access/sigv4"
	"shardstream/gateway/kinesis"
	"shardstream/metadata"
)

// audited has what the steps of a call have learned for its line in the audit log.
type audited struct {
	input                 any // most puts have no decoded input
	streamName, streamARN string
	newQueueID            string
	resourceKind          string
	resources             []string // of another API
	isReplay              bool
	subject               string                  // of a token with a valid signature
	issued                *credentials.Credential // the session that the call has started
}

// auditCall notes the use of the call's access key, and adds a line to the audit log unless the
// call is a successful put or read, which count covers. outcome is "ok" or an error code.
func (c *Call) auditCall(op kinesis.Op, status int, outcome string) {
	line := func() audit.Line { return c.auditLine(op, outcome) }
	key := ""
	if c.who != nil {
		key = c.who.Owner
		due := c.keyUses.Note(key, c.Clock.NowMs())
		if due && c.Audit != nil {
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
	// A caller without any permission can start sessions repeatedly. Those lines must not push changes out of the log.
	case c.audited.issued != nil:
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
func (c *Call) AuditResources(kind string, names []string) {
	c.audited.resourceKind, c.audited.resources = kind, names
}

// AuditStream names the call's stream in the audit log and in the call's span.
func (c *Call) AuditStream(name string) { c.audited.streamName = name }

// AuditSubject names the subject of a token with a valid signature in the audit log.
func (c *Call) AuditSubject(subject string) { c.audited.subject = subject }

// auditLine omits the error's message, which can quote the request's header or body.
func (c *Call) auditLine(op kinesis.Op, outcome string) audit.Line {
	line := c.callerLine(op, outcome)
	if c.audited.isReplay {
		line.Outcome = "Replayed"
	}
	if c.audited.issued != nil {
		line.Issued = c.audited.issued.AccessKey
	}
	line.Resource = strings.Join(c.auditedResources(c.Metacache.Load()), " ")
	return line
}

// callerLine returns a line that identifies the request and its caller.
func (c *Call) callerLine(op kinesis.Op, outcome string) audit.Line {
	line := audit.Line{Request: c.RequestID(), Proven: new(c.who != nil), Operation: string(op), Outcome: outcome}
	if c.From.IsValid() {
		line.Address = netip.AddrPortFrom(c.From.Addr().Unmap(), c.From.Port()).String()
	}
	if c.who != nil {
		line.Key = c.who.AccessKey
		line.User, _ = c.who.Principal(c.Metacache.Load().Cluster.GetAccountId())
	} else {
		line.Key = c.unverifiedKey()
	}
	line.Subject = cmp.Or(c.sessionSubject(), c.audited.subject)
	return line
}

// sessionSubject returns who has assumed the caller's role, or "".
func (c *Call) sessionSubject() string {
	if c.who == nil || c.who.Session == nil {
		return ""
	}
	return c.who.Session.Subject
}

func (c *Call) auditedResources(m *metadata.View) (names []string) {
	all := permission.AppendStreams(nil, c.audited.streamName, c.audited.streamARN)
	if c.audited.input != nil && m.Cluster != nil {
		all = permission.InInput(c.Op, c.audited.input, m, c.Tokens)
	}
	for _, r := range all {
		if r.Association != kinesis.AssociateStreamsWithChannel { // the previous reference has this stream
			names = append(names, c.auditedName(r))
		}
	}
	for _, name := range c.audited.resources {
		names = append(names, c.audited.resourceKind+"/"+name)
	}
	return names
}

func (c *Call) auditedName(r permission.ResourceRef) string {
	stream := "stream/" + cmp.Or(r.Stream.Name, "?")
	registration, registers := c.audited.input.(*kinesis.RegisterStreamConsumerInput)
	switch {
	case r.Queue == permission.AnyID && c.Op == kinesis.CreateQueue:
		return "queue/" + cmp.Or(c.audited.newQueueID, r.Queue)
	case r.Queue != "":
		return "queue/" + r.Queue
	case r.Channel != "":
		return "channel/" + r.Channel
	case r.Consumer != nil:
		return stream + "/consumer/" + r.Consumer.Name
	case registers:
		return stream + "/consumer/" + Deref(registration.ConsumerName)
	}
	return stream
}

// unverifiedKey returns the access key that the request names. If the key is unknown, it returns only
// the end, because a client may have swapped its access key and its secret.
func (c *Call) unverifiedKey() string {
	key := sigv4.UnverifiedOf(c.Query, c.Header).AccessKey
	if key == "" || (c.Config.Credentials != nil && c.Config.Credentials().Find([]byte(key)) != nil) {
		return key
	}
	return "..." + key[len(key)-min(4, len(key)/2):]
}
