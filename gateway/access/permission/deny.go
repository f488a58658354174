package permission

import (
	"slices"
	"strings"

	"shardstream/gateway/access/policy"
	"shardstream/gateway/kinesis"
	"shardstream/metadata"
)

// This file keeps callers from bypassing a Deny, either through another operation that reads the same records, or by deleting the
// resource together with its policy.

// handsOutRecords lists the operations that give records to the caller, or to a bucket of its choice.
var handsOutRecords = map[kinesis.Op]bool{
	kinesis.GetRecords: true, kinesis.SubscribeToShard: true,
	kinesis.ReceiveQueueRecords: true, kinesis.ReceiveDeadLetterQueueRecords: true,
	kinesis.CreateChannel: true, kinesis.UpdateChannel: true,
}

// creators maps each operation that deletes a resource with a policy to the operation that creates one.
var creators = map[kinesis.Op]kinesis.Op{
	kinesis.DeleteStream:             kinesis.CreateStream,
	kinesis.DeregisterStreamConsumer: kinesis.RegisterStreamConsumer,
	kinesis.DeleteQueue:              kinesis.CreateQueue,
}

// checkDeletion refuses a deletion that would end a Deny, unless the caller may delete that policy anyway.
func (a *Authorizer) checkDeletion(q Query) *kinesis.Error {
	holder, ends := a.endedDeny(q)
	if !ends {
		return nil
	}
	user, _ := q.Caller.Principal(q.clusterAccount())
	return kinesis.NotAuthorized(user, q.Action, q.arns(q.Resource).ARN,
		"because that would remove an explicit deny, which needs the kinesis:DeleteResourcePolicy action on "+q.arns(holder).ARN)
}

// endedDeny returns the first resource whose Deny the deletion in q would end. It skips the policies that the caller may delete
// anyway.
//
// A Deny counts if it names the caller. A Deny for other callers counts if the caller can create the resource again, and lacks a
// denied action itself. By deleting and recreating the resource, the caller would give the others a permission that it does not
// have. A Deny counts even if its condition does not hold for this call, because the condition may hold for the next call.
func (a *Authorizer) endedDeny(q Query) (ResourceRef, bool) {
	user, account := q.Caller.Principal(q.clusterAccount())
	for _, r := range q.Resource.withParts(q.Metadata) {
		may := func(action kinesis.Op) bool { return a.Decide(q.About(action, r)).Allows() }
		text := r.policy(q.Metadata)
		if text == "" || may(kinesis.DeleteResourcePolicy) {
			continue
		}
		d := a.policies.of(text)
		if d.HasDenyFor(user, account) {
			return r, true
		}
		wouldGrant := func(action kinesis.Op) bool {
			return d.HasDenyOf(policy.Request{Action: action.Action()}) && !may(action)
		}
		if a.couldRecreate(q, r) && slices.ContainsFunc(slices.Concat(kinesis.Actions(), mappingOps), wouldGrant) {
			return r, true
		}
	}
	return ResourceRef{}, false
}

// couldRecreate reports whether the caller of a deletion may be able to create the deleted resource again.
func (a *Authorizer) couldRecreate(deletion Query, r ResourceRef) bool {
	creation := deletion.About(creators[deletion.Action], ResourceRef{Stream: r.Stream})
	// Swap the best and the worst case, because permission for the creation is what blocks the deletion.
	creation.Conditions.Case = -deletion.Conditions.Case
	if a.Decide(creation).Allows() {
		return true
	}
	// A condition that stops the creation now may let it pass later, or from another address. That applies only to a stream's
	// parts, because a deleted stream leaves no policy that could stop its creation.
	return deletion.Action != kinesis.DeleteStream && a.HasConditions(creation.Resource, creation.Metadata)
}

// WarnOfDeliveries logs the channels and mappings that may keep delivering, although the new policy of their
// source could refuse their creation. The cluster does not know who has created them.
func (a *Authorizer) WarnOfDeliveries(m *metadata.View, arn string, d *policy.Document) {
	source := FromARN(m, arn)
	denies := func(op kinesis.Op) bool { return d.HasDenyOf(policy.Request{Action: op.Action(), Reads: true}) }
	var names []string
	for _, r := range deliveriesOf(source.findStream(m)) {
		read, _ := r.Reading()
		needed := []kinesis.Op{CreateMapping, read}
		if r.Channel != "" {
			needed = []kinesis.Op{kinesis.CreateChannel, kinesis.AssociateStreamsWithChannel}
		}
		if (source.scope() == OnStream || source.holder() == r.holder()) && slices.ContainsFunc(needed, denies) {
			names = append(names, r.label())
		}
	}
	if len(names) > 0 {
		a.log.Warn("a Deny stops only the channels and mappings whose roles it covers; delete others that the denied callers have created",
			"resource", source.label(), "delivering", strings.Join(names, " "))
	}
}
