package failback

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"sync"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"
)

// phase says when a record was put.
type phase string

const (
	early     phase = "early"     // at site A, and processed before it has mirrors
	protected phase = "protected" // at site A, until it fails
	outage    phase = "outage"    // at site B, and processed before site A returns
	switching phase = "switching" // at site B during the failback, and then at site A
)

// status decides what the consumers do with a record.
type status string

const (
	paid      status = "paid"
	cancelled status = "cancelled" // the mappings' filter rejects it
	poison    status = "poison"    // functions fail on it, and so do the queue workers until the failover
)

// record is the data of a record. No two are equal.
type record struct {
	ID       int      `json:"id"`
	Stream   string   `json:"stream"`
	Consumer consumer `json:"consumer"`
	Phase    phase    `json:"phase"`
	Status   status   `json:"status"`
}

var recordPattern = regexp.MustCompile(`\{"id":[^}]*\}`)

// recordsIn returns the records that occur in a text.
func recordsIn(text string) (records []record) {
	for _, match := range recordPattern.FindAllString(text, -1) {
		var r record
		if json.Unmarshal([]byte(match), &r) == nil {
			records = append(records, r)
		}
	}
	return records
}

// ledger tracks what both sites have acknowledged and processed.
type ledger struct {
	bucket string // the directory to which the channels of both sites deliver

	mu        sync.Mutex
	lastID    int
	numbers   map[record]string // the sequence number of each acknowledged record
	processed map[record]int
}

// put makes one attempt to put a record of each status.
func (l *ledger) put(s *securedSite, to stream, p phase, statuses ...status) error {
	var records []record
	var entries []types.PutRecordsRequestEntry
	l.mu.Lock()
	for _, st := range statuses {
		l.lastID++
		r := record{l.lastID, to.name, to.consumer, p, st}
		data, _ := json.Marshal(r) // it has only strings and numbers
		records = append(records, r)
		entries = append(entries, types.PutRecordsRequestEntry{PartitionKey: new(fmt.Sprint(r.ID)), Data: data})
	}
	l.mu.Unlock()

	out, err := s.Client().PutRecords(s.t.Context(), &kinesis.PutRecordsInput{StreamName: &to.name, Records: entries})
	if err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, result := range out.Records {
		if result.ErrorCode != nil {
			err = errors.New(*result.ErrorCode)
			continue
		}
		l.numbers[records[i]] = *result.SequenceNumber
	}
	return err
}

func (l *ledger) acknowledged() map[record]string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return maps.Clone(l.numbers)
}

// process notes that a consumer has processed the records in a text.
func (l *ledger) process(text string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range recordsIn(text) {
		l.processed[r]++
	}
}

// deliveries returns how often each record was processed, or delivered to the bucket.
func (l *ledger) deliveries() map[record]int {
	l.mu.Lock()
	counts := maps.Clone(l.processed)
	l.mu.Unlock()
	for _, content := range readFiles(l.bucket) {
		for _, r := range recordsIn(content) {
			counts[r]++
		}
	}
	return counts
}

// readFiles returns the content of the files below a directory, by path.
func readFiles(dir string) map[string]string {
	files := map[string]string{}
	_ = filepath.WalkDir(dir, func(path string, _ fs.DirEntry, _ error) error {
		content, err := os.ReadFile(path)
		if err == nil {
			files[path] = string(content)
		}
		return nil
	})
	return files
}
