package operation

import (
	"log/slog"
	"strings"

	"shardstream/gateway/access/policy"
	"shardstream/gateway/kinesis"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// hasConditions reports whether a policy that applies to a resource has conditions.
func (c *Call) hasConditions(m *metadata.View, n mention) bool {
	has := func(text string) bool { return text != "" && c.policies.of(text).HasConditions() }
	return has(n.policy(m)) || has(n.inheritedPolicy(m))
}

// holder names the resource that has a policy. It is not an ARN, because callers choose the region
// in an ARN, and could then repeat a warning.
type holder struct{ stream, consumer, queue string }

func (n mention) holder() holder {
	return holder{stream: n.Name, consumer: n.consumer.GetName(), queue: n.queue}
}

func (h holder) String() string {
	switch {
	case h.queue != "":
		return "queue/" + h.queue
	case h.consumer != "":
		return "stream/" + h.stream + "/consumer/" + h.consumer
	}
	return "stream/" + h.stream
}

// use is like of. It also logs the policy's warnings, once for each resource and text.
func (p *policyCache) use(log *slog.Logger, h holder, text string) *policy.Document {
	d := p.of(text)
	if len(d.Warnings()) > 0 && p.markWarned(h, text) {
		log.Warn("cannot evaluate a condition of a resource policy", "resource", h.String(), "cause", strings.Join(d.Warnings(), "; "))
	}
	return d
}

// markWarned records a warning, and reports whether it is new.
func (p *policyCache) markWarned(h holder, text string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.warned[h] == text {
		return false
	}
	if len(p.warned) >= maxPolicies || p.warned == nil {
		p.warned = make(map[holder]string)
	}
	p.warned[h] = text
	return true
}

// LogPolicyWarnings logs the conditions that cannot be evaluated in the new policy of a resource.
func (c *Call) LogPolicyWarnings(arn, text string) {
	c.policies.use(c.Log, resourceMention(c.Mirror.Load(), arn).holder(), text)
}

// PolicyWarning lists the conditions that cannot be evaluated in the policy of one resource.
type PolicyWarning struct {
	Stream   string   `json:"stream"`
	Resource string   `json:"resource"` // the ARN of the stream, or of its consumer or queue
	Causes   []string `json:"causes"`
}

// PolicyWarnings returns the warnings of the policies that the caller may read or delete. The right to delete
// counts because a Deny that cannot be evaluated may keep even the operator from reading the policy.
func (c *Call) PolicyWarnings(m *metadata.View) []PolicyWarning {
	all, ours := []PolicyWarning{}, m.Cluster.AccountId
	add := func(n mention, text string) {
		if text == "" {
			return
		}
		causes := c.policies.of(text).Warnings()
		may := func(op kinesis.Op) bool { return c.who == nil || c.authorizeOp(op, m, n) == nil }
		if len(causes) > 0 && (may(kinesis.GetResourcePolicy) || may(kinesis.DeleteResourcePolicy)) {
			all = append(all, PolicyWarning{Stream: n.Name, Resource: n.resource(c.Region(), ours).ARN, Causes: causes})
		}
	}
	for _, name := range m.StreamNames() {
		v, a := m.StreamByName(name), Address{Name: name, Account: ours}
		add(mention{Address: a}, v.Policy)
		for _, consumer := range v.Consumers {
			add(mention{Address: a, consumer: &pb.ConsumerRef{Name: consumer.Name, CreatedS: consumer.CreatedMs / 1000}}, consumer.Policy)
		}
	}
	for _, name := range m.LedgerNames() {
		ledger := m.StreamByName(name)
		if source := m.Stream(ledger.Queue.GetStreamId()); source != nil {
			add(mention{Address: Address{Name: source.Name, Account: ours}, queue: metadata.QueueID(ledger.Stream)}, ledger.Policy)
		}
	}
	return all
}
