// Package columns compiles a JSON Schema into the columns of an Iceberg table. A channel delivers the JSON records of a stream to
// such a table.
//
// A schema has two textual forms. Compile reads the one that a user has written. The channel keeps a simplified one, the stored
// schema, which Schema.Stored writes and Load reads.
//
// The package also checks a new version of a schema against the old one (Schema.Evolve), and changes an existing table's schema
// to match (Schema.Alter). Iceberg identifies a column by its id and not by its name. Other engines, such as Spark, may rename,
// drop or add columns of the same table at any time.
package columns

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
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
	// Form is Time or UUID for a String that stands in for a column of that kind, because Spark mishandles those kinds. Such a
	// String takes only the texts that a column of that kind would take.
	Form Kind
	// Ignored has the names of the fields that a Struct lacks on purpose. The name "*" stands for all of them.
	Ignored map[string]bool
	// Added means that an update of the schema has added the field, or a field above it.
	Added bool
}

// Ignores reports whether a Struct lacks a record's field on purpose.
func (f *Field) Ignores(name []byte) bool { return f.Ignored[string(name)] || f.Ignored["*"] }

// Schema is the columns of a table.
type Schema struct {
	Root      *Field // a Struct
	Partition *Field // a required Timestamp among Root's fields
	Fields    int    // how many there are at all levels
}

// Compile returns the columns for a user's JSON Schema. Each keyword that declares a field gives a column or
// an error. Each error is one line for the schema's author.
func Compile(jsonSchema, partitionColumn string) (*Schema, error) {
	return compile(jsonSchema, partitionColumn, false)
}

// Load returns the columns for the text that a channel has stored.
func Load(stored, partitionColumn string) (*Schema, error) {
	return compile(stored, partitionColumn, true)
}

func compile(jsonSchema, partitionColumn string, stored bool) (*Schema, error) {
	if err := json.Unmarshal([]byte(jsonSchema), new(json.RawMessage)); err != nil {
		return nil, notJSON(jsonSchema, err)
	}
	c := compiler{document: readDocument(jsonSchema), stored: stored, paths: make(map[string]bool)}
	root, err := c.field(new(Field), child{uses: []use{{schema: c.document}}}, 0)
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
	return newSchema(root, partitionColumn), nil
}

// notJSON adds the line and the column to a syntax error.
func notJSON(text string, err error) error {
	if syntax, ok := errors.AsType[*json.SyntaxError](err); ok && syntax.Offset > 0 {
		lines := strings.Split(text[:syntax.Offset-1], "\n")
		err = fmt.Errorf("line %d, column %d: %w", len(lines), utf8.RuneCountInString(lines[len(lines)-1])+1, err)
	}
	return fmt.Errorf("the schema is not JSON: %w", err)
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

// newSchema returns the schema of a tree of fields, which it numbers.
func newSchema(root *Field, partitionColumn string) *Schema {
	i := slices.IndexFunc(root.Fields, func(f *Field) bool { return f.Name == partitionColumn })
	return &Schema{root, root.Fields[i], number(root, 0)}
}

// clone returns a copy of f and of the fields below it. visit gets each copy before its children, and may change it.
// A field for which it returns false is left out.
func (f *Field) clone(visit func(*Field) bool) *Field {
	c := *f
	if !visit(&c) {
		return nil
	}
	c.Fields = nil
	for _, child := range f.Fields {
		if copied := child.clone(visit); copied != nil {
			c.Fields = append(c.Fields, copied)
		}
	}
	return &c
}

// Original returns the fields that the channel has had since its creation, numbered as they were then.
func (s *Schema) Original() *Schema {
	return newSchema(s.Root.clone(func(f *Field) bool { return !f.Added }), s.Partition.Name)
}
