package permission

import (
	"context"
	"maps"
	"net/http"
	"slices"

	"shardstream/gateway/access/credentials"
	"shardstream/gateway/access/policy"
	"shardstream/gateway/kinesis"
)

// Explanation lists what a key or a role may do with a stream and its parts. It has no secret.
type Explanation struct {
	Who    string   `json:"who"`
	Stream string   `json:"stream"`
	Rights []Right  `json:"rights"`
	Notes  []string `json:"notes"`
}

// Right is the ruling on one operation on one resource.
type Right struct {
	Resource string `json:"resource"` // the last part of an ARN
	Action   string `json:"action"`
	Ruling
}

// Ruling is a decision in words.
type Ruling struct {
	Answer    string `json:"answer"` // Allowed, Denied or Depends
	Reason    string `json:"reason"`
	Line      int    `json:"line,omitempty"`      // of the credentials file
	Policy    string `json:"policy,omitempty"`    // the resource whose policy has Statement
	Statement int    `json:"statement,omitempty"` // from 1
}

// These are the values of Ruling.Answer.
const (
	Allowed = "allowed"
	Denied  = "denied"
	Depends = "depends" // on the request
)

// TrimNote tells an operator what else the permission to delete a stream grants.
const TrimNote = "DeleteStream also allows trims and size limits. Unlike a deletion, a trim cannot be undone."

// Subject is the key, the role or the session whose permissions Explain lists.
type Subject struct {
	name       string
	credential *credentials.Credential // nil if authentication is off
}

// FindSubject returns the subject that name stands for: an access key, role/NAME or role/NAME/SESSION.
// A restricted caller may ask only about itself.
func (a *Authorizer) FindSubject(asker Query, name string) (Subject, *kinesis.Error) {
	who := asker.Caller
	if who == nil || name == who.AccessKey {
		return Subject{name, who}, nil
	}
	if !a.IsUnrestricted(asker) {
		isOwnSession := who.Session != nil && name == who.Owner+"/"+who.Session.Name
		if name == who.Owner || isOwnSession {
			return Subject{name, who}, nil
		}
		return Subject{}, &kinesis.Error{
			Status: http.StatusForbidden, Code: kinesis.CodeAccessDenied,
			Message: "Only a key with full access may ask about others. Ask about " + who.Owner + ".",
		}
	}
	if found := a.credentials().Lookup(name, asker.Conditions.Now); found != nil {
		return Subject{name, found}, nil
	}
	return Subject{}, &kinesis.Error{ // name may be a secret that was pasted by mistake
		Status: http.StatusNotFound, Code: kinesis.CodeResourceNotFound,
		Message: "The gateway's credentials file has no such entry, or the entry is disabled. Give an access key, or role/NAME.",
	}
}

// Explain returns the subject's permissions on the stream in asker.Resource, which need not exist. A restricted
// caller sees only the parts of the stream that it may describe. Explain fails only if ctx ends.
func (a *Authorizer) Explain(ctx context.Context, asker Query, subject Subject) (*Explanation, error) {
	m, whole := asker.Metadata, asker.Resource
	sees := func(r ResourceRef) bool {
		return a.IsUnrestricted(asker) || a.Decide(asker.About(describers[r.scope()], r)).Allows()
	}
	out := &Explanation{Who: subject.name, Stream: whole.Stream.Name, Notes: []string{}}
	if whole.findStream(m) == nil && sees(whole) {
		out.Notes = append(out.Notes, "The stream does not exist.")
	}
	parts := whole.withParts(m)
	x := explainer{authorizer: a, cases: a.casesOf(asker, subject.credential, parts)}
	operations := slices.Sorted(maps.Keys(scopes))
	for _, r := range append(parts, deliveriesOf(whole.findStream(m))...) {
		if r != whole && !sees(r) {
			continue
		}
		for _, op := range operations {
			if err := ctx.Err(); err != nil {
				return nil, err
			}
			if isOperationOn(op, r) {
				out.Rights = append(out.Rights, Right{r.label(), op.Action(), x.operation(op, r)})
			}
		}
		if r.scope()&(OnChannel|OnMapping) != 0 && x.action(kinesis.GetRecords, whole).Answer != Allowed {
			out.Notes = append(out.Notes, r.label()+" delivers records whatever permissions its creator has now.")
		}
	}
	if x.operation(kinesis.DeleteStream, whole).Answer != Denied {
		out.Notes = append(out.Notes, TrimNote)
	}
	return out, nil
}

// casesOf returns queries of a subject that span all its possible requests: the best and the worst case of the conditions.
// For a role, it adds those of each session that a policy names.
func (a *Authorizer) casesOf(asker Query, subject *credentials.Credential, parts []ResourceRef) (cases []Query) {
	add := func(who *credentials.Credential) {
		for _, supposed := range []policy.Case{policy.BestCase, policy.WorstCase} {
			q := asker
			q.Caller = who
			q.Conditions.Case = supposed
			cases = append(cases, q)
		}
	}
	add(subject)
	isRole := subject != nil && subject.Session != nil && subject.Session.Name == ""
	if !isRole {
		return cases
	}
	var names []string
	for _, r := range parts {
		if text := r.policy(asker.Metadata); text != "" {
			names = append(names, a.policies.of(text).SessionsOf(subject.Session.Role)...)
		}
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		if session := a.credentials().Lookup(subject.Owner+"/"+name, asker.Conditions.Now); session != nil {
			add(session)
		}
	}
	return cases
}

var describers = map[Scope]kinesis.Op{
	OnStream: kinesis.DescribeStreamSummary, OnConsumer: kinesis.DescribeStreamConsumer, OnQueue: kinesis.DescribeQueue,
	OnChannel: kinesis.DescribeChannel, OnMapping: GetMapping,
}

func isOperationOn(op kinesis.Op, r ResourceRef) bool {
	switch op {
	case kinesis.AssociateStreamsWithQueue, kinesis.AssociateStreamsWithChannel:
		return false
	case CreateMapping:
		return r.scope()&(OnStream|OnConsumer) != 0
	}
	return scopes[op]&r.scope() != 0
}
