package iceberg

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"shardstream/gateway/channels/iceberg/catalog"
	"shardstream/gateway/channels/iceberg/columns"
	"shardstream/gateway/channels/iceberg/manifest"
)

const (
	// ownerProperty holds the id of the channel that has created the table.
	ownerProperty = "shardstream.channel"
	// idsProperty holds the ids of the channel's columns, unless the catalog has numbered them level by level.
	idsProperty = "shardstream.column-ids"
)

func (s *sink) definition() catalog.Definition {
	partition := catalog.SpecField{ID: 1000, Name: s.schema.Partition.Name + "_hour", Source: s.schema.Partition.ID, Transform: "hour"}
	for slices.ContainsFunc(s.schema.Root.Fields, func(f *columns.Field) bool { return strings.EqualFold(f.Name, partition.Name) }) {
		partition.Name += "_"
	}
	return catalog.Definition{Schema: s.schema, Spec: catalog.Spec{Fields: []catalog.SpecField{partition}}, Properties: map[string]string{
		ownerProperty:        s.Channel.GetId(),
		"shardstream.stream": s.Stream,
		"format-version":     "2",
		keepCountProperty:    fmt.Sprint(keepCount),
		keepMsProperty:       fmt.Sprint(keepMs),

		"write.metadata.delete-after-commit.enabled": "true",
		"write.metadata.previous-versions-max":       "10",
	}}
}

func (a *attempt) create(ctx context.Context) (err error) {
	if a.table, err = a.client.Create(ctx, a.definition()); err == nil {
		return nil
	}
	// Another attempt may have been faster, or the answer was lost.
	if loadErr := a.load(ctx); loadErr != nil || a.table != nil {
		return loadErr
	}
	return err
}

// number returns the channel's schema with the table's column ids. Names identify columns only
// until the first commit: other engines may rename columns, and remove the table's first schema.
func (a *attempt) number() (*columns.Schema, error) {
	var ids []int
	if text := a.table.Properties[idsProperty]; text != "" {
		if json.Unmarshal([]byte(text), &ids) == nil {
			if numbered, err := a.schema.WithIDs(ids); err == nil {
				return numbered, nil
			}
		}
		return nil, fmt.Errorf("its property %s is invalid; restore the value from an older metadata file", idsProperty)
	}
	first := a.table.Schema(0)
	if first == nil && a.table.LastSequence > 0 {
		return a.schema, nil
	} else if first == nil {
		first = a.table.Schema(a.table.SchemaID)
	}
	ids, err := a.schema.IDsIn(first)
	if err != nil {
		return nil, err
	}
	return a.schema.WithIDs(ids)
}

// layout returns how the table holds the channel's files. It fails if another engine has changed
// the table so that they don't fit.
func (a *attempt) layout() (l manifest.Layout, err error) {
	if a.numbered == nil {
		if a.numbered, err = a.number(); err != nil {
			return l, fmt.Errorf("can't write to %s: %w", a.name(), err)
		}
	}
	l = manifest.Layout{Schema: a.table.Schema(a.table.SchemaID), SchemaID: a.table.SchemaID, Column: a.numbered.Partition.ID}
	// A table keeps its previous specs, and accepts files in any of them.
	i := slices.IndexFunc(a.table.Specs, func(s catalog.Spec) bool {
		return len(s.Fields) == 1 && s.Fields[0].Transform == "hour" && s.Fields[0].Source == l.Column
	})
	switch err = a.numbered.Fits(l.Schema); {
	case err != nil:
	case a.table.FormatVersion != 2:
		err = fmt.Errorf("its format version is %d, but channels write only version 2", a.table.FormatVersion)
	case i < 0:
		err = errors.New("it has no partition spec with only the hour of the partition column; add that spec again")
	default:
		spec := a.table.Specs[i]
		l.SpecID, l.FieldID, l.FieldName = spec.ID, spec.Fields[0].ID, spec.Fields[0].Name
		return l, nil
	}
	return l, fmt.Errorf("can't write to %s: %w", a.name(), err)
}
