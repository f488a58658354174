package policy

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"shardstream/internal/jsonscan"
	"shardstream/stream"
)

// condition is the Condition of a statement. A clause is one key of one operator, and all clauses
// must hold. The zero condition always holds.
type condition struct {
	clauses []clause
	// unknown has the cause for each part that cannot be evaluated. Those parts are not in clauses.
	unknown []string
	// hasExceptions means that a Deny with this condition spares some networks, sessions or named callers.
	hasExceptions bool
	// testsConnection means that a key is about the caller's network or TLS, even if it cannot be evaluated.
	testsConnection bool
}

// clause reports whether it holds for a request, in a Deny or in an Allow.
type clause func(r Request, deny bool) bool

// lets reports whether a statement applies to a request. A part that cannot be evaluated holds for
// a Deny, and fails for an Allow.
func (c *condition) lets(r Request, deny bool) bool {
	// The gateway's own reads have no network or TLS that the statement could test.
	if r.NoConnection && c.testsConnection {
		return false
	}
	return (deny || len(c.unknown) == 0) && !slices.ContainsFunc(c.clauses, func(holds clause) bool { return !holds(r, deny) })
}

// parseCondition fails only if raw is not an object of objects. All other mistakes go into unknown,
// because stored policies may contain them. A null is a condition whose value got lost.
func parseCondition(raw []byte) (c condition, err error) {
	var shape map[string]map[string]any
	if err := json.Unmarshal(raw, &shape); err != nil {
		return c, errors.New("the Condition must be an object of objects")
	}
	if shape == nil {
		c.unknown = []string{"the Condition is null"}
	}
	for _, op := range entries(raw, func(name string) string { return name }) {
		tests := entries(op.value, strings.ToLower)
		switch {
		case op.repeated:
			c.unknown = append(c.unknown, fmt.Sprintf("the operator %.80q occurs twice", op.name))
			continue
		case len(tests) == 0:
			c.unknown = append(c.unknown, fmt.Sprintf("the operator %.80q has no key", op.name))
		}
		for _, test := range tests {
			c.testsConnection = c.testsConnection || connectionKeys[strings.ToLower(test.name)]
			if holds, err := parseClause(op.name, test); err != nil {
				c.unknown = append(c.unknown, err.Error())
			} else {
				c.clauses = append(c.clauses, holds)
				c.hasExceptions = c.hasExceptions || makesExceptions(op.name, test.name)
			}
		}
	}
	return c, nil
}

func parseClause(operatorName string, test entry) (clause, error) {
	name, forAll := strings.CutPrefix(operatorName, "ForAllValues:")
	forAny := false
	if !forAll {
		name, forAny = strings.CutPrefix(name, "ForAnyValue:")
	}
	name, ifExists := strings.CutSuffix(name, "IfExists")
	op, isOperator := operators[name]
	k, isKey := keys[strings.ToLower(test.name)]
	isQualifiedNull := name == "Null" && name != operatorName // Null takes no prefix or suffix
	switch {
	case !isOperator || isQualifiedNull:
		return nil, fmt.Errorf("the operator %.80q is not supported", operatorName)
	case !isKey:
		return nil, fmt.Errorf("the key %.80q is not supported", test.name)
	case test.repeated:
		return nil, fmt.Errorf("the key %q occurs twice in %s", test.name, operatorName)
	case op.kinds&k.kind == 0:
		return nil, fmt.Errorf("%s cannot test the key %q", operatorName, test.name)
	}
	values, ok := scalars(test.value)
	if !ok {
		return nil, fmt.Errorf("the key %q needs a string, a number, a Boolean, or a list of them", test.name)
	}
	var matchers []matcher
	for _, value := range values {
		if strings.Contains(value, "${") {
			return nil, fmt.Errorf("the value %.80q has a policy variable", value)
		}
		if k.kind == kindARN {
			if _, role, _ := strings.Cut(value, ":role/"); strings.Contains(role, "/") { // a Deny would never match
				return nil, fmt.Errorf("the value %.80q has a role's path, which sessions lack", value)
			}
			value = stream.PlainARN(value)
		}
		m := op.compile(value)
		if m == nil {
			return nil, fmt.Errorf("the value %.80q is not valid for %s", value, operatorName)
		}
		matchers = append(matchers, m)
	}
	// Each key has at most one value, so ForAllValues and ForAnyValue differ only for a missing key.
	ifMissing := ifExists || forAll || (op.negated && !forAny)
	return func(r Request, deny bool) bool {
		f := k.of(r)
		// In the worst case, the clause holds for a Deny and fails for an Allow. The best case is the reverse.
		if r.Case != Actual && varies(test.name, f) {
			return deny == (r.Case == WorstCase)
		}
		if f.isMissing() && name != "Null" {
			return ifMissing
		}
		return slices.ContainsFunc(matchers, func(matches matcher) bool { return matches(f) }) != op.negated
	}, nil
}

// entry is a member of a JSON object.
type entry struct {
	name  string
	value []byte
	// repeated means that the object has the name again. Parsers disagree about which value counts.
	repeated bool
}

// entries returns the members of a valid JSON object in their order, and nothing for null. Names with
// the same result of fold are the same member.
func entries(raw []byte, fold func(string) string) (all []entry) {
	index := make(map[string]int)
	for quoted, value := range jsonscan.Members(raw) {
		name := unquote(quoted)
		if i, seen := index[fold(name)]; seen {
			all[i].repeated = true
			continue
		}
		index[fold(name)] = len(all)
		all = append(all, entry{name: name, value: value})
	}
	return all
}

// scalars returns the texts of a non-empty list of strings, numbers and Booleans. A single value
// counts as a list.
func scalars(raw []byte) (texts []string, ok bool) {
	for _, item := range elements(raw) {
		if string(item) == "null" || jsonscan.IsArray(item) || jsonscan.IsObject(item) {
			return nil, false
		}
		texts = append(texts, unquote(item))
	}
	return texts, len(texts) > 0
}
