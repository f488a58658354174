package sites

import (
	"fmt"
	"maps"
	"strings"

	"shardstream/test/harness/history"
)

// These are the violations that the ledger reports.
const (
	lastCopyGone       = "the last readable copy is gone, and nobody has accepted that"
	trimmedWithinLimit = "records are missing although the stream fits its size limit"
	protectedTrimmed   = "a protected stream has lost records to a limit that nobody set there"
	recordsMissing     = "records are missing, and no setting or accepted loss covers it"
	leftBehind         = "a planned promotion has left records behind without consent"
)

// stream is one site's copy of a stream. A replacement creates another one, and an undo brings the earlier one back.
type stream struct {
	site *observedSite

	// What the site has shown.
	summary
	mirror       *mirrorStatus             // nil unless it is a mirror
	reads        map[string][]history.Read // by shard
	readable     recordSet
	settledBytes int64
	sids         []string // of the statements in its policy

	// What the model expects.
	expected recordSet // readable at the last audit, or received since then
	covered  recordSet // may be missing because of a setting or an accepted loss, or already reported
}

func newStream(at *observedSite) *stream {
	return &stream{site: at, reads: map[string][]history.Read{}, expected: recordSet{}, covered: recordSet{}}
}

// expect adds records to the stream. New records entitle a size limit to delete old ones.
func (s *stream) expect(records recordSet) {
	if added := records.without(s.expected, s.covered); len(added) > 0 {
		maps.Copy(s.expected, added)
		s.coverExcess()
	}
}

// coverExcess lets the size limit delete the oldest records, if the records exceed it at the size with which they were put.
func (s *stream) coverExcess() {
	if s.MaxBytes > 0 && len(s.expected) > recordsWithinLimit {
		maps.Copy(s.covered, s.expected.trimmable())
	}
}

// audit checks the guarantees after an event.
func (w *world) audit(r result) {
	before := map[*stream]stream{}
	for _, s := range w.reachable() {
		before[s] = *s
	}
	w.settle()
	if strings.Contains(r.command, "--save-diverged") {
		w.auditExports()
	}

	for _, s := range w.reachable() {
		s.expect(s.readable)
		if source := s.source(); source != nil {
			s.expect(source.readable)
		}
		w.auditStream(s, before[s].Protected, r)
	}
	for s, old := range before {
		if s.site.live[s.Name] != s {
			w.auditRemoval(s)
		} else if old.mirror != nil && s.mirror == nil && strings.HasPrefix(r.command, plannedPromotion) {
			w.auditPromotion(s)
		}
	}
	w.noteState()
}

// auditStream checks that a stream still has its records, and that a mirror also has those of its source.
func (w *world) auditStream(s *stream, wasProtected bool, r result) {
	missing := s.expected.without(s.readable, s.covered)
	isDeliberate := r.site == s.site && strings.HasPrefix(r.command, limitCommand)
	if isDeliberate || !wasProtected && w.accepted.covers(s, len(missing)) {
		s.coverExcess()
		missing = missing.without(s.covered)
	}
	switch {
	case len(missing) == 0:
	case s.MaxBytes > 0 && len(s.expected) <= recordsWithinLimit:
		w.violate(trimmedWithinLimit, s, missing)
	case s.MaxBytes > 0 && wasProtected:
		w.violate(protectedTrimmed, s, missing)
	default:
		w.violate(recordsMissing, s, missing)
	}
	maps.Copy(s.covered, missing)
	s.expected = maps.Clone(s.readable)
}

// auditRemoval checks that the records of a replaced or deleted stream are readable elsewhere. A lost site does not count,
// because it may never return.
func (w *world) auditRemoval(s *stream) {
	gone := s.expected.without(w.exported)
	for _, other := range w.reachable() {
		gone = gone.without(other.readable)
	}
	if len(gone) > 0 && !w.accepted.covers(s, len(gone)) {
		w.violate(lastCopyGone, s, gone)
	}
}

// auditPromotion checks that clients find the source's records after a planned switch.
func (w *world) auditPromotion(s *stream) {
	source := s.site.peer.live[s.Name]
	if source == nil {
		return
	}
	// Each site trims by itself, so two exceeded limits leave different amounts.
	missing := source.readable.without(s.readable)
	if source.MaxBytes > 0 {
		missing = missing.without(source.readable.trimmable())
	}
	if len(missing) > 0 && len(w.accepted.losses(s)) == 0 {
		w.violate(leftBehind, s, missing)
	}
}

func (w *world) auditExports() {
	saved := w.readExports()
	if gone := w.exported.without(saved); len(gone) > 0 {
		w.t.Errorf("step %d, %s: the exports have lost %v", w.step, w.event, gone)
	}
	w.exported = saved
}

func (w *world) noteState() {
	var states []string
	for _, s := range w.reachable() {
		state := fmt.Sprintf("%s/%s: %d", s.site.name, s.Name, len(s.readable))
		if s.mirror != nil {
			state += " mirrored"
		}
		if s.MaxBytes > 0 {
			state += " limited"
		}
		states = append(states, state)
	}
	w.note("records: " + strings.Join(states, ", "))
}
