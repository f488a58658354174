package compat

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
)

// handler is the function of a site's mapping.
type handler struct {
	failing  atomic.Bool // makes all calls fail
	failures atomic.Int64

	mu  sync.Mutex
	got []string
}

func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if h.failing.Load() {
		h.failures.Add(1)
		http.Error(w, "the database is down", http.StatusInternalServerError)
		return
	}
	var event struct {
		Records []struct{ Kinesis struct{ Data []byte } }
	}
	if err := json.NewDecoder(r.Body).Decode(&event); err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, record := range event.Records {
		h.got = append(h.got, string(record.Kinesis.Data))
	}
}

// take returns the data that has come since the previous call, without repeats.
func (h *handler) take() (data []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	data, h.got = slices.Compact(slices.Sorted(slices.Values(h.got))), nil
	return data
}

// startMapping leaves a paused mapping that has handled the present records of jobs.
func (w *work) startMapping(t *testing.T, s *installation) {
	t.Helper()
	w.mapping = strings.TrimSpace(string(s.run(t, "mapping", "create", "charge", "jobs", "--from", "trim-horizon", "--batch-size", "3",
		"--retries", "5", "--filter", `{"data":{"stream":["jobs"]}}`)))
	w.drainMapping(t, s)
}

// drainMapping checks that the mapping delivers exactly the records after its checkpoints, and pauses it.
func (w *work) drainMapping(t *testing.T, s *installation) {
	t.Helper()
	s.awaitField(t, "progress.handled", fmt.Sprint(len(w.written["jobs"])), "mapping", "describe", w.mapping)
	sameData(t, "the handler", s.handler.take(), w.written["jobs"][w.handled:])
	w.handled = len(w.written["jobs"])
	s.run(t, "mapping", "pause", w.mapping)
	s.awaitField(t, "state", "Disabled", "mapping", "describe", w.mapping)
}
