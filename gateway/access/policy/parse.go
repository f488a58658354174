package policy

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"shardstream/internal/jsonscan"
	"shardstream/stream"
)

// Parse parses a resource policy in JSON. Its errors have one line, for the caller of
// PutResourcePolicy.
func Parse(text string) (*Document, error) {
	var whole json.RawMessage
	if err := json.Unmarshal([]byte(text), &whole); err != nil {
		return nil, fmt.Errorf("not JSON: %w", err)
	}
	m, err := members(whole, "Version", "Id", "Statement")
	if err != nil {
		return nil, err
	}
	version, id := "2012-10-17", ""
	if err := errors.Join(word(m, "Version", &version), word(m, "Id", &id)); err != nil {
		return nil, err
	}
	if version != "2012-10-17" && version != "2008-10-17" {
		return nil, fmt.Errorf("the Version must be 2012-10-17, not %q", version)
	}
	raw, there := m["Statement"]
	if !there {
		return nil, errors.New("the Statement is missing")
	}
	list := elements(raw)
	if len(list) == 0 {
		return nil, errors.New("the Statement is empty")
	}
	d := &Document{}
	for i, raw := range list {
		s, err := parseStatement(raw)
		if err != nil {
			return nil, fmt.Errorf("statement %d: %w", i+1, err)
		}
		d.statements = append(d.statements, s)
	}
	d.warnings = warningsOf(d.statements)
	return d, nil
}

// maxWarnings limits the warnings of a policy, so that they fit into one line of the log.
const maxWarnings = 10

func warningsOf(statements []statement) (all []string) {
	for i, s := range statements {
		effect := "never allows"
		if s.deny {
			effect = "denies as if that part were true"
		}
		for _, cause := range s.condition.unknown {
			all = append(all, fmt.Sprintf("statement %d: %s, so the statement %s", i+1, cause, effect))
		}
	}
	return limitWarnings(all)
}

func limitWarnings(all []string) []string {
	if more := len(all) - maxWarnings; more > 0 {
		return append(slices.Clone(all[:maxWarnings]), fmt.Sprintf("and %d more", more))
	}
	return all
}

func parseStatement(raw []byte) (s statement, err error) {
	m, err := members(raw, "Sid", "Effect", "Principal", "NotPrincipal", "Action", "NotAction", "Resource", "NotResource", "Condition")
	if err != nil {
		return s, err
	}
	var sid, effect string
	if err := errors.Join(word(m, "Sid", &sid), word(m, "Effect", &effect)); err != nil {
		return s, err
	}
	if effect != "Allow" && effect != "Deny" {
		return s, fmt.Errorf("the Effect must be Allow or Deny, not %q", effect)
	}
	s.deny = effect == "Deny"
	if raw, s.notPrincip, err = either(m, "Principal"); err != nil {
		return s, err
	}
	if s.notPrincip && !s.deny {
		return s, errors.New("NotPrincipal is allowed only with the Effect Deny")
	}
	if s.principals, err = parsePrincipals(raw); err != nil {
		return s, err
	}
	if raw, s.notAction, err = either(m, "Action"); err != nil {
		return s, err
	}
	if s.actions, err = words(raw); err != nil {
		return s, fmt.Errorf("the Action: %w", err)
	}
	for _, a := range s.actions {
		if service, name, ok := strings.Cut(a, ":"); a != "*" && (!ok || service == "" || name == "") {
			return s, fmt.Errorf("the Action %q must have the form SERVICE:NAME", a)
		}
	}
	if raw, s.notResource, err = either(m, "Resource"); err != nil {
		return s, err
	}
	if s.resources, err = words(raw); err != nil {
		return s, fmt.Errorf("the Resource: %w", err)
	}
	for _, r := range s.resources {
		if r != "*" && !strings.HasPrefix(r, "arn:") {
			return s, fmt.Errorf("the Resource %q is not an ARN", r)
		}
	}
	if raw, there := m["Condition"]; there {
		s.condition, err = parseCondition(raw)
	}
	return s, err
}

func parsePrincipals(raw []byte) (p principals, err error) {
	var name string
	if json.Unmarshal(raw, &name) == nil {
		if name != "*" {
			return p, fmt.Errorf("the Principal must be \"*\" or an object, not %q", name)
		}
		p.everyone = true
		return p, nil
	}
	m, err := members(raw, "AWS", "Service", "Federated", "CanonicalUser")
	if err != nil {
		return p, fmt.Errorf("the Principal: %w", err)
	}
	if len(m) == 0 {
		return p, errors.New("the Principal is empty")
	}
	for kind, raw := range m {
		names, err := words(raw)
		if err != nil {
			return p, fmt.Errorf("the Principal %s: %w", kind, err)
		}
		if kind != "AWS" {
			p.services = p.services || kind == "Service"
			continue
		}
		for _, name := range names {
			account, isRoot := rootOf(name)
			switch {
			case name == "*":
				p.everyone = true
			case isRoot:
				p.accounts = append(p.accounts, account)
			case strings.HasPrefix(name, "arn:") && strings.Count(name, ":") >= 5 && !strings.ContainsAny(name, "*?"):
				p.arns = append(p.arns, stream.PlainARN(name))
			default:
				return p, fmt.Errorf("the Principal %q must be an account, an ARN or *", name)
			}
		}
	}
	return p, nil
}

// rootOf returns the account if name stands for a whole account: its 12 digits, or the ARN
// of its root.
func rootOf(name string) (account string, ok bool) {
	if isAccount(name) {
		return name, true
	}
	parts := strings.Split(name, ":")
	if len(parts) == 6 && parts[0] == "arn" && parts[2] == "iam" && parts[5] == "root" && isAccount(parts[4]) {
		return parts[4], true
	}
	return "", false
}

func isAccount(s string) bool { return len(s) == 12 && strings.Trim(s, "0123456789") == "" }

// members returns the members of a valid JSON object. It refuses unknown names. It also refuses
// a name that occurs twice, because other parsers might use the other value.
func members(raw []byte, known ...string) (map[string][]byte, error) {
	if !jsonscan.IsObject(raw) {
		return nil, errors.New("must be a JSON object")
	}
	m := make(map[string][]byte)
	for quoted, value := range jsonscan.Members(raw) {
		name := unquote(quoted)
		switch {
		case !slices.Contains(known, name):
			return nil, fmt.Errorf("unknown field %q", name)
		case m[name] != nil:
			return nil, fmt.Errorf("field %q occurs twice", name)
		}
		m[name] = value
	}
	return m, nil
}

// either returns the member called name or "Not"+name. The object must have exactly one of the two.
func either(m map[string][]byte, name string) (raw []byte, not bool, err error) {
	raw, plain := m[name]
	inverse, not := m["Not"+name]
	switch {
	case plain && not:
		return nil, false, fmt.Errorf("a statement cannot have both %s and Not%s", name, name)
	case plain:
		return raw, false, nil
	case not:
		return inverse, true, nil
	}
	return nil, false, fmt.Errorf("%s is missing", name)
}

// word sets *to to the value of a string member. If the member is missing, *to does not
// change.
func word(m map[string][]byte, name string, to *string) error {
	raw, there := m[name]
	if there && (!jsonscan.IsString(raw) || json.Unmarshal(raw, to) != nil) {
		return fmt.Errorf("%s must be a string", name)
	}
	return nil
}

// words parses a non-empty JSON list of strings. A single string counts as a list.
func words(raw []byte) (list []string, err error) {
	for _, item := range elements(raw) {
		if !jsonscan.IsString(item) {
			return nil, errNoWords
		}
		list = append(list, unquote(item))
	}
	if len(list) == 0 {
		return nil, errNoWords
	}
	return list, nil
}

var errNoWords = errors.New("must be a string or a list of strings")

// elements returns the elements of a valid JSON list. Any other value counts as a list of one element.
func elements(raw []byte) [][]byte {
	if !jsonscan.IsArray(raw) {
		return [][]byte{raw}
	}
	return slices.Collect(jsonscan.Elements(raw))
}

// unquote returns the value of a valid JSON string, or the text of another value.
func unquote(raw []byte) string { return string(bytes.Runes(jsonscan.Text(raw))) } // replaces invalid UTF-8, as encoding/json does
