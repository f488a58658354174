package compat

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
)

// handler is the function of a site's mapping.
type handler struct {
	mu  sync.Mutex
	got []string
}

func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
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
func (w *work) startMapping(t *testing.T, s *site) {
	t.Helper()
	w.mapping = strings.TrimSpace(string(s.run(t, "mapping", "create", "charge", "jobs", "--from", "trim-horizon", "--batch-size", "3",
		"--retries", "5", "--filter", `{"data":{"stream":["jobs"]}}`)))
	w.drainMapping(t, s)
}

// drainMapping checks that the mapping delivers exactly the records after its checkpoints, and pauses it.
func (w *work) drainMapping(t *testing.T, s *site) {
	t.Helper()
	await := func(path, want string) {
		s.await(t, func() error {
			if got := s.json(t, "mapping", "describe", w.mapping); text(got, path) != want {
				return fmt.Errorf("the mapping's %s is not %s: %v", path, want, got)
			}
			return nil
		})
	}
	await("progress.handled", fmt.Sprint(len(w.written["jobs"])))
	sameData(t, "the handler", s.handler.take(), w.written["jobs"][w.handled:])
	w.handled = len(w.written["jobs"])
	s.run(t, "mapping", "pause", w.mapping)
	await("state", "Disabled")
}
