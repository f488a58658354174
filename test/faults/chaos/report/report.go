//go:build linux

// Package report writes the results of episodes: as a Markdown table, and as an HTML page
// with a time line of each episode.
package report

import (
	_ "embed"
	"fmt"
	"html/template"
	"io"
	"slices"
	"strings"
	"time"

	"shardstream/test/faults/chaos/judge"
	"shardstream/test/faults/chaos/run"
)

// Row has the totals of a nemesis.
type Row struct {
	Nemesis, What, TLS string
	Episodes, Strikes  int
	Took               time.Duration
	Put, Acknowledged  int
	Unknown, Read      int
	Lost, Twice, Order int
	Other              int // violations of other checks, complaints, problems
	LongestGap         time.Duration
	Failovers          []time.Duration
	FailoverP50, P99   time.Duration
	Slowest            time.Duration
	FailedSeeds        []uint64
	Queue              QueueRow
	Leases             LeaseRow
}

// LeaseRow has the totals of a nemesis for the lease store. Row.Other includes its violations.
type LeaseRow struct {
	run.LeaseTotals
	Violations int // episodes that are not linearizable, or undecided
}

func (l *LeaseRow) add(r *run.Result) {
	l.Calls += r.Leases.Calls
	l.Written += r.Leases.Written
	l.Refused += r.Leases.Refused
	l.Unknown += r.Leases.Unknown
	l.Stall = max(l.Stall, r.Leases.Stall)
	l.Violations += r.Counts[judge.LeasesLinearizable]
}

func leaseRows(results []*run.Result) []*Row {
	return slices.DeleteFunc(Rows(results), func(r *Row) bool { return r.Leases.Calls == 0 })
}

// QueueRow has the totals of a nemesis for the queue. Row.Other includes its violations.
type QueueRow struct {
	Records, Deliveries int
	Violations          [len(queueChecks)]int
	Stall               time.Duration
}

// queueChecks are the checks that have a column in the table of the queue.
var queueChecks = [...]string{judge.AfterAck, judge.NeverDelivered, judge.HeldTwice, judge.OverMax}

func (q *QueueRow) add(r *run.Result) {
	q.Records += r.Queue.Records
	q.Deliveries += r.Queue.Deliveries
	q.Stall = max(q.Stall, r.QueueStall)
	for i, check := range queueChecks {
		q.Violations[i] += r.Counts[check]
	}
}

// queueRows returns the rows of the nemeses that ran with a queue.
func queueRows(results []*run.Result) []*Row {
	return slices.DeleteFunc(Rows(results), func(r *Row) bool { return r.Queue.Records == 0 })
}

// Rows returns one row per nemesis, in the order of the results.
func Rows(results []*run.Result) []*Row {
	var rows []*Row
	of := make(map[string]*Row)
	for _, r := range results {
		row := of[r.Nemesis]
		if row == nil {
			row = &Row{Nemesis: r.Nemesis, What: r.What, TLS: r.TLS}
			of[r.Nemesis] = row
			rows = append(rows, row)
		}
		row.Episodes++
		row.Strikes += r.Strikes
		row.Took += r.Took
		row.Put += r.Put
		row.Acknowledged += r.Acknowledged
		row.Unknown += r.Unknown
		row.Read += r.Read
		row.Leases.add(r)
		if r.Queue != nil {
			row.Queue.add(r)
		}
		for check, n := range r.Counts {
			switch check {
			case judge.Lost:
				row.Lost += n
			case judge.Duplicated:
				row.Twice += n
			case judge.Unordered, judge.KeyOrder, judge.RealTime, judge.ParentLast:
				row.Order += n
			default:
				row.Other += n
			}
		}
		row.Other += len(r.Complaints) + len(r.Problems)
		row.LongestGap = max(row.LongestGap, r.LongestGap)
		row.Failovers = append(row.Failovers, r.Failovers...)
		if !r.OK() {
			row.FailedSeeds = append(row.FailedSeeds, r.Seed)
		}
	}
	for _, row := range rows {
		row.FailoverP50, row.P99 = run.Percentile(row.Failovers, 0.5), run.Percentile(row.Failovers, 0.99)
		row.Slowest = run.Percentile(row.Failovers, 1)
	}
	return rows
}

// Table writes the rows in Markdown.
func Table(w io.Writer, results []*run.Result) error {
	var b strings.Builder
	b.WriteString("| nemesis | TLS | time | records put | read | faults | lost | twice | out of order | other | longest time without writes | a shard accepts writes again: p50 / p99 / max |\n")
	b.WriteString("| --- | --- | ---: | ---: | ---: | ---: | ---: | ---: | ---: | ---: | ---: | ---: |\n")
	for _, r := range Rows(results) {
		again := ""
		if n := len(r.Failovers); n > 0 {
			again = fmt.Sprintf("%s / %s / %s of %d", round(r.FailoverP50), round(r.P99), round(r.Slowest), n)
		}
		fmt.Fprintf(&b, "| %s | %s | %s | %d | %d | %d | %d | %d | %d | %d | %s | %s |\n", r.Nemesis, r.TLS, r.Took.Round(time.Second), r.Put, r.Read,
			r.Strikes, r.Lost, r.Twice, r.Order, r.Other, round(r.LongestGap), again)
	}
	for i, r := range queueRows(results) {
		if i == 0 {
			b.WriteString("\n| nemesis | records | deliveries | delivered after acknowledgement | never delivered | held by two at once | over MaxReceiveCount | longest stall |\n")
			b.WriteString("| --- | ---: | ---: | ---: | ---: | ---: | ---: | ---: |\n")
		}
		q, v := r.Queue, r.Queue.Violations
		fmt.Fprintf(&b, "| %s | %d | %d | %d | %d | %d | %d | %s |\n", r.Nemesis, q.Records, q.Deliveries, v[0], v[1], v[2], v[3], q.Stall)
	}
	for i, r := range leaseRows(results) {
		if i == 0 {
			b.WriteString("\n| nemesis | lease calls | writes done | refused | unknown | episodes not linearizable | longest stall |\n")
			b.WriteString("| --- | ---: | ---: | ---: | ---: | ---: | ---: |\n")
		}
		l := r.Leases
		fmt.Fprintf(&b, "| %s | %d | %d | %d | %d | %d | %s |\n", r.Nemesis, l.Calls, l.Written, l.Refused, l.Unknown, l.Violations, l.Stall)
	}
	_, err := io.WriteString(w, b.String())
	return err
}

func round(d time.Duration) time.Duration {
	if d < time.Second {
		return d.Round(time.Millisecond)
	}
	return d.Round(10 * time.Millisecond)
}

//go:embed page.html
var page string

// HTML writes a page that needs no other files.
func HTML(w io.Writer, title string, results []*run.Result) error {
	t, err := template.New("page").Funcs(template.FuncMap{"round": round, "chart": newChart}).Parse(page)
	if err != nil {
		return err
	}
	return t.Execute(w, struct {
		Title                      string
		Rows, QueueRows, LeaseRows []*Row
		Results                    []*run.Result
	}{title, Rows(results), queueRows(results), leaseRows(results), results})
}

// chart has the coordinates of a time line in SVG.
type chart struct {
	Width, Height int
	Bars          []bar // records acknowledged in each second
	Unknown       []bar
	Latency       string // points of the longest request of each second
	Marks         []mark
	Seconds       int
	MostRecords   int
	MostLatency   time.Duration
}

type bar struct{ X, Y, W, H int }

type mark struct {
	X    int
	Text string
	Heal bool
}

const (
	chartHeight = 120
	perSecond   = 8
)

func newChart(r *run.Result) chart {
	c := chart{Seconds: len(r.Timeline), Width: len(r.Timeline) * perSecond, Height: chartHeight, MostRecords: 1, MostLatency: time.Millisecond}
	for _, s := range r.Timeline {
		c.MostRecords = max(c.MostRecords, s.Acknowledged+s.Unknown)
		c.MostLatency = max(c.MostLatency, s.Longest)
	}
	var line []string
	for i, s := range r.Timeline {
		h := s.Acknowledged * chartHeight / c.MostRecords
		c.Bars = append(c.Bars, bar{i * perSecond, chartHeight - h, perSecond - 1, h})
		if u := s.Unknown * chartHeight / c.MostRecords; u > 0 {
			c.Unknown = append(c.Unknown, bar{i * perSecond, chartHeight - h - u, perSecond - 1, u})
		}
		y := chartHeight - int(int64(s.Longest)*chartHeight/int64(c.MostLatency))
		line = append(line, fmt.Sprintf("%d,%d", i*perSecond+perSecond/2, y))
	}
	c.Latency = strings.Join(line, " ")
	for _, e := range r.Events {
		heals := e.What == "heal" || e.What == "start" || e.What == "SIGCONT" || e.What == "healthy" || e.What == "read to the end" || strings.HasPrefix(e.What, "leads ")
		c.Marks = append(c.Marks, mark{int(e.At.Seconds() * perSecond), fmt.Sprintf("%.2fs %s %s", e.At.Seconds(), e.What, e.Whom), heals})
	}
	return c
}
