package failback

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
)

// text returns the data of all records of a stream.
func (s *securedSite) text(stream string) string {
	var all strings.Builder
	for _, r := range history.MustReadAll(s.t, proctest.Retrying(s.Client()), stream) {
		all.WriteString(r.Value)
	}
	return all.String()
}

// stored returns how often a site has each record of the streams.
func (w *world) stored(s *securedSite, streams ...stream) map[record]int {
	counts := map[record]int{}
	for _, st := range streams {
		for _, r := range recordsIn(s.text(st.name)) {
			counts[r]++
		}
	}
	return counts
}

// awaitStored waits until the streams of a site have exactly the wanted records.
func (w *world) awaitStored(s *securedSite, want map[record]int, streams ...stream) {
	w.t.Helper()
	proctest.Eventually(w.t, func() error {
		if got := w.stored(s, streams...); !maps.Equal(got, want) {
			return fmt.Errorf("%s has %v, want %v", s.name, got, want)
		}
		return nil
	})
}

// exported returns how often each record is in the operator's files that match a pattern.
// It omits the output of Spring, which repeats the data of other streams.
func (w *world) exported(pattern string) map[record]int {
	counts := map[record]int{}
	for path, content := range readFiles(w.workDir) {
		if matches, _ := filepath.Match(filepath.Join(w.workDir, pattern), path); !matches || filepath.Base(path) == springOutput+".jsonl" {
			continue
		}
		for line := range strings.Lines(content) {
			var saved struct{ Data string }
			must(w.t, json.Unmarshal([]byte(line), &saved))
			for _, r := range recordsIn(saved.Data) {
				counts[r]++
			}
		}
	}
	return counts
}

// isDue reports whether the record's consumer must process it, rather than filter it or fail on it.
func (r record) isDue() bool { return r.Status == paid || r.Consumer != byMapping }

// awaitProcessed waits until the consumers of either site have processed all that one site has.
func (w *world) awaitProcessed(s *securedSite) {
	w.t.Helper()
	stored := w.stored(s, w.streams...)
	proctest.Eventually(w.t, func() error {
		deliveries := w.deliveries()
		for r := range stored {
			if r.isDue() && deliveries[r] == 0 {
				return fmt.Errorf("no consumer has processed %+v", r)
			}
		}
		return nil
	})
}

// checkLedger accounts for each acknowledged record after the failback.
func (w *world) checkLedger() {
	stored, exported, deliveries := w.stored(w.a, w.streams...), w.exported("diverged-?/*.jsonl"), w.deliveries()
	failures := w.a.text(failureStream) + strings.Join(slices.Collect(maps.Values(readFiles(w.workDir))), "")
	acknowledged, repeated := w.acknowledged(), 0
	var violations []string
	for r, number := range acknowledged {
		mayBeTrimmed := w.outgrowsLimit && r.Stream == w.streams[0].name && r.Phase != switching
		violation := ""
		switch copies := stored[r] + exported[r]; {
		case copies > 1, copies == 0 && !mayBeTrimmed:
			violation = fmt.Sprintf("is %d times in the stream, and %d times in the exports", stored[r], exported[r])
		case exported[r] > 0 && r.Phase != protected && !mayBeTrimmed:
			violation = "is in an export, although it has not diverged"
		case r.isDue() && deliveries[r]+exported[r] == 0:
			violation = "is neither processed nor in an export"
		case !r.isDue() && deliveries[r] > 0:
			violation = "has passed the filter"
		case !r.isDue() && r.Status == poison && !strings.Contains(failures, number):
			violation = "has no failure record"
		case deliveries[r] > 1:
			repeated++
		}
		if violation != "" {
			violations = append(violations, fmt.Sprintf("%+v %s", r, violation))
		}
	}
	history.Report(w.t, "the ledger", violations)
	w.t.Logf("%d records acknowledged, %d saved in exports, %d processed more than once", len(acknowledged), len(exported), repeated)
}

// checkOnce requires that some kinds of consumer have processed no record of a phase twice.
func (w *world) checkOnce(p phase, kinds ...consumer) {
	var violations []string
	for r, count := range w.deliveries() {
		if r.Phase == p && count > 1 && slices.Contains(kinds, r.Consumer) {
			violations = append(violations, fmt.Sprintf("%+v was processed %d times", r, count))
		}
	}
	history.Report(w.t, "duplicates", violations)
}

func (w *world) checkIdle(s *securedSite) {
	if batches := w.handlers[s].batches.Load(); batches > 0 {
		w.t.Errorf("%s has delivered %d batches before its promotion", s.name, batches)
	}
}

func (w *world) checkRejectsPuts(s *securedSite) {
	for _, st := range w.streams {
		proctest.Eventually(w.t, func() error {
			if err := w.put(s, st, switching, paid); !strings.Contains(fmt.Sprint(err), "is fenced") {
				return fmt.Errorf("a put to %s at %s has returned %v", st.name, s.name, err)
			}
			return nil
		})
	}
}

func (w *world) checkSettings(s *securedSite) {
	for _, want := range w.streams {
		var described struct {
			Protected bool
			MaxBytes  int64
		}
		must(w.t, json.Unmarshal([]byte(w.runAt(s, "stream describe --json "+want.name)), &described))
		encrypted := proctest.AwaitActive(w.t, s.Client(), want.name).KeyId != nil
		if got := (stream{want.name, want.consumer, encrypted, described.MaxBytes == 4<<20, described.Protected}); got != want {
			w.t.Errorf("%s has %+v, want %+v", s.name, got, want)
		}
	}
}

// checkAuditLog requires that a site still writes to its own audit stream.
func (w *world) checkAuditLog(s *securedSite) {
	name := rand.Text()
	_ = s.callKinesis("DeleteStream", object{"StreamName": name}, nil) // the failure is audited too
	proctest.Eventually(w.t, func() error {
		if !strings.Contains(s.text("audit"), name) {
			return fmt.Errorf("the audit stream of %s has no entry for %s", s.name, name)
		}
		return nil
	})
}
