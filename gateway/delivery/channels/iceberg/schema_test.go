package iceberg

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/parquet-go/parquet-go"
	"google.golang.org/protobuf/proto"

	"shardstream/gateway/delivery/channels/iceberg/catalog"
	"shardstream/internal/columns"
	pb "shardstream/proto/shardstream/v1"
)

// Columns of the table for countersSchema, and one for the field that withTag adds.
const (
	columnN   = `{"id":1,"name":"n","required":false,"type":"long"}`
	columnAt  = `{"id":2,"name":"at","required":true,"type":"timestamptz"}`
	columnTag = `{"id":3,"name":"Tag","required":false,"type":"string"}`
)

// schemaWith returns countersSchema with further properties before the others.
func schemaWith(properties string) string {
	return strings.Replace(countersSchema, `"properties":{`, `"properties":{`+properties+",", 1)
}

var withTag = schemaWith(`"Tag":{"type":"string"}`)

// updated returns the sink that a channel has after an update of its schema.
func updated(old *sink, schema string) *sink {
	c := old.Config
	c.Channel = proto.CloneOf(c.Channel)
	table := c.Channel.Settings.GetTable()
	table.Schema = must(old.schema.Evolve(must(columns.Compile(schema, "at")))).Stored()
	table.SchemaVersion++
	return must(newTableSink(c))
}

// setColumns changes the table's schema as another engine would.
func (l *smallLake) setColumns(lastID int, columns ...string) {
	l.edit(func() {
		t := l.table
		t.SchemaID, t.LastColumnID = len(t.Schemas), lastID
		t.Schemas = append(t.Schemas, fmt.Appendf(nil, `{"type":"struct","schema-id":%d,"fields":[%s]}`, t.SchemaID, strings.Join(columns, ",")))
	})
}

func (l *smallLake) wantColumns(columns ...string) {
	l.t.Helper()
	fields := func(text []byte) string {
		var schema struct{ Fields any }
		_ = must(0, json.Unmarshal(text, &schema))
		return string(must(json.Marshal(schema.Fields)))
	}
	if got, want := fields(l.table.Schema(l.table.SchemaID)), fields([]byte(`{"fields":[`+strings.Join(columns, ",")+`]}`)); got != want {
		l.t.Errorf("the table has the columns\n%s, want\n%s", got, want)
	}
}

// wantFileIDs checks the ids of the top-level columns in the newest data file.
func (l *smallLake) wantFileIDs(want map[string]int) {
	l.t.Helper()
	data, _ := l.files(l.table.Head())
	content, got := l.get(data[0]), make(map[string]int)
	for _, c := range must(parquet.OpenFile(bytes.NewReader(content), int64(len(content)))).Root().Columns() {
		got[c.Name()] = c.ID()
	}
	if !maps.Equal(got, want) {
		l.t.Errorf("the newest file has the ids %v, want %v", got, want)
	}
}

func TestDeliveryCompletesASchemaChangeAfterAnyFailure(t *testing.T) {
	pass := func(apply func() int) int { return apply() }
	loseResponse := func(apply func() int) int { apply(); return 502 }
	for name, faults := range map[string][]fault{
		"before the column": {refuse(503)}, "after the column": {loseResponse},
		"before its id": {pass, refuse(503)}, "after its id": {pass, loseResponse},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLake(t)
			deliver(t, l.sink, counters(1))
			next := updated(l.sink, withTag)
			l.inject(faults...)
			wantRetryable(t, ApplySchema(t.Context(), next.Config), "50")
			deliver(t, l.sink, counters(2)) // this round was planned before the update
			deliver(t, next, counters(3))
			l.wantColumns(columnN, columnAt, columnTag)
			l.wantFileIDs(map[string]int{"n": 1, "at": 2, "Tag": 3})
			l.wantRounds(1, 2, 3)
		})
	}
}

func TestSchemaChangeKeepsTheChangesOfOtherEngines(t *testing.T) {
	const renamed, theirs = `{"id":1,"name":"counter","required":false,"type":"long","doc":"d"}`, `{"id":7,"name":"theirs","required":false,"type":"date"}`
	l := newLake(t)
	deliver(t, l.sink, counters(1))
	next := updated(l.sink, schemaWith(`"tag":{"type":"string"},"wide":{"type":"integer"}`))
	l.inject(func(apply func() int) int {
		l.setColumns(9, renamed, columnAt, theirs, `{"id":8,"name":"WIDE","required":false,"type":"int"}`)
		return apply()
	})
	deliver(t, next, counters(2))
	const wide = `{"id":8,"name":"WIDE","required":false,"type":"long"}`
	l.wantColumns(renamed, columnAt, theirs, wide, `{"id":10,"name":"tag","required":false,"type":"string"}`)

	const label = `{"id":10,"name":"label","required":false,"type":"string"}`
	l.setColumns(10, renamed, columnAt, label)
	deliver(t, next, counters(3))
	l.wantColumns(renamed, columnAt, label)
	l.wantFileIDs(map[string]int{"n": 1, "at": 2, "tag": 10, "wide": 8})
}

func TestSchemaChangeKeepsUnknownJSONFields(t *testing.T) {
	const n = `{"id":1,"name":"n","required":false,"type":"long","write-default":9007199254740993}`
	const nested = `{"id":3,"name":"theirs","required":false,"type":{"type":"list","element-id":4,"element-required":false,"x-list":null,"element":` +
		`{"type":"struct","x-struct":{},"fields":[{"id":5,"name":"origin","required":false,"type":"string","doc":"","write-default":""}]}}}`
	l := newLake(t)
	deliver(t, l.sink, counters(1))
	l.setColumns(5, n, columnAt, nested)
	l.edit(func() { l.table.Schemas[1] = append([]byte(`{"x-schema":[1],`), l.table.Schemas[1][1:]...) })
	deliver(t, updated(l.sink, withTag), counters(2))
	l.wantColumns(n, columnAt, nested, `{"id":6,"name":"Tag","required":false,"type":"string"}`)
	if schema := l.table.Schema(l.table.SchemaID); !bytes.Contains(schema, []byte(`"x-schema":[1]`)) {
		t.Errorf("the schema has lost its own unknown field: %s", schema)
	}
}

func TestSchemaOfAnotherFormatVersionStays(t *testing.T) {
	l := newLake(t)
	deliver(t, l.sink, counters(1))
	l.edit(func() { l.table.FormatVersion = 3 })
	next := updated(l.sink, withTag)
	wantRetryable(t, CheckSchema(t.Context(), next.Config), "format version is 3")
	wantRetryable(t, ApplySchema(t.Context(), next.Config), "format version is 3")
	l.wantColumns(columnN, columnAt)
}

func TestSchemaThatConflictsWithTheTableIsRefused(t *testing.T) {
	for _, c := range []struct{ schema, column, want string }{
		{withTag, `{"id":3,"name":"tag","required":false,"type":"long"}`, `the field "Tag" needs a column of the type string, but its column has the type long`},
		{withTag, `{"id":1,"name":"tag","required":false,"type":"long"}`, `the new field "Tag" has the name of the column that holds the field "n"`},
		{schemaWith(`"at_hour":{}`), columnN, `the new field "at_hour" has the name of one of the table's partition fields`},
	} {
		l := newLake(t)
		deliver(t, l.sink, counters(1))
		l.setColumns(3, c.column, columnAt)
		wantRetryable(t, CheckSchema(t.Context(), updated(l.sink, c.schema).Config), c.want)
		l.wantColumns(c.column, columnAt)
	}
}

func TestSchemaChangeBeforeTheFirstRow(t *testing.T) {
	l := newLake(t)
	next := updated(l.sink, withTag)
	if err := ApplySchema(t.Context(), next.Config); err != nil || l.table != nil {
		t.Fatalf("got %v and the table %v, want neither", err, l.table)
	}
	deliver(t, next, counters(1))
	l.wantColumns(columnN, columnAt, columnTag)
	l.wantFileIDs(map[string]int{"n": 1, "at": 2, "Tag": 3})
}

func TestUnknownFieldsOfARoundAreCountedOnce(t *testing.T) {
	l := newLake(t)
	l.limits.openFiles = 1 // the second record is converted twice
	round := roundOf(1, 0, `{"at":"2026-01-01T00:00:00Z","a":1}`, `{"at":"2026-01-01T01:00:00Z","a":1,"b":1}`, `{"c":1}`)
	for attempt := range 2 {
		if got := deliver(t, l.sink, round).UnknownFields; got != 3 {
			t.Errorf("attempt %d has counted %d values, want 3", attempt, got)
		}
	}
}

func TestTableInS3TablesHasLowerCaseNamesAndNoExpiryProperties(t *testing.T) {
	table := &pb.ChannelTable{PartitionColumn: "At", Schema: `{"properties":{"At":{"type":"string","format":"date-time"},"User":{"properties":{"ID":{}}}}}`}
	for config, isS3Tables := range map[catalog.Config]bool{
		{SigningName: "s3tables"}: true, {SigningName: "glue", Warehouse: "1:s3tablescatalog/b"}: true, {SigningName: "glue"}: false, {}: false,
	} {
		d := must(newTableSink(Config{Catalog: config, Channel: &pb.Channel{Settings: &pb.ChannelSettings{Destination: &pb.ChannelSettings_Table{Table: table}}}})).definition()
		names := string(must(json.Marshal([]any{d.Schema, d.Spec})))
		if expires := strings.Contains(fmt.Sprint(d.Properties), "history.expire."); expires == isS3Tables || (names == strings.ToLower(names)) != isS3Tables {
			t.Errorf("%v: got %s with %v", config, names, d.Properties)
		}
	}
}
