package restrict

import (
	"maps"
	"slices"

	"shardstream/admin/mirrorcheck"
	"shardstream/admin/mirrorcheck/definition"
	"shardstream/gateway/access/policy"
	"shardstream/gateway/kinesis"
	"shardstream/metadata"
)

// A lockout is a Deny that keeps the whole account from using a resource, or whose condition gateways can't evaluate. A mirror
// copies such a Deny like any other, so the operator must learn of it before the mirror is promoted. The function Lockouts also
// reports a Deny that affects only some callers, if the asking caller is one of them.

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
	set definition.Set
	// holder is the resource that has the policy. set has all resources of its stream.
	holder definition.Resource
	asker  policy.Request // the caller, the connection and the time; it has no Principal if there is no caller
}

// Lockouts returns the lockouts in the policies of a stream and its consumers.
func Lockouts(set definition.Set, asker policy.Request) (all []mirrorcheck.Lockout) {
	for _, r := range set.Resources {
		all = append(all, evaluator{set, r, asker}.lockouts(r.Policy)...)
	}
	return all
}

// Scope selects the statements that a Removal may change.
type Scope int

const (
	FromSource Scope = iota // those in the mirror's history
	AnyOrigin
)

// Removal has the changes after which no Deny keeps the whole account from using a resource.
type Removal struct {
	// History also counts the remainder of each changed statement of the source as coming from the source. If the mirror follows
	// its source again, Follow then removes that remainder, which the source does not have.
	History  History
	Policies []definition.Resource // resources of the mirror, with their new policies
	Removed  []mirrorcheck.Lockout
}

// PlanRemoval removes from each Deny the parts that refuse a use to the whole account. All other parts and statements stay.
func PlanRemoval(set definition.Set, asker policy.Request, history History, scope Scope) Removal {
	plan := Removal{History: maps.Clone(history)}
	// The rest of a statement must not lock out the consumers that the stream gets later. Two made-up consumers stand for those.
	// Their id is one that only a wildcard matches.
	future := set
	future.Resources = append(slices.Clone(set.Resources),
		definition.Resource{Kind: definition.KindFanOut, ID: "\x00"}, definition.Resource{Kind: metadata.KindQueue, ID: "\x00"})
	for _, r := range set.Resources {
		statements, origin := definition.Statements(r.Policy), history[r.Title()]
		var removed []mirrorcheck.Lockout
		// Go backward, because replacing a statement shifts the positions of those after it.
		for _, l := range slices.Backward(evaluator{set, r, asker}.lockouts(r.Policy)) {
			s := statements[l.Statement-1]
			isFromSource := contains(origin.Denies, digest(s))
			if l.Denies == "" || (scope == FromSource && !isFromSource) {
				continue
			}
			rest := withoutParts(s, evaluator{future, r, asker}.deniesAccount)
			statements = slices.Replace(statements, l.Statement-1, l.Statement, rest...)
			removed = slices.Insert(removed, 0, l)
			if isFromSource {
				origin.Denies = sorted(slices.Concat(origin.Denies, digests(rest)))
				plan.History.note(r, origin)
			}
		}
		if len(removed) > 0 {
			r.Policy = definition.EncodePolicy(statements)
			plan.Policies, plan.Removed = append(plan.Policies, r), append(plan.Removed, removed...)
		}
	}
	return plan
}

func (e evaluator) deniesAccount(s definition.Statement) bool {
	found := e.lockouts(definition.EncodePolicy([]definition.Statement{s}))
	return len(found) > 0 && found[0].Denies != ""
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
		l := mirrorcheck.Lockout{Kind: e.holder.Kind, Name: e.holder.Name, Statement: i + 1, Unevaluated: document.WhyUnevaluated(i)}
		l.Sid, _ = s["Sid"].(string)
		l.Denies = e.firstUse(func(r policy.Request) bool { return document.DeniesAccount(i, r) })
		if l.Denies == "" && e.asker.Principal != "" {
			l.DeniesCaller = e.firstUse(func(r policy.Request) bool { return document.Denies(i, r) })
		}
		if l.StopsPromotion() || l.DeniesCaller != "" {
			all = append(all, l)
		}
	}
	return all
}

// firstUse returns the name of the first use that the holder's policy covers and that is denied, or "".
func (e evaluator) firstUse(isDenied func(policy.Request) bool) string {
	request := e.asker
	request.ResourceAccount = e.set.Account
	covered := []definition.Resource{e.holder}
	if e.holder.Kind == definition.KindStream { // a Deny in its policy also covers its consumers
		request.Stream, covered = arnOf(e.set, e.holder), e.set.Resources
	}
	for _, r := range covered {
		for _, u := range uses {
			request.Action, request.Resource, request.Reads = u.op.Action(), arnOf(e.set, r), u.reads
			if u.kind == r.Kind && isDenied(request) {
				return u.name
			}
		}
	}
	return ""
}
