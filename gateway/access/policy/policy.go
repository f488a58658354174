// Package policy parses and evaluates resource policies, which PutResourcePolicy sets.
//
// It supports this part of IAM's language: Effect, Principal and NotPrincipal, Action and
// NotAction, Resource and NotResource, the wildcards * and ? in actions and resources, and
// Condition with the operators in operators.go and the keys in keys.go. If a part of a condition
// cannot be evaluated, an Allow never allows anything, and a Deny counts as if it lacked that part.
package policy

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"shardstream/stream"
)

// Request is a call that a policy allows or denies.
type Request struct {
	Principal string // ARN of the caller
	Account   string // the caller's account, 12 digits
	Action    string // such as kinesis:PutRecord
	Resource  string // ARN

	// Stream is set if the policy is a stream's, and Resource is a consumer, a queue or a channel of
	// that stream. A statement that names this ARN then names Resource too.
	Stream string
	// Mapping is the ARN of a mapping whose source is Resource, if the call is about one. A statement may name either.
	Mapping string
	// Reads means that the call hands out records. A Deny of GetRecords or GetShardIterator then applies too.
	Reads bool

	// Only conditions use these fields.
	TLS             bool       // the request reached the gateway over TLS
	Source          netip.Addr // the other end of the connection; zero if that is not TCP
	ResourceAccount string     // the account that owns Resource
	Now             time.Time  // the cluster's time
	TokenIssued     time.Time  // when STS issued the caller's temporary credentials; zero for an access key
	Case            Case
	// NoConnection means that the gateway itself reads for the principal. A statement that tests the connection does not apply.
	NoConnection bool
}

// Case selects how conditions on the connection and the time count. If the best and the worst case have the
// same decision, all requests of the caller have it.
type Case int8

const (
	WorstCase Case = -1 // they hold for each Deny, and fail for each Allow
	Actual    Case = 0  // they test the request
	BestCase  Case = 1  // they hold for each Allow, and fail for each Deny
)

type Decision int

// A later decision in this list overrides an earlier decision.
const (
	None         Decision = iota // no statement applies to the request
	AllowAccount                 // the policy allows the caller's account, which must also allow the caller
	Allow                        // the policy allows the caller
	Deny                         // the policy denies the request
)

// Document is a parsed policy. It is immutable.
type Document struct {
	statements []statement
	warnings   []string
}

type statement struct {
	deny        bool
	condition   condition
	principals  principals
	notPrincip  bool // the statement applies to all callers except principals
	actions     []string
	notAction   bool
	resources   []string
	notResource bool
}

// principals lists the callers that a statement names. It omits services and federated users, which
// never call a gateway.
type principals struct {
	everyone bool
	services bool     // the statement also names a service
	accounts []string // 12 digits
	arns     []string // in the form of stream.PlainARN
}

// Decide returns the policy's decision for a request, and the number of the deciding statement, from 1, or 0 for None.
// A nil document returns None.
func (d *Document) Decide(r Request) (decision Decision, number int) {
	if d == nil {
		return None, 0
	}
	for i := range d.statements {
		s := &d.statements[i]
		who := s.names(r)
		if who == None || !s.isAbout(r) || !s.condition.lets(r, s.deny) {
			continue
		}
		if s.deny {
			return Deny, i + 1
		}
		if who > decision {
			decision, number = who, i+1
		}
	}
	return decision, number
}

// SessionsOf returns the names of a role's sessions that the policy's statements name one by one.
func (d *Document) SessionsOf(role string) (names []string) {
	for _, s := range d.statements {
		for _, arn := range s.principals.arns {
			if _, name, ok := strings.Cut(arn, ":assumed-role/"+role+"/"); ok {
				names = append(names, name)
			}
		}
	}
	return names
}

// Warnings returns one line for each part of a condition that cannot be evaluated, with the cause and
// the effect. The lines quote the policy's text with Go's escapes. The caller must not change them.
func (d *Document) Warnings() []string { return d.warnings }

// HasConditions reports whether the decision for a caller, an action and a resource can differ between requests.
func (d *Document) HasConditions() bool {
	return slices.ContainsFunc(d.statements, func(s statement) bool { return len(s.condition.clauses) > 0 })
}

// HasDenyFor reports whether a Deny names a caller, for any action and resource, and under any condition.
func (d *Document) HasDenyFor(principal, account string) bool {
	return slices.ContainsFunc(d.statements, func(s statement) bool {
		return s.deny && s.names(Request{Principal: principal, Account: account}) != None
	})
}

// HasDenyOf reports whether a Deny covers the action of a request, for any caller and resource, and under
// any condition.
func (d *Document) HasDenyOf(r Request) bool {
	return slices.ContainsFunc(d.statements, func(s statement) bool { return s.deny && s.coversAction(r) })
}

// CheckNarrow returns an error unless the policy names only these actions, without wildcards, and
// names neither everyone nor a service as a principal.
func (d *Document) CheckNarrow(actions []string) error {
	isOther := func(a string) bool {
		return !slices.ContainsFunc(actions, func(b string) bool { return strings.EqualFold(a, b) })
	}
	for i, s := range d.statements {
		switch {
		case s.principals.everyone || s.principals.services:
			return fmt.Errorf("statement %d: the Principal must not be * or a service", i+1)
		case s.notAction || slices.ContainsFunc(s.actions, isOther):
			return fmt.Errorf("statement %d: each Action must be one of %s", i+1, strings.Join(actions, ", "))
		}
	}
	return nil
}

// names returns how a statement names the caller: Allow if it names the caller or
// everyone, AllowAccount if it names only the caller's account, None if it does not name
// the caller. The ARN of a role also names all sessions of the role.
//
// NotPrincipal is stricter, as in AWS. The ARN of a role does not exclude the role's
// sessions, and an account does not exclude its users. The policy must list them too.
func (s *statement) names(r Request) Decision {
	p := &s.principals
	itself := p.everyone || slices.ContainsFunc(p.arns, r.isOf)
	inAccount := slices.Contains(p.accounts, r.Account)
	if s.notPrincip {
		_, isRoot := rootOf(r.Principal)
		if itself || (inAccount && isRoot) {
			return None
		}
		return Allow
	}
	switch {
	case itself, slices.ContainsFunc(p.arns, func(arn string) bool { return isSessionOf(r.Principal, arn) }):
		return Allow
	case inAccount:
		return AllowAccount
	}
	return None
}

// isOf reports whether an ARN is that of the request's principal. A delivery (NoConnection) counts as a session of its role. The
// ARN of a session lacks the role's path, so the comparison then ignores paths.
func (r Request) isOf(arn string) bool {
	if r.NoConnection {
		return withoutRolePath(arn) == principalARN(r)
	}
	return arn == stream.PlainARN(r.Principal)
}

// isSessionOf reports whether principal is a session of a role. The ARN of a session has
// the role's name without its path, which is enough because the name is unique in the
// account.
func isSessionOf(principal, role string) bool {
	account, session, isSession := strings.Cut(principal, ":assumed-role/")
	owner, path, isRole := strings.Cut(role, ":role/")
	if !isSession || !isRole || lastPart(account, ':') != lastPart(owner, ':') {
		return false
	}
	name, _, _ := strings.Cut(session, "/")
	return name == lastPart(path, '/')
}

func lastPart(s string, separator byte) string { return s[strings.LastIndexByte(s, separator)+1:] }

func (s *statement) isAbout(r Request) bool {
	resource := slices.ContainsFunc(s.resources, func(p string) bool {
		return MatchARN(p, r.Resource) ||
			(r.Stream != "" && MatchARN(p, r.Stream)) ||
			(r.Mapping != "" && MatchARN(p, r.Mapping))
	})
	return resource != s.notResource && s.coversAction(r)
}

func (s *statement) coversAction(r Request) bool {
	lists := func(match func(pattern, action string) bool, action string) bool {
		return slices.ContainsFunc(s.actions, func(p string) bool { return match(p, action) })
	}
	switch {
	case s.notAction:
		// An Allow with NotAction never grants a change of a policy, because it does not name that action; see Grants.
		return !lists(MatchAction, r.Action) && (s.deny || !IsPolicyChange(r.Action))
	case s.deny:
		if lists(MatchAction, r.Action) {
			return true
		}
		// A Deny of the usual way to read records also covers every other action that reads them.
		return r.Reads && (lists(MatchAction, "kinesis:GetRecords") || lists(MatchAction, "kinesis:GetShardIterator"))
	}
	return lists(Grants, r.Action)
}
