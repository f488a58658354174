package credentials

import (
	"fmt"
	"maps"
	"reflect"
	"strings"
)

// withholdGains takes back all that s allows and old does not, and adds a missing value for each entry that it changes.
// A file with a missing value can't be trusted to widen anything: a stray dash moves an entry's limits into a
// new entry, and leaves a valid entry without them.
//
// An entry that only gains stays as it was. An entry that also loses a right is disabled, so that the
// loss takes effect.
func (s *Set) withholdGains(old *Set) {
	for _, c := range s.ChangesSince(old) {
		if len(c.Gains) == 0 {
			continue
		}
		outcome := "it keeps its previous permissions"
		name, isRole := strings.CutPrefix(c.Who, rolePrefix)
		mayStay := len(c.Losses) == 0 && old.HasOwner(c.Who)
		switch {
		case strings.HasPrefix(c.Who, tenantPrefix): // revert all tenants, because the patterns of a mix could overlap
			s.Tenants, outcome = old.Tenants, "all tenants keep their previous quotas"
		case !isRole && mayStay:
			s.byKey[name] = old.byKey[name]
		case !isRole:
			delete(s.byKey, name)
			outcome = "it is disabled"
		// The role's tokens are verified with the new set's issuers, so the old role can stay only if its issuers are the same.
		case mayStay && reflect.DeepEqual(s.roles[name].issuers, old.roles[name].issuers):
			s.roles[name] = old.roles[name]
		default:
			delete(s.roles, name)
			outcome = "it is disabled"
		}
		s.Missing = append(s.Missing, fmt.Errorf("%s would gain permissions, so %s until the file is correct: %s",
			c.Who, outcome, strings.Join(c.Gained(), "; ")))
	}
	// Reverting the tenants, a key or a role can leave an entry whose tenant does not exist. No quota would limit it.
	lacksTenant := func(r *rights) bool {
		if r.Tenant == "" || s.Tenants.ByName[r.Tenant] != nil {
			return false
		}
		s.Missing = append(s.Missing, fmt.Errorf("%s is disabled until the file is correct, because its tenant %s is not in use",
			r.Owner, r.Tenant))
		return true
	}
	maps.DeleteFunc(s.byKey, func(_ string, c *Credential) bool { return lacksTenant(&c.rights) })
	maps.DeleteFunc(s.roles, func(_ string, r *role) bool { return lacksTenant(&r.rights) })
}
