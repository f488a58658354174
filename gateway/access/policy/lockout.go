package policy

import "strings"

// This file evaluates single statements, so that a mirror can find the Denies that would lock its own account out.

// Denies reports whether the statement with an index denies a request.
func (d *Document) Denies(index int, r Request) bool {
	s := &d.statements[index]
	return s.deny && s.names(r) != None && s.isAbout(r) && s.condition.lets(r, true)
}

// DeniesAccount reports whether the statement with an index denies a request to every caller of the resource's account, from every
// network. Only the request's use of TLS counts as given. A statement that spares the request's own caller does not count.
func (d *Document) DeniesAccount(index int, r Request) bool {
	s := &d.statements[index]
	isAllowlist := s.notPrincip && len(s.principals.arns) > 0
	sparesCaller := r.Account == r.ResourceAccount && !d.Denies(index, r)
	if isAllowlist || sparesCaller || s.condition.hasExceptions {
		return false
	}
	// Try a user and a session with the name "\x00", which no real caller has. A statement that denies both does not depend on
	// the caller's name.
	r.Account = r.ResourceAccount
	user, session := r, r
	user.Principal = "arn:aws:iam::" + r.Account + ":user/\x00"
	session.Principal = "arn:aws:sts::" + r.Account + ":assumed-role/\x00/\x00"
	return d.Denies(index, user) && d.Denies(index, session)
}

// WhyUnevaluated returns why the condition of the Deny with an index cannot be evaluated. It returns "" for any other statement.
func (d *Document) WhyUnevaluated(index int) string {
	s := &d.statements[index]
	if !s.deny || len(s.condition.unknown) == 0 {
		return ""
	}
	return s.condition.unknown[0]
}

// makesExceptions reports whether a valid clause of a Deny spares some networks or sessions, or some callers that it names.
func makesExceptions(operatorName, keyName string) bool {
	switch strings.ToLower(keyName) {
	case "aws:sourceip", "aws:tokenissuetime":
		return true
	case "aws:principalarn", "aws:username":
		return strings.Contains(operatorName, "Not")
	}
	return false
}
