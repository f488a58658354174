package columns

import (
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// This file converts a channel's schema to Iceberg's JSON, and compares it with the schema of an existing table.

// icebergType is a type in Iceberg's JSON. A primitive type is only a name there.
//
// Other, here and in icebergField, holds the JSON fields that channels do not use, such as a column's comment or default
// value. Other engines own them, so a changed schema must still have them.
type icebergType struct {
	Type            string         `json:"type"`
	SchemaID        *int           `json:"schema-id,omitempty"`
	Identifiers     []int          `json:"identifier-field-ids,omitempty"`
	Fields          []icebergField `json:"fields,omitzero"`
	ElementID       int            `json:"element-id,omitzero"`
	Element         *icebergType   `json:"element,omitzero"`
	ElementRequired *bool          `json:"element-required,omitempty"`
	KeyID           int            `json:"key-id,omitzero"`
	Key             *icebergType   `json:"key,omitzero"`
	ValueID         int            `json:"value-id,omitzero"`
	Value           *icebergType   `json:"value,omitzero"`
	ValueRequired   *bool          `json:"value-required,omitempty"`
	Other           jsontext.Value `json:",embed"`
}

type icebergField struct {
	ID       int            `json:"id"`
	Name     string         `json:"name"`
	Required bool           `json:"required"`
	Type     *icebergType   `json:"type"`
	Other    jsontext.Value `json:",embed"`
}

// nestedType is icebergType without its methods, so that they can use the default encoding.
type nestedType icebergType

func (t *icebergType) MarshalJSON() ([]byte, error) {
	if t.children() == nil && t.Other == nil {
		return json.Marshal(t.Type)
	}
	return json.Marshal((*nestedType)(t))
}

func (t *icebergType) UnmarshalJSON(text []byte) error {
	if text[0] == '"' {
		return json.Unmarshal(text, &t.Type)
	}
	return json.Unmarshal(text, (*nestedType)(t))
}

// children returns the fields of a struct, the element of a list, or the key and the value of a map.
func (t *icebergType) children() []icebergField {
	switch {
	case t == nil:
		return nil
	case t.Element != nil:
		return []icebergField{{ID: t.ElementID, Name: "element", Required: t.ElementRequired != nil && *t.ElementRequired, Type: t.Element}}
	case t.Key != nil:
		return []icebergField{
			{ID: t.KeyID, Name: "key", Required: true, Type: t.Key},
			{ID: t.ValueID, Name: "value", Required: t.ValueRequired != nil && *t.ValueRequired, Type: t.Value},
		}
	}
	return t.Fields
}

func (f *Field) typeName() string {
	if f.Kind == Decimal {
		return fmt.Sprintf("decimal(%d, %d)", Precision, f.Scale)
	}
	return string(f.Kind)
}

func (f *Field) icebergField() icebergField {
	return icebergField{ID: f.ID, Name: f.Name, Required: f.Required, Type: f.iceberg()}
}

func (f *Field) iceberg() *icebergType {
	t := &icebergType{Type: f.typeName()}
	switch f.Kind {
	case Struct:
		for _, member := range f.Fields {
			t.Fields = append(t.Fields, member.icebergField())
		}
	case List:
		element := f.Fields[0]
		t.ElementID = element.ID
		t.Element = element.iceberg()
		t.ElementRequired = &element.Required
	case Map:
		key, value := f.Fields[0], f.Fields[1]
		t.KeyID, t.Key = key.ID, key.iceberg()
		t.ValueID, t.Value = value.ID, value.iceberg()
		t.ValueRequired = &value.Required
	}
	return t
}

// MarshalJSON returns the schema of a new table.
func (s *Schema) MarshalJSON() ([]byte, error) {
	t := s.Root.iceberg()
	t.SchemaID = new(0)
	return json.Marshal(t)
}

// LowerCase returns a copy of s whose names are in lower case, for a table's definition. Don't convert records with the copy,
// because its names differ from those of the records' fields.
func (s *Schema) LowerCase() *Schema {
	root := s.Root.clone(func(f *Field) bool {
		f.Name = strings.ToLower(f.Name)
		return true
	})
	return newSchema(root, strings.ToLower(s.Partition.Name))
}

// all returns the fields below f, each before its children.
func (f *Field) all() (fields []*Field) {
	for _, child := range f.Fields {
		fields = append(append(fields, child), child.all()...)
	}
	return fields
}

// OriginalIDs returns the ids of the fields that no update has added, for WithIDs.
func (s *Schema) OriginalIDs() (ids []int) {
	for _, f := range s.Root.all() {
		if !f.Added {
			ids = append(ids, f.ID)
		}
	}
	return ids
}

// WithIDs returns a copy of s whose fields have other ids. ids has each field before its children, like the results of
// OriginalIDs and IDsIn.
func (s *Schema) WithIDs(ids []int) (*Schema, error) {
	if len(slices.Compact(slices.Sorted(slices.Values(ids)))) != s.Fields || len(ids) != s.Fields {
		return nil, fmt.Errorf("want %d different column ids", s.Fields)
	}
	copied := s.clone()
	for i, f := range copied.Root.all() {
		f.ID = ids[i]
	}
	return copied, nil
}

func (s *Schema) clone() *Schema {
	return newSchema(s.Root.clone(func(*Field) bool { return true }), s.Partition.Name)
}

// IDsIn returns the ids that a catalog has given the fields of s. It matches them by name, so original
// must be the schema with which the table was created.
func (s *Schema) IDsIn(original jsontext.Value) ([]int, error) {
	var t icebergType
	if err := json.Unmarshal(original, &t); err != nil {
		return nil, fmt.Errorf("its first schema is invalid: %w", err)
	}
	return appendIDs(nil, s.Root, &t)
}

func appendIDs(ids []int, f *Field, t *icebergType) (_ []int, err error) {
	// Some catalogs change the case. Compile has refused names that differ only in it.
	byName := make(map[string]icebergField)
	for _, c := range slices.Backward(t.children()) {
		byName[strings.ToLower(c.Name)] = c
	}
	for _, child := range f.Fields {
		theirs, found := byName[strings.ToLower(child.Name)]
		if !found {
			return nil, fmt.Errorf("its first schema lacks the column %q", child.Path)
		}
		if ids, err = appendIDs(append(ids, theirs.ID), child, theirs.Type); err != nil {
			return nil, err
		}
	}
	return ids, nil
}

// Fits returns an error if rows of s don't fit a table's current schema. Readers match columns by
// id, so other engines may rename, drop and widen columns, and add optional ones.
func (s *Schema) Fits(current jsontext.Value) error {
	var t icebergType
	if err := json.Unmarshal(current, &t); err != nil {
		return errors.New("its current schema is missing or invalid")
	}
	return s.fits(s.Root, &t)
}

// fits compares the children of f and t.
func (s *Schema) fits(f *Field, t *icebergType) error {
	ours := make(map[int]*Field)
	for _, child := range f.Fields {
		ours[child.ID] = child
	}
	for _, theirs := range t.children() {
		child := ours[theirs.ID]
		switch {
		case theirs.Required && (child == nil || !child.Required):
			return fmt.Errorf("column %q is required, but the channel's schema does not require it; make the column optional", theirs.Name)
		case child != nil:
			if err := s.fits(child, theirs.Type); err != nil {
				return err
			}
		}
		delete(ours, theirs.ID)
	}
	// ours is left with the fields whose columns were dropped. That is allowed, except for the partition column.
	if ours[s.Partition.ID] != nil {
		return fmt.Errorf("the partition column %q was dropped", s.Partition.Name)
	}
	return nil
}
