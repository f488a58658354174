package pump

import (
	"bytes"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"shardstream/internal/wait"
	pb "shardstream/proto/shardstream/v1"
)

// This file has Lambda's rules for results and retries, as pure functions.

var (
	// attemptBackoff has the pauses after attempts that have failed. That makes 8 attempts in the first minute.
	attemptBackoff = wait.Backoff{First: 250 * time.Millisecond, Max: 30 * time.Second}
	// missBackoff has the pauses after calls that have not reached the function, which is often only busy.
	missBackoff = wait.Backoff{First: 10 * time.Millisecond, Max: 10 * time.Second}
)

const (
	// windowGrace is how long after its end an idle window stays open.
	windowGrace = 5 * time.Second
	// longestSettling is the pause between two reads while a new leader does not know its shard's end.
	longestSettling = 100 * time.Millisecond
	maxState        = 1 << 20
)

// batch is what a lane passes to one call.
type batch struct {
	entries  []entry
	final    bool   // the last call of a window, which has no entries
	attempts int    // that have failed
	misses   int    // calls in a row that have not reached the function
	round    uint64 // in which a throttled batch waits again, or 0
	id       string // set once the batch is reported as failing; the parts of a batch do not inherit it (E11)
}

// result is what a call means for its batch.
type result struct {
	reached bool
	ok      bool
	done    int // how many of the first entries are finished
	// onlyFirst means that a failure is that of the first record, and the function has not tried all others.
	onlyFirst bool
}

// next returns the batches that replace b after a call. With discard, b has used up its attempts. Only a retry of the same
// batch counts an attempt: the rest of a partly finished batch and the parts of a split batch start again at 0.
func next(s *pb.MappingSettings, b batch, r result) (rest []batch, discard bool) {
	switch {
	case r.ok:
		return nil, false
	case r.done > 0:
		return []batch{{entries: b.entries[r.done:]}}, false
	case !r.reached: // E5
		b.misses++
		return []batch{b}, false
	case r.onlyFirst && len(b.entries) > 1:
		return []batch{{entries: b.entries[:1]}, {entries: b.entries[1:]}}, false
	case s.Bisect && len(b.entries) > 1:
		half := (len(b.entries) + 1) / 2
		return []batch{{entries: b.entries[:half]}, {entries: b.entries[half:]}}, false
	case s.MaxRetries >= 0 && b.attempts >= int(s.MaxRetries):
		return nil, true
	}
	b.attempts, b.misses = b.attempts+1, 0
	return []batch{b}, false
}

// tooOld returns how many of the first entries have exceeded the age limit.
// A record that has waited for a standby's promotion is only as old as the promotion.
func (j *job) tooOld(s *pb.MappingSettings, entries []entry, nowMs int64) (n int) {
	for s.MaxAgeS >= 0 && n < len(entries) && max(entries[n].arrivalMs, j.mapping.ActivatedMs) < nowMs-int64(s.MaxAgeS)*1000 {
		n++
	}
	return n
}

// readResponse returns how many of the first records a function's response finishes, and the next state
// of the window. After an error, the whole batch has failed. place returns the position of the record
// with a sequence number, or -1.
func readResponse(s *pb.MappingSettings, body []byte, records int, place func(sequence string) int) (done int, state []byte, err error) {
	body = bytes.TrimSpace(body)
	var response struct{ BatchItemFailures, State json.RawMessage }
	needsResponse := s.ReportsFailures || s.TumblingWindowS != 0
	switch {
	case records == 0 || !needsResponse:
		return records, nil, nil
	case len(body) > 0 && !json.Valid(body):
		return 0, nil, errors.New("the function's response is not JSON")
	}
	_ = json.Unmarshal(body, &response) // other JSON than an object has no fields
	if s.TumblingWindowS > 0 {
		state = response.State
		if string(state) == "null" { // as Go writes an empty map
			state = []byte("{}")
		}
		if !bytes.HasPrefix(state, []byte("{")) {
			return 0, nil, errors.New("the function's response lacks the object \"state\", which a tumbling window needs")
		}
	}
	var failures []struct{ ItemIdentifier string }
	if s.ReportsFailures && response.BatchItemFailures != nil && json.Unmarshal(response.BatchItemFailures, &failures) != nil {
		return 0, nil, errors.New(`batchItemFailures must be a list such as [{"itemIdentifier":"SEQUENCE_NUMBER"}]`)
	}
	done = records
	for _, f := range failures {
		done = min(done, place(f.ItemIdentifier))
		if done < 0 {
			return 0, nil, errors.New("an itemIdentifier in batchItemFailures is no sequence number of the batch")
		}
	}
	return done, state, nil
}

// window is an open tumbling window.
type window struct {
	startMs     int64
	state       []byte
	first, last entry
	records     int
	early       bool // its state is too large, or it has maxEdges
}

// with returns the window with more entries. If w is nil, it opens one.
func (w *window) with(entries []entry, startMs int64) *window {
	if w == nil {
		w = &window{startMs: startMs, state: []byte("{}"), first: entries[0]}
	}
	w.last, w.records = entries[len(entries)-1], w.records+len(entries)
	return w
}

// windowOf returns the start of the tumbling window that contains a time, or 0 without windows.
func (j *job) windowOf(ms int64) int64 {
	if length := int64(j.settings.TumblingWindowS) * 1000; length > 0 {
		return ms - ms%length
	}
	return 0
}

// splitBatches divides a lane's entries into batches. An entry that is too large for an event gets its own batch.
func (j *job) splitBatches(entries []entry) (batches []batch) {
	for len(entries) > 0 {
		n, size := 1, int(entries[0].size)
		for ; n < min(len(entries), int(j.settings.BatchSize)) && size+int(entries[n].size) <= j.maxRecords; n++ {
			// Begin a new batch with an aggregate that has several entries. Its parts share a sequence number, so a reported
			// failure retries all of them. If earlier records of the batch had succeeded, the window would keep the response's
			// state, and would count the parts before the failed one twice.
			begins := entries[n-1].offset != entries[n].offset && n+1 < len(entries) && entries[n+1].offset == entries[n].offset
			if begins && j.settings.ReportsFailures && j.settings.TumblingWindowS > 0 {
				break
			}
			size += int(entries[n].size)
		}
		batches, entries = append(batches, batch{entries: slices.Clip(entries[:n])}), entries[n:]
	}
	return batches
}
