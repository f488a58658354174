package iceberg

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"shardstream/gateway/delivery/channels/iceberg/catalog"
	"shardstream/gateway/delivery/channels/iceberg/manifest"
	"shardstream/internal/columns"
)

// This file creates a channel's table, and checks before a commit that the table still fits the channel's files.

const (
	// ownerProperty holds the id of the channel that has created the table.
	ownerProperty = "shardstream.channel"
	// idsProperty holds the ids of the channel's original columns, unless the catalog has numbered them level by level.
	idsProperty = "shardstream.column-ids"
)

// definition returns the request for a new table, which is partitioned by the hour of the partition column.
func (s *sink) definition() catalog.Definition {
	schema := s.schema
	properties := map[string]string{
		ownerProperty:        s.Channel.GetId(),
		"shardstream.stream": s.Stream,
		"format-version":     "2",

		"write.metadata.delete-after-commit.enabled": "true",
		"write.metadata.previous-versions-max":       "10",
	}
	if s.Catalog.IsS3Tables() {
		schema = schema.LowerCase() // Athena can't see a table with capital letters in its names
	} else { // S3 Tables expires snapshots itself, but not in a table with these properties
		properties[keepCountProperty], properties[keepMsProperty] = fmt.Sprint(keepCount), fmt.Sprint(keepMs)
	}
	partition := catalog.SpecField{ID: 1000, Name: schema.Partition.Name + "_hour", Source: schema.Partition.ID, Transform: "hour"}
	for slices.ContainsFunc(schema.Root.Fields, func(f *columns.Field) bool { return strings.EqualFold(f.Name, partition.Name) }) {
		partition.Name += "_"
	}
	return catalog.Definition{Schema: schema, Spec: catalog.Spec{Fields: []catalog.SpecField{partition}}, Properties: properties}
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

// numberOriginal returns the fields that the channel has had since its creation, with the table's column ids.
//
// A catalog assigns its own ids when it creates the table. Names identify the columns only until the first commit, because
// other engines may rename columns, and remove the table's first schema. So the first commit saves the ids in idsProperty if
// they differ from the channel's own (idsToSave). Without that property, the ids come from the table's first schema. If that is
// gone, a table with commits has the channel's own ids, and a table without commits has the names in its current schema.
func (a *attempt) numberOriginal() (*columns.Schema, error) {
	original := a.schema.Original()
	var ids []int
	if text := a.table.Properties[idsProperty]; text != "" {
		if json.Unmarshal([]byte(text), &ids) == nil {
			if numbered, err := original.WithIDs(ids); err == nil {
				return numbered, nil
			}
		}
		return nil, invalidProperty(idsProperty)
	}
	first := a.table.Schema(0)
	if first == nil && a.table.LastSequence > 0 { // a commit would have saved any other ids than the original ones
		return original, nil
	} else if first == nil {
		first = a.table.Schema(a.table.SchemaID)
	}
	ids, err := original.IDsIn(first)
	if err != nil {
		return nil, err
	}
	return original.WithIDs(ids)
}

// idsToSave returns the value for idsProperty, or "" if the table needs none.
func (a *attempt) idsToSave() string {
	ids := a.numbered.OriginalIDs()
	if a.table.Properties[idsProperty] != "" || slices.Equal(ids, a.schema.Original().OriginalIDs()) {
		return ""
	}
	text, _ := json.Marshal(ids) // numbers are always valid
	return string(text)
}

// checkFormat returns an error if another engine has changed the table's format version. It must precede each commit.
func (a *attempt) checkFormat() error {
	if version := a.table.FormatVersion; version != 2 {
		return a.cannotWrite(fmt.Errorf("its format version is %d, but channels write only version 2", version))
	}
	return nil
}

// layout returns how the table holds the channel's files. It fails if another engine has changed
// the table so that they don't fit.
func (a *attempt) layout() (l manifest.Layout, err error) {
	if err := a.checkFormat(); err != nil {
		return l, err
	}
	l = manifest.Layout{Schema: a.table.Schema(a.table.SchemaID), SchemaID: a.table.SchemaID, Column: a.numbered.Partition.ID}
	// A table keeps its previous specs, and accepts files in any of them.
	i := slices.IndexFunc(a.table.Specs, func(s catalog.Spec) bool {
		return len(s.Fields) == 1 && s.Fields[0].Transform == "hour" && s.Fields[0].Source == l.Column
	})
	err = a.numbered.Fits(l.Schema)
	switch {
	case err != nil:
	case i < 0:
		err = errors.New("it has no partition spec with only the hour of the partition column; add that spec again")
	default:
		spec := a.table.Specs[i]
		l.SpecID, l.FieldID, l.FieldName = spec.ID, spec.Fields[0].ID, spec.Fields[0].Name
		return l, nil
	}
	return l, a.cannotWrite(err)
}
