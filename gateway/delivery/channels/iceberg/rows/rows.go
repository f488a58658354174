// Package rows converts JSON records into the rows of Parquet files.
//
// Parquet stores nested data as flat leaf columns. Each value there has two levels. Its definition level counts the
// optional or repeated fields on its path that are present. Its repetition level says which list or map gets a new item.
package rows

import (
	"bytes"
	"compress/zlib"
	"fmt"
	"io"
	"unicode/utf8"

	"github.com/parquet-go/parquet-go"

	"shardstream/internal/columns"
	"shardstream/internal/jsonscan"
)

// These limits bound the memory that one record can take.
const (
	maxInflated = 16 << 20
	maxValues   = 1 << 20
	maxNesting  = 128 // of values that have no column of their own
)

// Problem explains why a record is not a row. It never contains data of the record.
type Problem struct{ Code, Message string }

const mismatch = "SCHEMA_MISMATCH"

var (
	notUTF8       = &Problem{"INVALID_UTF8", "the record is not UTF-8"}
	notJSON       = &Problem{"INVALID_JSON", "the record is not JSON"}
	tooDeep       = &Problem{"INVALID_JSON", fmt.Sprintf("the record is nested deeper than %d levels", maxNesting)}
	tooManyValues = &Problem{mismatch, fmt.Sprintf("the record makes more than %d values", maxValues)}
	noHeader      = &Problem{"INVALID_SCHEMA", "the record lacks the header of the Glue Schema Registry"}
	hasHeader     = &Problem{"DESERIALIZATION_ERROR", "the record has the header of the Glue Schema Registry, but the channel's format is JSON"}
	notInflatable = &Problem{"DESERIALIZATION_ERROR", fmt.Sprintf("the record's zlib data is corrupt, or expands to more than %d MiB", maxInflated>>20)}
)

// node is a field with its place in a Parquet file.
type node struct {
	*columns.Field
	children   []*node
	byName     map[string]*node
	first, end int // the leaf columns [first, end) belong to this field
	// These are Parquet's levels: that of a value which is not null, and that of a List's or Map's later items.
	definition, repetition int
	seenIn                 uint64 // the last object that had this field
	problems               map[string]*Problem
}

// problem returns the same value for the same text, so that many dead letters share their message.
func (n *node) problem(text string) *Problem {
	if n.problems[text] == nil {
		subject := fmt.Sprintf("field %q", n.Path)
		if n.Path == "" {
			subject = "the record"
		}
		n.problems[text] = &Problem{mismatch, subject + " " + text}
	}
	return n.problems[text]
}

// Converter validates and converts one record at a time. It is not safe for concurrent use.
type Converter struct {
	root, partition *node
	schema          *parquet.Schema
	measured        []*node // the columns that get a Metric, the partition column first
	gsr             bool
	inflater        io.Reader
	inflated        bytes.Buffer
	row             [][]parquet.Value // by leaf column
	arena           []byte            // holds the values that are not a part of the record
	values          int
	objects         uint64
	unknown         []unknownField // the first ones of the record
	unknownCount    uint64
}

// NewConverter returns a converter for plain JSON, or for JSON with the Glue Schema Registry's header.
func NewConverter(s *columns.Schema, gsr bool) *Converter {
	c := &Converter{gsr: gsr, schema: parquet.NewSchema("table", parquetType(s.Root))}
	c.root = c.plan(s.Root, 0, 0)
	c.partition = c.root.byName[s.Partition.Name]
	c.measured = []*node{c.partition}
	for _, n := range c.root.children {
		if n.Fields == nil && n != c.partition && len(c.measured) < maxMetrics {
			c.measured = append(c.measured, n)
		}
	}
	return c
}

// plan returns the node of a field, and adds its leaf columns to c.row. The levels are those of the field's parent.
func (c *Converter) plan(f *columns.Field, definition, repetition int) *node {
	if !f.Required {
		definition++
	}
	n := &node{Field: f, first: len(c.row), definition: definition, byName: make(map[string]*node), problems: make(map[string]*Problem)}
	if f.Kind == columns.List || f.Kind == columns.Map {
		definition++
		repetition++
	}
	for _, member := range f.Fields {
		child := c.plan(member, definition, repetition)
		n.children = append(n.children, child)
		n.byName[member.Name] = child
	}
	if f.Fields == nil {
		c.row = append(c.row, nil)
	}
	n.end, n.repetition = len(c.row), repetition
	return n
}

// Row is a converted record. It is valid while the record is unchanged, until the next call of Convert.
type Row struct {
	Micros  int64 // the value of the partition column
	Size    int   // about the bytes that the row takes in memory
	columns [][]parquet.Value

	unknown      []unknownField
	unknownCount uint64
}

// Hour returns the row's partition: the hours since 1970, rounded down.
func (r Row) Hour() int32 {
	const hour = 3600e6
	h := r.Micros / hour
	if r.Micros%hour < 0 {
		h--
	}
	return int32(h)
}

// Convert returns the row of a record, or the reason why it has none.
func (c *Converter) Convert(record []byte) (Row, *Problem) {
	text, p := c.unwrap(record)
	if p != nil {
		return Row{}, p
	}
	if !(jsonscan.Rules{UTF8: true}).Valid(text) {
		if !utf8.Valid(text) {
			return Row{}, notUTF8
		}
		return Row{}, notJSON
	}
	c.arena, c.values = c.arena[:0], 0
	clear(c.unknown)
	c.unknown, c.unknownCount = c.unknown[:0], 0
	for i, values := range c.row {
		clear(values)
		if cap(values) > 1024 {
			values = nil
		}
		c.row[i] = values[:0]
	}
	if p := c.value(c.root, jsonscan.Trim(text), 0); p != nil {
		return Row{}, p
	}
	return Row{
		Micros: c.row[c.partition.first][0].Int64(), Size: len(text) + 8*c.values,
		columns: c.row, unknown: c.unknown, unknownCount: c.unknownCount,
	}, nil
}

// unwrap returns a record's JSON. It removes the header of the Glue Schema Registry, which has 18 bytes: the version, the
// compression (none or zlib), and the UUID of the schema.
func (c *Converter) unwrap(record []byte) ([]byte, *Problem) {
	const version, plain, deflated, size = 3, 0, 5, 18
	switch wrapped := len(record) >= size && record[0] == version && (record[1] == plain || record[1] == deflated); {
	case !c.gsr && wrapped:
		return nil, hasHeader
	case !c.gsr:
		return record, nil
	case !wrapped:
		return nil, noHeader
	case record[1] == plain:
		return record[size:], nil
	}
	var err error
	if r, ok := c.inflater.(zlib.Resetter); ok {
		err = r.Reset(bytes.NewReader(record[size:]), nil)
	} else {
		c.inflater, err = zlib.NewReader(bytes.NewReader(record[size:]))
	}
	c.inflated.Reset()
	if err == nil {
		_, err = c.inflated.ReadFrom(io.LimitReader(c.inflater, maxInflated+1))
	}
	if err != nil || c.inflated.Len() > maxInflated {
		return nil, notInflatable
	}
	return c.inflated.Bytes(), nil
}

// add appends a value to each leaf column of a field. Only null goes to several columns.
func (c *Converter) add(n *node, v parquet.Value, repetition, definition int) *Problem {
	c.values += n.end - n.first
	if c.values > maxValues {
		return tooManyValues
	}
	for i := n.first; i < n.end; i++ {
		c.row[i] = append(c.row[i], v.Level(repetition, definition, i))
	}
	return nil
}

func (c *Converter) absent(n *node, repetition int) *Problem {
	if n.Required {
		return n.problem("is missing or null")
	}
	return c.add(n, parquet.Value{}, repetition, n.definition-1)
}

// value adds a JSON value to the leaf columns of a field. repetition is the level of the first value that it adds to each
// column.
func (c *Converter) value(n *node, raw []byte, repetition int) *Problem {
	if string(raw) == "null" {
		return c.absent(n, repetition)
	}
	switch n.Kind {
	case columns.Struct:
		return c.object(n, raw, repetition)
	case columns.List, columns.Map:
		return c.collection(n, raw, repetition)
	}
	v, complaint := c.leaf(n.Field, raw)
	if complaint != "" {
		return n.problem(complaint)
	}
	return c.add(n, v, repetition, n.definition)
}

func isTooDeep(raw []byte) bool {
	return len(raw) > 2*maxNesting && !jsonscan.IsString(raw) && !jsonscan.Rules{Depth: maxNesting}.Valid(raw)
}

func (c *Converter) object(n *node, raw []byte, repetition int) (p *Problem) {
	if !jsonscan.IsObject(raw) {
		return n.problem("is not an object")
	}
	c.objects++
	object := c.objects
	for name, value := range jsonscan.Members(raw) {
		name = jsonscan.Text(name)
		switch child := n.byName[string(name)]; {
		case child == nil && isTooDeep(value):
			return tooDeep
		case child == nil && n.Ignores(name):
		case child == nil:
			c.noteUnknown(n, name)
		case child.seenIn == object:
			return child.problem("occurs twice")
		default:
			child.seenIn = object
			if p := c.value(child, value, repetition); p != nil {
				return p
			}
		}
	}
	for _, child := range n.children {
		if p == nil && child.seenIn != object {
			p = c.absent(child, repetition)
		}
	}
	return p
}

func (c *Converter) collection(n *node, raw []byte, repetition int) *Problem {
	if n.Kind == columns.List && !jsonscan.IsArray(raw) {
		return n.problem("is not an array")
	}
	if n.Kind == columns.Map && !jsonscan.IsObject(raw) {
		return n.problem("is not an object")
	}
	keys, empty := make(map[string]bool), true
	for element := range jsonscan.Elements(raw) { // of a List
		if p := c.value(n.children[0], element, repetition); p != nil {
			return p
		}
		repetition, empty = n.repetition, false
	}
	for name, value := range jsonscan.Members(raw) { // of a Map
		key := jsonscan.Text(name)
		if keys[string(key)] {
			return n.problem("has the same key twice")
		}
		keys[string(key)] = true
		if p := c.add(n.children[0], parquet.ByteArrayValue(key), repetition, n.definition+1); p != nil {
			return p
		}
		if p := c.value(n.children[1], value, repetition); p != nil {
			return p
		}
		repetition, empty = n.repetition, false
	}
	if empty {
		return c.add(n, parquet.Value{}, repetition, n.definition)
	}
	return nil
}
