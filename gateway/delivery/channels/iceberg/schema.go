package iceberg

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"

	"shardstream/gateway/delivery/channels/delivery"
	"shardstream/gateway/delivery/channels/iceberg/catalog"
	"shardstream/internal/columns"
)

// This file gives an existing table the columns of the channel's newest schema.

// addedProperty holds the column ids of the fields that updates of the schema have added, by their paths.
const addedProperty = "shardstream.added-columns"

// CheckSchema returns an error if the channel's table can't get the columns of its schema. It changes nothing.
func CheckSchema(ctx context.Context, c Config) error {
	a, err := open(ctx, c)
	if err != nil || a.table == nil {
		return err
	}
	_, _, err = a.alteration()
	return err
}

// ApplySchema gives the channel's table the columns of its schema, if the table exists. Each delivery does that too.
func ApplySchema(ctx context.Context, c Config) error {
	a, err := open(ctx, c)
	if err != nil || a.table == nil {
		return err
	}
	return a.alter(ctx)
}

func open(ctx context.Context, c Config) (*attempt, error) {
	s, err := newTableSink(c)
	if err != nil {
		return nil, err
	}
	return s.begin(ctx, delivery.Round{})
}

// alter commits what the table lacks for the channel's schema, and then sets a.numbered.
//
// A new column takes two commits: one adds it, and the next adopts it by its name and records its id. So the ids
// come from the catalog, and another attempt can continue after either commit.
func (a *attempt) alter(ctx context.Context) error {
	for range maxTries {
		change, added, err := a.alteration()
		if err != nil {
			return err
		}
		var after *catalog.Table
		switch {
		case change.Schema != nil:
			after, err = a.client.SetSchema(ctx, a.table, change.Schema, change.LastID)
		case len(change.Adopted) > 0:
			maps.Copy(added, change.Adopted)
			text, _ := json.Marshal(added) // can't fail for this type
			after, err = a.client.SetProperty(ctx, a.table, addedProperty, string(text))
		default:
			a.numbered = change.Numbered
			return nil
		}
		if err == nil {
			a.table = after
		} else if catalog.Status(err) == http.StatusConflict {
			err = a.load(ctx)
		}
		if err != nil {
			return err
		}
	}
	return a.cannotWrite(errors.New("its schema keeps changing, or the catalog ignores the channel's changes"))
}

// alteration compares the table with the channel's schema. It also returns the content of addedProperty.
func (a *attempt) alteration() (_ *columns.Alteration, added map[string]int, err error) {
	if err := a.checkFormat(); err != nil {
		return nil, nil, err
	}
	original, err := a.numberOriginal()
	if err != nil {
		return nil, nil, a.cannotWrite(err)
	}
	if a.settings.GetSchemaVersion() == 0 { // only an update entitles the channel to change the table's schema
		return &columns.Alteration{Numbered: original}, nil, nil
	}
	added = make(map[string]int)
	if text := a.table.Properties[addedProperty]; text != "" && (json.Unmarshal([]byte(text), &added) != nil || added == nil) {
		return nil, nil, a.cannotWrite(invalidProperty(addedProperty))
	}
	table := columns.Table{
		Schema: a.table.Schema(a.table.SchemaID), NextSchemaID: a.table.NextSchemaID(), LastID: a.table.LastColumnID,
		IDs: maps.Clone(added), LowerCase: a.Catalog.IsS3Tables(),
	}
	maps.Copy(table.IDs, original.IDsByPath())
	for _, spec := range a.table.Specs {
		for _, f := range spec.Fields {
			if f.Transform != "identity" { // that one may have its column's name
				table.PartitionNames = append(table.PartitionNames, f.Name)
			}
		}
	}
	change, err := a.schema.Alter(table)
	if err != nil {
		return nil, nil, a.cannotWrite(err)
	}
	return change, added, nil
}

func (s *sink) cannotWrite(err error) error {
	return fmt.Errorf("can't write to %s: %w", s.name(), err)
}

func invalidProperty(name string) error {
	return fmt.Errorf("its property %s is invalid; restore the value from an older metadata file", name)
}
