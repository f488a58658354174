package operation

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"shardstream/gateway/access/credentials"
	"shardstream/gateway/access/policy"
	"shardstream/gateway/kinesis"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// This file finds the policies that do not do what they seem to. The log, the console and the metric get their warnings
// from the current metadata and credentials file, so no warning depends on a request or outlasts its cause.

const reviewEvery = 5 * time.Second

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

// review has the warnings of one policy. It is immutable.
type review struct {
	of     mention
	text   string
	parts  *metadata.Stream // the version of the stream that the review has seen
	causes []string
	public []string // the causes that show nothing of the credentials file
}

// reviews keeps each review until its stream or the credentials file changes.
type reviews struct {
	mu       sync.Mutex
	keys     *credentials.Set
	callers  policy.Callers // of keys
	byHolder map[holder]*review
}

// eachPolicy calls f for each stream, consumer and queue that has a policy, with its stream.
func eachPolicy(m *metadata.View, f func(n mention, v *metadata.Stream, text string)) {
	visit := func(n mention, v *metadata.Stream, text string) {
		if n.Address = (Address{Name: v.Name, Account: m.Cluster.AccountId}); text != "" && n.stream(m) != nil {
			f(n, v, text)
		}
	}
	for _, name := range m.StreamNames() {
		v := m.StreamByName(name)
		visit(mention{}, v, v.Policy)
		for _, consumer := range v.Consumers {
			visit(mention{consumer: &pb.ConsumerRef{Name: consumer.Name, CreatedS: consumer.CreatedMs / 1000}}, v, consumer.Policy)
		}
	}
	for _, name := range m.LedgerNames() {
		ledger := m.StreamByName(name)
		if source := m.Stream(ledger.Queue.GetStreamId()); source != nil {
			visit(mention{queue: metadata.QueueID(ledger.Stream)}, source, ledger.Policy)
		}
	}
}

// reviewPolicies returns the reviews that have warnings, and logs those that have changed.
func (s *Service) reviewPolicies() (warned []*review) {
	all := &s.reviews
	all.mu.Lock()
	defer all.mu.Unlock()
	m := s.Metacache.Load()
	if m.Cluster == nil {
		return nil
	}
	reloaded := s.Config.Credentials != nil && s.Config.Credentials() != all.keys
	if reloaded {
		all.keys = s.Config.Credentials()
		all.callers = all.keys.Callers(m.Cluster.AccountId)
	}
	next := make(map[holder]*review, len(all.byHolder))
	eachPolicy(m, func(n mention, v *metadata.Stream, text string) {
		r := all.byHolder[n.holder()]
		if old := r; old == nil || reloaded || old.parts != v || old.text != text {
			d, scope := s.policies.of(text), n.policyScope(m, s.ConsoleRegion())
			r = &review{of: n, text: text, parts: v, public: slices.Concat(d.Warnings(), d.Unmatched(scope))}
			scope.Callers = all.callers
			r.causes = slices.Concat(d.Warnings(), d.Unmatched(scope))
			if len(r.causes) > 0 && (old == nil || !slices.Equal(old.causes, r.causes)) {
				s.Log.Warn("a resource policy may not do what it should",
					"resource", n.holder().String(), "cause", strings.Join(r.causes, "; "))
			}
		}
		if next[n.holder()] = r; len(r.causes) > 0 {
			warned = append(warned, r)
		}
	})
	all.byHolder = next
	return warned
}

// LogPolicyWarnings logs the warnings of policies that the log does not have yet.
func (s *Service) LogPolicyWarnings() { s.reviewPolicies() }

// FollowPolicies logs new warnings of policies until ctx ends.
func (s *Service) FollowPolicies(ctx context.Context) {
	_, err := s.Metacache.Await(ctx, func(m *metadata.View) bool { return m.Cluster != nil })
	for ; err == nil; err = wait.For(ctx, reviewEvery) {
		s.LogPolicyWarnings()
	}
}

// countWarnings returns the number of warnings by their source.
func (s *Service) countWarnings() map[string]int {
	counts := map[string]int{"policies": 0}
	for _, r := range s.reviewPolicies() {
		counts["policies"] += len(r.causes)
	}
	if s.Config.Credentials != nil {
		counts["credentials"] = len(s.Config.Credentials().Warnings)
	}
	return counts
}

// PolicyWarning lists the warnings of the policy of one resource.
type PolicyWarning struct {
	Stream   string   `json:"stream"`
	Resource string   `json:"resource"` // the ARN of the stream, or of its consumer or queue
	Causes   []string `json:"causes"`
}

// PolicyWarnings returns the warnings of the policies that the caller may read or delete. The right to delete
// counts because a Deny that cannot be evaluated may keep even the operator from reading the policy.
func (c *Call) PolicyWarnings(m *metadata.View) []PolicyWarning {
	all := []PolicyWarning{}
	for _, r := range c.reviewPolicies() {
		causes := r.public
		if c.IsUnrestricted() {
			causes = r.causes
		}
		may := func(op kinesis.Op) bool { return c.who == nil || c.authorizeOp(op, m, r.of) == nil }
		// A policy that is newer than m may deny what m allows.
		if len(causes) > 0 && r.of.policy(m) == r.text && (may(kinesis.GetResourcePolicy) || may(kinesis.DeleteResourcePolicy)) {
			arn := r.of.resource(c.Region(), m.Cluster.AccountId).ARN
			all = append(all, PolicyWarning{Stream: r.of.Name, Resource: arn, Causes: causes})
		}
	}
	return all
}

// CredentialsWarnings returns the warnings of the credentials file, if the caller is unrestricted.
func (c *Call) CredentialsWarnings() []string {
	all := []string{}
	if c.Config.Credentials != nil && c.IsUnrestricted() {
		all = append(all, c.Config.Credentials().Warnings...)
	}
	return all
}
