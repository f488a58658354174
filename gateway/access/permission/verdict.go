package permission

import "shardstream/gateway/access/credentials"

// reason is the rule that has decided. The zero reason denies.
type reason uint8

const (
	unknownAction reason = iota
	notListed            // the caller's lists lack the action or the resource
	notInFull            // the action changes a policy, and the lists match it only by a pattern such as Put*
	notShared            // no policy allows the caller of another account
	otherAccount         // no policy can share the resource
	otherTenant          // the caller's tenant has a quota of streams or shards, and does not own the stream
	restricted           // the action needs an unrestricted key
	untrusted            // the role does not list the caller
	policyDenies
	withheld // the stream is a mirror that can't follow the policies of its source

	// All further reasons allow.
	open // authentication is off, or the action needs no permission
	listed
	policyAllows
	shared // the lists and a policy allow the caller of another account
)

// Verdict is the result of Decide. It has no text, so that an allowed call builds none.
type Verdict struct {
	reason    reason
	ground    credentials.Decision // set if the caller's lists decide
	statement int                  // the deciding statement of a policy, from 1; 0 if there is none
	inherited bool                 // the statement is in the policy of the resource's stream
}

// Allows reports whether the caller has the permission.
func (v Verdict) Allows() bool { return v.reason >= open }

func allowIf(ok bool, otherwise reason) Verdict {
	if ok {
		return Verdict{reason: listed}
	}
	return Verdict{reason: otherwise}
}

func byLists(g credentials.Decision) Verdict {
	v := allowIf(g.Allowed, notListed)
	v.ground = g
	return v
}
