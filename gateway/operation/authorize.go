package operation

import (
	"maps"
	"slices"
	"sync"

	"shardstream/gateway/access/policy"
	"shardstream/gateway/kinesis"
	"shardstream/metadata"
)

// The gateway checks every resource that a request names, even if the operation
// ignores it: by name, by ARN, in an iterator or in a page token. A request
// that omits a required resource needs rights to all resources.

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

func (c *Call) authorize(m *metadata.View, n mention) *kinesis.Error {
	return c.authorizeOp(c.Op, m, n)
}

// MayList reports whether the caller's list of streams covers a queue.
func (c *Call) MayList(q Queue) bool {
	return c.decide(c.Op, q.Metadata, mention{Address: Address{Name: q.Source.Name}, queue: q.ID, inList: true}).allows()
}

// policyCache caches parsed policies by their text. It empties itself at maxPolicies entries.
type policyCache struct {
	damaged func(text string, err error)

	mu   sync.Mutex // protects docs
	docs map[string]*policy.Document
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

// keepThoseOf drops the policies that no resource has any more.
func (p *policyCache) keepThoseOf(m *metadata.View) {
	used := make(map[string]bool)
	eachPolicy(m, func(_ mention, _ *metadata.Stream, text string) { used[text] = true })
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.docs, func(text string, _ *policy.Document) bool { return !used[text] })
}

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
