package mirrors

import (
	"time"

	"shardstream/admin/mirrorcheck"
	"shardstream/admin/mirrorcheck/definition"
	"shardstream/gateway/api/operation"
	"shardstream/gateway/cluster/leaders"
	"shardstream/gateway/delivery/mirrors/restrict"
	"shardstream/gateway/kinesis"
	"shardstream/internal/loss"
	"shardstream/internal/ownstore/mirrorstate"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// This file keeps a promoted stream from locking its users out (M15).

func clusterTime(c *operation.Call) time.Time { return time.UnixMilli(c.Clock.NowMs()) }

// lockouts returns the lockouts in the mirror's policies, as the caller may see them.
func (w viewer) lockouts() []mirrorcheck.Lockout {
	set := definition.Of(w.view, w.stream)
	all := restrict.Lockouts(set, clusterTime(w.call))
	for i, l := range all {
		r, _ := set.Find(l.Kind, l.Name)
		may := func(op kinesis.Op) bool { return w.call.Allows(op, w.ref(r.Kind, r.ID), w.view) }
		if !may(kinesis.GetResourcePolicy) && !may(kinesis.DeleteResourcePolicy) { // a lockout can deny the first even to the operator
			all[i] = l.Redacted()
		}
	}
	return all
}

// settlePolicies is the last check of a promotion. It repeats the check of the policies, because they can have changed while the
// gateway waited for the source. Unless checkOnly is set, it then removes the lockouts whose loss the caller has accepted.
func settlePolicies(c *operation.Call, name string, in mirrorcheck.Wait, checkOnly bool) (warnings []string, _ *kinesis.Error) {
	t, failure := locate(c, name)
	if failure != nil || t.Stream.Mirror == nil { // another request may have promoted it
		return nil, failure
	}
	status := viewer{c, t.Metadata, t.Stream}.describe(mirrorstate.SavedMirror{}, nil)
	losses := status.PolicyLosses()
	if len(losses) == 0 {
		return nil, nil
	}
	if failure := refuseLosses(status, losses, in); failure != nil {
		return nil, failure
	}
	accepted, denied := acceptedExemptions(c, name, loss.Consent{AcceptLoss: []string{metadata.LossPolicies}})
	if denied != nil || checkOnly || len(status.Lockouts) == 0 {
		return nil, denied
	}
	return exempt(c, t, accepted, false)
}

// removeLockouts removes the lockouts from a mirror's policies, and returns a warning for each. The mirror must be exempt from
// its source's policies, or the copier would add the statements again.
func removeLockouts(c *operation.Call, t leaders.Target) (warnings []string, _ *kinesis.Error) {
	w := viewer{c, t.Metadata, t.Stream}
	set := definition.Of(w.view, w.stream)
	for _, r := range restrict.WithoutLockouts(set, clusterTime(c)) {
		if denied := c.Authorize(kinesis.DeleteResourcePolicy, w.ref(r.Kind, r.ID), w.view); denied != nil {
			return nil, denied
		}
		if _, failure := propose(c, w.policyCommand(r), subjectOf(t)); failure != nil {
			return nil, failure
		}
		previous, _ := set.Find(r.Kind, r.Name)
		c.Log.Warn("removed a Deny that locked clients out of a mirror", "mirror", w.stream.Name, "resource", r.Title(), "previousPolicy", previous.Policy)
	}
	for _, l := range w.lockouts() {
		warnings = append(warnings, "removed a Deny, except for any single callers that it names: "+l.String())
	}
	return warnings, nil
}

// policyCommand returns the command that gives one of the mirror's resources the policy in r.
func (w viewer) policyCommand(r definition.Resource) *pb.Command {
	set := &pb.SetPolicy{StreamId: w.stream.Id, Consumer: w.ref(r.Kind, r.ID).Consumer, Policy: r.Policy}
	if r.Kind == metadata.KindQueue {
		set.StreamId = w.view.StreamByName(metadata.LedgerName(r.ID)).Id
	}
	return &pb.Command{Op: &pb.Command_SetPolicy{SetPolicy: set}}
}
