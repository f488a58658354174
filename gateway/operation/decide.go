package operation

import (
	"cmp"

	"shardstream/gateway/access/credentials"
	"shardstream/gateway/access/policy"
	"shardstream/gateway/kinesis"
	"shardstream/metadata"
)

// A caller's rights come from the lists of its key or role, from its tenant, and from the policies of
// the streams, consumers and queues that the request names.
//   - A Deny in a resource's policy wins. But a key without lists can always
//     delete the policy, so that nobody can lock the operator out.
//   - A key of the cluster's account needs permission from its lists or from
//     the policy.
//   - A key of another account needs permission from both.
//   - A list of streams covers their queues, channels and mappings. So does a
//     Deny in a stream's policy, which also covers its consumers. An Allow does not.
//   - Only a key's own actions can let it change a policy. Those for another stream do not count.

// reason is the rule that has decided. The zero reason denies.
type reason uint8

const (
	unknownAction reason = iota
	notListed            // the caller's lists lack the action or the resource
	notInFull            // only a partial pattern matches a change of a policy
	notShared            // no policy allows the caller of another account
	otherAccount         // no policy can share the resource
	otherTenant
	restricted
	untrusted // the role does not list the caller
	policyDenies

	// All further reasons allow.
	open // authentication is off, or the action needs no right
	listed
	policyAllows
	shared // the lists and a policy allow the caller of another account
)

// verdict is the result of decide. It has no text, so that an allowed call builds none.
type verdict struct {
	reason    reason
	ground    credentials.Ground // set if the caller's lists decide
	statement int                // the deciding statement of a policy, from 1; 0 if there is none
	inherited bool               // the statement is in the policy of the resource's stream
}

func (v verdict) allows() bool { return v.reason >= open }

func allowIf(ok bool, otherwise reason) verdict {
	if ok {
		return verdict{reason: listed}
	}
	return verdict{reason: otherwise}
}

func byLists(g credentials.Ground) verdict {
	v := allowIf(g.Allowed, notListed)
	v.ground = g
	return v
}

// decide returns whether the caller may use an action on a resource, and why. Every check of a right ends here.
func (c *Call) decide(op kinesis.Op, m *metadata.View, n mention) verdict {
	if n.session != nil { // the bearer of a token has no credential yet
		return allowIf(n.Account == m.Cluster.GetAccountId() && c.Config.Credentials().Trusts(*n.session), untrusted)
	}
	if c.who == nil {
		return verdict{reason: open}
	}
	switch scope, ours := scopes[op], m.Cluster.GetAccountId(); {
	case scope == 0:
		return verdict{reason: unknownAction}
	case scope == OnIdentity:
		return verdict{reason: untrusted}
	case scope == OnCaller:
		return verdict{reason: open}
	case scope == OnCluster:
		return allowIf(c.who.IsUnrestricted(ours), restricted)
	case scope == OnTenant:
		t, owner := c.tenant(), c.tenants().Owner(n.Name)
		return allowIf(t == nil || !limitsShards(t) || owner != nil && owner.Name == t.Name, otherTenant)
	case scope == OnDeliveryRole:
		return byLists(c.who.WhyPassRole(n.other, ours))
	case n.anywhere, scope == OnApplication && !c.who.AllowsAction(string(op)):
		return byLists(c.who.WhyAction(actionName(op)))
	case scope == OnApplication:
		return byLists(c.who.WhyLeases(n.other, ours))
	case n.inList:
		return byLists(c.who.Why(actionName(op), n.resource(c.Region(), ours)))
	default:
		return c.decideWithPolicies(op, scope, m, n)
	}
}

// decideWithPolicies is the part of decide for the account, and for streams and their parts.
func (c *Call) decideWithPolicies(op kinesis.Op, scope Scope, m *metadata.View, n mention) verdict {
	ours, text, inherited := m.Cluster.GetAccountId(), n.policy(m), n.inheritedPolicy(m)
	if (text == "" && inherited == "" || op == kinesis.DeleteResourcePolicy) && c.who.IsFree(ours) {
		return byLists(c.who.WhyAction("*"))
	}
	about := n.resource(c.Region(), ours)
	about.Account = scope == OnAccount
	user, account := c.who.Principal(ours)
	action := actionName(cmp.Or(n.association, op))
	var v verdict
	decision := policy.None
	if text != "" || inherited != "" {
		request := policy.Request{Principal: user, Account: account, Action: action, Resource: about.ARN, Reads: handsOutRecords[op]}
		request.TLS, request.Source, request.ResourceAccount, request.Now = c.IsTLS(), c.From.Addr(), ours, c.Clock.Now()
		if request.Case = c.supposed; c.who.Session != nil {
			request.TokenIssued = c.who.Session.Issued
		}
		if n.mapping != "" {
			request.Mapping = MappingARN(c.Region(), ours, n.mapping)
		}
		if text != "" {
			decision, v.statement = c.policies.of(text).Decide(request)
		}
		if request.Stream = about.Stream; inherited != "" {
			if d, statement := c.policies.of(inherited).Decide(request); d == policy.Deny {
				decision, v.statement, v.inherited = d, statement, true
			}
		}
	}
	own, same := c.who.Why(action, n.forLists(about)), account == ours
	if op == kinesis.ListQueues || op == kinesis.ListChannels || n.isUnknown() {
		// These lists filter their answers. A deleted queue or channel has no stream, and its
		// clients must learn that it is gone. Nobody can guess a future id.
		own = c.who.WhyAction(action)
	}
	switch {
	case scope == OnMapping && !own.Allowed: // before the Deny, whose error would reveal the mapping
		return byLists(own)
	case scope == OnMapping && !same:
		return verdict{reason: otherAccount}
	case decision == policy.Deny:
		v.reason = policyDenies
	case policy.IsPolicyChange(action) && c.who.LacksFullName(action):
		return verdict{reason: notInFull, ground: own}
	case policy.IsPolicyChange(action) && !own.Allowed && !c.who.HasActionEverywhere(action):
		return verdict{reason: notListed, ground: own}
	case same && own.Allowed:
		return byLists(own)
	case same && decision == policy.Allow && n.association == "":
		v.reason = policyAllows
	case !own.Allowed:
		return byLists(own)
	case decision == policy.None:
		v.reason = notShared
	default:
		v.reason, v.ground = shared, own
	}
	return v
}

// forLists returns the resource as a list of streams must cover it. A consumer's ARN there covers no mapping.
func (n mention) forLists(r credentials.Resource) credentials.Resource {
	if n.mapping != "" {
		r.ARN = r.Stream
	}
	return r
}

// authorizeOp returns AWS's error unless the caller may use an action on the account, a stream or a stream's part.
func (c *Call) authorizeOp(op kinesis.Op, m *metadata.View, n mention) *kinesis.Error {
	v := c.decide(op, m, n)
	if v.allows() {
		return nil
	}
	ours := m.Cluster.GetAccountId()
	user, _ := c.who.Principal(ours)
	switch arn := n.forLists(n.resource(c.Region(), ours)).ARN; {
	case v.reason == notShared:
		return kinesis.AccessNotShared(user, op, arn)
	case n.association == kinesis.AssociateStreamsWithQueue:
		return kinesis.AssociationDenied(user, arn)
	case v.reason == policyDenies:
		return kinesis.AccessForbidden(user, cmp.Or(n.association, op), arn)
	case v.reason == notInFull:
		return kinesis.FullNameNeeded(user, op, arn)
	default:
		return kinesis.AccessDenied(user, cmp.Or(n.association, op), arn)
	}
}
