package mirrorcheck

import (
	"fmt"
	"slices"

	"shardstream/admin/lag"
	"shardstream/admin/mirrorcheck/definition"
	"shardstream/internal/loss"
	"shardstream/metadata"
)

// Lockout is a Deny in a policy of a mirror that may keep clients from using the promoted stream.
type Lockout struct {
	Kind      string `json:"kind"`           // of the resource that has the policy
	Name      string `json:"name,omitempty"` // empty for the stream
	Statement int    `json:"statement"`      // from 1
	Sid       string `json:"sid,omitempty"`
	// Denies names what the statement denies to the whole account, such as "puts". It is empty if that is nothing.
	Denies string `json:"denies,omitempty"`
	// Unevaluated says why gateways can't evaluate the statement's condition, if they can't.
	Unevaluated string `json:"unevaluated,omitempty"`
	// DeniesCaller names what the statement denies to the caller who asks, if it spares others.
	DeniesCaller string `json:"deniesCaller,omitempty"`
}

// StopsPromotion reports whether an operator must accept the lockout as a loss before a promotion. That is so if the statement
// affects the whole account, or can't be evaluated. A statement that denies only some callers may be right for this site.
func (l Lockout) StopsPromotion() bool { return l.Denies != "" || l.Unevaluated != "" }

// Redacted returns the lockout for a caller who may not see the policy.
func (l Lockout) Redacted() Lockout {
	l.Name, l.Sid = "", ""
	if l.Unevaluated != "" {
		l.Unevaluated = "your access key may not see the cause"
	}
	return l
}

// String returns a clause that names the statement and its effect.
func (l Lockout) String() string {
	statement := fmt.Sprint("statement ", l.Statement)
	if l.Sid != "" {
		statement += fmt.Sprintf(" (%.80q)", l.Sid)
	}
	statement += " in the policy of " + definition.Resource{Kind: l.Kind, Name: l.Name}.Title()
	switch {
	case l.Denies != "":
		statement += " denies " + l.Denies + " to the whole account"
	case l.DeniesCaller != "":
		statement += " denies " + l.DeniesCaller + " to your access key on this connection"
	default:
		statement += " is a Deny"
	}
	if l.Unevaluated != "" {
		statement += ", and this cluster can't evaluate it (" + l.Unevaluated + ")"
	}
	return statement
}

func (l Lockout) risk() Risk {
	const promote = "'mirror promote --accept-loss " + metadata.LossPolicies + "'"
	r := Risk{Effect: RiskStalls, What: "clients, because " + l.String(), LossName: metadata.LossPolicies}
	switch {
	case l.Denies != "":
		r.What += ". " + promote + " removes it, except for single callers"
	case l.Unevaluated != "":
		r.What += ". " + promote + " keeps it in force"
	default:
		r.What, r.Routine = "any clients like you, because "+l.String(), true
	}
	return r
}

// SetLockouts adds what a gateway has found in the mirror's policies.
func (m *Mirror) SetLockouts(lockouts []Lockout) {
	m.Lockouts = lockouts
	for _, l := range lockouts {
		if l.StopsPromotion() {
			m.addTrouble(lag.Incomplete, "change that statement, or add --accept-loss "+metadata.LossPolicies+" to the promotion",
				"may lock clients out after a promotion: %s", l)
		}
	}
}

func (m *Mirror) exemptCommand() string {
	return "shardstream mirror update " + m.Stream + " --accept-loss " + metadata.LossPolicies
}

// policyRisks returns the risks that the promoted stream serves the wrong callers. They depend only on the metadata.
func (m *Mirror) policyRisks() (risks []Risk) {
	if t, withholds := m.Withholding(); withholds {
		what := "who can read the records, because mirror " + m.Stream + " may lack access restrictions of its source, and " + t.What
		risks = append(risks, Risk{Effect: RiskChanges, What: what, LossName: metadata.LossPolicies})
	}
	if slices.Contains(m.AcceptedLosses, metadata.LossPolicies) {
		what := "who can use the stream, because the mirror does not follow the source's policies. To follow them again: " +
			"'shardstream mirror update " + m.Stream + " --follow-protection'"
		risks = append(risks, Risk{Effect: RiskChanges, What: what, Routine: true})
	}
	for _, l := range m.Lockouts {
		risks = append(risks, l.risk())
	}
	return risks
}

// PolicyLosses returns those of the PromotionLosses that stop a promotion even if the source is lost.
func (m *Mirror) PolicyLosses() []loss.Loss { return lossesOf(m.policyRisks()) }
