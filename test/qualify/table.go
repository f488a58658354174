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
	lastRun       time.Time
	notes         []string
}

func summarize(s suite, j journal, t tree) row {
	steps := []string{""}
	if list := j.last(listing); s.list != "" {
		if steps = list.Steps; list.Outcome != passed {
			steps = []string{listing}
		}
	}
	r := row{name: s.name, steps: len(steps), lastRun: j.lastRun()}
	for _, step := range steps {
		last := j.last(step)
		if last.Commit == "" {
			continue
		}
		r.duration += last.Duration
		switch {
		case last.Commit == t.head():
		case last.Outcome == passed && j.current(s, step, t):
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
			if strings.Contains(s.command, "$SEED") {
				title += fmt.Sprintf(" (SEED=%d)", last.Seed)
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

// printTable prints the rows, their notes, and the verdict of the gate.
func printTable(out io.Writer, gate, rotation []row, t tree) {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	printRows(w, "rotation", rotation)
	printRows(w, "gate", gate)
	fmt.Fprintln(w)
	w.Flush()
	for _, r := range slices.Concat(rotation, gate) {
		for _, note := range r.notes {
			fmt.Fprintln(out, note)
		}
		if r.reused > 0 {
			fmt.Fprintf(out, "%s: %d of %d steps passed on earlier commits, and have not changed since\n", r.name, r.reused, r.steps)
		}
	}
	fmt.Fprintln(out, verdict(gate, t))
	if slices.ContainsFunc(rotation, func(r row) bool { return r.outcome == failed || r.outcome == void }) {
		fmt.Fprintln(out, "The rotation has failures. Find their causes before a release.")
	}
	if t.changes != "" {
		fmt.Fprintln(out, "No suite has tested the uncommitted changes of this tree.")
	}
}

func printRows(w io.Writer, title string, rows []row) {
	fmt.Fprintf(w, "\n%s\tresult\tcommit\tduration\tlast run\n", title)
	for _, r := range rows {
		text, duration, date := string(r.outcome), "-", "-"
		if r.steps > 1 {
			text += fmt.Sprintf(" (%d/%d)", r.passes, r.steps)
		}
		if r.outcome != notRun {
			duration = r.duration.Round(time.Second).String()
		}
		if !r.lastRun.IsZero() {
			date = r.lastRun.Format(time.DateOnly)
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\n", r.name, text, cmp.Or(strings.Join(r.commits, ","), "-"), duration, date)
	}
}

func verdict(gate []row, t tree) string {
	var open, earlier int
	var total time.Duration
	for _, r := range gate {
		total += r.duration
		switch {
		case r.outcome != passed:
			open++
		case r.earlier:
			earlier++
		}
	}
	switch {
	case open > 0:
		return fmt.Sprintf("%.8s is not qualified. Suites of the gate without a pass: %d of %d.", t.head(), open, len(gate))
	case earlier > 0:
		return fmt.Sprintf("All suites of the gate passed, but only %d of %d wholly on %.8s.", len(gate)-earlier, len(gate), t.head())
	default:
		return fmt.Sprintf("%.8s is qualified: the gate passed in %s.", t.head(), total.Round(time.Second))
	}
}
