package policy

import (
	"slices"
	"strings"
)

// DeniesAccount reports whether the statement with an index denies a request to every caller of the request's account,
// on every connection. It ignores the request's principal.
func (d *Document) DeniesAccount(index int, r Request) bool {
	return d.statements[index].deniesAccount(r)
}

// WhyUnevaluated returns why the condition of the Deny with an index cannot be evaluated. It returns "" for any other statement.
func (d *Document) WhyUnevaluated(index int) string {
	s := &d.statements[index]
	if !s.deny || len(s.condition.unknown) == 0 {
		return ""
	}
	return s.condition.unknown[0]
}

func (s *statement) deniesAccount(r Request) bool {
	namesAccount := !s.notPrincip && (s.principals.everyone || slices.Contains(s.principals.accounts, r.Account))
	if !s.deny || !namesAccount || s.condition.hasExceptions || !s.isAbout(r) {
		return false
	}
	// No policy can single out these names, so a condition that holds for both callers holds for any.
	user, session := r, r
	user.Principal = "arn:aws:iam::" + r.Account + ":user/\x00"
	session.Principal = "arn:aws:sts::" + r.Account + ":assumed-role/\x00/\x00"
	return s.condition.lets(user, true) && s.condition.lets(session, true)
}

// makesExceptions reports whether a valid clause of a Deny spares some connections, or some callers that it names.
func makesExceptions(operatorName, keyName string) bool {
	switch strings.ToLower(keyName) {
	case "aws:securetransport", "aws:sourceip", "aws:tokenissuetime":
		return true
	case "aws:principalarn", "aws:username":
		return strings.Contains(operatorName, "Not")
	}
	return false
}
