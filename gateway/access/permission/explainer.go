package permission

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"shardstream/gateway/kinesis"
)

// explainer asks Decide what an operation would ask, in each of the cases.
type explainer struct {
	authorizer *Authorizer
	cases      []Query // see casesOf; the first two have the same caller, and any further ones are sessions of its role
}

// operation returns the strictest ruling among all permissions that an operation needs.
func (x explainer) operation(op kinesis.Op, r ResourceRef) Ruling {
	// With the key's own token, Admit can fail only because the key has expired.
	if q := x.cases[0]; q.Caller != nil && q.Caller.Secret.Admit([]byte(q.Caller.Secret.Token), q.Conditions.Now) != nil {
		return Ruling{Answer: Denied, Reason: "the key expired at " + q.Caller.Secret.Expires.UTC().Format(time.RFC3339)}
	}
	also := func(op kinesis.Op, r ResourceRef) Ruling { return x.action(op, r).neededAs(cmp.Or(r.Association, op)) }
	switch op {
	case kinesis.CreateStream, kinesis.SplitShard, kinesis.MergeShards, kinesis.UpdateShardCount:
		return strictest(x.action(op, r), x.action(AddShards, r))
	case kinesis.CreateQueue:
		both := forNewQueue(r.Stream)
		return strictest(x.action(op, both[0]), also(op, both[1]), x.action(AddShards, r))
	case kinesis.CreateChannel:
		both := forNewChannel(r.Stream)
		return strictest(x.action(op, both[0]), also(op, both[1]), x.role())
	case kinesis.ListQueues, kinesis.ListChannels:
		r.InList = true
		return strictest(x.action(op, r), x.action(op, ResourceRef{}))
	case CreateMapping:
		r.Mapping = AnyID
		return strictest(x.action(op, r), also(r.Reading()), x.role())
	case UpdateMapping:
		more := strictest(also(r.Reading()), x.role())
		if more.Answer != Allowed {
			more.Answer, more.Reason = Depends, "a change other than a pause "+more.Reason
		}
		return strictest(x.action(op, r), more)
	}
	if creators[op] != "" {
		return strictest(x.action(op, r), x.deletion(op, r))
	}
	return x.action(op, r)
}

func strictest(all ...Ruling) Ruling {
	rank := func(r Ruling) int { return slices.Index([]string{Denied, Depends, Allowed}, r.Answer) }
	return slices.MinFunc(all, func(a, b Ruling) int { return rank(a) - rank(b) })
}

func (r Ruling) neededAs(op kinesis.Op) Ruling {
	r.Reason = "needs " + op.Action() + ": " + r.Reason
	return r
}

// across returns the ruling for all cases. If they differ, it names the statement that makes the difference.
func (x explainer) across(ask func(Query) Ruling) Ruling {
	first := ask(x.cases[0])
	for i, q := range x.cases[1:] {
		other := ask(q)
		if other.Answer == first.Answer {
			continue
		}
		allowing, r := first, other
		if r.Answer == Allowed {
			allowing, r = other, first
		}
		if r.Statement == 0 && allowing.Statement != 0 {
			r = allowing
		}
		r.Answer = Depends
		if i == 0 { // q is the worst case of the same caller as in the first case
			r.Reason += ", depending on a condition on the request's address, TLS or time"
		} else {
			r.Reason += ", depending on the session's name"
		}
		return r
	}
	return first
}

func (x explainer) action(op kinesis.Op, r ResourceRef) Ruling {
	return x.across(func(q Query) Ruling { return x.authorizer.ruling(q.About(op, r)) })
}

// role returns the ruling on the role of a channel or a mapping, which the request chooses.
func (x explainer) role() Ruling {
	who := x.cases[0].Caller
	if who == nil {
		return x.action(PassRole, ResourceRef{})
	}
	// The first sample stands for every role of the account, and the last for a role that the caller's list names.
	samples := who.SampleRoles(x.cases[0].clusterAccount())
	r := x.action(PassRole, ResourceRef{DeliveryRole: samples[0]})
	if some := x.action(PassRole, ResourceRef{DeliveryRole: samples[len(samples)-1]}); some.Answer != r.Answer {
		r = Ruling{Answer: Depends, Line: some.Line, Reason: fmt.Sprintf("line %d: roles of %s must have the role", some.Line, who.Owner)}
	}
	return r.neededAs(PassRole)
}

// deletion returns the ruling on the Denies that a deletion would end.
func (x explainer) deletion(op kinesis.Op, deleted ResourceRef) Ruling {
	return x.across(func(q Query) Ruling {
		if q.Caller == nil {
			return Ruling{Answer: Allowed}
		}
		holder, ends := x.authorizer.endedDeny(q.About(op, deleted))
		if !ends {
			return Ruling{Answer: Allowed}
		}
		r := Ruling{Answer: Denied, Policy: holder.label()}
		r.Reason = "the deletion would remove a Deny in the policy of " + r.Policy
		return r.neededAs(kinesis.DeleteResourcePolicy)
	})
}

// ruling decides a query, and puts the verdict into words.
func (a *Authorizer) ruling(q Query) Ruling {
	v := a.Decide(q)
	r := Ruling{Answer: Denied, Line: v.ground.Line(), Statement: v.statement}
	if v.Allows() {
		r.Answer = Allowed
	}
	text := q.Resource.policy(q.Metadata)
	if v.inherited {
		r.Policy = "stream/" + q.Resource.Stream.Name
		text = q.Resource.inheritedPolicy(q.Metadata)
	} else if v.statement != 0 {
		r.Policy = q.Resource.holder().String()
	}
	line := fmt.Sprintf("line %d: %s", r.Line, v.ground)
	statement := fmt.Sprintf("statement %d of the policy of %s", r.Statement, r.Policy)
	switch v.reason {
	case open:
		r.Reason = "the gateway does not authenticate requests"
	case policyDenies:
		r.Reason = statement + " denies it"
		if a.policies.of(text) == locked {
			r.Reason, r.Statement = "the gateway can't read the policy of "+r.Policy, 0
		}
	case withheld:
		r.Reason = "the stream is a mirror that can't follow the policies of its source"
	case policyAllows:
		r.Reason = statement + " allows it"
	case shared:
		r.Reason = line + ", and " + statement + " allows it"
	case notInFull:
		r.Reason = fmt.Sprintf("line %d: %s must name a change of a policy in full", r.Line, q.Caller.Owner)
	case notShared:
		r.Reason = "the user belongs to another account, and no policy allows it"
	case otherAccount:
		r.Reason = "the user belongs to another account, so it has no mappings"
	case otherTenant:
		r.Reason = "the tenant " + q.Caller.Tenant + " has a quota of streams or shards, and does not own the stream"
	default:
		r.Reason = line
	}
	return r
}
