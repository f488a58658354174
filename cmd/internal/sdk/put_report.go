package sdk

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"shardstream/cmd/internal/input"
	"shardstream/internal/text"
)

func (p *Put) add(f func(*PutSummary)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f(&p.n)
}

func (p *Put) counts() PutSummary {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.n
}

// refuse reports a record that can't be put. The other records continue.
func (p *Put) refuse(at input.LineRange, err error) {
	p.add(func(n *PutSummary) { n.Failed++ })
	p.report(fmt.Sprintf("%s: not put: %v", at, err))
}

// Warn reports a problem of the input that does not stop a record.
func (p *Put) Warn(message string) { p.report("warning: " + message) }

// warnOfRetry reports a failure at most once in warnEvery. It omits throttling, which is normal for a large put, and only slows
// it down.
func (p *Put) warnOfRetry(err error) {
	if coded, ok := errors.AsType[codedError](err); ok && coded.code == throttled {
		return
	}
	p.mu.Lock()
	isDue := time.Since(p.warnedAt) >= warnEvery
	if isDue {
		p.warnedAt = time.Now()
	}
	p.mu.Unlock()
	if isDue {
		p.Warn(retrying(err))
	}
}

// ReportFields prints the names that the columns of a table get, so that the user notices a wrong header.
func (p *Put) ReportFields(f input.Found) {
	var names []string
	for _, name := range f.Fields {
		names = append(names, fmt.Sprintf("%.60q", name))
	}
	if len(names) > 0 {
		p.report(f.File + ": the field names are " + strings.Join(names, ", "))
	}
}

// report prints a line. It prints nothing after Run, which the reading goroutine can outlive.
func (p *Put) report(line string) {
	if text.IsTerminal(p.Progress) {
		line = "\r\x1b[K" + line
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.ended {
		fmt.Fprintln(p.Problems, line)
	}
}

// reportUnfinished counts and names the records that the lanes have left. The lanes must have ended.
func (p *Put) reportUnfinished() {
	left := map[outcome][]queued{}
	for _, l := range p.lanes {
		for _, r := range l.pending {
			// The lane would have sent this record again, but the failed attempt may have stored it.
			if r.hasFailed {
				r.outcome = inDoubt
			}
			left[r.outcome] = append(left[r.outcome], r)
		}
	}
	p.add(func(n *PutSummary) {
		n.InDoubt += int64(len(left[inDoubt]))
		n.Failed += int64(len(left[notStored]))
	})
	for _, place := range p.places(left[inDoubt]) {
		p.report(place + ": in doubt: may or may not be stored")
	}
	for _, place := range p.places(left[notStored]) {
		p.report(place + ": not put")
	}
}

// places returns one text for each file that names all of its records, as in "orders.csv, lines 3, 7 to 9".
func (p *Put) places(records []queued) (places []string) {
	slices.SortFunc(records, func(a, b queued) int { return cmp.Compare(a.index, b.index) })
	var lines, numbers []string
	start := 0 // of a run of consecutive records
	for i, r := range records {
		endsFile := i+1 == len(records) || records[i+1].File != r.File
		if !endsFile && records[i+1].index == r.index+1 {
			continue
		}
		lines = append(lines, span(records[start].Line, max(r.Line, r.Last)))
		numbers = append(numbers, span(records[start].index+1, r.index+1))
		start = i + 1
		if endsFile {
			place := r.File + ", " + listOf("line", lines)
			if p.sharesLines {
				place += " (" + listOf("record", numbers) + " of the input)"
			}
			places, lines, numbers = append(places, place), nil, nil
		}
	}
	return places
}

func span(first, last int64) string {
	if first == last {
		return fmt.Sprint(first)
	}
	return fmt.Sprintf("%d to %d", first, last)
}

func listOf(noun string, spans []string) string {
	list := strings.Join(spans, ", ")
	if strings.Contains(list, " ") {
		noun += "s"
	}
	return noun + " " + list
}

func (p *Put) progress(time.Duration) string {
	n := p.counts()
	s := fmt.Sprintf("%s, %s, %s/s", text.Plural(n.Records, "record"), text.Bytes(n.Bytes), text.Count(text.PerSecond(n.Records, time.Since(p.began))))
	if n.Retried > 0 {
		s += fmt.Sprintf(", %s retried", text.Count(n.Retried))
	}
	return s
}

// A PutSummary is the result of a put. Its counts are records.
type PutSummary struct {
	Stream  string `json:"stream"`
	Records int64  `json:"records"`
	Bytes   int64  `json:"bytes"`
	TookMs  int64  `json:"tookMs"`
	Retried int64  `json:"retried"`
	Failed  int64  `json:"failed"`
	InDoubt int64  `json:"inDoubt"`
	Empty   int64  `json:"empty"`
	LeftOut int64  `json:"leftOut"` // lines
}

// Summary returns the result of Run, with the number of lines that the reader has left out.
func (p *Put) Summary(leftOut int64) PutSummary {
	s := p.counts()
	s.Stream, s.TookMs, s.LeftOut = p.Stream, time.Since(p.began).Milliseconds(), leftOut
	return s
}

func (s PutSummary) String() string {
	took := time.Duration(max(s.TookMs, 1)) * time.Millisecond
	line := fmt.Sprintf("%s (%s) put into %s in %s, %s/s", text.Plural(s.Records, "record"), text.Bytes(s.Bytes), s.Stream,
		took, text.Count(text.PerSecond(s.Records, took)))
	add := func(n int64, what string) {
		if n > 0 {
			line += "; " + text.Count(n) + " " + what
		}
	}
	add(s.Retried, "retried")
	add(s.Failed, "FAILED")
	add(s.InDoubt, "IN DOUBT")
	add(s.Empty, "empty")
	if s.LeftOut > 0 {
		line += "; " + text.Plural(s.LeftOut, "line") + " left out"
	}
	return line
}
