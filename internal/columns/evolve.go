package columns

import (
	"errors"
	"fmt"
	"maps"
	"slices"
)

// Evolve returns the schema that follows s if its author's new version is next. Fields keep their order, and new
// fields follow them. It fails unless the result takes each record that s takes, and Iceberg allows the change.
func (s *Schema) Evolve(next *Schema) (*Schema, error) {
	root, err := evolve(s.Root, next.Root)
	if err != nil {
		return nil, err
	}
	return newSchema(root, s.Partition.Name), nil
}

func evolve(old, next *Field) (*Field, error) {
	f := *next
	f.Added, f.Fields = old.Added, nil
	if old.Kind == next.Form { // an older release has made a column of this type, where a new schema would have a string
		f.Kind, f.Form = old.Kind, ""
	}
	if err := checkChange(old, &f); err != nil {
		return nil, problem(old.Path, err)
	}
	remaining := slices.Clone(next.Fields)
	for _, before := range old.Fields {
		i := slices.IndexFunc(remaining, func(after *Field) bool { return after.Name == before.Name })
		if i < 0 {
			return nil, fmt.Errorf("the schema lacks the field %q; a field can't be removed or renamed, so keep it as an optional field", before.Path)
		}
		after, err := evolve(before, remaining[i])
		if err != nil {
			return nil, err
		}
		f.Fields, remaining = append(f.Fields, after), slices.Delete(remaining, i, i+1)
	}
	for _, added := range remaining {
		if added.Required {
			return nil, fmt.Errorf("the schema's new field %q is required, but older rows lack it; make it optional", added.Path)
		}
		f.Fields = append(f.Fields, added.clone(func(c *Field) bool {
			c.Added = true
			return true
		}))
	}
	return &f, nil
}

// checkChange compares a field with its next version, without their children.
func checkChange(old, next *Field) error {
	promoted := old.Kind == Int && next.Kind == Long
	switch {
	case old.typeName() != next.typeName() && !promoted:
		return fmt.Errorf("changes from %s to %s, which Iceberg does not allow; let the producers use a field with another name, "+
			"or create a channel with a new table, which can also deliver the retained records with --from trim-horizon", old.typeName(), next.typeName())
	case next.Required && !old.Required:
		return errors.New("becomes required, but older rows may lack it; keep it optional")
	case old.AnyJSON && !next.AnyJSON:
		return errors.New("becomes a string, but older rows may have other values")
	case next.Form != "" && next.Form != old.Form:
		return fmt.Errorf("gets the format %s, but older rows may have other values", next.Form)
	case next.Enum != nil && old.Enum == nil:
		return errors.New("gets an enum, but older rows may have other values")
	}
	for _, value := range slices.Sorted(maps.Keys(old.Enum)) {
		if next.Enum != nil && !next.Enum[value] && value != "null" {
			return fmt.Errorf("loses the value %q of its enum, which older rows may have", value)
		}
	}
	return nil
}
