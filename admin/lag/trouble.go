package lag

import (
	"encoding/json"
	"fmt"
	"slices"
)

// Reason is the stable code of a Trouble. Scripts and alerts match it.
type Reason string

// A consumer makes no progress for these reasons.
const (
	Unattended  Reason = "unattended"   // it should have an owner, and has had none for longer than that takes
	Denied      Reason = "denied"       // a policy, or a mirror's source, denies its delivery role
	KeyUnusable Reason = "key-unusable" // its stream's encryption key is disabled or missing
	Unreadable  Reason = "unreadable"   // its reads fail for another reason
	Failing     Reason = "failing"      // its other attempts fail
	Stalled     Reason = "stalled"      // records wait, although it reports no failure
	Broken      Reason = "broken"       // a mirror has stopped permanently
)

// These reasons report a loss, or warn of one.
const (
	Expired   Reason = "expired"   // records were removed before it got to them; see Cause
	Discarded Reason = "discarded" // it has given up records, without a user's request
	Dropped   Reason = "dropped"   // it has left out the values of fields, and its schema is unchanged since
	AtRisk    Reason = "at-risk"   // the retention period or the size limit will soon remove unfinished records
	Behind    Reason = "behind"    // its lag is far above the normal one
	Throttled Reason = "throttled" // it is behind, and waits for a tenant's quota
)

const (
	Warning     Reason = "warning"     // it delivers, but has noticed a problem at its destination
	Withheld    Reason = "withheld"    // a mirror serves no records, because it can't follow the policies of its source
	Incomplete  Reason = "incomplete"  // a mirror's source has consumers, lease tables or a policy that the mirror lacks
	Unprotected Reason = "unprotected" // streams of a mirror's role have no mirror, or can't be listed
	FiltersAll  Reason = "filters-all" // no record passes its filters
	Unmeasured  Reason = "unknown"     // its lag can't be measured, so other troubles may be missing
	Stopped     Reason = "stopped"     // an application has unread records and no workers
)

// Level says how serious a trouble is.
type Level string

const (
	LevelInfo    Level = "info"    // it is often intended, so only the consumer's own status shows it
	LevelNotice  Level = "notice"  // the cluster's status shows it too
	LevelWarning Level = "warning" // it needs attention
	LevelError   Level = "error"   // it needs attention, because records are blocked or lost
)

// Level returns the level of all troubles with the reason.
func (r Reason) Level() Level {
	switch {
	case r == Stopped:
		return LevelInfo
	case r == FiltersAll, r == Unmeasured:
		return LevelNotice
	case r == Expired, r == Withheld, r.stopsProgress():
		return LevelError
	}
	return LevelWarning
}

// NeedsAttention reports whether troubles with the reason fail a check of the consumers, and raise an alert.
func (r Reason) NeedsAttention() bool { return r.Level() == LevelWarning || r.Level() == LevelError }

func (r Reason) stopsProgress() bool {
	return slices.Contains([]Reason{Unattended, Denied, KeyUnusable, Unreadable, Failing, Stalled, Broken}, r)
}

// Trouble is a finding of the judge. A consumer has at most one for each reason.
type Trouble struct {
	Reason Reason `json:"reason"`
	What   string `json:"what"` // a predicate, such as "has discarded 3 records"
	Do     string `json:"do"`
	// Detail is the only field that can quote a function, a destination or a record (I31). A measurement leaves it empty.
	Detail string `json:"detail,omitempty"`
}

// MarshalJSON adds what follows from the reason, so that no client needs the rules.
func (t Trouble) MarshalJSON() ([]byte, error) {
	type fields Trouble
	return json.Marshal(struct {
		fields
		Level     Level `json:"level"`
		Attention bool  `json:"attention,omitempty"`
		Blocks    bool  `json:"blocks,omitempty"` // the lag can't fall while the trouble lasts
	}{fields(t), t.Reason.Level(), t.Reason.NeedsAttention(), t.Reason.stopsProgress() || t.Reason == Stopped})
}

// Text returns What with the Detail.
func (t Trouble) Text() string {
	if t.Detail == "" {
		return t.What
	}
	return t.What + ": " + t.Detail
}

// Has reports whether the consumer has a trouble with a reason.
func (n *Consumer) Has(reason Reason) bool {
	return slices.ContainsFunc(n.Troubles, func(t Trouble) bool { return t.Reason == reason })
}

// wording is the text of a possible trouble. The zero value means that there is nothing to report.
type wording struct{ what, do string }

func advise(do, what string, args ...any) wording { return wording{fmt.Sprintf(what, args...), do} }

// report adds a trouble, unless it has no text or the consumer already has one with the reason.
func (n *Consumer) report(reason Reason, w wording) {
	if w.what != "" && !n.Has(reason) {
		n.Troubles = append(n.Troubles, Trouble{Reason: reason, What: w.what, Do: w.do})
	}
}

// These are the remedies for troubles that affect many deliveries at once.
const (
	ResumeAdvice  = "if this cluster replaces the one that made the backup, run 'shardstream cluster resume-deliveries'"
	PausedAdvice  = "run 'shardstream cluster resume-deliveries --stream STREAM'"
	UnfenceAdvice = "if another site has taken over a stream, replace it with a mirror; otherwise run 'shardstream stream unfence STREAM'"
)
