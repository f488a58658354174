// Package columns compiles a JSON Schema into the columns of an Iceberg table.
package columns

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

const (
	maxDepth  = 16
	maxFields = 2000 // also bounds what references can expand to
	// Precision is the number of digits of every decimal column.
	Precision = 38
)

// Kind is the name of an Iceberg type.
type Kind string

const (
	String    Kind = "string"
	Timestamp Kind = "timestamptz"
	Date      Kind = "date"
	Time      Kind = "time"
	UUID      Kind = "uuid"
	Binary    Kind = "binary"
	Int       Kind = "int"
	Long      Kind = "long"
	Double    Kind = "double"
	Decimal   Kind = "decimal"
	Boolean   Kind = "boolean"
	Struct    Kind = "struct"
	List      Kind = "list"
	Map       Kind = "map"
)

// Field is a column, or a part of one.
type Field struct {
	ID       int
	Name     string
	Path     string // the names from the top, with periods between them
	Kind     Kind
	Required bool
	Scale    int      // of a Decimal
	Fields   []*Field // a Struct's members, a List's element, or a Map's key and value
	// A String with AnyJSON also takes values that are not strings, and holds their JSON text.
	AnyJSON bool
	Enum    map[string]bool // the allowed values of a String; nil allows all; fields can share the map
	// A String with a Form takes only the texts that a column of that kind would take.
	Form Kind
}

// Schema is the columns of a table.
type Schema struct {
	Root      *Field // a Struct
	Partition *Field // a required Timestamp among Root's fields
	Fields    int    // how many there are at all levels
}

// Compile returns the columns for a JSON Schema (draft-04 or draft-07). Each error is one line for
// the schema's author.
func Compile(jsonSchema, partitionColumn string) (*Schema, error) {
	if err := json.Unmarshal([]byte(jsonSchema), new(json.RawMessage)); err != nil {
		return nil, notJSON(jsonSchema, err)
	}
	c := compiler{document: readDocument(jsonSchema), paths: make(map[string]bool)}
	root, err := c.field("", "", c.document, 0)
	if err != nil {
		return nil, err
	}
	if root.Kind != Struct {
		return nil, errors.New("the schema must describe an object with properties")
	}
	i := slices.IndexFunc(root.Fields, func(f *Field) bool { return f.Name == partitionColumn })
	if i < 0 {
		return nil, fmt.Errorf("the partition column %q is not a top-level property of the schema", partitionColumn)
	}
	partition := root.Fields[i]
	if partition.Kind != Timestamp {
		return nil, fmt.Errorf(`the partition column %q must have the type "string" and the format "date-time"`, partitionColumn)
	}
	root.Required, partition.Required = true, true
	return &Schema{root, partition, number(root, 0)}, nil
}

// notJSON adds the place to an error of syntax, and names the usual mistakes.
func notJSON(text string, err error) error {
	const space = " \t\r\n"
	syntax, ok := errors.AsType[*json.SyntaxError](err)
	if strings.Trim(text, space) == "" {
		return errors.New("the schema is empty")
	} else if !ok || syntax.Offset < 1 {
		return fmt.Errorf("the schema is not JSON: %w", err)
	}
	before, wrong := text[:syntax.Offset-1], text[syntax.Offset-1]
	lineOf := func(start string) int { return strings.Count(start, "\n") + 1 }
	switch previous := strings.TrimRight(before, space); {
	case strings.HasSuffix(previous, ",") && (wrong == '}' || wrong == ']'):
		return fmt.Errorf("the schema is not JSON: remove the comma in line %d, before the closing %c", lineOf(previous), wrong)
	case wrong == '/' || wrong == '#':
		err = errors.New("JSON has no comments")
	}
	column := utf8.RuneCountInString(before[strings.LastIndexByte(before, '\n')+1:]) + 1
	return fmt.Errorf("the schema is not JSON: line %d, column %d: %w", lineOf(before), column, err)
}

// number assigns ids level by level, as most catalogs do for a new table, and returns the last.
func number(f *Field, last int) int {
	for _, child := range f.Fields {
		last++
		child.ID = last
	}
	for _, child := range f.Fields {
		last = number(child, last)
	}
	return last
}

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
	Required                                []string
}

// keywords returns the address of each of n's fields, by its keyword in lower case.
func (n *node) keywords() map[string]any {
	return map[string]any{
		"$ref": &n.Ref, "type": &n.Type, "format": &n.Format, "contentencoding": &n.ContentEncoding, "encoding": &n.Encoding,
		"media": &n.Media, "enum": &n.Enum, "oneof": &n.OneOf, "anyof": &n.AnyOf, "allof": &n.AllOf,
		"minimum": &n.Minimum, "maximum": &n.Maximum, "multipleof": &n.MultipleOf,
		"properties": &n.Properties, "additionalproperties": &n.AdditionalProperties, "items": &n.Items, "required": &n.Required,
	}
}

// definition is what one schema in the document means. All fields that use the schema share it.
type definition struct {
	*node
	nullable bool
	next     *value // the schema that a reference or a choice leads to; if set, the fields below are empty
	column   Field  // only the type
	required map[string]bool
}

type typeNames []string

func (t *typeNames) UnmarshalJSON(text []byte) error {
	if text[0] == '"' {
		text = slices.Concat([]byte("["), text, []byte("]"))
	}
	return json.Unmarshal(text, (*[]string)(t))
}

type compiler struct {
	document *value
	paths    map[string]bool // in lower case
}

func problem(path string, err error) error {
	if path == "" {
		return fmt.Errorf("the schema %w", err)
	}
	return fmt.Errorf("the schema's field %q %w", path, err)
}

func (c *compiler) field(parent, name string, schema *value, depth int) (*Field, error) {
	f := &Field{Name: name, Path: name}
	if parent != "" {
		f.Path = parent + "." + name
	}
	switch lower := strings.ToLower(f.Path); {
	case depth > maxDepth:
		return nil, problem(f.Path, fmt.Errorf("is nested deeper than %d levels", maxDepth))
	case len(c.paths) > maxFields:
		return nil, fmt.Errorf("the schema has more than %d fields", maxFields)
	case depth > 0 && (name == "" || len(name) > 255):
		return nil, problem(parent, errors.New("has a property whose name does not have 1 to 255 bytes"))
	case c.paths[lower]:
		return nil, problem(f.Path, errors.New("occurs twice; query engines ignore the case of names"))
	default:
		c.paths[lower] = true
	}
	d, nullable, err := c.resolve(schema)
	if err != nil {
		return nil, problem(f.Path, err)
	}
	path := f.Path
	*f = d.column
	f.Name, f.Path, f.Required = name, path, !nullable
	add := func(name string, schema *value, mayBeRequired bool) error {
		child, err := c.field(f.Path, name, schema, depth+1)
		if err == nil {
			child.Required = child.Required && mayBeRequired
			f.Fields = append(f.Fields, child)
		}
		return err
	}
	switch f.Kind {
	case Struct:
		for _, member := range d.Properties.children {
			if err := add(member.name, member, d.required[member.name]); err != nil {
				return nil, err
			}
		}
	case List:
		err = add("element", d.Items, true)
	case Map:
		if err = add("key", readDocument(`{"type":"string"}`), true); err == nil {
			err = add("value", d.AdditionalProperties, true)
		}
	}
	return f, err
}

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
			if *to, valid = nil, m.is("null"); m.text[0] == '[' {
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

// resolve follows references, and choices between null and one other type. A nil schema allows all values.
func (c *compiler) resolve(schema *value) (d *definition, nullable bool, err error) {
	if schema == nil {
		schema = &value{text: "true"}
	}
	for range maxDepth {
		if schema.definition == nil {
			if schema.definition, err = c.define(schema); err != nil {
				return nil, false, err
			}
		}
		d = schema.definition
		if nullable, schema = nullable || d.nullable, d.next; schema == nil {
			return d, nullable, nil
		}
	}
	return nil, false, errors.New("has references that do not end")
}

// define does all the work that grows with a schema's text, so that another use of the schema is cheap.
func (c *compiler) define(schema *value) (*definition, error) {
	n, err := parse(schema)
	if err != nil {
		return nil, err
	}
	d := &definition{node: n}
	switch choices := slices.Concat(n.OneOf, n.AnyOf, n.AllOf); {
	case n.Ref != "":
		d.next, err = c.document.target(n.Ref)
	case len(choices) > 0 && n.Type == nil && n.Properties == nil:
		d.nullable = len(choices) > 1
		others := slices.DeleteFunc(choices, func(choice *value) bool {
			n, err := parse(choice)
			return err == nil && slices.Equal(n.Type, typeNames{"null"})
		})
		if len(others) != 1 {
			return nil, errors.New("combines several schemas; a column has one type, and may allow null")
		}
		d.next = others[0]
	default:
		isAny := n.Type == nil && n.Enum == nil && n.Properties == nil
		d.nullable = isAny || slices.Contains(n.Type, "null") || slices.ContainsFunc(n.Enum, func(v *value) bool { return v.is("null") })
		d.required = make(map[string]bool, len(n.Required))
		for _, name := range n.Required {
			d.required[name] = true
		}
		err = d.column.setType(n)
	}
	return d, err
}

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
			if f.Kind, f.Scale = Decimal, len(fraction); *n.MultipleOf <= 0 || f.Scale > Precision {
				return fmt.Errorf("needs a positive multipleOf with at most %d decimal places", Precision)
			}
		}
	case "boolean":
		f.Kind = Boolean
	case "array":
		f.Kind = List
	case "object":
		switch {
		case n.Properties != nil && !n.Properties.isObject() && !n.Properties.is("null"):
			return errors.New(`has an invalid value for the keyword "properties"`)
		case n.Properties != nil && len(n.Properties.children) > 0:
			f.Kind = Struct
		case n.AdditionalProperties.is("false"):
			return errors.New("is an object that allows no properties")
		default:
			f.Kind = Map
		}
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

// textForms has the formats that ForNewChannel writes.
var textForms = map[string]Kind{"shardstream:time": Time, "shardstream:uuid": UUID}

// typedFormat can't match inside a JSON string, where quotes are escaped.
var typedFormat = regexp.MustCompile(`("format"\s*:\s*")(time|uuid)"`)

// ForNewChannel returns the JSON Schema that a new channel keeps. In it, the formats uuid and time
// make string columns, because Spark can't open a table with a time column, and misses rows when it
// filters by a uuid column.
//
// The choice is in the schema's text, because older gateways don't compare a table's types with
// their own. They take an unknown format for a string, so all gateways write the same types.
func ForNewChannel(jsonSchema string) string {
	return typedFormat.ReplaceAllString(jsonSchema, `${1}shardstream:${2}"`)
}
