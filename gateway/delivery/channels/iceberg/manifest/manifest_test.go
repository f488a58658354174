package manifest

import (
	"bytes"
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/avro"
	"github.com/twmb/avro/ocf"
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
		if len(list) != 2 || list[1].Content != 1 || list[1].OwnSequence != 2 || list[0].Files() != 2 {
			t.Fatalf("%s: got %v, want a data manifest and a delete manifest", codec, list)
		}
		if carried := must(ReadList(must(WriteList(Snapshot{3, 3}, nil, list)))); !reflect.DeepEqual(carried, list) {
			t.Errorf("%s:\n got %v\nwant %v", codec, carried, list)
		}
	}
}

func TestMergedEntriesKeepTheirSequenceNumbers(t *testing.T) {
	l := Layout{Column: 1, FieldID: 1003, FieldName: "at_hour"}
	var entries []Entry
	var m Manifest
	for n := range int64(3) {
		s := Snapshot{ID: 100 + n, Sequence: 10 + n}
		content, written, err := l.Write("path", s, append(entries, l.Added(s, DataFile{Rows: 5, Hour: int32(n - 1)})))
		m = must(written, err)
		entries = must(m.Existing(content))
	}
	for n, e := range entries {
		if n := int64(n); e.Status != existing || e.Snapshot != 100+n || *e.DataSequence != 10+n || *e.FileSequence != 10+n {
			t.Errorf("entry %d: %v", n, e)
		}
	}
	hours := (*m.Partitions)[0]
	got := fmt.Sprint(m.MinSequence, m.AddedFiles, m.ExistingFiles, m.AddedRows, m.ExistingRows, *hours.Lower, *hours.Upper)
	if want := "10 1 2 5 10 [255 255 255 255] [1 0 0 0]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestAvroName(t *testing.T) {
	if got := avroName("1st-é_hour"); got != "_1st_x2D_xE9_hour" {
		t.Error(got)
	}
}

func TestFieldsAreFoundByID(t *testing.T) {
	want := []Manifest{{URL: "path", AddedFiles: 4, DeletedFiles: 6, Partitions: &[]summary{{Lower: new([]byte{}), HasNaN: new(true)}}}}
	other := strings.NewReplacer(
		"added_files_count", "added_data_files_count", "manifest_file", "list",
		"r508", "field_summary", "lower_bound", "least", `"field-id":519,"name":"key_metadata"`, `"field-id":777,"name":"unknown"`,
	).Replace(listJSON)
	if got, err := ReadList(must(encode(listSchema, avro.MustParse(other), nil, want))); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v", got, err)
	}
	withoutContent := strings.Replace(listJSON, "517", "777", 1)
	if got, err := ReadList(must(encode(listSchema, avro.MustParse(withoutContent), nil, want))); err == nil {
		t.Errorf("a list that does not tell delete manifests apart reads as %+v", got)
	}
}

func TestOptionalCountsAreRead(t *testing.T) {
	optional := avro.MustParse(strings.Replace(listJSON, `"added_files_count","type":"int"`, `"added_files_count","type":["null","int"]`, 1))
	if got, err := ReadList(must(encode(optional, optional, nil, []Manifest{{AddedFiles: 4}}))); err != nil || got[0].Files() != 4 {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestReadsAreBounded_D8(t *testing.T) {
	large := slices.Repeat([]Manifest{{URL: strings.Repeat("a", fileBytes/4)}}, 6) // each gets its own block
	var uncompressed bytes.Buffer
	w := must(ocf.NewWriter(&uncompressed, listSchema))
	for _, m := range large {
		must(0, w.Encode(m))
	}
	must(0, w.Close())
	for name, file := range map[string][]byte{
		"many blocks":    must(WriteList(Snapshot{}, nil, large)),
		"no compression": uncompressed.Bytes(),
		"a large schema": must(encode(listSchema, avro.MustParse(listJSON+strings.Repeat(" ", maxHeader)), nil, []Manifest{{}})),
	} {
		if got, err := ReadList(file); err == nil {
			t.Errorf("%s: got %d manifests", name, len(got))
		}
	}
}

func FuzzReadList(f *testing.F) {
	f.Add(must(os.ReadFile("testdata/java-null.avro")))
	f.Fuzz(func(_ *testing.T, file []byte) { _, _ = ReadList(file) })
}
