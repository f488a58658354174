package definition

import (
	"encoding/json"
	"slices"
	"strings"
)

// A statement is one statement of a resource policy, as decoded JSON.
type statement = map[string]any

// statementsOf returns the statements of a policy, or nil if it is malformed.
func statementsOf(policy string) (statements []statement) {
	decoder := json.NewDecoder(strings.NewReader(policy))
	decoder.UseNumber()
	var document struct{ Statement any }
	if decoder.Decode(&document) != nil {
		return nil
	}
	for _, item := range asList(document.Statement) {
		s, ok := item.(statement)
		if !ok {
			return nil
		}
		statements = append(statements, s)
	}
	return statements
}

// grantsAccess reports whether the resource's policy has an Allow.
func (r Resource) grantsAccess() bool {
	return slices.ContainsFunc(statementsOf(r.Policy), func(s statement) bool { return s["Effect"] == "Allow" })
}

// canonicalPolicy returns a text that is equal for policies with the same set of statements. It omits the values of
// the ignored condition keys, which are in lower case.
func canonicalPolicy(policy string, ignoredKeys ...string) string {
	policy = withoutRegions(policy)
	var statements []any
	for _, s := range statementsOf(policy) {
		delete(s, "Sid")
		statements = append(statements, s)
	}
	if statements == nil {
		return canonicalJSON(policy)
	}
	return canonicalSet(statements, ignoredKeys)
}

// canonicalSet encodes a part of a policy, in which each list is a set, and a single value stands for a list of one.
func canonicalSet(value any, ignoredKeys []string) string {
	var items []string
	for _, item := range asList(value) {
		if object, ok := item.(map[string]any); ok {
			items = append(items, canonicalObject(object, ignoredKeys))
		} else {
			items = append(items, encode(item))
		}
	}
	slices.Sort(items)
	return "[" + strings.Join(slices.Compact(items), ",") + "]"
}

func canonicalObject(object map[string]any, ignoredKeys []string) string {
	var fields []string
	for key, value := range object {
		if slices.Contains(ignoredKeys, strings.ToLower(key)) {
			value = nil
		}
		fields = append(fields, encode(key)+":"+canonicalSet(value, ignoredKeys))
	}
	slices.Sort(fields)
	return "{" + strings.Join(fields, ",") + "}"
}

func asList(value any) []any {
	if list, ok := value.([]any); ok {
		return list
	}
	return []any{value}
}

func encode(decoded any) string {
	encoded, _ := json.Marshal(decoded) // decoded JSON always encodes
	return string(encoded)
}
