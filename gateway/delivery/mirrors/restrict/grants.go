package restrict

import (
	"fmt"
	"maps"
	"slices"

	"shardstream/admin/mirrorcheck/definition"
)

// A grant is the part of an Allow that is about one principal and one action. A source that removes one of a statement's
// principals thus revokes nothing from the others.

// maxGrants limits the grants of one policy, because the metadata stores a digest of each.
const maxGrants = 2000

var errTooManyGrants = fmt.Errorf("allows more than %d combinations of a principal and an action", maxGrants)

// principalsOf returns a value of the field Principal for each principal that a statement names.
func principalsOf(s definition.Statement) (principals []any) {
	byType, ok := s["Principal"].(map[string]any)
	if !ok {
		return []any{s["Principal"]}
	}
	for _, kind := range slices.Sorted(maps.Keys(byType)) {
		for _, name := range definition.AsList(byType[kind]) {
			principals = append(principals, map[string]any{kind: name})
		}
	}
	return principals
}

// actionsOf returns a statement's actions. A statement with NotAction has the single action nil.
func actionsOf(s definition.Statement) []any { return definition.AsList(s["Action"]) }

// narrow returns a statement for only one of its principals, and some of its actions.
func narrow(s definition.Statement, principal any, actions ...any) definition.Statement {
	part := maps.Clone(s)
	delete(part, "Sid")
	if s["NotPrincipal"] == nil {
		part["Principal"] = principal
	}
	if s["Action"] != nil {
		part["Action"] = actions
	}
	return part
}

// withoutParts returns the statements that are left of s without some parts, each of which has one principal and one action.
func withoutParts(s definition.Statement, isRemoved func(part definition.Statement) bool) (left []definition.Statement) {
	isIntact := true
	for _, principal := range principalsOf(s) {
		var actions []any
		for _, action := range actionsOf(s) {
			if isRemoved(narrow(s, principal, action)) {
				isIntact = false
			} else {
				actions = append(actions, action)
			}
		}
		if len(actions) > 0 {
			left = append(left, narrow(s, principal, actions...))
		}
	}
	if isIntact {
		return []definition.Statement{s}
	}
	return left
}
