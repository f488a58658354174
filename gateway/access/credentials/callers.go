package credentials

import "shardstream/gateway/access/policy"

// Callers returns all who can call a cluster of the given account.
func (s *Set) Callers(account string) policy.Callers {
	all := make(policy.Callers)
	for _, c := range s.byKey {
		all.Add(c.Principal(account))
	}
	for name := range s.roles {
		all.Add((&Credential{Session: &Session{Role: name, Name: "*"}}).Principal(account))
	}
	return all
}
