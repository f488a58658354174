//go:build linux

package rehearsal

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"shardstream/test/harness/verdict"
)

// A symptom is a kind of degradation. finding is a regular expression for the lines of the status that explain it.
type symptom struct{ name, finding string }

const anyAlarm = `^(warning|critical) `

var (
	slowOrders    = symptom{"the shop's puts fail or are slow", anyAlarm}
	failingViews  = symptom{"the puts to the stream with a size limit fail", anyAlarm}
	lateFanOut    = symptom{"enhanced fan-out fails or is late", anyAlarm}
	lateMirror    = symptom{"the mirror lacks recent records", `^critical |^second site: .*mirror`}
	throttledLogs = symptom{"a quota rejects the puts of ads", `tenant ads`}
	failingLogs   = symptom{"the puts of ads fail", anyAlarm}
	failingReplay = symptom{"the replay's reads fail", anyAlarm + `|keep failing.*GetRecords`}
	bucketAway    = symptom{"the bucket is unreachable", `archive fails|wait for the archive`}
)

// A window is degraded if a tenth of its observations are bad.
const window = 10 * time.Second

type span struct{ from, to time.Time }

func (s span) length() time.Duration { return s.to.Sub(s.from) }

func (s span) overlaps(other span) bool { return !s.from.After(other.to) && !other.from.After(s.to) }

func (s span) String() string {
	return fmt.Sprintf("from %s for %v", s.from.UTC().Format(time.TimeOnly), s.length().Round(time.Second/10))
}

// A report has the findings of one `cluster status`, one on each line.
type report struct {
	span
	findings string
}

// logbook compares what clients experience with what the status says. Only observe, add and reportedSince may run concurrently.
type logbook struct {
	mu      sync.Mutex
	windows map[symptom]map[time.Time]*tally
	reports []report
}

type tally struct {
	all int
	bad []time.Time
}

func newLogbook() *logbook { return &logbook{windows: make(map[symptom]map[time.Time]*tally)} }

func (l *logbook) observe(s symptom, at time.Time, bad bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.windows[s] == nil {
		l.windows[s] = make(map[time.Time]*tally)
	}
	count := l.windows[s][at.Truncate(window)]
	if count == nil {
		count = new(tally)
		l.windows[s][at.Truncate(window)] = count
	}
	count.all++
	if bad {
		count.bad = append(count.bad, at)
	}
}

func (l *logbook) add(r report) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.reports = append(l.reports, r)
}

// reportedSince reports whether a status that began after a time has a finding with the text.
func (l *logbook) reportedSince(since time.Time, text string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.ContainsFunc(l.reports, func(r report) bool { return r.from.After(since) && strings.Contains(r.findings, text) })
}

// degradations joins degraded windows. A window without observations does not end a degradation, because calls may hang.
func (l *logbook) degradations(s symptom) (all []span) {
	goesOn := false
	for _, start := range slices.SortedFunc(maps.Keys(l.windows[s]), time.Time.Compare) {
		count := l.windows[s][start]
		if 10*len(count.bad) < count.all {
			goesOn = false
			continue
		}
		if !goesOn {
			all = append(all, span{from: slices.MinFunc(count.bad, time.Time.Compare)})
		}
		all[len(all)-1].to = slices.MaxFunc(count.bad, time.Time.Compare)
		goesOn = true
	}
	return all
}

// due returns the reports from within a degradation that ended after verdict.MaxSilence, or else the last report from within it.
func (l *logbook) due(d span) []report {
	within := slices.DeleteFunc(slices.Clone(l.reports), func(r report) bool { return r.from.Before(d.from) || r.to.After(d.to) })
	for len(within) > 1 && within[0].to.Sub(d.from) < verdict.MaxSilence {
		within = within[1:]
	}
	return within
}

// judge describes the degradations that outlast verdict.MaxSilence. From then on, most reports must explain them.
func (l *logbook) judge() (shown, hidden []string) {
	for s := range l.windows {
		explains := regexp.MustCompile("(?m)" + s.finding)
		for _, d := range l.degradations(s) {
			if d.length() <= verdict.MaxSilence {
				continue
			}
			due, explained := 0, 0
			for _, r := range l.due(d) {
				due++
				if explains.MatchString(r.findings) {
					explained++
				}
			}
			text := fmt.Sprintf("%s %v: %d of %d reports show it", s.name, d, explained, due)
			if 2*explained > due {
				shown = append(shown, text)
			} else {
				hidden = append(hidden, text)
			}
		}
	}
	return shown, hidden
}

func TestLogbookFindsSilentDegradations(t *testing.T) {
	for _, c := range []struct {
		name          string
		seconds       int
		findings      string
		shown, hidden int
	}{
		{"short", 25, "", 0, 0},
		{"silent", 45, "", 0, 1},
		{"with another finding", 45, "warning broker a1 is slow", 0, 1},
		{"explained", 45, "note a quota of tenant ads", 1, 0},
	} {
		l := newLogbook()
		for second := range 100 {
			at := time.Unix(int64(second), 0)
			l.observe(throttledLogs, at, second >= 7 && second < 7+c.seconds)
			l.add(report{span{at, at}, c.findings})
		}
		if shown, hidden := l.judge(); len(shown) != c.shown || len(hidden) != c.hidden {
			t.Errorf("%s: shown %q, hidden %q", c.name, shown, hidden)
		}
	}
}
