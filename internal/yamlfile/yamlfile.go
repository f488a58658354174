// Package yamlfile reads the YAML files that people write: settings, permissions and keys. A member is a field of a YAML mapping,
// and an entry is an item of a list.
//
// Errors have one line, name the line of the file, and quote no values, because these may be secrets.
//
// YAML decodes a member without a value like an absent member, and in these files an absent member often means "no limit". So a
// struct declares each such member as a yaml.Node, and reads it with the functions of this package.
package yamlfile

import (
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"shardstream/internal/values"
)

// Decode decodes a file of one document into a struct, and refuses unknown members. The file must
// have the member list or one of the others, with or without a value.
func Decode(text []byte, list string, into any, others ...string) error {
	members, err := Read(text)
	if err == nil {
		err = decodeStruct(1, members, reflect.ValueOf(into).Elem())
	}
	if err == nil && !slices.ContainsFunc(members, func(m Member) bool { return m.Name == list || slices.Contains(others, m.Name) }) {
		return fmt.Errorf("there is no list %q in the file; for an empty list, write %[1]s: []", list)
	}
	return err
}

// IsBlank reports whether a member is present but has no value: null, or a string of spaces at most.
func IsBlank(n yaml.Node) bool {
	text, err := Member{Value: target(&n)}.Text()
	return err == nil && isSpace(text)
}

func isSpace(s string) bool { return strings.TrimSpace(s) == "" }

// Value decodes the member with this name. It leaves into unchanged if the member is absent or blank.
func Value(name string, n yaml.Node, into any) error {
	if n.IsZero() || IsBlank(n) {
		return nil
	}
	return decode(Member{name, n.Line, target(&n)}, reflect.ValueOf(into).Elem())
}

// List decodes a list of strings, without its blank entries. *into is nil only if the member is absent.
func List(name string, n yaml.Node, into *[]string) error {
	*into = nil
	if n.IsZero() {
		return nil
	}
	*into = []string{}
	err := Value(name, n, into)
	*into = slices.DeleteFunc(*into, isSpace)
	return err
}

// decode replaces the decoder of package yaml, whose errors name Go types and not the member.
func decode(m Member, into reflect.Value) error {
	switch kind := into.Kind(); {
	case into.Type() == reflect.TypeFor[yaml.Node]():
		into.Set(reflect.ValueOf(*m.Value))
	case IsNull(m.Value):
	case kind == reflect.Slice:
		items, err := m.Items()
		into.Set(reflect.MakeSlice(into.Type(), len(items), len(items)))
		for i := 0; i < len(items) && err == nil; i++ {
			err = decode(items[i], into.Index(i))
		}
		return err
	case kind == reflect.Map:
		members, err := m.Members()
		into.Set(reflect.MakeMap(into.Type()))
		for i := 0; i < len(members) && err == nil; i++ {
			value := reflect.New(into.Type().Elem()).Elem()
			err = decode(members[i], value)
			into.SetMapIndex(reflect.ValueOf(members[i].Name), value)
		}
		return err
	case kind == reflect.Struct && into.Type() != reflect.TypeFor[time.Time]():
		members, err := m.Members()
		if err != nil {
			return err
		}
		return decodeStruct(m.Line, members, into)
	default:
		text, err := m.Text()
		if err != nil {
			return err
		}
		if err := decodeText(text, into); err != nil {
			return m.Errorf("%s: %v", m.Name, err)
		}
	}
	return nil
}

// Position is where an entry stands in its file. Decode fills each exported field of this type.
type Position struct {
	Line    int
	members []Member
}

// LineOf returns the line of an item in a member of the entry. If the member lacks the item, it returns
// the member's line. If the entry lacks the member, it returns the entry's line.
func (p Position) LineOf(member, item string) int {
	for _, m := range p.members {
		if m.Name != member {
			continue
		}
		for _, n := range m.Value.Content {
			if item != "" && target(n).Value == item {
				return n.Line
			}
		}
		return m.Line
	}
	return p.Line
}

var namesLine = regexp.MustCompile(`\bline \d+: `)

// Wrap puts the entry's line before an error that names no line.
func (p Position) Wrap(err error) error { return p.WrapAt("", "", err) }

// WrapAt is like Wrap, with the line that LineOf returns.
func (p Position) WrapAt(member, item string, err error) error {
	if err == nil || namesLine.MatchString(err.Error()) {
		return err
	}
	return fmt.Errorf("line %d: %w", p.LineOf(member, item), err)
}

// decodeStruct treats the fields of an embedded struct like the struct's own.
func decodeStruct(line int, members []Member, into reflect.Value) error {
	fields := reflect.VisibleFields(into.Type())
	names := make([]string, len(fields))
	for i := range names {
		names[i], _, _ = strings.Cut(fields[i].Tag.Get("yaml"), ",")
		if fields[i].Type == reflect.TypeFor[Position]() {
			into.FieldByIndex(fields[i].Index).Set(reflect.ValueOf(Position{line, members}))
		}
	}
	for _, m := range members {
		i := slices.Index(names, m.Name)
		if i < 0 || m.Name == "" {
			known := slices.DeleteFunc(names, func(name string) bool { return name == "" })
			if end := strings.IndexAny(m.Name, ":= \u00a0"); end > 0 && slices.Contains(known, m.Name[:end]) { // the rest may be a secret
				return m.Errorf("%s needs a colon and a plain space before its value", m.Name[:end])
			}
			return m.Errorf("%s is not a known field here: want one of %s", m.Name, strings.Join(known, ", "))
		}
		if err := decode(m, into.FieldByIndex(fields[i].Index)); err != nil {
			return err
		}
	}
	return nil
}

func decodeText(text string, into reflect.Value) (err error) {
	switch to := into.Addr().Interface().(type) {
	case *bool:
		*to, err = values.Bool(text)
	case *time.Duration:
		*to, err = values.Duration(text)
	case *time.Time:
		*to, err = values.Instant(text, time.UTC) // the same time for all gateways
	case *uint32:
		n, err := values.Whole(text)
		if err != nil || n.Sign() < 0 || n.BitLen() > 32 {
			return fmt.Errorf("want a whole number from 0 to %d", ^uint32(0))
		}
		*to = uint32(n.Uint64())
	default:
		into.SetString(text)
	}
	return err
}
