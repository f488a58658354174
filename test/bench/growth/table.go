//go:build linux

package main

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"shardstream/internal/text"
)

// A table holds the figures of one dimension from all rounds.
type table struct {
	name    string
	rows    []string
	columns []*column
}

type column struct {
	size   int
	label  string
	values map[string][]float64 // by row
}

func (t *table) add(c *column, row string, value float64) {
	if !slices.Contains(t.rows, row) {
		t.rows = append(t.rows, row)
	}
	c.values[row] = append(c.values[row], value)
}

// values returns the figures of all rounds for a row and a size. t is nil if its dimension was left out.
func (t *table) values(row string, size int) []float64 {
	if t != nil {
		for _, c := range t.columns {
			if c.size == size {
				return c.values[row]
			}
		}
	}
	return nil
}

// median returns NaN if there are no values.
func median(values []float64) float64 {
	if len(values) == 0 {
		return math.NaN()
	}
	values = slices.Sorted(slices.Values(values))
	return (values[(len(values)-1)/2] + values[len(values)/2]) / 2
}

// String formats the medians as Markdown, each with its ratio to the first column.
func (t *table) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "| %s |", t.name)
	for _, c := range t.columns {
		fmt.Fprintf(&b, " %s |", c.label)
	}
	fmt.Fprintf(&b, "\n| --- |%s\n", strings.Repeat(" ---: |", len(t.columns)))
	for _, row := range t.rows {
		fmt.Fprintf(&b, "| %s |", row)
		first := median(t.columns[0].values[row])
		for i, c := range t.columns {
			if v := median(c.values[row]); i > 0 && first > 0 && !math.IsNaN(v) {
				fmt.Fprintf(&b, " %s (%.2f ×) |", number(v), v/first)
			} else {
				fmt.Fprintf(&b, " %s |", number(v))
			}
		}
		b.WriteString("\n")
	}
	return b.String()
}

func number(v float64) string {
	switch {
	case math.IsNaN(v):
		return "-"
	case v < 100 && v != math.Round(v):
		return fmt.Sprintf("%.2f", v)
	}
	return text.Count(int(math.Round(v)))
}
