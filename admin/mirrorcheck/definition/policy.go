package definition

import (
	"encoding/json"
	"slices"
	"strings"
)

// A Statement is one statement of a resource policy, as decoded JSON.
type Statement = map[string]any

// Statements returns the statements of a policy, or nil if it is malformed.
func Statements(policy string) (statements []Statement) {
	decoder := json.NewDecoder(strings.NewReader(policy))
	decoder.UseNumber()
	var document struct{ Statement any }
	if decoder.Decode(&document) != nil {
		return nil
	}
	for _, item := range AsList(document.Statement) {
		s, ok := item.(Statement)
		if !ok {
			return nil
		}
		statements = append(statements, s)
	}
	return statements
}

// grantsAccess reports whether the resource's policy has an Allow.
func (r Resource) grantsAccess() bool {
	return slices.ContainsFunc(Statements(r.Policy), func(s Statement) bool { return s["Effect"] == "Allow" })
}

// onlyIn returns the statements with an effect that a policy has, and another one lacks.
func onlyIn(policy, other, effect string) []Statement {
	shared := make(map[string]bool)
	for _, s := range Statements(other) {
		shared[CanonicalStatement(s)] = true
	}
	return slices.DeleteFunc(Statements(policy), func(s Statement) bool { return s["Effect"] != effect || shared[CanonicalStatement(s)] })
}

// MayWidenAccess reports whether a change of a policy removes a Deny, or adds an Allow.
func MayWidenAccess(before, after string) bool {
	return len(onlyIn(before, after, "Deny")) > 0 || len(onlyIn(after, before, "Allow")) > 0
}

// EncodePolicy returns the policy that has the statements, or "" if there is none.
func EncodePolicy(statements []Statement) string {
	if len(statements) == 0 {
		return ""
	}
	return encode(map[string]any{"Version": "2012-10-17", "Statement": statements})
}

// canonicalPolicy returns a text that is equal for policies with the same set of statements. It omits the values of
// the ignored condition keys, which are in lower case.
func canonicalPolicy(policy string, ignoredKeys ...string) string {
	policy = withoutRegions(policy)
	var statements []any
	for _, s := range Statements(policy) {
		delete(s, "Sid")
		statements = append(statements, s)
	}
	if statements == nil {
		return canonicalJSON(policy)
	}
	return canonicalSet(statements, ignoredKeys)
}

// CanonicalStatement returns a text that is equal for statements that differ only in their Sid, order and regions.
func CanonicalStatement(s Statement) string {
	return canonicalPolicy(encode(map[string]any{"Statement": s}))
}

// canonicalSet encodes a part of a policy, in which each list is a set, and a single value stands for a list of one.
func canonicalSet(value any, ignoredKeys []string) string {
	var items []string
	for _, item := range AsList(value) {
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

// AsList returns the values of a field that has either a list or a single value.
func AsList(value any) []any {
	if list, ok := value.([]any); ok {
		return list
	}
	return []any{value}
}

func encode(decoded any) string {
	encoded, _ := json.Marshal(decoded) // decoded JSON always encodes
	return string(encoded)
}
