package mirrors

import (
	"slices"

	"shardstream/admin/mirrorcheck"
	"shardstream/admin/mirrorcheck/definition"
	"shardstream/gateway/access/permission"
	"shardstream/gateway/access/policy"
	"shardstream/gateway/api/operation"
	"shardstream/gateway/delivery/mirrors/restrict"
	"shardstream/gateway/kinesis"
	"shardstream/internal/loss"
	"shardstream/internal/ownstore/mirrorstate"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// This file keeps a promoted stream from locking its users out (M15).
//
// A mirror copies the Deny statements of its source's resource policies. A lockout is a Deny that refuses puts, reads or the
// promotion to the whole account, or whose condition the gateways can't evaluate.

// asker returns the caller, its connection and the time, as policies see them.
func (w viewer) asker() policy.Request {
	q := w.call.PermissionQuery(kinesis.PutRecord, permission.Stream(w.stream.Name), w.view)
	if q.Caller == nil { // without authentication, the gateway does not note whether a connection has TLS
		return policy.Request{TLS: true, Now: q.Conditions.Now}
	}
	return q.PolicyRequest()
}

// lockouts returns the lockouts in the mirror's policies, as the caller may see them.
func (w viewer) lockouts() []mirrorcheck.Lockout {
	set := definition.Of(w.view, w.stream)
	all := restrict.Lockouts(set, w.asker())
	for i, l := range all {
		r, _ := set.Find(l.Kind, l.Name)
		may := func(op kinesis.Op) bool { return w.call.Allows(op, w.ref(r), w.view) }
		if !may(kinesis.GetResourcePolicy) && !may(kinesis.DeleteResourcePolicy) { // a lockout can deny the first even to the operator
			all[i] = l.Redacted()
		}
	}
	return all
}

// settlePolicies is the last check of a promotion. It repeats the check of the policies, because they can have changed while the
// gateway waited for the source. Unless checkOnly is set, it then removes the Denies for the whole account, and returns a warning
// for each lockout.
func settlePolicies(c *operation.Call, name string, in mirrorcheck.Wait, checkOnly bool) (warnings []string, _ *kinesis.Error) {
	t, failure := locate(c, name)
	if failure != nil || t.Stream.Mirror == nil { // another request may have promoted it
		return nil, failure
	}
	w := viewer{c, t.Metadata, t.Stream}
	status := w.describe(mirrorstate.SavedMirror{}, nil)
	if losses := status.PolicyLosses(); len(losses) > 0 {
		if failure := refuseLosses(status, losses, in); failure != nil {
			return nil, failure
		}
		if _, denied := acceptedExemptions(c, name, loss.Consent{AcceptLoss: []string{metadata.LossPolicies}}); denied != nil {
			return nil, denied
		}
	}
	removal, denied := w.planRemoval(restrict.AnyOrigin)
	if denied != nil || checkOnly {
		return nil, denied
	}
	if len(removal.Removed) > 0 {
		if warnings, failure = exempt(c, t, []string{metadata.LossPolicies}, false, restrict.AnyOrigin); failure != nil {
			return nil, failure
		}
	}
	for _, l := range slices.DeleteFunc(status.Lockouts, func(l mirrorcheck.Lockout) bool { return l.Denies != "" }) {
		warnings = append(warnings, "a Deny stays in force: "+l.String())
	}
	return warnings, nil
}

// planRemoval fails unless the caller may make the changes.
func (w viewer) planRemoval(scope restrict.Scope) (restrict.Removal, *kinesis.Error) {
	history := decodeHistory(metadata.TagFollowed.Get(w.stream.Stream))
	removal := restrict.PlanRemoval(definition.Of(w.view, w.stream), w.asker(), history, scope)
	for _, r := range removal.Policies {
		if denied := w.call.Authorize(kinesis.DeleteResourcePolicy, w.ref(r), w.view); denied != nil {
			return restrict.Removal{}, denied
		}
	}
	return removal, nil
}

// removeLockouts removes the Denies for the whole account from a mirror's policies, and returns a warning for each. The mirror must
// be exempt from its source's policies, or the copier would add the statements again.
func removeLockouts(c *operation.Call, name string, scope restrict.Scope) (warnings []string, _ *kinesis.Error) {
	t, failure := locate(c, name) // the copier may have changed a policy until now
	if failure != nil {
		return nil, failure
	}
	w := viewer{c, t.Metadata, t.Stream}
	removal, denied := w.planRemoval(scope)
	if denied != nil {
		return nil, denied
	}
	if err := setMirrorTag(c, t.Stream, metadata.TagFollowed, encodeHistory(removal.History)); err != nil {
		return nil, c.Fail(err, subjectOf(t))
	}
	for _, r := range removal.Policies {
		if _, failure := propose(c, w.policyCommand(r), subjectOf(t)); failure != nil {
			return nil, failure
		}
		previous, _ := definition.Of(w.view, w.stream).Find(r.Kind, r.Name)
		c.Log.Warn("removed a Deny that locked clients out of a mirror", "mirror", name, "resource", r.Title(), "previousPolicy", previous.Policy)
	}
	for _, l := range removal.Removed {
		warnings = append(warnings, "removed a Deny, except for any single callers that it names: "+l.String())
	}
	return warnings, nil
}

// policyCommand returns the command that gives one of the mirror's resources the policy in r.
func (w viewer) policyCommand(r definition.Resource) *pb.Command {
	set := &pb.SetPolicy{StreamId: w.stream.Id, Consumer: w.ref(r).Consumer, Policy: r.Policy}
	if r.Kind == metadata.KindQueue {
		set.StreamId = w.view.StreamByName(metadata.LedgerName(r.ID)).Id
	}
	return &pb.Command{Op: &pb.Command_SetPolicy{SetPolicy: set}}
}
