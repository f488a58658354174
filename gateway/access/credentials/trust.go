package credentials

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"shardstream/gateway/access/issuer"
	"shardstream/gateway/access/policy"
	"shardstream/internal/yamlfile"
)

// claimLists has patterns or values, by the names of claims.
type claimLists map[string][]string

func (l claimLists) names() []string { return slices.Sorted(maps.Keys(l)) }

// setClaims leaves r.claims nil only if the member is absent.
func (r *role) setClaims(n yaml.Node) error {
	var nodes map[string]yaml.Node
	if err := yamlfile.Value("claims", n, &nodes); err != nil || n.IsZero() {
		return err
	}
	r.claims = make(claimLists)
	for name, node := range nodes {
		var patterns []string
		if err := oneOrMore("a claim", node, &patterns); err != nil {
			return err
		}
		r.claims[name] = patterns
	}
	return nil
}

func anyValueMatches(patterns []string, values ...string) bool {
	return slices.ContainsFunc(values, func(value string) bool {
		return slices.ContainsFunc(patterns, func(p string) bool { return policy.Match(p, value) })
	})
}

// subjectPatterns returns the patterns for the claim sub. A role that has claims but no subjects accepts any subject. It returns
// none if no token can assume the role: an empty field claims, or a claim without patterns, admits nobody.
func (r *role) subjectPatterns() []string {
	for _, patterns := range r.claims {
		if len(patterns) == 0 {
			return nil
		}
	}
	switch {
	case r.claims != nil && len(r.claims) == 0:
		return nil
	case r.claims != nil && r.subjects == nil:
		return []string{"*"}
	}
	return r.subjects
}

// admits reports whether the subject and each claim match the role's patterns.
func (r *role) admits(subject string, values claimLists) bool {
	for name, patterns := range r.claims {
		if !anyValueMatches(patterns, values[name]...) {
			return false
		}
	}
	return anyValueMatches(r.subjectPatterns(), subject)
}

// spareBytes limits the values that a session keeps beyond the first of each claim. A person can be in hundreds
// of groups, and a session's token must fit into a cookie.
const spareBytes = 512

// matching returns the values of an issuer's token that match the role's claims. The session's token keeps them, so that derive
// can test them again after the file has changed.
func (r *role) matching(token issuer.Claims) claimLists {
	values, spare := make(claimLists), spareBytes
	for _, name := range r.claims.names() {
		for _, value := range token.Values(name) {
			if !anyValueMatches(r.claims[name], value) {
				continue
			}
			if values[name] != nil {
				spare -= len(value) + len(`"",`)
				if spare < 0 {
					break
				}
			}
			values[name] = append(values[name], value)
		}
	}
	return values
}

// admitsBeyond describes the callers whom r admits and old may not admit. old is nil for a new role.
func (r *role) admitsBeyond(old *role) (callers []string) {
	if old == nil {
		old = new(role)
	}
	for _, key := range r.keys {
		if !slices.Contains(old.keys, key) {
			callers = append(callers, "the key "+key)
		}
	}
	subjects := r.subjectPatterns()
	if len(subjects) == 0 {
		return callers
	}
	for _, c := range r.issuers {
		add := func(format string, args ...any) {
			callers = append(callers, "tokens of "+c.URL+" "+fmt.Sprintf(format, args...))
		}
		i := findIssuer(old.issuers, c.URL)
		if i < 0 || len(old.subjectPatterns()) == 0 {
			var claims strings.Builder
			for _, name := range r.claims.names() {
				fmt.Fprintf(&claims, " and the claim %q in %q", name, r.claims[name])
			}
			add("with a subject in %q%s", subjects, &claims)
			continue
		}
		if c.CAFile != old.issuers[i].CAFile || c.JWKSFile != old.issuers[i].JWKSFile {
			add("with signing keys from another source (ca-file, jwks-file)")
		}
		for _, audience := range c.Audiences {
			if !slices.Contains(old.issuers[i].Audiences, audience) {
				add("with the audience %q", audience)
			}
		}
		for _, p := range patternsBeyond(subjects, old.subjectPatterns()) {
			add("with the subject %q", p)
		}
		for _, name := range old.claims.names() {
			if r.claims[name] == nil {
				add("without the claim %q", name)
			}
			for _, p := range patternsBeyond(r.claims[name], old.claims[name]) {
				add("with %q in the claim %q", p, name)
			}
		}
	}
	return callers
}

// patternsBeyond returns the patterns that may match a text which no old pattern matches.
func patternsBeyond(patterns, old []string) []string {
	return slices.DeleteFunc(slices.Clone(patterns), func(p string) bool {
		return slices.ContainsFunc(old, func(o string) bool { return covers(o, p) })
	})
}

// covers reports whether the pattern wide surely matches each text that the pattern narrow matches.
func covers(wide, narrow string) bool {
	// Match treats narrow as plain text. A ? in wide would then match a * in narrow, although that * stands for any number of
	// characters.
	mayMislead := strings.Contains(wide, "?") && strings.Contains(narrow, "*")
	return wide == narrow || (!mayMislead && policy.Match(wide, narrow))
}
