package columns

import (
	"encoding/json/jsontext"
	"fmt"
	"strings"
)

// value is one JSON value in a schema's text, with the values that it contains. The compiler reads the
// text once into a tree of values, because references can reach a value any number of times.
type value struct {
	text     string   // the value as the schema spells it, without the white space around it
	name     string   // the value's name in its object; empty for an element of an array, and for the root
	children []*value // an object's members or an array's elements, in the order of the text

	byName     map[string]*value // an index of an object's children, which the first call of member builds
	definition *definition       // set when the compiler first uses the value as a schema
}

// readDocument returns the root of the tree of a JSON text. The caller must have checked the text with encoding/json.
func readDocument(text string) *value {
	// encoding/json accepts both irregularities, so a stored schema can have them.
	decoder := jsontext.NewDecoder(strings.NewReader(text), jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
	r := documentReader{text: text, decoder: decoder}
	return r.readValue()
}

// documentReader builds the tree of a valid JSON text.
type documentReader struct {
	text    string
	decoder *jsontext.Decoder // reads text, and therefore never fails
}

// readValue consumes the next value, with all that it contains.
func (r documentReader) readValue() *value {
	v := new(value)
	previousEnd := r.decoder.InputOffset()
	switch r.readToken().Kind() {
	case jsontext.KindBeginObject:
		for r.decoder.PeekKind() != jsontext.KindEndObject {
			name := r.readToken().String()
			member := r.readValue()
			member.name = name
			v.children = append(v.children, member)
		}
		r.readToken() // the closing brace
	case jsontext.KindBeginArray:
		for r.decoder.PeekKind() != jsontext.KindEndArray {
			v.children = append(v.children, r.readValue())
		}
		r.readToken() // the closing bracket
	}
	// White space, a comma or a colon can lie between the previous token and the value.
	v.text = strings.TrimLeft(r.text[previousEnd:r.decoder.InputOffset()], " \t\r\n,:")
	return v
}

func (r documentReader) readToken() jsontext.Token {
	token, err := r.decoder.ReadToken()
	if err != nil {
		panic(fmt.Sprintf("columns: the text of a schema was not checked: %v", err))
	}
	return token
}

// is reports whether v exists and has exactly this text, such as "true" or "null".
func (v *value) is(text string) bool { return v != nil && v.text == text }

func (v *value) isObject() bool { return v.text[0] == '{' }

func (v *value) isEmptyObject() bool { return v.isObject() && len(v.children) == 0 }

// member returns an object's last member of that name. It returns nil if there is none, or if v is no object.
func (v *value) member(name string) *value {
	if v.byName == nil && v.isObject() {
		v.byName = make(map[string]*value, len(v.children))
		for _, child := range v.children {
			v.byName[child.name] = child
		}
	}
	return v.byName[name]
}

// unescapeStep decodes one step of a JSON Pointer (RFC 6901), which writes "/" as "~1", and "~" as "~0".
var unescapeStep = strings.NewReplacer("~1", "/", "~0", "~")

// target returns the value that a reference such as "#/$defs/address" names in the document whose root is v.
// Each step after the "#" selects a member of an object.
func (v *value) target(ref string) (*value, error) {
	steps := strings.Split(ref, "/")
	if steps[0] != "#" {
		return nil, fmt.Errorf("refers to %q; only references that begin with #/ are supported", ref)
	}
	found := v
	for _, step := range steps[1:] {
		found = found.member(unescapeStep.Replace(step))
		if found == nil {
			return nil, fmt.Errorf("refers to %q, which does not exist", ref)
		}
	}
	return found, nil
}
