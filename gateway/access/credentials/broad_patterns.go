package credentials

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"shardstream/gateway/access/issuer"
)

// A role's patterns say whose tokens may assume it. At an issuer such as GitHub, anybody can get a token, so this file finds
// patterns that would admit such callers.

// These expressions match patterns of the file, not values of tokens. In a pattern, * and ? are wildcards.
//   - exact: no wildcard.
//   - belowOwner: no wildcard before the first slash, as in acme/*.
//   - inDomain: an email address with a fixed domain, as in *@acme.org or *@*.acme.org.
//   - inOrg: no wildcard, or a fixed organization, as in organization:acme:*.
//   - anyValue: only wildcards and separators, as in * or *:*.
//   - ofPods: a pattern for Kubernetes service accounts, whose subjects are system:serviceaccount:NAMESPACE:NAME.
//   - inNamespace: a fixed namespace, or a fixed prefix of it up to a dash.
var (
	exact       = regexp.MustCompile(`^[^*?]+$`)
	belowOwner  = regexp.MustCompile(`^[^*?/]+(/|$)`)
	inDomain    = regexp.MustCompile(`^[^*?]+$|@[^*?]+$|\.[^*?.]+\.[^*?]+$`)
	inOrg       = regexp.MustCompile(`^[^*?]+$|^organization:[^*?:]+:`)
	anyValue    = regexp.MustCompile(`^[*?:/]*\*[*?:/]*$`)
	ofPods      = regexp.MustCompile(`^(system|\*):serviceaccount|^system:?[a-z]*\*`)
	inNamespace = regexp.MustCompile(`:serviceaccount:[^*?:]+[:-]`) // team-a-* is deliberate
)

// publicIssuers lists issuers at which anyone can get a token. For each, it has the claims that name an
// owner, and the form of a pattern that admits only one owner.
var publicIssuers = map[string]map[string]*regexp.Regexp{
	"https://token.actions.githubusercontent.com": {
		// Each owner chooses the parts of its subjects. job_workflow_ref names a workflow, which other owners may call.
		"sub":        regexp.MustCompile(`^([^*?]*:)?(repo|repository(_owner)?(_id)?):[^*?:/@]+([:/@]|$)`),
		"repository": belowOwner, "repository_id": exact, "repository_owner": exact, "repository_owner_id": exact,
	},
	"https://gitlab.com": {
		"sub":          regexp.MustCompile(`^project_(path|id):[^*?:/]+([:/]|$)`),
		"project_path": belowOwner, "project_id": exact, "namespace_path": belowOwner, "namespace_id": exact,
	},
	"https://app.terraform.io":    {"sub": inOrg, "terraform_organization_name": exact, "terraform_organization_id": exact},
	"https://agent.buildkite.com": {"sub": inOrg, "organization_slug": exact, "organization_id": exact},
	// A private account can have an address of any domain, so only hd proves membership.
	"https://accounts.google.com": {"sub": exact, "hd": exact, "email": regexp.MustCompile(`^[^*?]+$|@[^*?]+\.iam\.gserviceaccount\.com$`)},
}

// broadPatterns returns an error for each pattern that admits more callers than its author may think.
func (r *role) broadPatterns() (all []error) {
	add := func(member, pattern, whom string) {
		all = append(all, fmt.Errorf("line %d: %s admits %s; narrow its subjects or claims, or add confirm-wide: true",
			r.place.LineOf(member, pattern), r.Owner, whom))
	}
	for _, c := range r.issuers {
		for _, p := range r.subjectPatterns() {
			if whom := r.strangersOf(c.URL, p); whom != "" {
				add("subjects", p, fmt.Sprintf("%s %s by the subject %q", whom, c.URL, p))
			}
		}
	}
	for _, p := range r.claims["email"] {
		if !inDomain.MatchString(p) {
			add("claims", p, fmt.Sprintf("addresses of other domains by the email %q", p))
		}
	}
	return all
}

// strangersOf describes the unintended callers whom a subject pattern admits at an issuer, or returns "" if there are none.
//
// A token must match the subject and all claims, so one narrow claim is enough. A claim is narrow if none of its patterns is
// wide. At a public issuer, only a claim that names one owner is narrow. At other issuers, any claim is, unless it accepts any
// value or is one that does not tell callers apart: aud, iss or email_verified.
func (r *role) strangersOf(url, subject string) string {
	owners := publicIssuers[issuer.Canonical(strings.TrimSuffix(url, "/"))]
	for name, patterns := range r.claims {
		isWide := func(p string) bool {
			if owners != nil {
				return owners[name] == nil || !owners[name].MatchString(p)
			}
			return anyValue.MatchString(p) || name == "aud" || name == "iss" || name == "email_verified"
		}
		if !slices.ContainsFunc(patterns, isWide) {
			return ""
		}
	}
	switch {
	case owners != nil && !owners["sub"].MatchString(subject):
		return "other people's accounts at the public issuer"
	case exact.MatchString(subject):
	case anyValue.MatchString(subject):
		return "everyone who has a token of"
	case ofPods.MatchString(subject) && !inNamespace.MatchString(subject):
		return "pods of other namespaces of"
	}
	return ""
}
