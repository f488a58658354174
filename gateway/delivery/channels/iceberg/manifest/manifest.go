// Package manifest encodes Iceberg's manifests and manifest lists in format version 2.
package manifest

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"regexp"
	"strconv"

	"github.com/twmb/avro"
)

// These limits bound the memory of what is read, because other writers can replace any file of a table (D8).
const (
	entryBytes = 4 << 10  // an encoded entry has 3 KiB with the longest path and 32 columns' metrics
	maxMetrics = 128      // of one entry: four for each of 32 columns
	fileBytes  = 16 << 20 // a list of about 50,000 manifests
)

const listJSON = `{"type":"record","name":"manifest_file","fields":[
{"field-id":500,"name":"manifest_path","type":"string"},
{"field-id":501,"name":"manifest_length","type":"long"},
{"field-id":502,"name":"partition_spec_id","type":"int"},
{"field-id":517,"name":"content","type":"int"},
{"field-id":515,"name":"sequence_number","type":"long"},
{"field-id":516,"name":"min_sequence_number","type":"long"},
{"field-id":503,"name":"added_snapshot_id","type":"long"},
{"field-id":504,"name":"added_files_count","type":"int"},
{"field-id":505,"name":"existing_files_count","type":"int"},
{"field-id":506,"name":"deleted_files_count","type":"int"},
{"field-id":512,"name":"added_rows_count","type":"long"},
{"field-id":513,"name":"existing_rows_count","type":"long"},
{"field-id":514,"name":"deleted_rows_count","type":"long"},
{"field-id":507,"name":"partitions","default":null,"type":["null",{"type":"array","element-id":508,"items":{"type":"record","name":"r508","fields":[
 {"field-id":509,"name":"contains_null","type":"boolean"},
 {"field-id":518,"name":"contains_nan","default":null,"type":["null","boolean"]},
 {"field-id":510,"name":"lower_bound","default":null,"type":["null","bytes"]},
 {"field-id":511,"name":"upper_bound","default":null,"type":["null","bytes"]}]}}]},
{"field-id":519,"name":"key_metadata","default":null,"type":["null","bytes"]}]}`

// entryJSON lacks the id and the name of the partition field.
const entryJSON = `{"type":"record","name":"manifest_entry","fields":[
{"field-id":0,"name":"status","type":"int"},
{"field-id":1,"name":"snapshot_id","default":null,"type":["null","long"]},
{"field-id":3,"name":"sequence_number","default":null,"type":["null","long"]},
{"field-id":4,"name":"file_sequence_number","default":null,"type":["null","long"]},
{"field-id":2,"name":"data_file","type":{"type":"record","name":"r2","fields":[
 {"field-id":134,"name":"content","type":"int"},
 {"field-id":100,"name":"file_path","type":"string"},
 {"field-id":101,"name":"file_format","type":"string"},
 {"field-id":102,"name":"partition","type":{"type":"record","name":"r102","fields":[
  {"field-id":%d,"name":%q,"default":null,"type":["null","int"]}]}},
 {"field-id":103,"name":"record_count","type":"long"},
 {"field-id":104,"name":"file_size_in_bytes","type":"long"},
 {"field-id":109,"name":"value_counts","default":null,"type":["null",{"type":"array","logicalType":"map","items":{"type":"record","name":"k119_v120","fields":[
  {"field-id":119,"name":"key","type":"int"},{"field-id":120,"name":"value","type":"long"}]}}]},
 {"field-id":110,"name":"null_value_counts","default":null,"type":["null",{"type":"array","logicalType":"map","items":{"type":"record","name":"k121_v122","fields":[
  {"field-id":121,"name":"key","type":"int"},{"field-id":122,"name":"value","type":"long"}]}}]},
 {"field-id":125,"name":"lower_bounds","default":null,"type":["null",{"type":"array","logicalType":"map","items":{"type":"record","name":"k126_v127","fields":[
  {"field-id":126,"name":"key","type":"int"},{"field-id":127,"name":"value","type":"bytes"}]}}]},
 {"field-id":128,"name":"upper_bounds","default":null,"type":["null",{"type":"array","logicalType":"map","items":{"type":"record","name":"k129_v130","fields":[
  {"field-id":129,"name":"key","type":"int"},{"field-id":130,"name":"value","type":"bytes"}]}}]}]}}]}`

var (
	listSchema  = avro.MustParse(listJSON)
	entrySchema = avro.MustParse(fmt.Sprintf(entryJSON, firstPartitionID, "hour"))
)

// Manifest is an item of a manifest list. It keeps all fields, whichever engine wrote it.
type Manifest struct {
	URL           string     `avro:"manifest_path"`
	Length        int64      `avro:"manifest_length"`
	Spec          int        `avro:"partition_spec_id"`
	Content       int        `avro:"content"`
	OwnSequence   int64      `avro:"sequence_number"`
	MinSequence   int64      `avro:"min_sequence_number"`
	Snapshot      int64      `avro:"added_snapshot_id"`
	AddedFiles    int64      `avro:"added_files_count"`
	ExistingFiles int64      `avro:"existing_files_count"`
	DeletedFiles  int64      `avro:"deleted_files_count"`
	AddedRows     int64      `avro:"added_rows_count"`
	ExistingRows  int64      `avro:"existing_rows_count"`
	DeletedRows   int64      `avro:"deleted_rows_count"`
	Partitions    *[]summary `avro:"partitions"`
	KeyMetadata   *[]byte    `avro:"key_metadata"`
}

// summary describes the values of one partition field in a manifest.
type summary struct {
	HasNull bool    `avro:"contains_null"`
	HasNaN  *bool   `avro:"contains_nan"`
	Lower   *[]byte `avro:"lower_bound"`
	Upper   *[]byte `avro:"upper_bound"`
}

func (m Manifest) Path() string { return m.URL }

// Files returns the number of files that the manifest keeps in the table.
func (m Manifest) Files() int64 { return m.AddedFiles + m.ExistingFiles }

// Entry is an item of a manifest. An added entry has no sequence numbers, and inherits those of its manifest.
type Entry struct {
	Status       int       `avro:"status"`
	Snapshot     int64     `avro:"snapshot_id"`
	DataSequence *int64    `avro:"sequence_number"`
	FileSequence *int64    `avro:"file_sequence_number"`
	File         entryFile `avro:"data_file"`
}

const existing, added = 0, 1 // values of Entry.Status

type entryFile struct {
	Content   int    `avro:"content"`
	Path      string `avro:"file_path"`
	Format    string `avro:"file_format"`
	Partition struct {
		Hour int32 `avro:"hour"`
	} `avro:"partition"`
	Rows   int64            `avro:"record_count"`
	Size   int64            `avro:"file_size_in_bytes"`
	Values []metric[int64]  `avro:"value_counts"`
	Nulls  []metric[int64]  `avro:"null_value_counts"`
	Lower  []metric[[]byte] `avro:"lower_bounds"`
	Upper  []metric[[]byte] `avro:"upper_bounds"`
}

type metric[T any] struct {
	Column int `avro:"key"`
	Value  T   `avro:"value"`
}

func (e Entry) Path() string { return e.File.Path }

// Layout describes a table that is partitioned by the hour of one column.
type Layout struct {
	Schema           []byte // the table's current schema as JSON
	SchemaID, SpecID int
	Column           int // the id of the column
	FieldID          int // of the partition field
	FieldName        string
}

// Snapshot identifies the snapshot that is being written.
type Snapshot struct{ ID, Sequence int64 }

// DataFile is a Parquet file whose rows are all of one hour.
type DataFile struct {
	Path       string
	Size, Rows int64
	Hour       int32

	values, nulls []metric[int64]
	lower, upper  []metric[[]byte]
}

// Describe adds what planners need to skip the file by a top-level column. A nil bound is unknown.
func (f *DataFile) Describe(column int, nulls int64, lower, upper []byte) {
	f.values = append(f.values, metric[int64]{column, f.Rows})
	f.nulls = append(f.nulls, metric[int64]{column, nulls})
	if lower != nil {
		f.lower = append(f.lower, metric[[]byte]{column, bytes.Clone(lower)})
	}
	if upper != nil {
		f.upper = append(f.upper, metric[[]byte]{column, bytes.Clone(upper)})
	}
}

// Added returns the entry of a file that a snapshot adds.
func (l Layout) Added(s Snapshot, f DataFile) Entry {
	file := entryFile{Path: f.Path, Format: "PARQUET", Rows: f.Rows, Size: f.Size, Values: f.values, Nulls: f.nulls, Lower: f.lower, Upper: f.upper}
	file.Partition.Hour = f.Hour
	return Entry{Status: added, Snapshot: s.ID, File: file}
}

// Existing returns the entries of a manifest that Write has made, for use in a later manifest.
// They keep their sequence numbers, because these decide which delete files apply to them.
func (m Manifest) Existing(content []byte) ([]Entry, error) {
	entries, err := decode[Entry](entrySchema, content, min(m.Files()*entryBytes, fileBytes))
	if err != nil {
		return nil, err
	}
	if int64(len(entries)) != m.Files() {
		return nil, fmt.Errorf("the manifest has %d entries, but its list says %d", len(entries), m.Files())
	}
	for i := range entries {
		e := &entries[i]
		if e.Status == added {
			e.Status, e.DataSequence, e.FileSequence = existing, &m.OwnSequence, &m.OwnSequence
		}
		if f := e.File; e.Status != existing || e.DataSequence == nil || len(f.Values)+len(f.Nulls)+len(f.Lower)+len(f.Upper) > maxMetrics {
			return nil, errors.New("the manifest has an entry that no channel has written")
		}
	}
	return entries, nil
}

var notInAvroNames = regexp.MustCompile(`^[0-9]|[^A-Za-z0-9_]`)

// avroName escapes a name as Iceberg's Java library does.
func avroName(name string) string {
	return notInAvroNames.ReplaceAllStringFunc(name, func(s string) string {
		if s[0] >= '0' && s[0] <= '9' {
			return "_" + s
		}
		return fmt.Sprintf("_x%X", []rune(s)[0])
	})
}

// Write returns a manifest with at least one entry, and the item that names it in a list.
func (l Layout) Write(path string, s Snapshot, entries []Entry) ([]byte, Manifest, error) {
	m := Manifest{URL: path, Spec: l.SpecID, Snapshot: s.ID, OwnSequence: s.Sequence, MinSequence: s.Sequence}
	firstHour, lastHour := int32(math.MaxInt32), int32(math.MinInt32)
	for _, e := range entries {
		if e.Status == existing {
			m.ExistingFiles++
			m.ExistingRows += e.File.Rows
			m.MinSequence = min(m.MinSequence, *e.DataSequence)
		} else {
			m.AddedFiles++
			m.AddedRows += e.File.Rows
		}
		firstHour, lastHour = min(firstHour, e.File.Partition.Hour), max(lastHour, e.File.Partition.Hour)
	}
	m.Partitions = &[]summary{{
		Lower: new(binary.LittleEndian.AppendUint32(nil, uint32(firstHour))),
		Upper: new(binary.LittleEndian.AppendUint32(nil, uint32(lastHour))),
	}}
	name, _ := json.Marshal(l.FieldName) // a string is always valid
	header := map[string]string{
		"format-version": "2", "content": "data", "schema": string(l.Schema), "schema-id": strconv.Itoa(l.SchemaID),
		"partition-spec-id": strconv.Itoa(l.SpecID),
		"partition-spec":    fmt.Sprintf(`[{"name":%s,"transform":"hour","source-id":%d,"field-id":%d}]`, name, l.Column, l.FieldID),
	}
	declared, err := avro.Parse(fmt.Sprintf(entryJSON, l.FieldID, avroName(l.FieldName)))
	if err != nil {
		return nil, m, err
	}
	content, err := encode(entrySchema, declared, header, entries)
	m.Length = int64(len(content))
	return content, m, err
}

// ReadList returns the items of a manifest list.
func ReadList(content []byte) ([]Manifest, error) {
	return decode[Manifest](listSchema, content, fileBytes)
}

// WriteList returns the manifest list of a snapshot. parent is nil for a table's first snapshot.
func WriteList(s Snapshot, parent *int64, list []Manifest) ([]byte, error) {
	header := map[string]string{
		"format-version": "2", "snapshot-id": fmt.Sprint(s.ID), "sequence-number": fmt.Sprint(s.Sequence), "parent-snapshot-id": "null",
	}
	if parent != nil {
		header["parent-snapshot-id"] = fmt.Sprint(*parent)
	}
	return encode(listSchema, listSchema, header, list)
}
