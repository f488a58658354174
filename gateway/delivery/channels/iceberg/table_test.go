package iceberg

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io/fs"
	"testing"

	"github.com/parquet-go/parquet-go"

	"shardstream/gateway/delivery/channels/iceberg/catalog"
	"shardstream/internal/bucket"
)

func TestColumnIDsComeFromTheCatalog(t *testing.T) {
	const schema = `{"properties":{"tags":{"type":"array"},"n":{"type":"integer"},"at":{"type":"string","format":"date-time"}}}`
	numbered := func(id int, name string, element, n, at int) []json.RawMessage {
		return []json.RawMessage{fmt.Appendf(nil, `{"type":"struct","schema-id":%d,"fields":[
			{"id":1,"name":"tags","type":{"type":"list","element-id":%d,"element":"string"}},
			{"id":%d,"name":%q,"type":"long"},{"id":%d,"name":"at","required":true,"type":"timestamptz"}]}`, id, element, n, name, at)}
	}
	for name, c := range map[string]struct{ first, element, n, at int }{
		"level by level": {0, 4, 2, 3}, "depth first": {0, 2, 3, 4}, "no schema 0": {1, 7, 6, 5},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLake(t)
			l.sink = newSink(t, l.Catalog.URL, "t", schema, l.bucket)
			l.created = func(t *catalog.Table) {
				t.SchemaID, t.Schemas, t.Specs[0].Fields[0].Source = c.first, numbered(c.first, "n", c.element, c.n, c.at), c.at
			}
			deliver(t, l.sink, counters(1))
			// Another engine renames a column, and removes the first schema.
			l.edit(func() { l.table.SchemaID, l.table.Schemas = 2, numbered(2, "counter", c.element, c.n, c.at) })
			deliver(t, l.sink, counters(2))
			l.wantRounds(1, 2)
			data, _ := l.files(l.table.Head())
			for _, url := range data {
				content := l.get(url)
				root := must(parquet.OpenFile(bytes.NewReader(content), int64(len(content)))).Root()
				got := [3]int{root.Column("tags").Column("list").Column("element").ID(), root.Column("n").ID(), root.Column("at").ID()}
				if want := [3]int{c.element, c.n, c.at}; got != want {
					t.Errorf("a file has the ids %v, want %v", got, want)
				}
			}
		})
	}
}

// writeOnly is a bucket whose keys may not get objects.
type writeOnly struct{ bucket.Store }

func (writeOnly) Get(context.Context, string) ([]byte, error) {
	return nil, fmt.Errorf("no s3:GetObject: %w", fs.ErrPermission)
}

func TestCheck(t *testing.T) {
	start := func(faults ...fault) *smallLake {
		l := newLake(t)
		l.namespace, l.faults = len(faults) > 0, faults
		return l
	}
	for _, l := range []*smallLake{start(), start(refuse(406)), start(refuse(409))} {
		if err := l.Check(t.Context()); err != nil || l.table != nil {
			t.Errorf("got %v and the table %v, want neither", err, l.table)
		}
		l.wantOrphans(0)
	}
	wantFatal(t, start(refuse(403)).Check(t.Context()), "can't create table lake.t: the catalog responded with 403; check catalog.token")
	wantFatal(t, start(refuse(400)).Check(t.Context()), "the catalog responded with 400")
	wantRetryable(t, start(refuse(429)).Check(t.Context()), "429")
	wantRetryable(t, start(refuse(503)).Check(t.Context()), "503")

	l := start()
	wantFatal(t, newSink(t, l.Catalog.URL, "t", countersSchema, writeOnly{l.bucket}).Check(t.Context()), "s3:GetObject")
	l.edit(func() { l.created = func(t *catalog.Table) { t.Location = "s3://secret/t" } })
	wantFatal(t, l.Check(t.Context()), `may not use the bucket "secret"`)
}

// beforeGet is a bucket that runs a function before each Get.
type beforeGet struct {
	bucket.Store
	run func()
}

func (b beforeGet) Get(ctx context.Context, key string) ([]byte, error) {
	b.run()
	return b.Store.Get(ctx, key)
}

// All gateways check a new channel at once, and each deletes its test files.
func TestChecksOverlap(t *testing.T) {
	l := newLake(t)
	l.TestName = "of-another-gateway"
	other := func() {
		if err := l.Check(t.Context()); err != nil {
			t.Error(err)
		}
	}
	if err := newSink(t, l.Catalog.URL, "t", countersSchema, beforeGet{l.bucket, other}).Check(t.Context()); err != nil {
		t.Error(err)
	}
	l.wantOrphans(0)
}
