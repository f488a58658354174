package operation

import (
	"cmp"
	"slices"
	"sync"

	"shardstream/gateway/access/policy"
	"shardstream/gateway/kinesis"
	"shardstream/metadata"
)

// A caller's rights come from its access key's lists, and from the policies of
// the streams, consumers and queues that the request names.
//   - A Deny in a resource's policy wins. But a key without lists can always
//     delete the policy, so that nobody can lock the operator out.
//   - A key of the cluster's account needs permission from its lists or from
//     the policy.
//   - A key of another account needs permission from both.
//   - A list of streams covers their queues and channels. So does a Deny in
//     a stream's policy, which also covers its consumers. An Allow does not.
//   - Only a key's own actions can let it change a policy.
//
// The gateway checks every resource that a request names, even if the operation
// ignores it: by name, by ARN, in an iterator or in a page token. A request
// that omits a required resource needs rights to all resources.

// ofAccount lists the operations that apply to the account instead of a stream.
var ofAccount = map[kinesis.Op]bool{
	kinesis.ListStreams: true, kinesis.DescribeLimits: true,
	kinesis.DescribeAccountSettings: true, kinesis.UpdateAccountSettings: true,
}

// AuthorizeStream refuses the call unless the caller has rights to the named
// stream.
func (c *Call) AuthorizeStream(name, arn string) *kinesis.Error {
	c.streamName, c.streamARN = name, arn
	if c.who == nil {
		return nil
	}
	m, failure := c.Cached()
	if failure != nil {
		return failure
	}
	var all [2]mention
	return c.authorizeAll(m, appendStreams(all[:0], name, arn))
}

// permit authorizes a call by its decoded input. failure is the decoder's
// error, if any. A denial takes precedence over a type error in the input.
func (c *Call) permit(in any, failure *kinesis.Error) *kinesis.Error {
	if c.who == nil || failure != nil && !failure.CapitalM {
		return failure // a malformed body takes precedence over a denial
	}
	m, unready := c.Cached()
	if unready != nil {
		return unready
	}
	all := c.mentions(m, in)
	if slices.ContainsFunc(all, mention.isUnknown) {
		// The resource may be newer than the cached metadata, and the operation would then find it.
		if m, unready = c.Linearizable(); unready != nil {
			return unready
		}
		all = c.mentions(m, in)
	}
	if denied := c.authorizeAll(m, all); denied != nil {
		return denied
	}
	return failure
}

// authorizeAll authorizes the call for all mentions. It checks again with up-to-date metadata if m
// is not enough.
func (c *Call) authorizeAll(m *metadata.View, all []mention) *kinesis.Error {
	if len(all) == 0 {
		all = []mention{{}}
	}
	_, deletes := creators[c.Op]
	again := deletes || c.Op == kinesis.PutResourcePolicy || c.Op == kinesis.DeleteResourcePolicy // these can end a new Deny for good
	for _, n := range all {
		if denied := c.authorize(m, n); denied != nil {
			return denied
		}
		// The operation would find a stream that is newer than m. An undeleted stream has a policy at once.
		again = again || n.Name != "" && c.Op != kinesis.CreateStream && n.stream(m) == nil
	}
	if !again {
		return nil
	}
	m, failure := c.Linearizable()
	for _, n := range all {
		if failure == nil {
			failure = c.authorize(m, n)
		}
		if failure == nil && deletes {
			failure = c.keepDenies(m, n)
		}
	}
	return failure
}

// authorizeOp is like authorize for another operation of the same caller.
func (c *Call) authorizeOp(op kinesis.Op, m *metadata.View, n mention) *kinesis.Error {
	other := *c
	other.Op = op
	return other.authorize(m, n)
}

func (c *Call) authorize(m *metadata.View, n mention) *kinesis.Error {
	ours, text, inherited := m.Cluster.AccountId, n.policy(m), n.inheritedPolicy(m)
	if (text == "" && inherited == "" || c.Op == kinesis.DeleteResourcePolicy) && c.who.IsFree(ours) {
		return nil
	}
	about := n.resource(c.Region(), ours)
	about.Account = ofAccount[c.Op]
	user, account := c.who.Principal(ours)
	action := "kinesis:" + string(cmp.Or(n.association, c.Op))
	request := policy.Request{Principal: user, Account: account, Action: action, Resource: about.ARN, Reads: handsOutRecords[c.Op]}
	decision := policy.None
	if text != "" || inherited != "" {
		request.TLS, request.Source, request.ResourceAccount, request.Now = c.IsTLS(), c.From.Addr(), ours, c.Clock.Now()
		if c.who.Session != nil {
			request.TokenIssued = c.who.Session.Issued
		}
	}
	if text != "" {
		decision = c.policies.use(c.Log, n.holder(), text).Evaluate(request)
	}
	if request.Stream = about.Stream; inherited != "" && c.policies.use(c.Log, holder{stream: n.Name}, inherited).Evaluate(request) == policy.Deny {
		decision = policy.Deny
	}
	own, same := c.who.Allows(action, about), account == ours
	if c.Op == kinesis.ListQueues || c.Op == kinesis.ListChannels || n.isUnknown() {
		// These lists filter their answers by mayList. A deleted queue or channel has no stream, and its
		// clients must learn that it is gone. Nobody can guess a future id.
		own = c.who.AllowsAction(action)
	}
	switch {
	case n.association == kinesis.AssociateStreamsWithQueue && (!own || decision == policy.Deny):
		return kinesis.AssociationDenied(user, about.ARN)
	case decision == policy.Deny:
		return kinesis.AccessForbidden(user, cmp.Or(n.association, c.Op), about.ARN)
	case n.association != "" && !own:
		return kinesis.AccessDenied(user, n.association, about.ARN)
	case policy.IsPolicyChange(action) && c.who.LacksFullName(action):
		return kinesis.FullNameNeeded(user, c.Op, about.ARN)
	case policy.IsPolicyChange(action) && !c.who.AllowsAction(action):
		return kinesis.AccessDenied(user, c.Op, about.ARN)
	case same && (own || decision == policy.Allow):
		return nil
	case same || !own:
		return kinesis.AccessDenied(user, c.Op, about.ARN)
	case decision == policy.None:
		return kinesis.AccessNotShared(user, c.Op, about.ARN)
	}
	return nil
}

// MayList reports whether the caller's list of streams covers a queue.
func (c *Call) MayList(q Queue) bool {
	return c.mayList(mention{Address: Address{Name: q.Source.Name}, queue: q.ID}, q.Account)
}

func (c *Call) mayList(n mention, account string) bool {
	return c.who == nil || c.who.Allows("kinesis:"+string(c.Op), n.resource(c.Region(), account))
}

// policyCache caches parsed policies by their text. It empties itself at
// maxPolicies entries, so that replaced policies do not accumulate.
type policyCache struct {
	damaged func(text string, err error)

	mu   sync.Mutex // protects docs and warned
	docs map[string]*policy.Document
	// warned has the latest policy of each resource about which use has logged a warning.
	warned map[holder]string
}

const maxPolicies = 10_000

// locked replaces a policy that does not parse. That policy may contain a Deny,
// so locked denies everything except the calls that repair a policy.
var locked = func() *policy.Document {
	d, err := policy.Parse(`{"Statement":{"Effect":"Deny","Principal":"*","Resource":"*",
		"NotAction":["kinesis:GetResourcePolicy","kinesis:PutResourcePolicy","kinesis:DeleteResourcePolicy"]}}`)
	if err != nil {
		panic(err)
	}
	return d
}()

func (p *policyCache) of(text string) *policy.Document {
	p.mu.Lock()
	defer p.mu.Unlock()
	d := p.docs[text]
	if d == nil {
		var err error
		if d, err = policy.Parse(text); err != nil {
			d = locked
			p.damaged(text, err)
		}
		if len(p.docs) >= maxPolicies || p.docs == nil {
			p.docs = make(map[string]*policy.Document)
		}
		p.docs[text] = d
	}
	return d
}
