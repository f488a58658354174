// Package manifest encodes Iceberg's manifests and manifest lists in format version 2.
package manifest

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"regexp"
	"strconv"

	"shardstream/gateway/channels/iceberg/avro"
)

// These limits bound the memory of what is read, because other writers can replace any file of a table (D8).
const (
	entryMemory = 6 << 10   // an entry that Write has made takes 5 KiB with the longest path and 32 columns' metrics
	fileMemory  = 128 << 20 // a list of about 50,000 manifests
)

// The field ids of a manifest list.
const (
	manifestPath, manifestLength, specID, addedSnapshot = 500, 501, 502, 503
	addedFiles, existingFiles, deletedFiles             = 504, 505, 506
	addedRows, existingRows, deletedRows                = 512, 513, 514
	manifestSequence, minSequence, manifestContent      = 515, 516, 517
	partitions, containsNull, lowerBound, upperBound    = 507, 509, 510, 511
)

const listSchema = `{"type":"record","name":"manifest_file","fields":[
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

// The field ids of a manifest.
const (
	status, snapshotID, dataFile, dataSequence, fileSequence = 0, 1, 2, 3, 4
	filePath, fileFormat, partition, recordCount, fileSize   = 100, 101, 102, 103, 104
	fileContent, valueCounts, nullCounts                     = 134, 109, 110
	lowerBounds, upperBounds                                 = 125, 128
)

const existing, added int64 = 0, 1 // values of status

// entrySchema lacks the id and the name of the partition field.
const entrySchema = `{"type":"record","name":"manifest_entry","fields":[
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

// Manifest is an item of a manifest list. It keeps all fields, whichever engine wrote it.
type Manifest avro.Record

func (m Manifest) Path() string    { return get[string](m, manifestPath) }
func (m Manifest) AddedBy() int64  { return get[int64](m, addedSnapshot) }
func (m Manifest) SpecID() int     { return int(get[int64](m, specID)) }
func (m Manifest) Sequence() int64 { return get[int64](m, manifestSequence) }

// Files returns the number of files that the manifest keeps in the table.
func (m Manifest) Files() int64 { return get[int64](m, addedFiles) + get[int64](m, existingFiles) }

// Entry is an item of a manifest.
type Entry avro.Record

func (e Entry) Path() string { return get[string](get[avro.Record](e, dataFile), filePath) }

func get[T any](r map[int]any, id int) T {
	v, _ := r[id].(T)
	return v
}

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

	values, nulls, lower, upper avro.Pairs
}

// Describe adds what planners need to skip the file by a top-level column. A nil bound is unknown.
func (f *DataFile) Describe(column int, nulls int64, lower, upper []byte) {
	f.values.AddLong(column, f.Rows)
	f.nulls.AddLong(column, nulls)
	if lower != nil {
		f.lower.AddBytes(column, lower)
	}
	if upper != nil {
		f.upper.AddBytes(column, upper)
	}
}

// Added returns the entry of a file that a snapshot adds.
func (l Layout) Added(s Snapshot, f DataFile) Entry {
	return Entry{status: added, snapshotID: s.ID, dataFile: avro.Record{
		fileContent: int64(0), filePath: f.Path, fileFormat: "PARQUET", recordCount: f.Rows, fileSize: f.Size,
		partition:   avro.Record{l.FieldID: int64(f.Hour)},
		valueCounts: f.values, nullCounts: f.nulls, lowerBounds: f.lower, upperBounds: f.upper,
	}}
}

// Existing returns the entries of a manifest that Write has made, for use in a later manifest.
// They keep their sequence numbers, because these decide which delete files apply to them.
func (m Manifest) Existing(content []byte) ([]Entry, error) {
	records, err := avro.Read(content, min(m.Files()*entryMemory, fileMemory))
	if err != nil {
		return nil, err
	}
	if int64(len(records)) != m.Files() {
		return nil, fmt.Errorf("the manifest has %d entries, but its list says %d", len(records), m.Files())
	}
	entries := make([]Entry, len(records))
	for i, r := range records {
		if r[status] == added {
			maps.Copy(r, Entry{status: existing, dataSequence: m.Sequence(), fileSequence: m.Sequence()})
		}
		entries[i] = Entry(r)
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
	var files, rows [2]int64 // by status
	records := make([]avro.Record, len(entries))
	oldest, firstHour, lastHour := s.Sequence, int64(math.MaxInt32), int64(math.MinInt32)
	for i, e := range entries {
		file, kind := get[avro.Record](e, dataFile), added
		if e[status] == existing {
			kind, oldest = existing, min(oldest, get[int64](e, dataSequence))
		}
		hour := get[int64](get[avro.Record](file, partition), l.FieldID)
		firstHour, lastHour = min(firstHour, hour), max(lastHour, hour)
		records[i], files[kind], rows[kind] = avro.Record(e), files[kind]+1, rows[kind]+get[int64](file, recordCount)
	}
	name, _ := json.Marshal(l.FieldName) // a string is always valid
	content, err := avro.Write(fmt.Sprintf(entrySchema, l.FieldID, avroName(l.FieldName)), map[string]string{
		"format-version": "2", "content": "data", "schema": string(l.Schema), "schema-id": strconv.Itoa(l.SchemaID),
		"partition-spec-id": strconv.Itoa(l.SpecID),
		"partition-spec":    fmt.Sprintf(`[{"name":%s,"transform":"hour","source-id":%d,"field-id":%d}]`, name, l.Column, l.FieldID),
	}, records)
	return content, Manifest{
		manifestPath: path, manifestLength: int64(len(content)), specID: int64(l.SpecID), manifestContent: int64(0),
		addedSnapshot: s.ID, manifestSequence: s.Sequence, minSequence: oldest,
		addedFiles: files[added], existingFiles: files[existing], deletedFiles: int64(0),
		addedRows: rows[added], existingRows: rows[existing], deletedRows: int64(0),
		partitions: []any{avro.Record{
			containsNull: false,
			lowerBound:   binary.LittleEndian.AppendUint32(nil, uint32(firstHour)),
			upperBound:   binary.LittleEndian.AppendUint32(nil, uint32(lastHour)),
		}},
	}, err
}

// ReadList returns the items of a manifest list.
func ReadList(content []byte) ([]Manifest, error) {
	records, err := avro.Read(content, fileMemory)
	list := make([]Manifest, len(records))
	for i, r := range records {
		list[i] = Manifest(r)
	}
	return list, err
}

// WriteList returns the manifest list of a snapshot. parent is nil for a table's first snapshot.
func WriteList(s Snapshot, parent *int64, list []Manifest) ([]byte, error) {
	header := map[string]string{
		"format-version": "2", "snapshot-id": fmt.Sprint(s.ID), "sequence-number": fmt.Sprint(s.Sequence), "parent-snapshot-id": "null",
	}
	if parent != nil {
		header["parent-snapshot-id"] = fmt.Sprint(*parent)
	}
	records := make([]avro.Record, len(list))
	for i, m := range list {
		records[i] = avro.Record(m)
	}
	return avro.Write(listSchema, header, records)
}
