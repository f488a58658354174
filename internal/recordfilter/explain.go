package recordfilter

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"

	"shardstream/internal/jsonmatch"
	"shardstream/internal/jsonscan"
	"shardstream/internal/text"
)

// A sample is full at sampleRecords or sampleBytes. It leaves out records above maxSampled.
const (
	sampleRecords = 200
	sampleBytes   = 128 << 10
	maxSampled    = 1 << 20
)

// A Sample keeps copies of the first records that a filter has tested. Only Add is safe for concurrent use.
type Sample struct {
	full atomic.Bool // spares all later records the lock

	mu      sync.Mutex
	records [][]byte
	bytes   int
	partial bool // Add has left out a record
}

// Add keeps a record's data if there is room. A nil Sample keeps nothing.
func (s *Sample) Add(data []byte) {
	if s != nil && !s.full.Load() {
		s.add(data)
	}
}

func (s *Sample) add(data []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.full.Store(len(s.records) >= sampleRecords || s.bytes >= sampleBytes)
	if s.full.Load() || len(data) > maxSampled {
		s.partial = true
		return
	}
	s.records, s.bytes = append(s.records, bytes.Clone(data)), s.bytes+len(data)
}

// IsEmpty reports whether Add was never called.
func (s *Sample) IsEmpty() bool { return len(s.records) == 0 && !s.partial }

func (s *Sample) documents() (docs [][]byte) {
	for _, data := range s.records {
		if doc := jsonscan.Trim(data); jsonscan.Valid(doc) {
			docs = append(docs, doc)
		}
	}
	return docs
}

// Warnings returns sentences about values that the filter probably misjudges, even if other records match.
func (f *Filter) Warnings(ctx context.Context, s *Sample) []string {
	return f.where.UnreadNumbers(ctx, s.documents())
}

// MatchWarnings returns sentences about doubtful results of Match so far. It needs no sample.
func (f *Filter) MatchWarnings() []string { return f.where.MatchWarnings() }

// Explain returns sentences about why no record of a sample has matched. They quote the records. complete means that the
// filter has tested all records.
func (f *Filter) Explain(ctx context.Context, s *Sample, complete bool) []string {
	hints := f.where.DoubtfulOperands()
	if jsonmatch.HasCurlyQuotes(f.source.Text) {
		hints = append(hints, "The curly quotes count as part of the text. A text needs no quotes.")
	}
	return append(f.explainJSON(ctx, s, complete), hints...)
}

func (f *Filter) explainJSON(ctx context.Context, s *Sample, complete bool) (saw []string) {
	if len(s.records) == 0 || len(f.json) == 0 {
		return nil
	}
	if docs := s.documents(); len(docs) > 0 {
		saw = f.where.MissingFields(ctx, docs)
	} else {
		saw = []string{fmt.Sprintf("No record is JSON, which conditions and patterns need. One starts with %.40q.", s.records[0])}
	}
	if ctx.Err() != nil { // the counts are incomplete
		return nil
	}
	if s.partial || !complete {
		for i, sentence := range saw {
			saw[i] = "In a sample of " + text.Plural(len(s.records), "record") + ", " + strings.ToLower(sentence[:1]) + sentence[1:]
		}
	}
	return saw
}
