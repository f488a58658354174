package health

import (
	"cmp"
	"slices"

	"shardstream/admin/lag"
	"shardstream/admin/mirrorcheck"
)

const (
	// maxTroubles limits the findings for each kind and reason, because many consumers may use one function or store.
	maxTroubles = 5
	// Unmeasured is the reason of the finding that troubles may be missing.
	Unmeasured lag.Reason = "unknown"

	listConsumers = "see 'shardstream consumers list'"
)

var listAdvice = map[lag.Kind]string{lag.ChannelKind: "see 'shardstream channel list'", lag.MirrorKind: "see 'shardstream mirror list'"}

// Consumer names the subject of a finding about a consumer. A finding that stands for several has no name and no stream.
type Consumer struct {
	Kind   lag.Kind   `json:"kind,omitempty"`
	Name   string     `json:"name,omitempty"`
	Stream string     `json:"stream,omitempty"`
	Reason lag.Reason `json:"reason"`
}

// ConsumersInTrouble reports whether a consumer loses records or stands still. A filter may be meant to let nothing pass.
func (h *Report) ConsumersInTrouble() bool {
	return slices.ContainsFunc(h.Findings, func(f Finding) bool {
		return f.Consumer != nil && !slices.Contains([]lag.Reason{lag.FiltersAll, lag.AtRisk, Unmeasured}, f.Consumer.Reason)
	})
}

// ConsumersUnknown reports whether the findings may lack the troubles of some consumers.
func (h *Report) ConsumersUnknown() bool {
	return slices.ContainsFunc(h.Findings, func(f Finding) bool { return f.Consumer != nil && f.Consumer.Reason == Unmeasured })
}

// consumers reports the troubles of consumers, and warns of those that are close to a loss.
func (x *examiner) consumers() {
	list, totals, problem := x.v.Consumers, x.v.LagTotals(), ""
	if list == nil && totals == nil {
		problem = "the leader of the metadata has not measured them"
	} else if list == nil {
		list, problem = lag.FromTotals(totals.Consumers), totals.Problem
	}
	for _, n := range slices.Concat(list, lag.FromTotals(totals.GetAtRisk())) {
		for _, t := range n.Troubles {
			if t.Reason != lag.Stopped { // an application may be meant to run only at times
				x.trouble(n.Kind, n.Name, n.Stream, t)
			}
		}
		if n.Kind == lag.Mapping || n.Kind == lag.Queue {
			problem = cmp.Or(problem, n.Problem)
		}
	}
	for s := range x.v.Meta.StreamsAfter("") {
		if problem != "" && len(s.Mappings)+len(s.Ledgers) > 0 {
			x.noteOn(Consumer{Reason: Unmeasured}, listConsumers, "the state of mappings or queues is unknown: "+problem)
			break
		}
	}
}

// trouble reports a consumer's loss or standstill. The finding is only a note, because a client's function or bucket, or a
// mirror's source, must not keep an operator from updating a cluster that is otherwise healthy. The exception is a mirror
// that withholds its records, because this cluster then refuses every read of a stream.
func (x *examiner) trouble(kind lag.Kind, name, stream string, t lag.Trouble) {
	if t.Do == lag.ResumeAdvice { // waitingDeliveries reports them together
		return
	}
	group := Consumer{Kind: kind, Reason: t.Reason}
	subject := string(kind) + " " + name
	if kind != lag.MirrorKind {
		subject += " of stream " + stream
	}
	switch x.troubles[group]++; {
	case x.troubles[group] <= maxTroubles:
		x.noteOn(Consumer{kind, name, stream, t.Reason}, t.Do, subject+" "+t.What)
	case x.troubles[group] == maxTroubles+1:
		x.noteOn(group, cmp.Or(listAdvice[kind], listConsumers), "other "+string(kind)+"s have the same problem: "+string(t.Reason))
	}
}

func (x *examiner) noteOn(c Consumer, do, what string) {
	severity := Note
	if c.Reason == lag.Withheld {
		severity = Critical
	}
	x.h.Findings = append(x.h.Findings, Finding{Severity: severity, What: what, Do: do, Consumer: &c})
}

// channels reports the troubles and the warnings of channels. The metadata shows most troubles at once. The others need
// a measurement of the shards, which can be some seconds old.
func (x *examiner) channels() {
	measured := x.measuredChannels()
	for _, name := range x.v.Meta.StreamNames() {
		for _, c := range x.v.Meta.StreamByName(name).Channels {
			troubles := slices.Concat(measured[c.Name], lag.StoredTroubles(x.v.Meta, x.v.Meta.StreamByName(name), c, x.v.Meta.Cluster.GetNowMs()))
			for i, t := range troubles {
				if !slices.ContainsFunc(troubles[:i], func(other lag.Trouble) bool { return other.Reason == t.Reason }) {
					x.trouble(lag.ChannelKind, c.Name, name, t)
				}
			}
		}
	}
}

// measuredChannels returns the troubles of the last measurement, by the channel's name.
func (x *examiner) measuredChannels() map[string][]lag.Trouble {
	list, troubles := x.v.Channels, make(map[string][]lag.Trouble)
	if list == nil {
		list = lag.ChannelsFromTotals(x.v.LagTotals())
	}
	for _, n := range list {
		troubles[n.Name] = n.Troubles
	}
	return troubles
}

// mirrors reports the troubles of mirrors. The metadata shows a break at once. The other troubles need a measurement,
// which can be some seconds old.
func (x *examiner) mirrors() {
	list := x.v.Mirrors
	if list == nil {
		totals := x.v.LagTotals()
		if list = mirrorcheck.MirrorsFromTotals(x.v.Meta, totals); totals == nil && len(list) > 0 {
			x.noteOn(Consumer{Kind: lag.MirrorKind, Reason: Unmeasured}, listAdvice[lag.MirrorKind],
				"the state of mirrors is unknown: the leader of the metadata has not measured them")
		}
	}
	for _, m := range list {
		for _, t := range m.Troubles {
			x.trouble(lag.MirrorKind, m.Stream, m.Stream, t)
		}
	}
}
