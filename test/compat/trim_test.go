package compat

import (
	"fmt"
	"math"
	"strconv"
	"testing"
	"time"
)

// trimStream leaves the stream trimmed with a size limit, and without its first records.
func (w *work) trimStream(t *testing.T, s *installation) {
	t.Helper()
	s.change(t, "CreateStream", "trimmed", m{"ShardCount": 1})
	s.call(t, kinesis+"PutRecord", m{"StreamName": "trimmed", "PartitionKey": "k", "Data": []byte("before the trim")})
	s.run(t, "stream", "retention", "trimmed", "--max-size", "1GiB", "--yes")
	w.put(t, s, "trimmed")
	s.trim(t, "trimmed", 1)
}

// trimMirror leaves the mirror recent with a size limit, and without the first batch of its source.
func (s *installation) trimMirror(t *testing.T) {
	t.Helper()
	s.run(t, "mirror", "create", "recent", "--role", "self", "--source", "source")
	s.awaitMirror(t, "recent")
	s.run(t, "stream", "retention", "recent", "--max-size", "2GiB", "--yes")
	s.trim(t, "recent", batch)
}

// trim deletes the first records of a stream. They must have arrived before all others.
func (s *installation) trim(t *testing.T, stream string, count int) {
	t.Helper()
	records := s.records(t, stream)
	seconds, err := strconv.ParseFloat(text(records[count-1], "ApproximateArrivalTimestamp"), 64)
	must(t, err)
	cutoff := time.UnixMilli(int64(math.Round(seconds*1000)) + 1)
	s.run(t, "stream", "trim", stream, "--before", cutoff.Format(time.RFC3339Nano), "--yes")
	s.await(t, func() error {
		if left := len(s.records(t, stream)); left != len(records)-count {
			return fmt.Errorf("after a trim of %d records, %s has %d of %d", count, stream, left, len(records))
		}
		return nil
	})
}
