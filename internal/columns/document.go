package columns

import (
	"encoding/json"
	"fmt"
	"strings"
)

// value is a part of the schema's JSON. The compiler reads the text once into a tree of values,
// because references can reach a part any number of times.
type value struct {
	text       string
	name       string   // of an object's member
	children   []*value // an object's members or an array's elements, in the order of the text
	byName     map[string]*value
	definition *definition // set when the compiler first uses the value as a schema
}

// readDocument returns the tree of a valid JSON text.
func readDocument(text string) *value {
	d := json.NewDecoder(strings.NewReader(text))
	d.UseNumber()
	var read func() *value
	read = func() *value {
		v, start := new(value), d.InputOffset()
		if t, _ := d.Token(); t == json.Delim('{') || t == json.Delim('[') {
			for d.More() {
				var name json.Token = ""
				if t == json.Delim('{') {
					name, _ = d.Token()
				}
				child := read()
				child.name, v.children = name.(string), append(v.children, child)
			}
			_, _ = d.Token()
		}
		v.text = strings.TrimLeft(text[start:d.InputOffset()], " \t\r\n,:")
		return v
	}
	return read()
}

func (v *value) is(text string) bool { return v != nil && v.text == text }

func (v *value) isObject() bool { return v.text[0] == '{' }

func (v *value) isEmptyObject() bool { return v.isObject() && len(v.children) == 0 }

// member returns an object's last member of that name, or nil.
func (v *value) member(name string) *value {
	if v.byName == nil && v.isObject() {
		v.byName = make(map[string]*value, len(v.children))
		for _, child := range v.children {
			v.byName[child.name] = child
		}
	}
	return v.byName[name]
}

var unescapeStep = strings.NewReplacer("~1", "/", "~0", "~")

// target returns the part of the document v that a reference names.
func (v *value) target(ref string) (*value, error) {
	steps := strings.Split(ref, "/")
	if steps[0] != "#" {
		return nil, fmt.Errorf("refers to %q; only references that begin with #/ are supported", ref)
	}
	for _, step := range steps[1:] {
		if v = v.member(unescapeStep.Replace(step)); v == nil {
			return nil, fmt.Errorf("refers to %q, which does not exist", ref)
		}
	}
	return v, nil
}
