//go:build linux

package main

import (
	"fmt"
	"math"
	"slices"
	"strings"
)

// A check compares one figure with its limit.
type check struct {
	name    string
	value   float64 // NaN if it was not measured
	unit    string
	limit   float64
	atLeast bool // the limit is the lowest good value, not the highest
	noisy   bool // the best round meets the limit
}

func atMost(name string, value float64, unit string, limit float64) check {
	return check{name: name, value: value, unit: unit, limit: limit}
}

// ratio checks a row's figure at one size against that at another size. More is better in rows that end with "/s".
func (t *table) ratio(name, row string, size, base int, limit float64) check {
	values, bases := t.values(row, size), t.values(row, base)
	c := check{name: name, value: median(values) / median(bases), unit: " ×", limit: limit, atLeast: strings.HasSuffix(row, "/s")}
	for i := range min(len(values), len(bases)) {
		c.noisy = c.noisy || c.meets(values[i]/bases[i])
	}
	return c
}

func (c check) meets(v float64) bool { return c.atLeast && v >= c.limit || !c.atLeast && v <= c.limit }

// verdicts returns a Markdown table with a line for each aim.
func verdicts(tables map[string]*table) string {
	shards, release := tables["shards"], tables["release"]
	refused := math.NaN()
	if all := shards.values(rowRefused, 10_000); len(all) > 0 {
		refused = slices.Max(all)
	}
	return "| work | figure | aim | |\n| --- | --- | --- | --- |\n" +
		verdict("puts over 10,000 active shards, beside 100",
			shards.ratio("MB/s", rowMB, 10_000, 100, 0.7), shards.ratio("p99", rowP99, 10_000, 100, 3),
			atMost("refusals in the worst round", refused, "", 0),
			atMost("bytes on disk", median(shards.values(rowOnDisk, 10_000)), "", 1.1)) +
		verdict("puts over 4 shards, beside the release",
			release.ratio("PutRecord", rowSingles, thisProgram, theRelease, 1), release.ratio("PutRecords", rowBatches, thisProgram, theRelease, 1))
}

func verdict(work string, checks ...check) string {
	var figures, aims, missed []string
	outcome := "met"
	for _, c := range checks {
		bound := "at most"
		if c.atLeast {
			bound = "at least"
		}
		figures = append(figures, c.name+" "+number(c.value)+c.unit)
		aims = append(aims, fmt.Sprintf("%s %g%s", bound, c.limit, c.unit))
		switch {
		case math.IsNaN(c.value):
			outcome = "not measured"
		case c.meets(c.value):
		case c.noisy:
			missed = append(missed, c.name+" (but met in a round)")
		default:
			missed = append(missed, c.name)
		}
	}
	if len(missed) > 0 {
		outcome = "missed: " + strings.Join(missed, ", ")
	}
	return fmt.Sprintf("| %s | %s | %s | %s |\n", work, strings.Join(figures, ", "), strings.Join(aims, ", "), outcome)
}
