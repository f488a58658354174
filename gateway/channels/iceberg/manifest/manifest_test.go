package manifest

import (
	"fmt"
	"os"
	"reflect"
	"testing"

	"shardstream/gateway/channels/iceberg/avro"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// Iceberg 1.10 wrote the list with deflate. Avro's Java library and fastavro copied it with the other codecs.
func TestListsOfJava(t *testing.T) {
	for _, codec := range []string{"deflate", "null", "snappy", "zstandard"} {
		list := must(ReadList(must(os.ReadFile("testdata/java-" + codec + ".avro"))))
		if len(list) != 2 || list[1][manifestContent] != int64(1) || list[1].Sequence() != 2 || list[0].Files() != 2 {
			t.Fatalf("%s: got %v, want a data manifest and a delete manifest", codec, list)
		}
		if carried := must(ReadList(must(WriteList(Snapshot{3, 3}, nil, list)))); !reflect.DeepEqual(carried, list) {
			t.Errorf("%s:\n got %v\nwant %v", codec, carried, list)
		}
	}
}

func TestMergedEntriesKeepTheirSequenceNumbers(t *testing.T) {
	l := Layout{Column: 1, FieldID: 1000, FieldName: "at_hour"}
	var entries []Entry
	var m Manifest
	for n := range int64(3) {
		s := Snapshot{ID: 100 + n, Sequence: 10 + n}
		content, written, err := l.Write("path", s, append(entries, l.Added(s, DataFile{Rows: 5, Hour: int32(n - 1)})))
		m = must(written, err)
		entries = must(m.Existing(content))
	}
	for n, e := range entries {
		if n := int64(n); e[status] != existing || e[snapshotID] != 100+n || e[dataSequence] != 10+n || e[fileSequence] != 10+n {
			t.Errorf("entry %d: %v", n, e)
		}
	}
	hours := m[partitions].([]any)[0].(avro.Record)
	got := fmt.Sprint(m[minSequence], m[addedFiles], m[existingFiles], m[addedRows], m[existingRows], hours[lowerBound], hours[upperBound])
	if want := "10 1 2 5 10 [255 255 255 255] [1 0 0 0]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestAvroName(t *testing.T) {
	if got := avroName("1st-é_hour"); got != "_1st_x2D_xE9_hour" {
		t.Error(got)
	}
}
