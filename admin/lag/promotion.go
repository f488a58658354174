package lag

import (
	"fmt"
	"strings"
	"time"

	words "shardstream/internal/text"
)

// IsFresh reports whether a lag or the age of a copied position is usual for a healthy mirror.
func (m *Mirror) IsFresh(seconds float64) bool { return seconds <= 30+2*float64(m.PollMs)/1000 }

// Risk is something that a promotion would lose or repeat.
type Risk struct {
	Effect RiskEffect `json:"effect"`
	What   string     `json:"what"`
	// Routine means that a healthy mirror has this risk too, because its copy is asynchronous.
	Routine bool `json:"routine,omitempty"`
}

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
		return []Risk{{Effect: RiskUnknown, What: "the mirror's lag, gaps and checkpoints: " + m.Problem}}
	}
	risks := m.recordRisks()
	for _, t := range m.Tables {
		risks = append(risks, m.tableRisks(t)...)
	}
	for _, s := range m.Standbys {
		risks = append(risks, m.standbyRisk(s))
		if s.Trimmed > 0 {
			risks = append(risks, trimmedRisk(s.Trimmed, s.Title()))
		}
		if s.Paused {
			risks = append(risks, Risk{Effect: RiskStalls, What: "the work of " + s.Title() + ", which stays paused until you resume it"})
		}
	}
	for _, lack := range m.Lacks {
		risks = append(risks, Risk{Effect: RiskLoses, What: strings.TrimSpace("the source's "+lack.Kind+" "+lack.Name) + ", which the mirror lacks"})
	}
	if m.LacksUnknown != "" {
		risks = append(risks, Risk{Effect: RiskUnknown, What: "the source's consumers and policy: " + m.LacksUnknown, Routine: !m.CoversRole})
	}
	return risks
}

func (m *Mirror) recordRisks() (risks []Risk) {
	if m.LagIsUnknown {
		risks = append(risks, Risk{Effect: RiskLoses, What: "an unknown number of records, because a shard has not begun its copy"})
	} else {
		isUsual := m.IsFresh(m.LagSeconds) && m.State == MirrorCopying
		risks = append(risks, Risk{Effect: RiskLoses, What: "the source's records of the last " + durationText(m.LagSeconds), Routine: isUsual})
	}
	if m.SourceIsMirror {
		risks = append(risks, Risk{Effect: RiskUnknown, What: "the lag of the source, which is a mirror itself"})
	}
	if m.Gaps > 0 {
		risks = append(risks, Risk{Effect: RiskLoses, What: "the records of " + words.Plural(m.Gaps, "gap") + " in the copy"})
	}
	return risks
}

func (m *Mirror) tableRisks(t MirrorTable) []Risk {
	switch {
	case t.Released:
		return nil
	case t.ScannedMs == 0:
		return []Risk{{Effect: RiskLoses, What: "all checkpoints of table " + t.Name +
			", which was never copied, so its application begins at its default position and may skip records"}}
	}
	what := fmt.Sprintf("the work of application %s in the last %s", t.Name, durationText(t.AgeSeconds))
	risks := []Risk{{Effect: RiskRepeats, What: what, Routine: m.IsFresh(t.AgeSeconds)}}
	if t.Trimmed > 0 {
		risks = append(risks, trimmedRisk(t.Trimmed, "application "+t.Name))
	}
	if len(t.Unmirrored) > 0 {
		what = fmt.Sprintf("the streams of application %s that have no mirror: %s", t.Name, strings.Join(t.Unmirrored, ", "))
		risks = append(risks, Risk{Effect: RiskLoses, What: what})
	}
	return risks
}

func trimmedRisk(records uint64, consumer string) Risk {
	return Risk{Effect: RiskLoses, What: fmt.Sprintf("about %s that %s has not finished at the source, and that a trim or "+
		"the size limit has deleted from the mirror", words.Plural(records, "record"), consumer)}
}

func (m *Mirror) standbyRisk(s MirrorStandby) Risk {
	if s.FollowedMs == 0 {
		return Risk{Effect: RiskRepeats, What: fmt.Sprintf("all records from the start of %s %s, which has no position from the source", s.Kind, s.Name)}
	}
	what := fmt.Sprintf("the work of %s %s in the last %s", s.Kind, s.Name, durationText(s.AgeSeconds))
	return Risk{Effect: RiskRepeats, What: what, Routine: m.IsFresh(s.AgeSeconds)}
}

// PromotionWarnings returns the risks of a promotion with this status that are not routine.
func (m *Mirror) PromotionWarnings() (warnings []string) {
	for _, r := range m.Risks() {
		if !r.Routine {
			warnings = append(warnings, r.String())
		}
	}
	return warnings
}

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
