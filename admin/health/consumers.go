package health

import (
	"cmp"
	"encoding/json"
	"slices"

	"shardstream/admin/lag"
	"shardstream/admin/mirrorcheck"
)

// This file turns the troubles that package lag has found into findings.

// maxTroubles limits the findings for each kind and reason, because many consumers may use one function or store.
const maxTroubles = 5

const listConsumers, listMirrors = "see 'shardstream consumers list'", "see 'shardstream mirror list'"

// Consumer names the subject of a finding about a consumer. A finding that stands for several has no name and no stream.
type Consumer struct {
	Kind   lag.Kind   `json:"kind,omitempty"`
	Name   string     `json:"name,omitempty"`
	Stream string     `json:"stream,omitempty"`
	Reason lag.Reason `json:"reason"`
}

// MarshalJSON adds the field level.
func (c Consumer) MarshalJSON() ([]byte, error) {
	type fields Consumer
	return json.Marshal(struct {
		fields
		Level lag.Level `json:"level"`
	}{fields(c), c.Reason.Level()})
}

// ConsumersInTrouble reports whether a consumer needs attention.
func (h *Report) ConsumersInTrouble() bool {
	return slices.ContainsFunc(h.Findings, func(f Finding) bool { return f.Consumer != nil && f.Consumer.Reason.NeedsAttention() })
}

// ConsumersUnknown reports whether the findings may lack the troubles of some consumers.
func (h *Report) ConsumersUnknown() bool {
	return slices.ContainsFunc(h.Findings, func(f Finding) bool { return f.Consumer != nil && f.Consumer.Reason == lag.Unmeasured })
}

// consumers reports the troubles of consumers. Those that could not be measured share one finding.
func (x *examiner) consumers() {
	list, problem := x.v.Consumers, ""
	if list == nil {
		totals := x.v.LagTotals()
		list, problem = lag.FromTotals(x.v.Meta, totals), totals.GetProblem()
		if totals == nil {
			problem = "the leader of the metadata has not measured them"
		}
	}
	for _, n := range list {
		x.troublesOf(n)
		if n.Has(lag.Unmeasured) {
			problem = cmp.Or(problem, n.Problem)
		}
	}
	isDelivery := func(n *lag.Consumer) bool { return n.ID != "" }
	if problem != "" && slices.ContainsFunc(list, isDelivery) {
		x.noteOn(Consumer{Reason: lag.Unmeasured}, listConsumers, "the state of some consumers is unknown: "+problem)
	}
}

func (x *examiner) troublesOf(n *lag.Consumer) {
	subject, seeOthers := string(n.Kind)+" "+n.Name+" of stream "+n.Stream, listConsumers
	if n.Kind == lag.MirrorKind {
		subject, seeOthers = "mirror "+n.Name, listMirrors
	}
	for _, t := range n.Troubles {
		hasSharedFinding := t.Reason == lag.Unmeasured || slices.Contains([]string{lag.ResumeAdvice, lag.PausedAdvice, lag.UnfenceAdvice}, t.Do)
		if hasSharedFinding || t.Reason.Level() == lag.LevelInfo {
			continue
		}
		group := Consumer{Kind: n.Kind, Reason: t.Reason}
		x.troubles[group]++
		switch {
		case x.troubles[group] <= maxTroubles:
			x.noteOn(Consumer{n.Kind, n.Name, n.Stream, t.Reason}, t.Do, subject+" "+t.What)
		case x.troubles[group] == maxTroubles+1:
			x.noteOn(group, seeOthers, "other "+string(n.Kind)+"s have the same problem: "+string(t.Reason))
		}
	}
}

// noteOn adds a finding about a consumer. It is only a note, because a client's function or bucket, or a mirror's source,
// must not keep an operator from upgrading a cluster that is otherwise healthy. The exception is a mirror that withholds
// its records, because this cluster then refuses every read of a stream.
func (x *examiner) noteOn(c Consumer, do, what string) {
	severity := Note
	if c.Reason == lag.Withheld {
		severity = Critical
	}
	x.h.Findings = append(x.h.Findings, Finding{Severity: severity, What: what, Do: do, Consumer: &c})
}

// mirrors reports the troubles of mirrors. The metadata shows a break at once. The other troubles need a measurement,
// which can be some seconds old.
func (x *examiner) mirrors() {
	list := x.v.Mirrors
	if list == nil {
		totals := x.v.LagTotals()
		list = mirrorcheck.MirrorsFromTotals(x.v.Meta, totals)
		if totals == nil && len(list) > 0 {
			x.noteOn(Consumer{Kind: lag.MirrorKind, Reason: lag.Unmeasured}, listMirrors,
				"the state of mirrors is unknown: the leader of the metadata has not measured them")
		}
	}
	for _, m := range list {
		x.troublesOf(m.AsConsumer())
	}
}
