// Package permission decides whether a caller may use an action on a resource, and explains why. A decision depends only on its
// Query and on the credentials file. The package does no I/O and has no clock.
//
// The package uses these terms:
//   - The lists of an access key or a role are the actions, streams and other resources that the credentials file allows it. A
//     key without lists may use all of them.
//   - The parts of a stream are its consumers, queues, channels and event source mappings.
//   - A delivery is a reader that the gateway runs itself, such as a channel or a mapping. It has a role, but no caller.
//   - A mirror is a stream that copies the records and the policies of a source stream.
//
// A caller's permissions come from its lists, from its tenant, and from the policies of the streams, consumers and queues that
// the request names:
//   - A Deny in a resource's policy wins. But a key without lists can always delete the policy, so that nobody can lock the
//     operator out.
//   - A key of the cluster's account needs permission from its lists or from the policy.
//   - A key of another account needs permission from both.
//   - A list of streams covers their queues, channels and mappings. So does a Deny in a stream's policy, which also covers its
//     consumers. An Allow does not.
//   - A Deny stops a delivery if it covers the delivery's role.
//   - A mirror that can't follow the policies of its source gives its records to no key and no delivery.
//   - A key without lists can describe and promote a mirror despite any Deny, since it could delete the policy.
//   - A change of a policy can grant any permission, so an Allow alone does not permit it. The key's lists must have that action
//     too, either for this resource or without a restriction to particular streams.
package permission

import (
	"cmp"
	"log/slog"
	"net/netip"
	"time"

	"shardstream/gateway/access/credentials"
	"shardstream/gateway/access/policy"
	"shardstream/gateway/kinesis"
	"shardstream/gateway/kinesis/address"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// Query has all inputs of one decision.
type Query struct {
	Caller     *credentials.Credential // nil if authentication is off, and for the gateway's own calls
	Action     kinesis.Op
	Resource   ResourceRef
	Conditions Conditions
	Metadata   *metadata.View
}

// Conditions has the facts of a request that policies can test.
type Conditions struct {
	Region string // of the request's signature; the ARN of the resource names it
	TLS    bool
	Source netip.Addr
	Now    time.Time   // the cluster's time
	Case   policy.Case // only Explain assumes the best or the worst case
}

// About returns the same caller's query about another action and resource.
func (q Query) About(action kinesis.Op, r ResourceRef) Query {
	q.Action, q.Resource = action, r
	return q
}

func (q Query) clusterAccount() string { return q.Metadata.Cluster.GetAccountId() }

// arns returns the ARNs of a resource in the request's region.
func (q Query) arns(r ResourceRef) credentials.Resource {
	return r.arns(q.Conditions.Region, q.clusterAccount())
}

// Authorizer makes decisions. It keeps parsed policies and their warnings, and is safe for concurrent use.
type Authorizer struct {
	// MappingRole returns the ARN of the role with which a mapping reads. It may be nil, and must not change after the first call.
	MappingRole func(s *pb.MappingSettings, account string) string

	credentials func() *credentials.Set // nil if authentication is off
	log         *slog.Logger
	policies    policyCache
	reviews     reviews
}

// New returns an Authorizer. current returns the current credentials file, and is nil if authentication is off.
func New(current func() *credentials.Set, log *slog.Logger) *Authorizer {
	return &Authorizer{credentials: current, log: log, policies: policyCache{log: log}}
}

// Decide returns whether the caller may use the action on the resource, and why. Every check of a caller ends here.
func (a *Authorizer) Decide(q Query) Verdict {
	who, r, ours := q.Caller, q.Resource, q.clusterAccount()
	if r.Session != nil { // the bearer of a token has no credential yet
		return allowIf(r.Stream.Account == ours && a.credentials().Trusts(*r.Session), untrusted)
	}
	if who == nil {
		return Verdict{reason: open}
	}
	switch scope := scopes[q.Action]; {
	case scope == 0:
		return Verdict{reason: unknownAction}
	// A query that assumes a role has r.Session, and was decided above.
	case scope == OnIdentity:
		return Verdict{reason: untrusted}
	case scope == OnCaller:
		return Verdict{reason: open}
	case scope == OnCluster:
		return allowIf(who.IsUnrestricted(ours), restricted)
	case scope == OnTenant:
		return allowIf(a.mayAddShards(who, r.Stream.Name), otherTenant)
	case scope == OnDeliveryRole:
		return byLists(who.WhyPassRole(r.DeliveryRole, ours))
	case r.Anywhere, scope == OnApplication && !who.AllowsAction(string(q.Action)):
		return byLists(who.WhyAction(q.Action.Action()))
	case scope == OnApplication:
		return byLists(who.WhyLeases(r.Application, ours))
	case r.InList:
		return byLists(who.Why(q.Action.Action(), q.arns(r)))
	default:
		v := a.decideWithPolicies(q, scope)
		if v.Allows() && isWithheld(q) {
			return Verdict{reason: withheld}
		}
		return v
	}
}

// isWithheld reports whether a call would hand out records of a mirror whose source may deny them to the caller.
func isWithheld(q Query) bool {
	if !handsOutRecords[q.Action] {
		return false
	}
	v := q.Resource.findStream(q.Metadata)
	return v != nil && metadata.WhyWithheld(v.Stream) != ""
}

// operatesMirror reports whether a call is about a mirror, and a failover needs it. If a Deny from the source could refuse it,
// the mirror would vanish from the drill, and a promotion of all mirrors would skip it.
func operatesMirror(q Query) bool {
	isNeeded := q.Action == kinesis.DescribeStreamSummary || q.Action == kinesis.ListShards || q.Action == kinesis.UpdateShardCount
	if !isNeeded {
		return false
	}
	v := q.Resource.findStream(q.Metadata)
	return v != nil && v.Mirror != nil
}

// mayAddShards reports whether a caller's tenant may add shards to a stream. A tenant with a quota of streams or
// shards must own the stream, because the quota counts only the tenant's own streams.
func (a *Authorizer) mayAddShards(who *credentials.Credential, stream string) bool {
	if who.Tenant == "" {
		return true
	}
	tenants := &a.credentials().Tenants
	t := tenants.ByName[who.Tenant]
	return t == nil || !t.LimitsShards() || tenants.Owner(stream) == t
}

// decideWithPolicies is the part of Decide for the account, and for streams and their parts.
func (a *Authorizer) decideWithPolicies(q Query, scope Scope) Verdict {
	who, r, ours := q.Caller, q.Resource, q.clusterAccount()
	texts := r.policyTexts(q.Metadata)
	if who.IsLocalAndUnrestricted(ours) && (texts.isEmpty() || q.Action == kinesis.DeleteResourcePolicy || operatesMirror(q)) {
		return byLists(who.WhyAction("*"))
	}

	arns := q.arns(r)
	arns.Account = scope == OnAccount
	action := cmp.Or(r.Association, q.Action).Action()
	_, account := who.Principal(ours)
	sameAccount := account == ours
	lists := askLists(q, action, arns)
	decision, v := policy.None, Verdict{}
	if !texts.isEmpty() {
		decision, v = a.askPolicies(q.PolicyRequest(), action, arns, texts)
	}

	switch {
	case scope == OnMapping && !lists.Allowed: // before the Deny, whose error would reveal the mapping
		return byLists(lists)
	case scope == OnMapping && !sameAccount:
		return Verdict{reason: otherAccount}
	case decision == policy.Deny:
		v.reason = policyDenies
	case policy.IsPolicyChange(action) && who.LacksFullName(action):
		return Verdict{reason: notInFull, ground: lists}
	case policy.IsPolicyChange(action) && !lists.Allowed && !who.HasActionEverywhere(action):
		return Verdict{reason: notListed, ground: lists}
	case sameAccount && lists.Allowed:
		return byLists(lists)
	// An Allow alone does not let a caller attach a queue or a channel to the stream.
	case sameAccount && decision == policy.Allow && r.Association == "":
		v.reason = policyAllows
	case !lists.Allowed:
		return byLists(lists)
	case decision == policy.None:
		v.reason = notShared
	default:
		v.reason, v.ground = shared, lists
	}
	return v
}

// askLists returns what the lists of the caller's key or role say.
func askLists(q Query, action string, arns credentials.Resource) credentials.Decision {
	if q.Action == kinesis.ListQueues || q.Action == kinesis.ListChannels || q.Resource.IsUnknown() {
		// Only the action counts here. ListQueues and ListChannels filter their responses by stream. An unknown queue or channel
		// has no stream to check, and its clients must learn that it is gone. That opens no future resource, because nobody can
		// guess a future id.
		return q.Caller.WhyAction(action)
	}
	return q.Caller.Why(action, q.Resource.forLists(arns))
}

// askPolicies returns what the resource's own policy says, unless the policy of its stream denies the action.
// The verdict names the deciding statement, and has no reason yet.
func (a *Authorizer) askPolicies(request policy.Request, action string, arns credentials.Resource, texts policyTexts) (policy.Decision, Verdict) {
	request.Action, request.Resource = action, arns.ARN
	decision, statement := policy.None, 0
	if texts.own != "" {
		decision, statement = a.policies.of(texts.own).Decide(request)
	}
	if texts.inherited != "" {
		request.Stream = arns.Stream
		if d, denying := a.policies.of(texts.inherited).Decide(request); d == policy.Deny {
			return policy.Deny, Verdict{statement: denying, inherited: true}
		}
	}
	return decision, Verdict{statement: statement}
}

// PolicyRequest returns the query as policies see it, without the action and the resource. The query must have a caller.
func (q Query) PolicyRequest() policy.Request {
	request := q.requestWithoutCaller()
	request.Principal, request.Account = q.Caller.Principal(q.clusterAccount())
	if q.Caller.Session != nil {
		request.TokenIssued = q.Caller.Session.Issued
	}
	return request
}

func (q Query) requestWithoutCaller() policy.Request {
	ours := q.clusterAccount()
	request := policy.Request{
		Reads:           handsOutRecords[q.Action],
		TLS:             q.Conditions.TLS,
		Source:          q.Conditions.Source,
		ResourceAccount: ours,
		Now:             q.Conditions.Now,
		Case:            q.Conditions.Case,
	}
	if q.Resource.Mapping != "" {
		request.Mapping = address.MappingARN(q.Conditions.Region, ours, q.Resource.Mapping)
	}
	return request
}

// IsUnrestricted reports whether the caller's key belongs to the cluster's account and has no lists
// and no tenant. Without authentication, every caller is unrestricted.
func (a *Authorizer) IsUnrestricted(q Query) bool {
	return a.Decide(q.About(Operate, ResourceRef{})).Allows()
}

// HasConditions reports whether a policy that applies to a resource has conditions.
func (a *Authorizer) HasConditions(r ResourceRef, m *metadata.View) bool {
	has := func(text string) bool { return text != "" && a.policies.of(text).HasConditions() }
	texts := r.policyTexts(m)
	return has(texts.own) || has(texts.inherited)
}
