package jsonmatch

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"shardstream/internal/jsonscan"
)

// A Pattern is a Matcher in the syntax of Lambda's filter criteria and of EventBridge.
type Pattern struct {
	root []*node
	// literal is a second way to match, if the pattern spells a path in two ways. See spelling.go.
	literal []*node
	// Fields describes each list of values, in the pattern's order.
	Fields []Field
}

// A Field is a member for which a pattern lists values.
type Field struct {
	Path      string // the names from the top, joined with dots
	Key       string // the first key as written, which can have dots too
	TakesText bool   // some string can match
}

// A node is a demand on an object. It has exactly one of values, children and alternatives.
type node struct {
	name, path   string // name has no dot, unless the node is literal
	literal      bool   // only a key that equals name leads to the node
	values       *values
	children     []*node   // all must hold for the member
	alternatives [][]*node // of "$or", for the object itself
}

// ParsePattern parses a pattern such as {"status":["failed"]}. docs/reference/formats.md has the syntax.
func ParsePattern(s string) (*Pattern, error) {
	const example = `write it like {"status":["failed"],"order":{"total":[{"numeric":[">",10]}]}}`
	pattern := jsonscan.Trim([]byte(s))
	if err := json.Unmarshal(pattern, new(json.RawMessage)); err != nil {
		return nil, fmt.Errorf("the pattern is not JSON (%w): %s", err, example)
	}
	if name, _ := firstMember(pattern); name == nil {
		return nil, errors.New("the pattern is not an object with fields: " + example)
	}
	p := &parser{Pattern: &Pattern{}}
	if err := p.addObject(&p.root, pattern, Field{}); err != nil {
		return nil, fmt.Errorf("invalid pattern: %w", err)
	}
	if spellsTwice(pattern, "", "", map[string]string{}) {
		second := &parser{Pattern: &Pattern{}, keepsDots: true}
		return p.Pattern, second.addObject(&p.literal, pattern, Field{})
	}
	return p.Pattern, nil
}

type parser struct {
	*Pattern
	keepsDots bool // it builds literal nodes
}

func firstMember(object []byte) (name, value []byte) {
	for name, value := range jsonscan.Members(object) {
		return name, value
	}
	return nil, nil
}

// addObject adds the demands of an object of the pattern to nodes. The path of within is empty, or ends with a dot.
func (p *parser) addObject(nodes *[]*node, object []byte, within Field) error {
	var keys []string
	last := map[string][]byte{}
	for raw, value := range jsonscan.Members(object) {
		key := string(jsonscan.Text(raw))
		if last[key] == nil {
			keys = append(keys, key)
		}
		last[key] = value
	}
	if len(keys) == 0 {
		return errors.New(`needs an object with fields, such as {"status":["failed"]}`)
	}
	for _, key := range keys {
		add := p.addMember
		if key == "$or" {
			add = p.addAlternatives
		}
		if err := add(nodes, key, last[key], within); err != nil {
			return fmt.Errorf("%q: %w", key, err)
		}
	}
	return nil
}

func (p *parser) addAlternatives(nodes *[]*node, key string, list []byte, within Field) error {
	if !jsonscan.IsArray(list) {
		return errors.New(`needs a list of patterns, such as [{"a":[1]},{"b":[2]}]`)
	}
	n := &node{path: within.Path + key}
	*nodes = append(*nodes, n)
	return forEach(list, func(object []byte) error {
		n.alternatives = append(n.alternatives, nil)
		return p.addObject(&n.alternatives[len(n.alternatives)-1], object, within)
	})
}

// addMember builds the same nodes for a key with dots as for its nested form.
func (p *parser) addMember(nodes *[]*node, key string, value []byte, f Field) error {
	if f.Path == "" {
		f.Key = key
	}
	f.Path += key
	names := strings.Split(key, ".")
	if p.keepsDots {
		names = []string{key}
	}
	switch last := len(names) - 1; {
	case jsonscan.IsObject(value):
		f.Path += "."
		return p.addObject(p.childrenAt(nodes, names), value, f)
	case jsonscan.IsArray(value):
		v := &values{}
		err := forEach(value, v.add)
		nodes = p.childrenAt(nodes, names[:last])
		*nodes = append(*nodes, &node{name: names[last], path: f.Path, values: v, literal: p.keepsDots})
		f.TakesText = v.takesText
		p.Fields = append(p.Fields, f)
		return err
	}
	return fmt.Errorf("needs a list of values, such as [%s]", value)
}

// childrenAt returns the children of the node that names lead to. It adds the nodes that are missing.
func (p *parser) childrenAt(nodes *[]*node, names []string) *[]*node {
	for _, name := range names {
		i := slices.IndexFunc(*nodes, func(n *node) bool { return n.name == name && n.children != nil })
		if i < 0 {
			i, *nodes = len(*nodes), append(*nodes, &node{name: name, literal: p.keepsDots})
		}
		nodes = &(*nodes)[i].children
	}
	return nodes
}

// forEach passes each element of a list to add. A single value counts as a list.
func forEach(list []byte, add func([]byte) error) error {
	if !jsonscan.IsArray(list) {
		return add(list)
	}
	err := errors.New("the list is empty, so nothing can match")
	for element := range jsonscan.Elements(list) {
		if err = add(element); err != nil {
			break
		}
	}
	return err
}
