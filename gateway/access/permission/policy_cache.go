package permission

import (
	"log/slog"
	"maps"
	"sync"

	"shardstream/gateway/access/policy"
	"shardstream/metadata"
)

// policyCache caches parsed policies by their text. It empties itself at maxPolicies entries.
type policyCache struct {
	log *slog.Logger

	mu   sync.Mutex // protects docs
	docs map[string]*policy.Document
}

const maxPolicies = 10_000

// locked replaces a policy that does not parse. That policy may contain a Deny,
// so locked denies everything except the calls that repair a policy.
var locked = func() *policy.Document {
	d, err := policy.Parse(metadata.LockedPolicy)
	if err != nil {
		panic(err)
	}
	return d
}()

// DropUnusedPolicies removes the policies that no resource has any more from the cache.
func (a *Authorizer) DropUnusedPolicies(m *metadata.View) {
	p := &a.policies
	used := make(map[string]bool)
	eachPolicy(m, func(_ ResourceRef, _ *metadata.Stream, text string) { used[text] = true })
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
			p.log.Error("cannot parse a resource policy; denying access until the policy is replaced", "policy", text, "error", err)
		}
		if len(p.docs) >= maxPolicies || p.docs == nil {
			p.docs = make(map[string]*policy.Document)
		}
		p.docs[text] = d
	}
	return d
}
