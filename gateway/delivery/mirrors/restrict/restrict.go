// Package restrict computes how a mirror must change to have the access restrictions of its source. It does no I/O.
//
// A mirror is a read-only stream that copies a stream at another site, its source. The package uses these terms:
//   - A resource is the stream or one of its consumers. Its counterpart is the resource of the same kind and name at the other
//     site.
//   - A Deny is a policy statement that refuses access. A grant is what an Allow gives to one principal for one action.
//   - The history records which Denies, grants and fan-out consumers came from the source. All others belong to the mirror's
//     operator, and stay.
//   - A promotion turns a mirror into an ordinary stream. In a later failback, a mirror of the promoted stream replaces the
//     original stream, and takes over its consumers and policies.
//
// A plan never grants access. It adds the source's Denies, and takes away the grants and the fan-out consumers that the source
// has had and no longer has. The only Deny that it removes is one that the source has had.
//
// The package also finds the Denies that would lock the users of a promoted stream out (lockouts.go).
package restrict

import (
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"slices"

	"shardstream/admin/mirrorcheck/definition"
	"shardstream/gateway/access/policy"
)

// Source has the resources of a mirror's source, with their policies.
type Source struct {
	definition.Set
	// IsComplete means that Set comes from a Shardstream source's inventory, which lists all consumers. Otherwise Set comes from
	// the Kinesis API. It then has no queues, and no fan-out consumer of the mirror gets marked as a copy.
	IsComplete bool
}

// History says what a mirror has from its source, by the title of a resource. It is nil until the first plan.
type History map[string]Origin

// Origin says which parts of one resource come from the source. It identifies statements by their digests.
type Origin struct {
	Grants []string `json:"grants,omitempty"` // those that the source has had
	Denies []string `json:"denies,omitempty"` // likewise
	IsCopy bool     `json:"isCopy,omitempty"` // the source has had this fan-out consumer
}

// Plan has the changes that a mirror needs.
type Plan struct {
	// History is valid both before and after the changes. So the caller stores it first, and can repeat an interrupted plan.
	History    History
	Policies   []definition.Resource // resources of the mirror, with their new policies
	Deregister []definition.Resource
	// Doubt says why the mirror must withhold its records. The plan still has all restrictions that the mirror can enforce.
	Doubt error
}

// Follow returns the plan for a mirror.
func Follow(source Source, local definition.Set, history History) Plan {
	// A mirror that is meant to take its source's place may have grants that the source revoked before the history began. So its
	// first plan removes every grant that the source lacks.
	distrustsGrants := history == nil && (local.CoversRole || local.HasReplaced)
	names, toSource := newTranslator(source.Set, local), newTranslator(local, source.Set)
	plan := Plan{History: History{}}
	for _, r := range local.Resources {
		before := history[r.Title()]
		counterpart, found := source.Find(r.Kind, r.Name)
		// After a failback, the history starts with the Denies that either site had copied from the other. So a Deny that was
		// lifted between the promotion and the failback ends here too.
		if history == nil && local.HasReplaced {
			before.Denies = sorted(slices.Concat(r.FormerDenies, formerlyCopied(r, counterpart, toSource)))
		}
		switch {
		case !r.CanHavePolicy():
			continue
		case r.IsDelivery() && !source.IsComplete: // the source can't show this kind, so its absence proves nothing
			plan.History.note(r, before)
			continue
		case before.IsCopy && !found: // the source has deregistered the consumer
			plan.History.note(r, before)
			plan.Deregister = append(plan.Deregister, r)
			continue
		}
		wanted, omitted := names.translate(counterpart.Policy)
		if err := cmp.Or(omitted, checkReadable(local, r, wanted)); err != nil {
			plan.Doubt = cmp.Or(plan.Doubt, fmt.Errorf("the source's policy of %s %w", r.Title(), err))
		}
		text, origin, err := merge(wanted, r.Policy, before, caution{distrustsGrants: distrustsGrants, keepsDenies: omitted != nil})
		if err != nil {
			plan.Doubt = cmp.Or(plan.Doubt, fmt.Errorf("the policy of %s %w", r.Title(), err))
			text, origin = r.Policy, before
		}
		origin.IsCopy = before.IsCopy || (r.Kind == definition.KindFanOut && found && source.IsComplete)
		plan.History.note(r, origin)
		if text != r.Policy {
			r.Policy = text
			plan.Policies = append(plan.Policies, r)
		}
	}
	if history == nil && !distrustsGrants && len(plan.History) == 0 {
		plan.History = nil // most mirrors never need one
	}
	return plan
}

// AfterReplacement returns a stream's definitions with the policies that a mirror will have once it has replaced the stream.
func AfterReplacement(source Source, stream definition.Set) definition.Set {
	mirror := stream
	mirror.HasReplaced = true
	stream.Resources = slices.Clone(stream.Resources)
	for _, changed := range Follow(source, mirror, nil).Policies {
		i := slices.IndexFunc(stream.Resources, func(r definition.Resource) bool { return r.Title() == changed.Title() })
		stream.Resources[i] = changed
	}
	return stream
}

// formerlyCopied returns the digests of those Denies of r that the other site had copied while it was the mirror, before its
// promotion. That site has recorded the digests of its own, translated statements, and a consumer's ARN differs between the
// sites. So each statement is translated before the comparison.
func formerlyCopied(r, counterpart definition.Resource, toSource translator) (denies []string) {
	for _, s := range definition.Statements(r.Policy) {
		text, _ := toSource.translate(definition.EncodePolicy([]definition.Statement{s}))
		if copied := definition.Statements(text); len(copied) == 1 && slices.Contains(counterpart.FormerDenies, digest(copied[0])) {
			denies = append(denies, digest(s))
		}
	}
	return denies
}

// checkReadable fails if a Deny refuses every read of the stream only because gateways can't evaluate its condition.
func checkReadable(local definition.Set, r definition.Resource, text string) error {
	for _, l := range (evaluator{local, r, policy.Request{TLS: true}}).lockouts(text) {
		if l.Unevaluated != "" && l.Denies == useReads {
			return fmt.Errorf("has a Deny for all readers whose condition this cluster can't evaluate (statement %d)", l.Statement)
		}
	}
	return nil
}

// note records the origin of a resource, unless nothing of the resource comes from the source.
func (h History) note(r definition.Resource, o Origin) {
	if o.IsCopy || len(o.Grants)+len(o.Denies) > 0 {
		h[r.Title()] = o
	}
}

// caution says in which ways a merge must be stricter than the history requires.
type caution struct {
	distrustsGrants bool // each grant counts as the source's
	keepsDenies     bool // an omitted statement may have replaced a Deny that seems to be lifted
}

// merge returns a local policy with the restrictions of the source's policy. It keeps the text if nothing changes. source must be
// translated already. before and after are the resource's entry in the history.
//
// after has all of the source's grants and Denies, and also those that this merge removes. If the caller stores after and then
// fails to store the text, the next merge therefore removes them again.
func merge(source, local string, before Origin, c caution) (text string, after Origin, _ error) {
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
		if !contains(sourceGrants, grant) && (c.distrustsGrants || contains(before.Grants, grant)) {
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
			merged = append(merged, withoutParts(s, func(grant definition.Statement) bool { return revoked[digest(grant)] })...)
		case contains(sourceDenies, id), !contains(before.Denies, id): // the source still has it, or it is the operator's own
			merged = append(merged, s)
		case c.keepsDenies:
			merged, after.Denies = append(merged, s), append(after.Denies, id)
		default:
			hasChanged, after.Denies = true, append(after.Denies, id) // the source has lifted the Deny
		}
	}
	for _, s := range definition.Statements(source) {
		if isDeny(s) && !contains(localDenies, digest(s)) {
			merged, hasChanged = append(merged, s), true
		}
	}
	after.Denies = sorted(append(after.Denies, sourceDenies...))

	if !hasChanged {
		return local, after, nil
	}
	return definition.EncodePolicy(merged), after, nil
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

// digest identifies a statement in a History. Histories are stored, so the algorithm and the length must not change.
func digest(s definition.Statement) string {
	sum := sha256.Sum256([]byte(definition.CanonicalStatement(s)))
	return base64.RawStdEncoding.EncodeToString(sum[:12])
}

func digests(statements []definition.Statement) (all []string) {
	for _, s := range statements {
		all = append(all, digest(s))
	}
	return all
}

func sorted(digests []string) []string {
	slices.Sort(digests)
	return slices.Compact(digests)
}

func contains(sortedDigests []string, digest string) bool {
	_, found := slices.BinarySearch(sortedDigests, digest)
	return found
}
