package avro

import (
	"bytes"
	"reflect"
	"strings"
	"testing"
)

const testSchema = `{"type":"record","name":"r","fields":[
{"field-id":1,"name":"a","type":{"type":"long"}},
{"field-id":2,"name":"b","type":["null",{"type":"array","items":"string"}]},
{"field-id":3,"name":"c","type":{"type":"record","name":"s","fields":[{"field-id":4,"name":"d","type":"boolean"},{"field-id":5,"name":"e","type":"bytes"}]}}]}`

var testRecords = []Record{
	{1: int64(-1 << 63), 2: []any{"x", ""}, 3: Record{4: true, 5: []byte{0}}},
	{1: int64(64), 2: nil, 3: Record{4: false, 5: []byte{}}},
}

func TestRoundTrip(t *testing.T) {
	file, err := Write(testSchema, map[string]string{"key": "value"}, testRecords)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := Read(file, 1<<20); err != nil || !reflect.DeepEqual(got, testRecords) {
		t.Errorf("got %v, %v", got, err)
	}
	for n := range len(file) {
		if got, _ := Read(file[:n], 1<<20); got != nil {
			t.Errorf("the first %d bytes hold %v", n, got)
		}
	}
	if _, err := Write(testSchema, nil, []Record{{}}); err == nil {
		t.Error("Write accepts a record that lacks a required field")
	}
}

// Whoever may write to a table chooses the files that a gateway reads (D8).
func TestReadBoundsAllBlocksTogether(t *testing.T) {
	file, _ := Write(testSchema, nil, []Record{{1: int64(0), 3: Record{4: true, 5: make([]byte, maxUnpacked/4)}}})
	sync := file[len(file)-syncSize:]
	block := file[bytes.Index(file, sync)+syncSize:]
	if got, err := Read(append(file, bytes.Repeat(block, 4)...), 1<<30); err == nil {
		t.Errorf("Read has unpacked %d large blocks", len(got))
	}
}

func TestReadBoundsWhatSmallFilesBecome(t *testing.T) {
	for name, c := range map[string]struct {
		schema  string
		records []Record
	}{
		"records without bytes": {`{"type":"record"}`, make([]Record, 5000)},
		"a large schema":        {`{"type":"record","fields":[{"type":[` + strings.Repeat(`"",`, maxSchema) + `""]}]}`, nil},
	} {
		file, err := Write(c.schema, nil, c.records)
		if _, readErr := Read(file, 1<<20); err != nil || readErr == nil {
			t.Errorf("%s: got %v and %v", name, err, readErr)
		}
	}
}

func FuzzRead(f *testing.F) {
	file, _ := Write(testSchema, nil, testRecords)
	f.Add(file)
	f.Fuzz(func(_ *testing.T, file []byte) { _, _ = Read(file, 1<<20) })
}
