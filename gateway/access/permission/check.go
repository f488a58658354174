package permission

import (
	"cmp"

	"shardstream/gateway/kinesis"
	"shardstream/gateway/kinesis/address"
	"shardstream/metadata"
)

// Check returns AWS's error unless the caller may use an action on the account, a stream or a stream's part.
func (a *Authorizer) Check(q Query) *kinesis.Error { return denial(q, a.Decide(q)) }

// denial returns AWS's error for a verdict, or nil if the verdict allows the action.
func denial(q Query, v Verdict) *kinesis.Error {
	if v.Allows() {
		return nil
	}
	r := q.Resource
	user, _ := q.Caller.Principal(q.clusterAccount())
	arn := r.forLists(q.arns(r)).ARN
	switch {
	case v.reason == withheld:
		return kinesis.NotAuthorized(user, q.Action, arn, "because the mirror can't follow the policies of its source: see 'shardstream mirror status'")
	case v.reason == notShared:
		return kinesis.NotAuthorized(user, q.Action, arn, "because no resource-based policy allows the "+q.Action.Action()+" action")
	case r.Association == kinesis.AssociateStreamsWithQueue:
		return kinesis.AssociationDenied(user, arn)
	case v.reason == policyDenies:
		return kinesis.NotAuthorized(user, cmp.Or(r.Association, q.Action), arn, "with an explicit deny in a resource-based policy")
	case v.reason == notInFull:
		return kinesis.NotAuthorized(user, q.Action, arn, "because the access key's actions must name "+string(q.Action)+" in full")
	default:
		return kinesis.AccessDenied(user, cmp.Or(r.Association, q.Action), arn)
	}
}

// CheckAll is like Check for all resources that a request names, and ignores q.Resource. A request that names none
// needs permission for all resources.
//
// q.Metadata may be stale. If that could allow too much, CheckAll checks again with the metadata that upToDate returns.
func (a *Authorizer) CheckAll(q Query, all []ResourceRef, upToDate func() (*metadata.View, *kinesis.Error)) *kinesis.Error {
	if len(all) == 0 {
		all = []ResourceRef{{}}
	}
	// creators has a key for each operation that deletes a resource together with its policy.
	_, deletes := creators[q.Action]
	// These actions can remove a Deny that the metadata does not show yet.
	again := deletes || q.Action == kinesis.PutResourcePolicy || q.Action == kinesis.DeleteResourcePolicy
	for _, r := range all {
		if denied := a.Check(q.About(q.Action, r)); denied != nil {
			return denied
		}
		// The stream may be newer than q.Metadata, and the operation would then find it. It may already have a Deny, because a
		// stream whose deletion is undone returns with its policy.
		if r.Stream.Name != "" && q.Action != kinesis.CreateStream && r.findStream(q.Metadata) == nil {
			again = true
		}
	}
	if !again {
		return nil
	}

	m, failure := upToDate()
	if failure != nil {
		return failure
	}
	q.Metadata = m
	for _, r := range all {
		q.Resource = r
		denied := a.Check(q)
		if denied == nil && deletes {
			denied = a.checkDeletion(q)
		}
		if denied != nil {
			return denied
		}
	}
	return nil
}

// CheckMapping is like Check for an event source mapping. If the caller belongs to another account, or its lists do not cover the
// mapping, CheckMapping returns the error hidden, so that the caller does not learn that the mapping exists.
func (a *Authorizer) CheckMapping(q Query, hidden *kinesis.Error) *kinesis.Error {
	v := a.Decide(q)
	if !v.Allows() && v.reason != policyDenies {
		return hidden
	}
	return denial(q, v)
}

// CheckMappingAndSource is like Check for the creation or the change of a mapping. A mapping reads for its creator,
// so the caller must also have permission to read the source.
func (a *Authorizer) CheckMappingAndSource(q Query, source address.Stream) *kinesis.Error {
	v := a.Decide(q)
	if !v.Allows() && v.reason != policyDenies {
		return denial(q, v)
	}
	read := q.About(q.Resource.Reading())
	if read.Resource.Consumer == nil {
		read.Resource.Stream = source
	}
	return cmp.Or(a.Check(read), denial(q, v))
}
