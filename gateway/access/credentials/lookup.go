package credentials

import (
	"strings"
	"time"
)

// Lookup returns the credential of an access key, of role/NAME or of role/NAME/SESSION, or nil if the file has none.
// A role's credential is that of a session which starts now, but it has no keys.
func (s *Set) Lookup(who string, now time.Time) *Credential {
	path, isRole := strings.CutPrefix(who, rolePrefix)
	if !isRole {
		return s.byKey[who]
	}
	name, session, _ := strings.Cut(path, "/")
	if r := s.roles[name]; r != nil {
		return &Credential{Session: &Session{Role: name, Name: session, Issued: now}, rights: r.rights}
	}
	return nil
}

// Trusts reports whether the role of a session exists, and lists the session's caller.
func (s *Set) Trusts(n Session) bool {
	_, err := s.Assume(n, 0, nil)
	return err == nil
}

// SampleRoles returns a few ARNs that stand for all delivery roles, so that a caller can test MayPassRole without knowing the
// roles. There is one ARN for each pattern in the credential's list, and one with an empty name, which only a permission for all
// roles covers. So the credential may pass one of the samples if it may pass any role, and all of them only if it may pass each
// role of the account.
func (c *Credential) SampleRoles(account string) []string {
	all := []string{RoleARN("", account)}
	for _, pattern := range c.roles {
		all = append(all, RoleARN(pattern, account)) // a pattern matches itself
	}
	return all
}
