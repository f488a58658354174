package columns

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
)

// This file reads one JSON Schema, without the schemas that it refers to: its keywords, and the type of column that they mean.

// IgnoreKeyword lists the fields of an object that get no column on purpose.
const IgnoreKeyword = "shardstream:ignore"

// node holds the keywords of a JSON Schema that decide a column's type.
type node struct {
	Ref                                     string `json:"$ref"` // test/compat finds the keyword by this tag
	Type                                    typeNames
	Format, ContentEncoding, Encoding       string
	Media                                   struct{ BinaryEncoding string }
	Enum, OneOf, AnyOf, AllOf               []*value
	Minimum, Maximum                        *float64
	MultipleOf                              *float64
	Properties, AdditionalProperties, Items *value
	Required, Ignore                        []string
}

// keywords returns the address of each of n's fields, by its keyword in lower case.
func (n *node) keywords() map[string]any {
	return map[string]any{
		"$ref": &n.Ref, "type": &n.Type, "format": &n.Format, "contentencoding": &n.ContentEncoding, "encoding": &n.Encoding,
		"media": &n.Media, "enum": &n.Enum, "oneof": &n.OneOf, "anyof": &n.AnyOf, "allof": &n.AllOf,
		"minimum": &n.Minimum, "maximum": &n.Maximum, "multipleof": &n.MultipleOf,
		"properties": &n.Properties, "additionalproperties": &n.AdditionalProperties, "items": &n.Items, "required": &n.Required,
		IgnoreKeyword: &n.Ignore,
	}
}

type typeNames []string

func (t *typeNames) UnmarshalJSON(text []byte) error {
	if text[0] == '"' {
		text = slices.Concat([]byte("["), text, []byte("]"))
	}
	return json.Unmarshal(text, (*[]string)(t))
}

// parse reads the keywords of a schema. It ignores those that decide nothing about a column.
func parse(schema *value) (*node, error) {
	n := new(node)
	if schema.is("true") {
		return n, nil
	}
	if !schema.isObject() {
		return nil, errors.New("must be described by one JSON object")
	}
	keywords := n.keywords()
	for _, m := range schema.children {
		valid := true
		switch to := keywords[strings.ToLower(m.name)].(type) {
		case nil:
		case **value:
			*to = m
		case *[]*value:
			*to = nil
			valid = m.is("null")
			if m.text[0] == '[' {
				*to, valid = append([]*value{}, m.children...), true
			}
		default:
			valid = json.Unmarshal([]byte(m.text), to) == nil
		}
		if !valid {
			return nil, fmt.Errorf("has an invalid value for the keyword %q", m.name)
		}
	}
	return n, nil
}

// scope says to which values of a field a schema applies.
type scope int

const (
	always      scope = iota
	alternative       // the schema is one of several in the field's own anyOf or oneOf
	conditional       // it depends on a condition, or on an alternative of a field further up
)

// use is a schema that applies to a field.
type use struct {
	schema   *value
	scope    scope
	nullable bool // a choice on the way to the schema allows null
}

// definition is what one schema in the document means. All fields that use the schema share it.
type definition struct {
	*node
	base    *value // the target of $ref
	others  []use  // the schemas in keywords such as allOf and then
	isAlias bool   // the schema's own keywords do not apply

	column     Field // only the type; each object is a Struct here
	typeErr    error // matters only if this schema decides the type
	allowsNull bool
	required   map[string]bool
}

// define does all the work that grows with a schema's text, so that another use of the schema is cheap.
func (c *compiler) define(schema *value) (*definition, error) {
	n, err := parse(schema)
	if err != nil {
		return nil, err
	}
	d := &definition{node: n, required: make(map[string]bool, len(n.Required))}
	for _, name := range n.Required {
		d.required[name] = true
	}
	d.typeErr = d.column.setType(n)
	d.allowsNull = !d.hasType() || slices.Contains(n.Type, "null") || slices.ContainsFunc(n.Enum, func(v *value) bool { return v.is("null") })
	if n.Ref != "" {
		if d.base, err = c.document.target(n.Ref); err != nil {
			return nil, err
		}
	}
	// In a user's schema, all keywords apply together. A stored schema follows simpler rules (see compiler.stored): a $ref
	// replaces the schema around it, and oneOf, anyOf and allOf count as choices, but only in a schema that has no type and no
	// properties of its own.
	switch all := slices.Concat(n.OneOf, n.AnyOf, n.AllOf); {
	case !c.stored:
		d.others = slices.Concat(uses(n.AllOf, always), choices(n.OneOf), choices(n.AnyOf), uses(conditions(schema), conditional))
	case n.Ref != "":
		d.isAlias = true
	case len(all) > 0 && n.Type == nil && n.Properties == nil:
		d.isAlias, d.others = true, choices(all)
	}
	return d, nil
}

func (n *node) hasType() bool { return n.Type != nil || n.Enum != nil || n.Properties != nil }

func (n *node) isNull() bool { return slices.Equal(n.Type, typeNames{"null"}) }

func uses(schemas []*value, s scope) (list []use) {
	for _, schema := range schemas {
		list = append(list, use{schema: schema, scope: s})
	}
	return list
}

// choices returns the schemas of an anyOf or a oneOf, without those for null. If only one remains, it is no real alternative: it
// always applies, and the null choice only makes the field optional.
func choices(schemas []*value) []use {
	others := slices.DeleteFunc(slices.Clone(schemas), func(schema *value) bool {
		n, err := parse(schema)
		return err == nil && n.isNull()
	})
	if len(others) == 1 {
		return []use{{schema: others[0], nullable: len(schemas) > 1}}
	}
	return uses(others, alternative)
}

// conditions returns the parts of a schema that apply only to some values.
func conditions(schema *value) []*value {
	list := []*value{schema.member("if"), schema.member("then"), schema.member("else")}
	for _, keyword := range []string{"dependencies", "dependentSchemas"} {
		if dependencies := schema.member(keyword); dependencies != nil {
			list = append(list, dependencies.children...)
		}
	}
	return slices.DeleteFunc(list, func(v *value) bool { return v == nil || !v.isObject() })
}

// setType sets the type of column that holds the values of a schema.
func (f *Field) setType(n *node) error {
	types := slices.DeleteFunc(slices.Clone(n.Type), func(t string) bool { return t == "null" })
	switch {
	case n.Enum != nil:
		f.Kind, f.Enum = String, make(map[string]bool)
		for _, v := range n.Enum {
			text := v.text
			if text[0] == '"' {
				_ = json.Unmarshal([]byte(v.text), &text) // the text is valid
			} else if text != "null" {
				f.AnyJSON = true
			}
			f.Enum[text] = true
		}
		return nil
	case n.Type == nil && n.Properties != nil:
		types = typeNames{"object"}
	case n.Type == nil:
		f.Kind, f.AnyJSON = String, true
		return nil
	case len(types) != 1:
		return errors.New("must have exactly one type other than null")
	}
	switch types[0] {
	case "string":
		f.Kind, f.Form = stringKind(n), textForms[n.Format]
	case "integer":
		f.Kind = Long
		if n.Maximum != nil && *n.Maximum <= 1<<31 && (n.Minimum == nil || *n.Minimum >= math.MinInt32) {
			f.Kind = Int
		}
	case "number":
		f.Kind = Double
		if n.MultipleOf != nil {
			_, fraction, _ := strings.Cut(strconv.FormatFloat(*n.MultipleOf, 'f', -1, 64), ".")
			f.Kind, f.Scale = Decimal, len(fraction) // multipleOf 0.01 gives the scale 2
			if *n.MultipleOf <= 0 || f.Scale > Precision {
				return fmt.Errorf("needs a positive multipleOf with at most %d decimal places", Precision)
			}
		}
	case "boolean":
		f.Kind = Boolean
	case "array":
		f.Kind = List
	case "object":
		f.Kind = Struct
	default:
		return fmt.Errorf("has the unknown type %q", types[0])
	}
	return nil
}

func stringKind(n *node) Kind {
	switch n.Format {
	case "date-time":
		return Timestamp
	case "date", "time", "uuid":
		return Kind(n.Format)
	}
	for _, encoding := range []string{n.Format, n.ContentEncoding, n.Encoding, n.Media.BinaryEncoding} {
		if encoding == "byte" || encoding == "base64" {
			return Binary
		}
	}
	return String
}

// formPrefix begins the format of a String with a Form in a stored schema.
const formPrefix = "shardstream:"

var textForms = map[string]Kind{formPrefix + "time": Time, formPrefix + "uuid": UUID}
