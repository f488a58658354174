package operation

import (
	"slices"

	"shardstream/gateway/access/permission"
	"shardstream/gateway/kinesis"
	"shardstream/metadata"
)

// This file turns a call into queries for package permission, which makes all decisions.

// PermissionQuery returns the query whether the caller of this request may use an action on a resource.
func (c *Call) PermissionQuery(action kinesis.Op, r permission.ResourceRef, m *metadata.View) permission.Query {
	return permission.Query{
		Caller:     c.who,
		Action:     action,
		Resource:   r,
		Conditions: permission.Conditions{Region: c.Region(), TLS: c.IsTLS(), Source: c.From.Addr(), Now: c.Clock.Now()},
		Metadata:   m,
	}
}

// Allows reports whether the caller may use an action on a resource.
func (c *Call) Allows(action kinesis.Op, r permission.ResourceRef, m *metadata.View) bool {
	return c.Permissions.Decide(c.PermissionQuery(action, r, m)).Allows()
}

// Authorize is like Allows, but returns AWS's error.
func (c *Call) Authorize(action kinesis.Op, r permission.ResourceRef, m *metadata.View) *kinesis.Error {
	return c.Permissions.Check(c.PermissionQuery(action, r, m))
}

// Require refuses the call unless the caller may use op on a stream, by its lists and the stream's
// policy. The stream need not exist. For an operation on the account, streamName is "".
//
// Whatever destroys a stream's records requires DeleteStream, and then passes all checks of that operation.
func (c *Call) Require(op kinesis.Op, streamName string) *kinesis.Error {
	denied := c.RequirePermission(op, streamName)
	if denied != nil || op != kinesis.DeleteStream || c.who == nil {
		return denied
	}
	return c.authorizeAll(op, []permission.ResourceRef{permission.Stream(streamName)}, c.Metacache.Load())
}

// RequirePermission is like Require, but omits the further checks of DeleteStream. Use it for a call that destroys nothing.
func (c *Call) RequirePermission(op kinesis.Op, streamName string) *kinesis.Error {
	c.AuditStream(streamName)
	return c.authorizeCached(op, streamName)
}

// May reports whether the cached metadata lets the caller use op on a stream. Use it to filter lists.
func (c *Call) May(op kinesis.Op, streamName string) bool {
	return c.authorizeCached(op, streamName) == nil
}

func (c *Call) authorizeCached(op kinesis.Op, streamName string) *kinesis.Error {
	if c.who == nil {
		return nil
	}
	m, failure := c.Cached()
	if failure != nil {
		return failure
	}
	return c.Authorize(op, permission.Stream(streamName), m)
}

// IsUnrestricted reports whether the caller may operate the cluster. Without authentication, every caller may.
func (c *Call) IsUnrestricted() bool {
	return c.Allows(permission.Operate, permission.ResourceRef{}, c.Metacache.Load())
}

// MayOnApplication reports whether the caller may use an action on an application's lease table or metrics.
func (c *Call) MayOnApplication(op kinesis.Op, name string) bool {
	return c.Allows(op, permission.ResourceRef{Application: name}, c.Metacache.Load())
}

// PassRole refuses the call unless the caller may give a delivery role to a channel, a mapping or a mirror.
func (c *Call) PassRole(role, account string) *kinesis.Error {
	if c.Allows(permission.PassRole, permission.ResourceRef{DeliveryRole: role}, c.Metacache.Load()) {
		return nil
	}
	user, _ := c.who.Principal(account)
	return kinesis.AccessDenied(user, permission.PassRole, role)
}

// AuthorizeStream refuses a put unless the caller has permission for the named stream.
func (c *Call) AuthorizeStream(name, arn string) *kinesis.Error {
	c.audited.streamName, c.audited.streamARN = name, arn
	if c.who == nil {
		return nil
	}
	m, failure := c.Cached()
	if failure != nil {
		return failure
	}
	var space [2]permission.ResourceRef
	return c.authorizeAll(c.Op, permission.AppendStreams(space[:0], name, arn), m)
}

// authorizeInput authorizes a call by its decoded input. failure is the decoder's
// error, if any. A denial takes precedence over a type error in the input.
func (c *Call) authorizeInput(in any, failure *kinesis.Error) *kinesis.Error {
	if c.who == nil || (failure != nil && !failure.CapitalM) { // CapitalM marks a type error
		return failure // a malformed body takes precedence over a denial
	}
	m, unready := c.Cached()
	if unready != nil {
		return unready
	}
	all := c.resourcesOf(in, m)
	if slices.ContainsFunc(all, permission.ResourceRef.IsUnknown) {
		// The resource may be newer than the cached metadata, and the operation would then find it.
		m, unready = c.Linearizable()
		if unready != nil {
			return unready
		}
		all = c.resourcesOf(in, m)
	}
	if denied := c.authorizeAll(c.Op, all, m); denied != nil {
		return denied
	}
	return failure
}

func (c *Call) authorizeAll(op kinesis.Op, all []permission.ResourceRef, m *metadata.View) *kinesis.Error {
	return c.Permissions.CheckAll(c.PermissionQuery(op, permission.ResourceRef{}, m), all, c.Linearizable)
}

// namingOps are operations whose inputs together have all fields that name a resource.
var namingOps = []kinesis.Op{
	kinesis.DescribeStreamSummary, kinesis.DescribeStreamConsumer, kinesis.GetResourcePolicy, kinesis.DescribeQueue, kinesis.DescribeChannel,
}

// resourcesOf returns the resources that a decoded input names. in is nil if a field has the wrong type;
// resourcesOf then decodes only the fields that name resources.
func (c *Call) resourcesOf(in any, m *metadata.View) (all []permission.ResourceRef) {
	if in != nil {
		return permission.InInput(c.Op, in, m, c.Tokens)
	}
	for _, op := range namingOps {
		if part, failure := kinesis.Decode(op, c.Format, c.Body); failure == nil {
			all = append(all, permission.InInput(c.Op, part, m, c.Tokens)...)
		}
	}
	return all
}

// AuthorizeLeases refuses the call unless the caller may use its operation on all these applications.
// An application's name is that of its lease table and of its metrics' namespace. kind is the type of
// the resources in ARNs, such as "table".
func (c *Call) AuthorizeLeases(kind string, names ...string) *kinesis.Error {
	c.AuditResources(kind, names)
	m, failure := c.Cached()
	if failure != nil || c.who == nil {
		return failure
	}
	account := m.Cluster.AccountId
	deny := func(name string) *kinesis.Error {
		user, _ := c.who.Principal(account)
		return kinesis.AccessDenied(user, c.Op, c.ARN(kind, name))
	}
	for _, name := range names {
		if !c.MayOnApplication(c.Op, name) {
			return deny(name)
		}
	}
	if len(names) == 0 && !c.Allows(c.Op, permission.ResourceRef{Anywhere: true}, m) {
		return deny("*")
	}
	return nil
}

// Reauthorize refuses a long poll or a subscription whose caller has lost its access key, or its permission for
// the resource, since the call began.
func (c *Call) Reauthorize(r permission.ResourceRef, m *metadata.View) *kinesis.Error {
	if c.who == nil {
		return nil
	}
	who, failure := c.currentCredential()
	if failure != nil {
		return failure
	}
	// Neither the credential nor the metadata has changed since the last successful check.
	if who == c.who && m == c.reauthorized {
		return nil
	}
	c.who, c.reauthorized = who, nil
	denied := c.Authorize(c.Op, r, m)
	if denied == nil && !c.Permissions.HasConditions(r, m) { // a condition on the time can change its result
		c.reauthorized = m
	}
	return denied
}
