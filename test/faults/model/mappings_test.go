package model

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"time"
)

// mapping is the model of a stream's event source mapping.
type mapping struct {
	name, uuid string // the name is the qualifier of its function
	paused     bool
	done       set // the records that its checkpoints are known to cover
	since      int // the handler must get all other records after this many deliveries
}

// handler is the function of all mappings. It never goes back in time.
type handler struct {
	mu  sync.Mutex
	got map[string][]string // values, by the mapping's name
	ids map[string][]string // the eventID of each of those
}

func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var event struct {
		Records []struct {
			EventID string
			Kinesis struct{ Data []byte }
		}
	}
	if err := json.NewDecoder(r.Body).Decode(&event); err != nil { // the gateway was killed
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	name := r.URL.Query().Get("Qualifier")
	for _, record := range event.Records {
		h.got[name] = append(h.got[name], string(record.Kinesis.Data))
		h.ids[name] = append(h.ids[name], record.EventID)
	}
}

func (h *handler) deliveries(m *mapping) []string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.got[m.name])
}

// eventIDs returns the ids of at least the deliveries that an earlier call has returned.
func (h *handler) eventIDs(m *mapping) []string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.ids[m.name])
}

// mappings adds one mapping to a stream. A pause lets records, reshards and restores accumulate ahead of its checkpoints.
func mappings(w *world) {
	h := &handler{got: map[string][]string{}, ids: map[string][]string{}}
	server := httptest.NewServer(h)
	w.t.Cleanup(server.Close)
	w.GatewayFlags = append(w.GatewayFlags, "--function", "handle="+server.URL)
	all := newTable[mapping](w)
	has := func(s *stream) bool { return all[s.name] != nil && !s.deleted && w.readable(s) }
	paused := func(s *stream) bool { return has(s) && all[s.name].paused }

	deliver := func(s *stream) {
		m := all[s.name]
		if m.paused {
			w.use("mapping", "resume", m.uuid)
			m.paused = false
		}
		w.await(func() error {
			if missing := s.except(m.done.with(h.deliveries(m)[m.since:]...)); len(missing) > 0 {
				return fmt.Errorf("the handler of %s lacks %d records, such as %s", m.name, len(missing), missing[0])
			}
			return nil
		})
		m.done = m.done.with(values(s.records)...)
		w.awaitLag(s, m.uuid, m.done)
	}
	w.offerOn("create a mapping", 3, func(s *stream) bool { return all[s.name] == nil && w.readable(s) }, func(s *stream) {
		m := &mapping{name: w.newName("mapping"), paused: w.chance(3)}
		flags := []string{fmt.Sprint("--batch-size=", pick(w, []int{2, 100})), fmt.Sprint("--parallel=", pick(w, []int{1, 3})), fmt.Sprint("--paused=", m.paused)}
		w.note("%v", flags)
		m.uuid = w.attach(s, append([]string{"mapping", "create", "handle:" + m.name, s.name, "--from", "trim-horizon"}, flags...)...)
		all[s.name] = m
	})
	w.offerOn("await a mapping's delivery", 3, has, deliver)
	w.offerOn("pause a mapping", 3, func(s *stream) bool { return has(s) && !paused(s) }, func(s *stream) {
		deliver(s)
		w.use("mapping", "pause", all[s.name].uuid)
		all[s.name].paused = true
	})
	w.offerOn("rewind a mapping", 3, paused, func(s *stream) {
		m, last := all[s.name], w.step()
		for _, r := range s.filter(func(r record) bool { return !m.done[r.Value] }) {
			last = min(last, r.step) // a skipped record could come out of order after a restore
		}
		step := w.rand.IntN(last + 1)
		w.note("to step %d", step)
		w.await(func() error {
			_, err := w.operate("consumers", "rewind", m.uuid, "--to", w.began[step].Format(time.RFC3339Nano), "--yes")
			return err
		})
		m.done, m.since = set{}.with(values(s.filter(func(r record) bool { return r.step < step }))...), len(h.deliveries(m))
	})
	w.offerDetach("delete a mapping", has, func(s *stream) {
		w.use("mapping", "delete", all[s.name].uuid, "--yes")
		delete(all, s.name)
	})
	w.atEnd(func() {
		for _, s := range w.where(has) {
			deliver(s)
		}
	})
	w.guarantee("a paused mapping's lag is its number of records after the checkpoints", func() {
		for _, s := range w.where(paused) {
			w.awaitLag(s, all[s.name].uuid, all[s.name].done)
		}
	})
	checked := map[string]int{} // deliveries, by the mapping's name
	w.guarantee("a handler gets each record with its shard and sequence number", func() {
		for _, s := range w.where(has) {
			m := all[s.name]
			got := h.deliveries(m)[checked[m.name]:]
			for i, id := range h.eventIDs(m)[checked[m.name]:][:len(got)] {
				if r := s.find(got[i]); r.ShardID != "" && id != r.ShardID+":"+r.SequenceNumber {
					w.failf("the handler gets %s as %s, want %v", r.Value, id, r.Place)
				}
			}
			checked[m.name] += len(got)
			w.meet("mappings", s, got...)
		}
	})
	var seen, vanished set // a restore can bring a lost record back, after the handler has got later ones
	w.guarantee("a handler first gets the records of a key in order", func() {
		var present set
		for _, s := range w.streams {
			present = present.with(values(s.records)...)
		}
		for value := range seen {
			if !present[value] {
				vanished = vanished.with(value)
			}
		}
		seen = present
		for _, s := range w.where(has) {
			w.checkFirstDeliveries(s.filter(func(r record) bool { return !vanished[r.Value] }), h.deliveries(all[s.name]))
		}
	})
}

// checkFirstDeliveries fails if a record was delivered before the previous record of its key.
func (w *world) checkFirstDeliveries(records []record, deliveries []string) {
	previous := map[string]string{} // by key
	for _, r := range records {
		if i, before := slices.Index(deliveries, r.Value), previous[r.Key]; i >= 0 && before != "" && !slices.Contains(deliveries[:i], before) {
			w.failf("a consumer gets %s before %s, which has the same key", r.Value, before)
		}
		previous[r.Key] = r.Value
	}
}
