package main

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"
)

// row sums up the steps of a suite.
type row struct {
	name          string
	outcome       outcome
	passes, steps int
	commits       []string
	earlier       bool // a result is from an earlier commit, and its step may have changed since
	reused        int  // passes from earlier commits, of steps that have not changed since
	duration      time.Duration
	notes         []string
}

func summarize(s suite, j journal, head string) row {
	steps := []string{""}
	if list := j.last(listing); s.list != "" {
		if steps = list.Steps; list.Outcome != passed {
			steps = []string{listing}
		}
	}
	r := row{name: s.name, steps: len(steps)}
	for _, step := range steps {
		last := j.last(step)
		if last.Commit == "" {
			continue
		}
		r.duration += last.Duration
		switch {
		case last.Commit == head:
		case last.Outcome == passed && j.unchanged(step, head):
			r.reused++
		default:
			r.earlier = true
		}
		if !slices.Contains(r.commits, last.Commit[:8]) {
			r.commits = append(r.commits, last.Commit[:8])
		}
		title := strings.TrimSpace(s.name + " " + step)
		if last.Outcome != passed {
			if r.outcome != failed {
				r.outcome = last.Outcome
			}
			r.notes = append(r.notes, fmt.Sprintf("%s: %s, see %s", title, last.Why, last.Log))
			continue
		}
		r.passes++
		for _, attempt := range j[step] {
			if attempt.Outcome == failed {
				r.notes = append(r.notes, fmt.Sprintf("%s: passed after a failure on the same commit, see %s", title, attempt.Log))
			}
		}
	}
	switch {
	case r.outcome != "":
	case r.passes == 0:
		r.outcome = notRun
	case r.passes < r.steps:
		r.outcome = unfinished
	default:
		r.outcome = passed
	}
	return r
}

func printTable(out io.Writer, rows []row, t tree) {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "\nsuite\tresult\tcommit\tduration")
	var notes []string
	var open, earlier, reusing int
	for _, r := range rows {
		text, duration := string(r.outcome), "-"
		if r.steps > 1 {
			text += fmt.Sprintf(" (%d/%d)", r.passes, r.steps)
		}
		if r.outcome != notRun {
			duration = r.duration.Round(time.Second).String()
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", r.name, text, cmp.Or(strings.Join(r.commits, ","), "-"), duration)
		notes = append(notes, r.notes...)
		if r.reused > 0 {
			notes = append(notes, fmt.Sprintf("%s: %d of %d steps passed on earlier commits, with the same mutated packages and tests", r.name, r.reused, r.steps))
		}
		switch {
		case r.outcome != passed:
			open++
		case r.earlier:
			earlier++
		case r.reused > 0:
			reusing++
		}
	}
	fmt.Fprintln(w)
	w.Flush()
	for _, note := range notes {
		fmt.Fprintln(out, note)
	}
	switch {
	case open > 0:
		fmt.Fprintf(out, "%.8s is not qualified. Suites without a pass: %d of %d.\n", t.head(), open, len(rows))
	case earlier > 0:
		fmt.Fprintf(out, "All suites passed, but only %d of %d wholly on %.8s.\n", len(rows)-earlier-reusing, len(rows), t.head())
	case reusing > 0:
		fmt.Fprintf(out, "%.8s is qualified: each step passed on it, or on an earlier commit with the same mutated packages and tests.\n", t.head())
	default:
		fmt.Fprintf(out, "%.8s is qualified: all suites passed on it.\n", t.head())
	}
	if t.changes != "" {
		fmt.Fprintln(out, "No suite has tested the uncommitted changes of this tree.")
	}
}
