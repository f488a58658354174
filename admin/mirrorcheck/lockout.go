package mirrorcheck

import (
	"fmt"

	"shardstream/admin/lag"
	"shardstream/admin/mirrorcheck/definition"
	"shardstream/internal/loss"
	"shardstream/metadata"
)

// Lockout is a Deny in a policy of a mirror that would keep clients from using the promoted stream.
type Lockout struct {
	Kind      string `json:"kind"`           // of the resource that has the policy
	Name      string `json:"name,omitempty"` // empty for the stream
	Statement int    `json:"statement"`      // from 1
	Sid       string `json:"sid,omitempty"`
	// Denies names what the statement denies to the whole account, such as "puts". It is empty if that is nothing.
	Denies string `json:"denies,omitempty"`
	// Unevaluated says why gateways can't evaluate the statement's condition, if they can't.
	Unevaluated string `json:"unevaluated,omitempty"`
}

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
	if l.Unevaluated != "" {
		return statement + " is a Deny that this cluster can't evaluate (" + l.Unevaluated + ")"
	}
	return statement + " denies " + l.Denies + " to the whole account"
}

// SetLockouts adds what a gateway has found in the mirror's policies.
func (m *Mirror) SetLockouts(lockouts []Lockout) {
	m.Lockouts = lockouts
	for _, l := range lockouts {
		m.addTrouble(lag.Incomplete, "change the policy at the source; or remove that Deny here, and stop following the source's policies: "+m.exemptCommand(),
			"would lock clients out after a promotion: %s", l)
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
	for _, l := range m.Lockouts {
		what := fmt.Sprintf("clients, because %s. Accepting the loss removes that Deny, but keeps all bans of single callers: '%s'", l, m.exemptCommand())
		risks = append(risks, Risk{Effect: RiskStalls, What: what, LossName: metadata.LossPolicies})
	}
	return risks
}

// PolicyLosses returns those of the PromotionLosses that stop a promotion even if the source is lost.
func (m *Mirror) PolicyLosses() []loss.Loss { return lossesOf(m.policyRisks()) }
