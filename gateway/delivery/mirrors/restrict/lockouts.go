package restrict

import (
	"maps"
	"slices"
	"time"

	"shardstream/admin/mirrorcheck"
	"shardstream/admin/mirrorcheck/definition"
	"shardstream/gateway/access/policy"
	"shardstream/gateway/kinesis"
	"shardstream/metadata"
)

// A lockout is a Deny that keeps the whole account from using a resource, or whose condition gateways can't evaluate.

// These name the uses of a resource in a mirrorcheck.Lockout.
const usePuts, useReads, usePromotion = "puts", "reads", "the promotion"

// A use is a call that somebody in the account must be able to make.
type use struct {
	name  string
	kind  string // of the resource
	op    kinesis.Op
	reads bool // see policy.Request.Reads
}

var uses = []use{
	{useReads, definition.KindStream, kinesis.GetRecords, true},
	{useReads, definition.KindStream, kinesis.ListShards, false},
	{useReads, definition.KindStream, kinesis.DescribeStreamSummary, false},
	{usePuts, definition.KindStream, kinesis.PutRecord, false},
	{usePuts, definition.KindStream, kinesis.PutRecords, false},
	{usePromotion, definition.KindStream, kinesis.UpdateShardCount, false},
	{"fan-out reads", definition.KindFanOut, kinesis.SubscribeToShard, true},
	{"queue reads", metadata.KindQueue, kinesis.ReceiveQueueRecords, true},
}

// evaluator finds the lockouts in the policy of one resource.
type evaluator struct {
	set    definition.Set
	holder definition.Resource
	now    time.Time
}

// Lockouts returns the lockouts in the policies of a stream and its consumers.
func Lockouts(set definition.Set, now time.Time) (all []mirrorcheck.Lockout) {
	for _, r := range set.Resources {
		all = append(all, evaluator{set, r, now}.lockouts(r.Policy)...)
	}
	return all
}

// WithoutLockouts returns the resources that have lockouts, each with the rest of its policy.
func WithoutLockouts(set definition.Set, now time.Time) (changed []definition.Resource) {
	for _, r := range set.Resources {
		e := evaluator{set, r, now}
		lockouts := e.lockouts(r.Policy)
		if len(lockouts) == 0 {
			continue
		}
		statements := definition.Statements(r.Policy)
		for _, l := range slices.Backward(lockouts) {
			statements = slices.Replace(statements, l.Statement-1, l.Statement, e.restOf(statements[l.Statement-1], l)...)
		}
		r.Policy = definition.EncodePolicy(statements)
		changed = append(changed, r)
	}
	return changed
}

// restOf returns the parts of a lockout that stay, because they ban single callers or deny other actions.
func (e evaluator) restOf(s definition.Statement, l mirrorcheck.Lockout) []definition.Statement {
	switch {
	case l.Unevaluated == "":
		return withoutParts(s, e.isLockout)
	case s["NotPrincipal"] != nil:
		return nil
	}
	// Gateways already deny the named callers as if the unknown clauses were true, so their access does not change.
	return withoutParts(e.withoutUnknownClauses(s), func(part definition.Statement) bool {
		return e.isLockout(denyAll(part["Principal"]))
	})
}

func (e evaluator) withoutUnknownClauses(s definition.Statement) definition.Statement {
	operators, _ := s["Condition"].(map[string]any)
	known := make(map[string]any)
	for operator, value := range operators {
		clauses, _ := value.(map[string]any)
		maps.DeleteFunc(clauses, func(key string, values any) bool {
			probe := denyAll(map[string]any{"Service": "none"}) // only its condition can make it a lockout
			probe["Condition"] = map[string]any{operator: map[string]any{key: values}}
			return e.isLockout(probe)
		})
		if len(clauses) > 0 {
			known[operator] = clauses
		}
	}
	s["Condition"] = known
	if len(known) == 0 {
		delete(s, "Condition")
	}
	return s
}

func denyAll(principal any) definition.Statement {
	return definition.Statement{"Effect": "Deny", "Principal": principal, "Action": "*", "Resource": "*"}
}

func (e evaluator) isLockout(s definition.Statement) bool {
	return len(e.lockouts(definition.EncodePolicy([]definition.Statement{s}))) > 0
}

func (e evaluator) lockouts(text string) (all []mirrorcheck.Lockout) {
	if text == "" {
		return nil
	}
	document, err := policy.Parse(text)
	if err != nil { // no gateway of this release stores such a policy
		return nil
	}
	for i, s := range definition.Statements(text) {
		l := mirrorcheck.Lockout{Kind: e.holder.Kind, Name: e.holder.Name, Statement: i + 1}
		l.Sid, _ = s["Sid"].(string)
		l.Denies, l.Unevaluated = e.deniedUse(document, i), document.WhyUnevaluated(i)
		if l.Denies != "" || l.Unevaluated != "" {
			all = append(all, l)
		}
	}
	return all
}

// deniedUse returns the name of the first use that a statement denies to the whole account, or "".
func (e evaluator) deniedUse(document *policy.Document, index int) string {
	request := policy.Request{Account: e.set.Account, ResourceAccount: e.set.Account, Now: e.now}
	covered := []definition.Resource{e.holder}
	if e.holder.Kind == definition.KindStream { // a Deny in its policy also covers its consumers
		request.Stream, covered = arnOf(e.set, e.holder), e.set.Resources
	}
	for _, r := range covered {
		for _, u := range uses {
			request.Action, request.Resource, request.Reads = u.op.Action(), arnOf(e.set, r), u.reads
			if u.kind == r.Kind && document.DeniesAccount(index, request) {
				return u.name
			}
		}
	}
	return ""
}
