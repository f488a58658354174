package credentials

import (
	"fmt"
	"maps"
	"slices"

	"shardstream/gateway/access/issuer"
	"shardstream/internal/yamlfile"
)

// Revoke returns a copy of s for a text that Next refuses. The copy has only the keys, roles and issuers whose entries the
// text still has unchanged, and lists the others in Missing. So a mistake neither keeps a revoked key alive, nor locks out
// the keys that the edit has left alone. The tenants keep their quotas.
func (s *Set) Revoke(text []byte) *Set {
	next := &Set{Tenants: s.Tenants, Warnings: s.Warnings, byKey: make(map[string]*Credential), roles: make(map[string]*role)}
	disable := func(who string) {
		next.Missing = append(next.Missing, fmt.Errorf("%s is disabled until the file is correct, because it was changed or removed", who))
	}
	entries := yamlfile.FindEntries(text)

	issuers := entries.Digests("issuers")
	for _, c := range s.Issuers {
		if place, isListed := s.places[entryID{"issuers", c.URL}]; isListed && !issuers[place.Digest()] {
			disable("the issuer " + c.URL)
		} else {
			next.Issuers = append(next.Issuers, c)
		}
	}

	// Entries are compared by their digests, because the text may not parse as a whole. Of a tenant, only the name and the
	// streams count, because its keys can inherit those streams. A changed quota disables no key.
	tenants := entries.Digests("tenants", "name", "streams")
	isUnchanged := func(r *rights, among map[string]bool) bool {
		hasTenant := r.Tenant == "" || tenants[s.places[entryID{"tenants", r.Tenant}].Digest("name", "streams")]
		return hasTenant && among[r.place.Digest()]
	}

	keys := entries.Digests("keys")
	for _, name := range slices.Sorted(maps.Keys(s.byKey)) {
		if c := s.byKey[name]; isUnchanged(&c.rights, keys) && !c.secretHasLeftItsFile() {
			next.byKey[name] = c
		} else {
			disable("the access key " + name)
		}
	}

	identities := entries.Digests("identities")
	isDisabled := func(c issuer.Config) bool { return findIssuer(next.Issuers, c.URL) < 0 }
	for _, name := range slices.Sorted(maps.Keys(s.roles)) {
		r := *s.roles[name]
		if !isUnchanged(&r.rights, identities) {
			disable(r.Owner)
			continue
		}
		r.issuers = slices.DeleteFunc(slices.Clone(r.issuers), isDisabled)
		next.roles[name] = &r
	}
	return next
}
