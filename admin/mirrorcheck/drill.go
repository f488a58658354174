package mirrorcheck

import (
	"fmt"
	"strings"
	"time"

	words "shardstream/internal/text"
	"shardstream/metadata"
)

// IsFresh reports whether a lag or the age of a copied position is usual for a healthy mirror: at most two poll intervals plus 30
// s. This is stricter than limitSeconds, from which the mirror has a trouble.
func (m *Mirror) IsFresh(seconds float64) bool { return seconds <= 30+2*float64(m.PollMs)/1000 }

// Risk is something that a promotion would lose or repeat.
type Risk struct {
	Effect RiskEffect `json:"effect"`
	What   string     `json:"what"`
	// Routine means that a healthy mirror has this risk too, because its copy is asynchronous.
	Routine bool `json:"routine,omitempty"`
	// Unverified marks a routine risk that stands for a check which could not run. It counts as a loss.
	Unverified bool `json:"unverified,omitempty"`
	// Consumer is the kind and the name of the consumer whose position causes the risk, if there is one.
	Consumer string `json:"consumer,omitempty"`
	Records  uint64 `json:"records,omitempty"` // the number of records, if What has one
	// LossName is set if the effect does not determine the name by which an operator accepts the risk.
	LossName string `json:"-"`

	catchesUp bool // a planned promotion waits until this risk is gone
}

// IsLoss reports whether the risk is unusual or unverified. It then fails a drill, and stops a promotion.
func (r Risk) IsLoss() bool { return !r.Routine || r.Unverified }

// AffectsPlannedPromotion reports whether the risk is a loss, and remains after the wait for the source.
func (r Risk) AffectsPlannedPromotion() bool { return r.IsLoss() && !r.catchesUp }

// RiskEffect is what a Risk does to records.
type RiskEffect string

const (
	RiskLoses   RiskEffect = "loses"
	RiskRepeats RiskEffect = "repeats"
	RiskStalls  RiskEffect = "stalls"
	RiskUnknown RiskEffect = "unknown"
)

// Risks returns what a forced promotion would lose or repeat now, and what is not known about that.
func (m *Mirror) Risks() []Risk {
	if m.Problem != "" {
		return append(m.policyRisks(), Risk{Effect: RiskUnknown, What: "the mirror's lag, gaps and checkpoints: " + m.Problem})
	}
	risks := m.recordRisks()
	for _, t := range m.Tables {
		risks = append(risks, ofConsumer("application "+t.Name, m.tableRisks(t))...)
	}
	for _, s := range m.Standbys {
		risks = append(risks, ofConsumer(s.Title(), m.standbyRisks(s))...)
	}
	for _, n := range m.NonStandbys {
		risks = append(risks, n.risk())
	}
	for _, lack := range m.Lacks {
		what := strings.TrimSpace("the source's "+lack.Kind+" "+lack.Name) + ", which the mirror lacks"
		risks = append(risks, Risk{Effect: RiskLoses, What: what, LossName: LossConsumers})
	}
	risks = append(risks, m.restoreRisks()...)
	risks = append(risks, m.policyRisks()...)
	risks = append(risks, m.settingsRisks()...)
	if m.LacksUnknown != "" {
		risks = append(risks, Risk{Effect: RiskUnknown, What: "the source's consumers and policy: " + m.LacksUnknown, Routine: !m.CoversRole})
	}
	return risks
}

func (m *Mirror) recordRisks() (risks []Risk) {
	if m.LagIsUnknown {
		risks = append(risks, Risk{Effect: RiskLoses, What: "an unknown number of records, because a shard has not begun its copy", catchesUp: true})
	} else {
		isUsual := m.IsFresh(m.LagSeconds) && m.State == MirrorCopying
		risks = append(risks, Risk{Effect: RiskLoses, What: "the source's records of the last " + durationText(m.LagSeconds), Routine: isUsual, catchesUp: true})
	}
	if m.SourceIsStalled {
		risks = append(risks, Risk{Effect: RiskLoses, What: "an unknown number of records, because the source is a stalled mirror"})
	} else if m.SourceIsMirror {
		risks = append(risks, Risk{Effect: RiskUnknown, What: "the lag of the source, which is a mirror itself", Routine: true, Unverified: true})
	}
	if m.Gaps > m.ExpiredGaps {
		risks = append(risks, Risk{Effect: RiskLoses, What: "the records of " + words.Plural(m.Gaps-m.ExpiredGaps, "gap") + " in the copy"})
	}
	return risks
}

func (m *Mirror) tableRisks(t MirrorTable) []Risk {
	switch {
	case t.Released:
		return nil
	case t.ScannedMs == 0:
		return []Risk{{Effect: RiskLoses, What: "all checkpoints of table " + t.Name +
			", which was never copied, so its application begins at its default position and may skip records", catchesUp: true}}
	}
	what := fmt.Sprintf("the work of application %s in the last %s", t.Name, durationText(t.AgeSeconds))
	risks := []Risk{{Effect: RiskRepeats, What: what, Routine: m.IsFresh(t.AgeSeconds), catchesUp: true}}
	if t.BeforeStart {
		risks = append(risks, m.beforeStartRisk("application "+t.Name))
	}
	if t.Trimmed > 0 {
		risks = append(risks, trimmedRisk(t.Trimmed, "application "+t.Name))
	}
	if len(t.Unmirrored) > 0 {
		what = fmt.Sprintf("the streams of application %s that have no mirror: %s", t.Name, strings.Join(t.Unmirrored, ", "))
		risks = append(risks, Risk{Effect: RiskLoses, What: what, LossName: LossStreams})
	}
	return risks
}

func trimmedRisk(records uint64, consumer string) Risk {
	return Risk{Effect: RiskLoses, Records: records, What: fmt.Sprintf("about %s that %s has not finished at the source, and that a trim or "+
		"the size limit has deleted from the mirror", words.Plural(records, "record"), consumer)}
}

func (m *Mirror) beforeStartRisk(consumer string) Risk {
	return Risk{Effect: RiskLoses, What: fmt.Sprintf("any records before the mirror's start at %s that %s has not finished at the source",
		words.Time(m.FromMs), consumer)}
}

func ofConsumer(consumer string, risks []Risk) []Risk {
	for i := range risks {
		risks[i].Consumer = consumer
	}
	return risks
}

func (m *Mirror) standbyRisks(s MirrorStandby) []Risk {
	risks := append([]Risk{m.positionRisk(s)}, m.repeatRisks(s)...)
	if s.BeforeStart {
		risks = append(risks, m.beforeStartRisk(s.Title()))
	}
	if s.Trimmed > 0 {
		risks = append(risks, trimmedRisk(s.Trimmed, s.Title()))
	}
	if s.Paused {
		runsAtNeitherSite := s.Carried != "" && s.Counterpart == CounterpartMissing
		isIntended := s.CounterpartPaused || runsAtNeitherSite
		risks = append(risks, Risk{Effect: RiskStalls, What: "the work of " + s.Title() + ", which stays paused until you resume it", Routine: isIntended})
	}
	return risks
}

// positionRisk returns the work that a counterpart has done since the standby got its position.
func (m *Mirror) positionRisk(s MirrorStandby) Risk {
	if s.Carried != "" {
		return s.carriedRisk()
	}
	r := Risk{Effect: RiskRepeats, catchesUp: s.Counterpart == CounterpartFound && s.Error == ""}
	if s.FollowedMs == 0 {
		r.What = "all records from the start of " + s.Title() + ", which has no position from the source"
	} else {
		r.What = "the work of " + s.Title() + " in the last " + durationText(s.AgeSeconds)
		r.Routine = m.IsFresh(s.AgeSeconds) && s.Counterpart != CounterpartMissing
	}
	if !r.Routine && s.Error != "" {
		r.What += ": " + s.Error
	}
	if s.Counterpart == CounterpartMissing {
		r.What += s.withoutCounterpartFix()
	}
	return r
}

// repeatRisks returns the work that a counterpart had already done when the standby got its position.
func (m *Mirror) repeatRisks(s MirrorStandby) (risks []Risk) {
	add := func(records uint64, routine bool, where string) {
		what := fmt.Sprintf("up to %s that %s has finished %s", words.Plural(records, "record"), s.Title(), where)
		risks = append(risks, Risk{Effect: RiskRepeats, What: what, Records: records, Routine: routine})
	}
	isQueue := s.Kind == metadata.KindQueue
	switch o := s.OutOfOrder; {
	case o == nil && isQueue && s.FollowedMs != 0 && s.Error == "":
		what := "how many acknowledged records " + s.Title() + " repeats: the source has not counted them"
		risks = append(risks, Risk{Effect: RiskUnknown, What: what, Routine: true, Unverified: m.CoversRole})
	case o == nil || o.Records == 0:
	case o.Failed && isQueue:
		add(o.Records, false, "after a dead letter or an undeliverable record: restore or acknowledge the dead letters at the source")
	case o.Failed:
		add(o.Records, false, "after a failing batch: fix the function or skip the batch at the source")
	default:
		seconds := float64(o.AgeMs)/1000 + s.AgeSeconds
		add(o.Records, m.IsFresh(seconds), "in the last "+durationText(seconds)+", after a record that is still unacknowledged")
	}
	if s.AheadOfParents > 0 {
		add(s.AheadOfParents, false, "in child shards, until it finishes their parents at the source")
	}
	if s.WindowSeconds > 0 {
		what := fmt.Sprintf("the open tumbling window of %s, which lasts %s", s.Title(), durationText(float64(s.WindowSeconds)))
		risks = append(risks, Risk{Effect: RiskRepeats, What: what, Routine: true})
	}
	return risks
}

func (n NonStandby) risk() Risk {
	title := strings.TrimSpace(n.Kind + " " + n.Name)
	if !metadata.IsPulled(n.Kind) && !n.Paused { // the promotion changes nothing for it
		return Risk{Effect: RiskRepeats, Consumer: title, What: "all work of " + title + ", which is not a standby, and already runs at both sites", Routine: true}
	}
	return Risk{Effect: RiskUnknown, Consumer: title, What: "what " + title + " skips or repeats, because it is not a standby: create it again with --standby"}
}

// PromotionWarnings returns the unusual risks of a promotion with this status, for the report of one that has taken them.
func (m *Mirror) PromotionWarnings() (warnings []string) {
	for _, l := range lossesOf(m.Risks()) {
		warnings = append(warnings, l.Cause)
	}
	return warnings
}

// IsActive reports whether the last scan of the table showed a write.
func (t MirrorTable) IsActive() bool { return t.ActiveMs != 0 && t.ActiveMs >= t.ScannedMs }

// String returns the risk as a clause.
func (r Risk) String() string {
	if r.Effect == RiskUnknown {
		return "unknown: " + r.What
	}
	return "the promotion " + string(r.Effect) + " " + r.What
}

func durationText(seconds float64) string {
	return time.Duration(seconds * float64(time.Second)).Round(100 * time.Millisecond).String()
}
