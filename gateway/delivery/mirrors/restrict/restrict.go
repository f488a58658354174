// Package restrict computes how a mirror must change to have the access restrictions of its source. It does no I/O.
//
// A plan never grants access. It adds the source's Denies, and takes away the grants and the fan-out consumers that the source
// has had and no longer has. The only Deny that it removes is one that an earlier plan has added.
package restrict

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"slices"

	"shardstream/admin/mirrorcheck/definition"
	"shardstream/gateway/access/policy"
	"shardstream/metadata"
)

// Source has the resources of a mirror's source, with their policies.
type Source struct {
	definition.Set
	// IsComplete means that Set comes from a Shardstream inventory. Otherwise it has no queues, and the mirror's fan-out
	// consumers can't be copies.
	IsComplete bool
}

// History says what a mirror has from its source, by the title of a resource. It is nil until the first plan.
type History map[string]Origin

// Origin says which parts of one resource come from the source. It identifies statements by their digests.
type Origin struct {
	Grants []string `json:"grants,omitempty"` // those that the source has had
	Denies []string `json:"denies,omitempty"` // those that a plan has added
	IsCopy bool     `json:"isCopy,omitempty"` // the source has had this fan-out consumer
}

// Plan has the changes that a mirror needs.
type Plan struct {
	// History holds before and after the changes, so the caller stores it first, and can repeat an interrupted plan.
	History    History
	Policies   []definition.Resource // resources of the mirror, with their new policies
	Deregister []definition.Resource
}

// Follow returns the plan for a mirror. It fails if the mirror can't enforce one of the source's Denies.
func Follow(source Source, local definition.Set, history History) (Plan, error) {
	// A mirror that stands in for its source may have grants that the source revoked before the history began.
	distrustsGrants := history == nil && (local.CoversRole || local.HasReplaced)
	names := newTranslator(source.Set, local)
	plan := Plan{History: History{}}
	for _, r := range local.Resources {
		before := history[r.Title()]
		counterpart, found := source.Find(r.Kind, r.Name)
		switch {
		case r.Kind == metadata.KindMapping, r.Kind == metadata.KindChannel: // they have no policy
			continue
		case r.Kind == metadata.KindQueue && !source.IsComplete:
			plan.History.note(r, before)
			continue
		case before.IsCopy && !found:
			plan.History.note(r, before)
			plan.Deregister = append(plan.Deregister, r)
			continue
		}
		wanted, err := names.translate(counterpart.Policy)
		if err != nil {
			return Plan{}, fmt.Errorf("the source's policy of %s %w", r.Title(), err)
		}
		text, origin, err := merge(wanted, r.Policy, before, distrustsGrants)
		if err != nil {
			return Plan{}, fmt.Errorf("the policy of %s %w", r.Title(), err)
		}
		origin.IsCopy = before.IsCopy || r.Kind == definition.KindFanOut && found && source.IsComplete
		plan.History.note(r, origin)
		if text != r.Policy {
			r.Policy = text
			plan.Policies = append(plan.Policies, r)
		}
	}
	if history == nil && !distrustsGrants && len(plan.History) == 0 {
		plan.History = nil // most mirrors never need one
	}
	return plan, nil
}

func (h History) note(r definition.Resource, o Origin) {
	if o.IsCopy || len(o.Grants)+len(o.Denies) > 0 {
		h[r.Title()] = o
	}
}

// merge returns a local policy with the restrictions of the source's policy. It keeps the text if nothing changes.
func merge(source, local string, before Origin, distrustsGrants bool) (text string, after Origin, _ error) {
	if _, err := policy.Parse(local); local != "" && err != nil { // gateways deny everything for such a policy
		return local, before, nil
	}
	sourceDenies, sourceGrants, err := split(source)
	if err != nil {
		return "", after, err
	}
	localDenies, localGrants, err := split(local)
	if err != nil {
		return "", after, err
	}
	revoked := make(map[string]bool)
	for _, grant := range localGrants {
		if !contains(sourceGrants, grant) && (distrustsGrants || contains(before.Grants, grant)) {
			revoked[grant] = true
			after.Grants = append(after.Grants, grant)
		}
	}
	after.Grants = sorted(append(after.Grants, sourceGrants...))

	var merged []definition.Statement
	hasChanged := len(revoked) > 0
	for _, s := range definition.Statements(local) {
		switch id := digest(s); {
		case !isDeny(s):
			merged = append(merged, withoutGrants(s, revoked)...)
		case !contains(before.Denies, id):
			merged = append(merged, s)
		case contains(sourceDenies, id):
			merged, after.Denies = append(merged, s), append(after.Denies, id)
		default:
			hasChanged, after.Denies = true, append(after.Denies, id)
		}
	}
	for _, s := range definition.Statements(source) {
		if id := digest(s); isDeny(s) && !contains(localDenies, id) {
			merged, after.Denies = append(merged, s), append(after.Denies, id)
			hasChanged = true
		}
	}
	after.Denies = sorted(after.Denies)

	switch {
	case !hasChanged:
		return local, after, nil
	case len(merged) == 0:
		return "", after, nil
	}
	text = definition.EncodePolicy(merged)
	if _, err := policy.Parse(text); err != nil {
		return "", after, errUnsupported
	}
	return text, after, nil
}

func isDeny(s definition.Statement) bool { return s["Effect"] != "Allow" }

// split returns the sorted digests of a policy's Denies and grants.
func split(text string) (denies, grants []string, _ error) {
	for _, s := range definition.Statements(text) {
		if isDeny(s) {
			denies = append(denies, digest(s))
			continue
		}
		principals, actions := principalsOf(s), actionsOf(s)
		if len(grants)+len(principals)*len(actions) > maxGrants {
			return nil, nil, errTooManyGrants
		}
		for _, principal := range principals {
			for _, action := range actions {
				grants = append(grants, digest(narrow(s, principal, action)))
			}
		}
	}
	return sorted(denies), sorted(grants), nil
}

func digest(s definition.Statement) string {
	sum := sha256.Sum256([]byte(definition.CanonicalStatement(s)))
	return base64.RawStdEncoding.EncodeToString(sum[:12])
}

func sorted(digests []string) []string {
	slices.Sort(digests)
	return slices.Compact(digests)
}

func contains(sortedDigests []string, digest string) bool {
	_, found := slices.BinarySearch(sortedDigests, digest)
	return found
}
