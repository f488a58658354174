package catalog

import (
	"encoding/json"
	"slices"
)

// Main is the branch that readers see by default.
const Main = "main"

// Table is a table's metadata.
type Table struct {
	FormatVersion int               `json:"format-version"`
	UUID          string            `json:"table-uuid"`
	Location      string            `json:"location"`
	LastSequence  int64             `json:"last-sequence-number"`
	UpdatedMs     int64             `json:"last-updated-ms"`
	LastColumnID  int               `json:"last-column-id"`
	SchemaID      int               `json:"current-schema-id"`
	Schemas       []json.RawMessage `json:"schemas"`
	Specs         []Spec            `json:"partition-specs"`
	Properties    map[string]string `json:"properties"`
	CurrentID     int64             `json:"current-snapshot-id"`
	Snapshots     []Snapshot        `json:"snapshots"`
	Refs          map[string]Ref    `json:"refs"`
}

// Head returns the newest snapshot of the main branch, or nil.
func (t *Table) Head() *Snapshot {
	id := t.CurrentID
	if ref, ok := t.Refs[Main]; ok {
		id = ref.SnapshotID
	}
	if i := slices.IndexFunc(t.Snapshots, func(s Snapshot) bool { return s.ID == id }); i >= 0 {
		return &t.Snapshots[i]
	}
	return nil
}

// Schema returns the schema with an id, or nil.
func (t *Table) Schema(id int) json.RawMessage {
	for _, text := range t.Schemas {
		if own, ok := schemaID(text); ok && own == id {
			return text
		}
	}
	return nil
}

// NextSchemaID returns the id for a new schema. Some catalogs keep the id that a client sends.
func (t *Table) NextSchemaID() (next int) {
	for _, text := range t.Schemas {
		id, _ := schemaID(text)
		next = max(next, id+1)
	}
	return next
}

func schemaID(schema json.RawMessage) (id int, ok bool) {
	var s struct {
		ID *int `json:"schema-id"`
	}
	if json.Unmarshal(schema, &s) != nil || s.ID == nil {
		return 0, false
	}
	return *s.ID, true
}

// Spec is a way to partition a table.
type Spec struct {
	ID     int         `json:"spec-id"`
	Fields []SpecField `json:"fields"`
}

type SpecField struct {
	ID        int    `json:"field-id"`
	Name      string `json:"name"`
	Source    int    `json:"source-id"`
	Transform string `json:"transform"`
}

type Snapshot struct {
	ID           int64             `json:"snapshot-id"`
	Parent       *int64            `json:"parent-snapshot-id,omitempty"`
	Sequence     int64             `json:"sequence-number"`
	TimestampMs  int64             `json:"timestamp-ms"`
	ManifestList string            `json:"manifest-list"`
	Summary      map[string]string `json:"summary"`
	SchemaID     int               `json:"schema-id"`
}

// Ref is a branch or a tag.
type Ref struct {
	SnapshotID int64  `json:"snapshot-id"`
	Type       string `json:"type"`
	Retention
}

// Retention holds what an operator has set for one branch. Zero means that the table's properties apply.
type Retention struct {
	MinSnapshots int64 `json:"min-snapshots-to-keep,omitempty"`
	MaxAgeMs     int64 `json:"max-snapshot-age-ms,omitempty"`
}
