package sites

import (
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"shardstream/test/harness/testkit"
)

// All records have the same size and do not compress, so the model measures a stream by counting its records.
const (
	sizeLimit     = 1 << 20
	recordBytes   = 256
	recordsPerPut = 50
	// maxStoredBytes bounds a record's size where it was put, with its partition key and its share of the batch's header.
	maxStoredBytes = recordBytes + 12
	// recordsWithinLimit is how many records certainly fit the size limit.
	recordsWithinLimit = sizeLimit / maxStoredBytes
	// recordsAfterTrim is how many of the newest records a size limit must keep. The records of one put arrive in any order.
	recordsAfterTrim = recordsWithinLimit*9/10 - recordsPerPut
)

// A recordID numbers the records of a run in the order of their puts.
type recordID uint32

func (id recordID) data() []byte {
	data := make([]byte, recordBytes)
	rand.Read(data)
	binary.BigEndian.PutUint32(data, uint32(id))
	return data
}

func idOf(data []byte) recordID { return recordID(binary.BigEndian.Uint32(data)) }

type recordSet map[recordID]bool

func (s recordSet) without(others ...recordSet) recordSet {
	rest := recordSet{}
	for id := range s {
		if !slices.ContainsFunc(others, func(other recordSet) bool { return other[id] }) {
			rest[id] = true
		}
	}
	return rest
}

// trimmable returns the records that a size limit may delete once it is exceeded.
func (s recordSet) trimmable() recordSet {
	oldest := recordSet{}
	for _, id := range slices.Sorted(maps.Keys(s))[:max(0, len(s)-recordsAfterTrim)] {
		oldest[id] = true
	}
	return oldest
}

func (s recordSet) String() string {
	if len(s) == 0 {
		return "no records"
	}
	ids := slices.Collect(maps.Keys(s))
	return fmt.Sprintf("%d records (ids %d to %d)", len(ids), slices.Min(ids), slices.Max(ids))
}

// readExports returns the records in all files of --save-diverged.
func (w *world) readExports() recordSet {
	saved := recordSet{}
	testkit.Must(w.t, filepath.WalkDir(w.exports, func(path string, _ fs.DirEntry, err error) error {
		if err != nil || filepath.Ext(path) != ".jsonl" {
			return err
		}
		content, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		for line := range bytes.Lines(content) {
			var record struct{ DataBase64 []byte }
			if err := json.Unmarshal(line, &record); err != nil || len(record.DataBase64) != recordBytes {
				return fmt.Errorf("%s has the invalid line %q", path, line)
			}
			saved[idOf(record.DataBase64)] = true
		}
		return nil
	}))
	return saved
}
