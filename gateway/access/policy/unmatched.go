package policy

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"shardstream/stream"
)

// Scope describes the requests that can reach the policy of one resource. The parts of a stream are its consumers, queues,
// channels and mappings.
type Scope struct {
	Actions []string
	// ARNs names the resource, and its present parts unless those are unknown.
	ARNs         []string
	PartsUnknown bool
	// Parts has the beginning of the ARNs for each kind of part that the resource can get, such as STREAM_ARN/consumer/.
	Parts   []string
	Callers Callers // nil if they are unknown
	// DeliveryRoles has the ARNs with which deliveries read the resource.
	DeliveryRoles []string
}

// Callers has each name by which a Principal matches some caller: the caller's ARN, its account, and for a session also
// ACCOUNT/ROLE, which the role's ARN matches whatever its path is.
type Callers map[string]bool

// Add adds a caller. The session name * stands for all sessions of a role.
func (c Callers) Add(arn, account string) {
	c[stream.PlainARN(arn)], c[account] = true, true
	if _, session, ok := strings.Cut(arn, ":assumed-role/"); ok {
		role, _, _ := strings.Cut(session, "/")
		c[account+"/"+role] = true
	}
}

// has reports whether the name in a Principal matches some caller.
func (c Callers) has(name string) bool {
	owner, path, isRole := strings.Cut(name, ":role/")
	anySibling := strings.TrimSuffix(name, lastPart(name, '/')) + "*" // for a session: the entry for all sessions of its role
	if c[name] || c[anySibling] {
		return true
	}
	return isRole && c[lastPart(owner, ':')+"/"+lastPart(path, '/')]
}

var callerForm = regexp.MustCompile(`^(\d{12}|arn:aws:(iam::\d{12}:(user|role)|sts::\d{12}:(assumed-role/[^/]+|federated-user))/.+)$`)

// Unmatched returns one line for each name that matches nothing in a scope, if the policy then permits more than it
// seems to. Those are the names in a Deny, and the exceptions of an Allow. Other mistakes show as denied calls.
func (d *Document) Unmatched(in Scope) []string { return d.UnmatchedSince(nil, in) }

// UnmatchedSince is like Unmatched, but omits the names that are also unmatched in the previous policy, which may be nil.
func (d *Document) UnmatchedSince(previous *Document, in Scope) (all []string) {
	known := make(map[string]bool)
	if previous != nil {
		previous.findUnmatched(in, func(_ int, mistake string) { known[mistake] = true })
	}
	d.findUnmatched(in, func(index int, mistake string) {
		if !known[mistake] {
			all = append(all, fmt.Sprintf("statement %d: %s", index+1, mistake))
		}
	})
	return limitWarnings(all)
}

// findUnmatched calls found for each unmatched name, with the index of its statement.
func (d *Document) findUnmatched(in Scope, found func(index int, mistake string)) {
	for i, s := range d.statements {
		// A name restricts access in a Deny's Action or Resource, and in an Allow's NotAction or NotResource. Below, s.deny !=
		// s.notAction and s.deny != s.notResource select these cases.
		not, effect := "Not", "excludes nothing"
		if s.deny {
			not, effect = "", "denies nothing"
		}
		warn := func(member, name, cause string) {
			found(i, fmt.Sprintf("the %s%s %.300q %s, so it %s", not, member, name, cause, effect))
		}
		for _, pattern := range s.actions {
			if s.deny != s.notAction && !slices.ContainsFunc(in.Actions, func(a string) bool { return MatchAction(pattern, a) }) {
				warn("Action", pattern, "matches no operation on this resource")
			}
		}
		for _, pattern := range s.resources {
			if s.deny != s.notResource && !in.hasResource(pattern) {
				warn("Resource", pattern, fmt.Sprintf("matches neither %s nor a part of that", in.ARNs[0]))
			}
		}
		if !s.deny || s.notPrincip || s.principals.everyone {
			continue
		}
		names := slices.Concat(s.principals.accounts, s.principals.arns)
		if len(names) == 0 {
			found(i, "the Principal lacks the field AWS, so it "+effect)
		}
		for _, name := range names {
			switch {
			case in.Callers.has(name), in.hasDeliveryRole(name):
			case !callerForm.MatchString(name):
				warn("Principal", name, "is not the ARN of a user, a role or a session")
			case in.Callers != nil:
				warn("Principal", name, "matches no key and no role of the credentials file")
			}
		}
	}
}

// hasDeliveryRole reports whether a Principal names the role of a delivery, or that role's account.
func (in Scope) hasDeliveryRole(name string) bool {
	return slices.ContainsFunc(in.DeliveryRoles, func(role string) bool {
		return Request{Principal: role, NoConnection: true}.isOf(name) || name == AccountOf(role)
	})
}

// hasResource reports whether a pattern matches the resource, or a present or future part. The ARN of a future part
// has an id or a time that nobody knows yet, so only a wildcard can match it.
//
// hasResource tests the pattern against sample ARNs. For the prefix STREAM_ARN/consumer/ and a pattern that ends with
// /consumer/app:*, kind is "/consumer/", and the sample is STREAM_ARN/consumer/app:*.
func (in Scope) hasResource(pattern string) bool {
	arns := slices.Clone(in.ARNs)
	for _, prefix := range in.Parts {
		arns = append(arns, prefix+"*")
		kind := prefix[strings.LastIndexAny(prefix[:len(prefix)-1], ":/"):]
		if _, rest, _ := strings.Cut(pattern, kind); in.PartsUnknown || strings.ContainsAny(rest, "*?") {
			arns = append(arns, prefix+rest) // a wildcard matches itself
		}
	}
	return slices.ContainsFunc(arns, func(arn string) bool { return MatchARN(pattern, arn) })
}
