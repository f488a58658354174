package operation

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"

	"shardstream/gateway/access/credentials"
	"shardstream/gateway/access/policy"
	"shardstream/gateway/kinesis"
	"shardstream/metadata"
)

// Explanation lists what a key or a role may do with a stream and its parts. It has no secret.
type Explanation struct {
	Who    string   `json:"who"`
	Stream string   `json:"stream"`
	Rights []Right  `json:"rights"`
	Notes  []string `json:"notes"`
}

// Right is the answer for one operation on one resource.
type Right struct {
	Resource string `json:"resource"` // the last part of an ARN
	Action   string `json:"action"`
	Ruling
}

// Ruling is an answer with its reason.
type Ruling struct {
	Answer    string `json:"answer"` // Allowed, Denied or Depends
	Reason    string `json:"reason"`
	Line      int    `json:"line,omitempty"`      // of the credentials file
	Policy    string `json:"policy,omitempty"`    // the resource whose policy has Statement
	Statement int    `json:"statement,omitempty"` // from 1
}

// These are the answers of a Ruling.
const (
	Allowed = "allowed"
	Denied  = "denied"
	Depends = "depends" // on the request
)

// Explain returns the rights of who, which is an access key, role/NAME or role/NAME/SESSION. The stream need not exist.
// A restricted caller may ask only about itself, and sees only the parts of the stream that it may describe.
func (c *Call) Explain(who, streamName string) (*Explanation, *kinesis.Error) {
	if failure := kinesis.Validate(&kinesis.DescribeStreamSummaryInput{StreamName: &streamName}); failure != nil {
		return nil, failure
	}
	c.streamName = streamName
	m, failure := c.Linearizable()
	if failure != nil {
		return nil, failure
	}
	subject, failure := c.subjectOf(who)
	if failure != nil {
		return nil, failure
	}
	whole := mention{Address: Address{Name: streamName}}
	x := explainer{m: m}
	out := &Explanation{Who: who, Stream: streamName, Notes: []string{}}
	sees := func(n mention) bool { return c.IsUnrestricted() || c.decide(describers[n.scope()], m, n).allows() }
	if whole.stream(m) == nil && sees(whole) {
		out.Notes = append(out.Notes, "The stream does not exist.")
	}
	parts := whole.withParts(m)
	x.cases = c.casesOf(subject, m, parts)
	operations := slices.Sorted(maps.Keys(scopes))
	for _, n := range append(parts, deliveriesOf(whole.stream(m))...) {
		if n != whole && !sees(n) {
			continue
		}
		for _, op := range operations {
			if err := c.Context().Err(); err != nil {
				return nil, c.Fail(err, Subject{})
			}
			if isOperationOn(op, n) {
				out.Rights = append(out.Rights, Right{n.label(), actionName(op), x.operation(op, n)})
			}
		}
		if n.scope()&(OnChannel|OnMapping) != 0 && x.action(kinesis.GetRecords, whole).Answer != Allowed {
			out.Notes = append(out.Notes, n.label()+" delivers records whatever rights its creator has now.")
		}
	}
	return out, nil
}

// subjectOf returns the credential about which the caller asks. It returns nil if authentication is off.
func (c *Call) subjectOf(who string) (*credentials.Credential, *kinesis.Error) {
	if c.who == nil || who == c.who.AccessKey {
		return c.who, nil
	}
	if !c.IsUnrestricted() {
		if who == c.who.Owner || c.who.Session != nil && who == c.who.Owner+"/"+c.who.Session.Name {
			return c.who, nil
		}
		return nil, &kinesis.Error{
			Status: http.StatusForbidden, Code: kinesis.CodeAccessDenied,
			Message: "Only a key with full access may ask about others. Ask about " + c.who.Owner + ".",
		}
	}
	if found := c.Config.Credentials().Lookup(who, c.Clock.Now()); found != nil {
		return found, nil
	}
	return nil, &kinesis.Error{ // who may be a secret that was pasted by mistake
		Status: http.StatusNotFound, Code: kinesis.CodeResourceNotFound,
		Message: "The gateway's credentials file has no such entry, or the entry is disabled. Give an access key, or role/NAME.",
	}
}

// casesOf returns calls of a subject that span all its possible requests: the best and the worst case of the conditions.
// For a role, it adds those of each session that a policy names.
func (c *Call) casesOf(subject *credentials.Credential, m *metadata.View, parts []mention) (cases []*Call) {
	add := func(who *credentials.Credential) {
		for _, supposed := range []policy.Case{policy.BestCase, policy.WorstCase} {
			cases = append(cases, &Call{Request: c.Request, Service: c.Service, who: who, supposed: supposed})
		}
	}
	if add(subject); subject == nil || subject.Session == nil || subject.Session.Name != "" {
		return cases
	}
	var names []string
	for _, n := range parts {
		if text := n.policy(m); text != "" {
			names = append(names, c.policies.of(text).SessionsOf(subject.Session.Role)...)
		}
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		if session := c.Config.Credentials().Lookup(subject.Owner+"/"+name, c.Clock.Now()); session != nil {
			add(session)
		}
	}
	return cases
}

var describers = map[Scope]kinesis.Op{
	OnStream: kinesis.DescribeStreamSummary, OnConsumer: kinesis.DescribeStreamConsumer, OnQueue: kinesis.DescribeQueue,
	OnChannel: kinesis.DescribeChannel, OnMapping: GetMapping,
}

func isOperationOn(op kinesis.Op, n mention) bool {
	switch op {
	case kinesis.AssociateStreamsWithQueue, kinesis.AssociateStreamsWithChannel:
		return false
	case CreateMapping:
		return n.scope()&(OnStream|OnConsumer) != 0
	}
	return scopes[op]&n.scope() != 0
}

// explainer asks decide what an operation would ask, in each of the cases.
type explainer struct {
	m     *metadata.View
	cases []*Call
}

// operation returns the strictest ruling among all rights that an operation needs.
func (x explainer) operation(op kinesis.Op, n mention) Ruling {
	if c := x.cases[0]; c.who != nil && c.who.Secret.Admit([]byte(c.who.Secret.Token), c.Clock.Now()) != nil {
		return Ruling{Answer: Denied, Reason: "the key expired at " + c.who.Secret.Expires.UTC().Format(time.RFC3339)}
	}
	also := func(op kinesis.Op, n mention) Ruling { return x.action(op, n).neededAs(cmp.Or(n.association, op)) }
	switch op {
	case kinesis.CreateStream, kinesis.SplitShard, kinesis.MergeShards, kinesis.UpdateShardCount:
		return strictest(x.action(op, n), x.action(addShards, n))
	case kinesis.CreateQueue:
		both := newQueueMentions(n.Address)
		return strictest(x.action(op, both[0]), also(op, both[1]), x.action(addShards, n))
	case kinesis.CreateChannel:
		both := newChannelMentions(n.Address)
		return strictest(x.action(op, both[0]), also(op, both[1]), x.role())
	case kinesis.ListQueues, kinesis.ListChannels:
		n.inList = true
		return strictest(x.action(op, n), x.action(op, mention{}))
	case CreateMapping:
		n.mapping = anyMapping
		return strictest(x.action(op, n), also(n.reading()), x.role())
	case UpdateMapping:
		more := strictest(also(n.reading()), x.role())
		if more.Answer != Allowed {
			more.Answer, more.Reason = Depends, "a change other than a pause "+more.Reason
		}
		return strictest(x.action(op, n), more)
	}
	if creators[op] != "" {
		return strictest(x.action(op, n), x.deletion(op, n))
	}
	return x.action(op, n)
}

func strictest(all ...Ruling) Ruling {
	rank := func(r Ruling) int { return slices.Index([]string{Denied, Depends, Allowed}, r.Answer) }
	return slices.MinFunc(all, func(a, b Ruling) int { return rank(a) - rank(b) })
}

func (r Ruling) neededAs(op kinesis.Op) Ruling {
	r.Reason = "needs " + actionName(op) + ": " + r.Reason
	return r
}

// across returns the ruling for all cases. If they differ, it names the statement that makes the difference.
func (x explainer) across(ask func(*Call) Ruling) Ruling {
	first := ask(x.cases[0])
	for i, c := range x.cases[1:] {
		other := ask(c)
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
		if r.Answer = Depends; i == 0 {
			r.Reason += ", depending on a condition on the request's address, TLS or time"
		} else {
			r.Reason += ", depending on the session's name"
		}
		return r
	}
	return first
}

func (x explainer) action(op kinesis.Op, n mention) Ruling {
	return x.across(func(c *Call) Ruling { return c.ruling(c.decide(op, x.m, n), x.m, n) })
}

// role returns the ruling on the role of a channel or a mapping, which the request chooses.
func (x explainer) role() Ruling {
	who := x.cases[0].who
	if who == nil {
		return x.action(passRole, mention{})
	}
	samples := who.SampleRoles(x.m.Cluster.AccountId)
	r := x.action(passRole, mention{other: samples[0]})
	if some := x.action(passRole, mention{other: samples[len(samples)-1]}); some.Answer != r.Answer {
		r = Ruling{Answer: Depends, Line: some.Line, Reason: fmt.Sprintf("line %d: roles of %s must have the role", some.Line, who.Owner)}
	}
	return r.neededAs(passRole)
}

func (x explainer) deletion(op kinesis.Op, n mention) Ruling {
	return x.across(func(c *Call) Ruling {
		if c.Op = op; c.who != nil {
			if holder, ends := c.endedDeny(x.m, n); ends {
				r := Ruling{Answer: Denied, Policy: holder.label()}
				r.Reason = "the deletion would remove a Deny in the policy of " + r.Policy
				return r.neededAs(kinesis.DeleteResourcePolicy)
			}
		}
		return Ruling{Answer: Allowed}
	})
}

// ruling puts a verdict into words.
func (c *Call) ruling(v verdict, m *metadata.View, n mention) Ruling {
	r := Ruling{Answer: Denied, Line: v.ground.Line(), Statement: v.statement}
	if v.allows() {
		r.Answer = Allowed
	}
	text := n.policy(m)
	if v.inherited {
		r.Policy, text = "stream/"+n.Name, n.inheritedPolicy(m)
	} else if v.statement != 0 {
		r.Policy = n.holder().String()
	}
	line, statement := fmt.Sprintf("line %d: %s", r.Line, v.ground), fmt.Sprintf("statement %d of the policy of %s", r.Statement, r.Policy)
	switch v.reason {
	case open:
		r.Reason = "the gateway does not authenticate requests"
	case policyDenies:
		if r.Reason = statement + " denies it"; c.policies.of(text) == locked {
			r.Reason, r.Statement = "the gateway can't read the policy of "+r.Policy, 0
		}
	case policyAllows:
		r.Reason = statement + " allows it"
	case shared:
		r.Reason = line + ", and " + statement + " allows it"
	case notInFull:
		r.Reason = fmt.Sprintf("line %d: %s must name a change of a policy in full", r.Line, c.who.Owner)
	case notShared:
		r.Reason = "the user belongs to another account, and no policy allows it"
	case otherAccount:
		r.Reason = "the user belongs to another account, so it has no mappings"
	case otherTenant:
		r.Reason = "the tenant " + c.who.Tenant + " has a quota of streams or shards, and does not own the stream"
	default:
		r.Reason = line
	}
	return r
}
