package columns

import (
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// unusedIDs is the start of the ids for new fields below a column that somebody has dropped. Such fields need ids in the data
// files, but have no columns. No table gives out ids as high, so they never match a later column.
const unusedIDs = 1 << 30

// Table is what Alter needs to know about a table.
type Table struct {
	Schema       jsontext.Value // the current one
	NextSchemaID int            // higher than the ids of all the table's schemas
	LastID       int            // the highest column id that the table has ever had
	// IDs has the ids of the columns that the channel is known to own, by the paths of their fields.
	IDs            map[string]int
	PartitionNames []string
	LowerCase      bool // whether new columns get names in lower case
}

// Alteration says how a table must change, so that it has the columns of a schema.
type Alteration struct {
	Schema jsontext.Value // the table's next schema; nil if the current one fits
	LastID int
	// Adopted has the ids of the existing columns that Table.IDs lacks, by the paths of their fields.
	Adopted map[string]int
	// Numbered is the channel's schema with the ids of the table's next schema.
	Numbered *Schema
}

// Alter returns what a table lacks for the rows of s. It keeps whatever other engines have changed in the table.
// A field without a known id adopts the column of its name, or else gets a new column.
func (s *Schema) Alter(table Table) (*Alteration, error) {
	var t icebergType
	if err := json.Unmarshal(table.Schema, &t); err != nil {
		return nil, errors.New("its current schema is missing or invalid")
	}
	a := alterer{table: table, identifiers: t.Identifiers, owners: make(map[int]string), unusedID: unusedIDs}
	a.Alteration = &Alteration{LastID: table.LastID, Adopted: make(map[string]int), Numbered: s.clone()}
	for path, id := range table.IDs {
		a.owners[id] = path
	}
	if err := a.alterChildren(a.Numbered.Root, &t); err != nil {
		return nil, err
	}
	if err := a.Numbered.fits(a.Numbered.Root, &t); err != nil {
		return nil, err
	}
	if a.changed {
		t.SchemaID = &table.NextSchemaID
		a.Schema, _ = json.Marshal(&t) // it came from JSON
	}
	return a.Alteration, nil
}

type alterer struct {
	*Alteration
	table       Table
	identifiers []int
	owners      map[int]string // the reverse of table.IDs
	unusedID    int
	changed     bool
}

// alterChildren gives ids to the fields below f, and changes t so that it holds them. A field with a known id is matched by that
// id, even if its column was renamed. If that column is gone, somebody has dropped it, and it is not added again.
func (a *alterer) alterChildren(f *Field, t *icebergType) error {
	for _, child := range f.Fields {
		id, known := a.table.IDs[child.Path]
		theirs := t.children()
		i := slices.IndexFunc(theirs, func(c icebergField) bool {
			if known {
				return c.ID == id
			}
			return strings.EqualFold(c.Name, child.Name)
		})
		var err error
		switch {
		case i >= 0:
			err = a.alterColumn(child, t, &theirs[i])
		case known:
			a.numberDropped(child)
		default:
			err = a.add(child, t, f.Path == "")
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// alterColumn makes a column of the type parent hold a field.
func (a *alterer) alterColumn(f *Field, parent *icebergType, column *icebergField) error {
	f.ID = column.ID
	if owner, owned := a.owners[column.ID]; !owned {
		a.Adopted[f.Path] = column.ID
	} else if owner != f.Path {
		return fmt.Errorf("the new field %q has the name of the column that holds the field %q; rename that column", f.Path, owner)
	}
	if column.Type == nil {
		return errors.New("its current schema is missing or invalid")
	}
	// A column of the same or a wider type fits, and a narrower one is widened. Any other difference is an error only for a field
	// that an update has added. For an original field, the column's type stays as it is.
	switch ours, theirs := f.typeName(), column.Type.Type; {
	case sameType(ours, theirs), promotes(ours, theirs):
	case promotes(theirs, ours):
		column.Type.Type, a.changed = ours, true
	case f.Added:
		return fmt.Errorf("the field %q needs a column of the type %s, but its column has the type %s; rename or drop that column", f.Path, ours, theirs)
	}
	if column.Required && !f.Required {
		if slices.Contains(a.identifiers, column.ID) {
			return fmt.Errorf("the field %q is optional, but its column is an identifier field of the table", f.Path)
		}
		column.Required, a.changed = false, true
		if parent.Element != nil {
			parent.ElementRequired = new(false)
		} else if parent.Value != nil {
			parent.ValueRequired = new(false)
		}
	}
	return a.alterChildren(f, column.Type)
}

// sameType ignores spaces, in which the catalogs' names of decimal types differ.
func sameType(a, b string) bool {
	return strings.ReplaceAll(a, " ", "") == strings.ReplaceAll(b, " ", "")
}

// promotes reports whether Iceberg can widen a column from one type to another.
func promotes(from, to string) bool {
	fromPrecision, fromScale, isDecimal := parseDecimal(from)
	toPrecision, toScale, _ := parseDecimal(to)
	gainsDigits := isDecimal && fromScale == toScale && fromPrecision < toPrecision
	return (from == "int" && to == "long") || (from == "float" && to == "double") || gainsDigits
}

func parseDecimal(name string) (precision, scale int, ok bool) {
	_, err := fmt.Sscanf(strings.ReplaceAll(name, " ", ""), "decimal(%d,%d)", &precision, &scale)
	return precision, scale, err == nil
}

// add appends a column for a field to a struct.
func (a *alterer) add(f *Field, t *icebergType, isTopLevel bool) error {
	if isTopLevel && slices.ContainsFunc(a.table.PartitionNames, func(name string) bool { return strings.EqualFold(name, f.Name) }) {
		return fmt.Errorf("the new field %q has the name of one of the table's partition fields", f.Path)
	}
	for _, added := range append([]*Field{f}, f.all()...) {
		a.LastID++
		added.ID = a.LastID
	}
	column := f.clone(func(c *Field) bool {
		if a.table.LowerCase {
			c.Name = strings.ToLower(c.Name)
		}
		return true
	})
	column.Required = false // the struct may be an adopted one, whose older rows lack the column
	t.Fields, a.changed = append(t.Fields, column.icebergField()), true
	return nil
}

// numberDropped gives ids to a field whose column somebody has dropped, and to the fields below it. Readers ignore them.
func (a *alterer) numberDropped(f *Field) {
	for _, dropped := range append(f.all(), f) {
		id, known := a.table.IDs[dropped.Path]
		if !known {
			a.unusedID++
			id = a.unusedID
		}
		dropped.ID = id
	}
}

// IDsByPath returns the ids of all fields, for Table.IDs.
func (s *Schema) IDsByPath() map[string]int {
	ids := make(map[string]int, s.Fields)
	for _, f := range s.Root.all() {
		ids[f.Path] = f.ID
	}
	return ids
}
