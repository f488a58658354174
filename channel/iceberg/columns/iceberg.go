package columns

import (
	"encoding/json"
	"fmt"
)

// icebergType is a type in Iceberg's JSON. A primitive type is only a name there.
type icebergType struct {
	Type            string         `json:"type"`
	SchemaID        *int           `json:"schema-id,omitempty"`
	Fields          []icebergField `json:"fields,omitempty"`
	ElementID       int            `json:"element-id,omitempty"`
	Element         *icebergType   `json:"element,omitempty"`
	ElementRequired *bool          `json:"element-required,omitempty"`
	KeyID           int            `json:"key-id,omitempty"`
	Key             *icebergType   `json:"key,omitempty"`
	ValueID         int            `json:"value-id,omitempty"`
	Value           *icebergType   `json:"value,omitempty"`
	ValueRequired   *bool          `json:"value-required,omitempty"`
}

type icebergField struct {
	ID       int          `json:"id"`
	Name     string       `json:"name"`
	Required bool         `json:"required"`
	Type     *icebergType `json:"type"`
}

type nestedType icebergType

func (t *icebergType) MarshalJSON() ([]byte, error) {
	if t.children() == nil {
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

func (t *icebergType) children() []icebergField {
	switch {
	case t == nil:
		return nil
	case t.Element != nil:
		return []icebergField{{t.ElementID, "element", t.ElementRequired != nil && *t.ElementRequired, t.Element}}
	case t.Key != nil:
		return []icebergField{{t.KeyID, "key", true, t.Key}, {t.ValueID, "value", t.ValueRequired != nil && *t.ValueRequired, t.Value}}
	}
	return t.Fields
}

func (f *Field) iceberg() *icebergType {
	t := &icebergType{Type: string(f.Kind)}
	switch f.Kind {
	case Decimal:
		t.Type = fmt.Sprintf("decimal(%d, %d)", Precision, f.Scale)
	case Struct:
		for _, member := range f.Fields {
			t.Fields = append(t.Fields, icebergField{member.ID, member.Name, member.Required, member.iceberg()})
		}
	case List:
		element := f.Fields[0]
		t.ElementID, t.Element, t.ElementRequired = element.ID, element.iceberg(), &element.Required
	case Map:
		key, value := f.Fields[0], f.Fields[1]
		t.KeyID, t.Key, t.ValueID, t.Value, t.ValueRequired = key.ID, key.iceberg(), value.ID, value.iceberg(), &value.Required
	}
	return t
}

// MarshalJSON returns the schema of a new table.
func (s *Schema) MarshalJSON() ([]byte, error) {
	t := s.Root.iceberg()
	t.SchemaID = new(0)
	return json.Marshal(t)
}

// Current returns the current one of a table's schemas. It fails if rows of s don't fit that schema.
// Readers match columns by id, so other engines may rename, drop and widen columns, and add optional ones.
func (s *Schema) Current(schemas []json.RawMessage, currentID int) (current json.RawMessage, err error) {
	for _, text := range schemas {
		var t icebergType
		if err := json.Unmarshal(text, &t); err != nil || t.SchemaID == nil {
			continue
		}
		if *t.SchemaID == 0 || *t.SchemaID == currentID {
			if err := s.fits(s.Root, &t, *t.SchemaID == 0); err != nil {
				return nil, err
			}
		}
		if *t.SchemaID == currentID {
			current = text
		}
	}
	if current == nil {
		return nil, fmt.Errorf("its schema %d is missing or invalid", currentID)
	}
	return current, nil
}

// fits compares the children of f and t. In the original schema, ids must have the same names.
func (s *Schema) fits(f *Field, t *icebergType, original bool) error {
	ours := make(map[int]*Field)
	for _, child := range f.Fields {
		ours[child.ID] = child
	}
	for _, theirs := range t.children() {
		child := ours[theirs.ID]
		switch {
		case original && (child == nil || child.Name != theirs.Name):
			return fmt.Errorf("the catalog has given column %q the unexpected id %d", theirs.Name, theirs.ID)
		case theirs.Required && (child == nil || !child.Required):
			return fmt.Errorf("column %q is required, but the channel's schema does not require it; make the column optional", theirs.Name)
		case child != nil:
			if err := s.fits(child, theirs.Type, original); err != nil {
				return err
			}
		}
		delete(ours, theirs.ID)
	}
	if ours[s.Partition.ID] != nil {
		return fmt.Errorf("the partition column %q was dropped", s.Partition.Name)
	}
	return nil
}
