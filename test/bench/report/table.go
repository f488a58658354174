// Package report collects the figures of a benchmark's rounds, and prints them as Markdown with standard errors.
package report

import (
	"fmt"
	"slices"
	"strings"
)

// A Table has a column for each system or size, and a row for each figure. Both appear in the order of their first use.
type Table struct {
	title         string
	rows, columns []string
	values        map[cell][]float64 // in the order of the rounds
}

type cell struct{ row, column string }

// NewTable returns a table without figures.
func NewTable(title string, columns ...string) *Table {
	return &Table{title: title, columns: slices.Clone(columns), values: make(map[cell][]float64)}
}

// Add adds the figure of one round.
func (t *Table) Add(row, column string, value float64) {
	if !slices.Contains(t.rows, row) {
		t.rows = append(t.rows, row)
	}
	if !slices.Contains(t.columns, column) {
		t.columns = append(t.columns, column)
	}
	c := cell{row, column}
	t.values[c] = append(t.values[c], value)
}

// String returns the means of the rounds.
func (t *Table) String() string {
	return t.markdown(t.title, t.columns, func(c cell) Estimate { return Mean(t.values[c]) })
}

// Ratios returns the figures of one column, divided by those of each other column.
func (t *Table) Ratios(subject string) string {
	others := slices.DeleteFunc(slices.Clone(t.columns), func(column string) bool { return column == subject })
	return t.markdown(subject+", divided by", others, func(c cell) Estimate {
		return pairedRatio(t.values[cell{c.row, subject}], t.values[c])
	})
}

// markdown formats a table and the empty line after it. It returns "" if there are no cells.
func (t *Table) markdown(title string, columns []string, estimate func(cell) Estimate) string {
	if len(t.rows) == 0 || len(columns) == 0 {
		return ""
	}
	var b strings.Builder
	fmt.Fprintf(&b, "| %s | %s |\n", title, strings.Join(columns, " | "))
	fmt.Fprintf(&b, "| --- |%s\n", strings.Repeat(" ---: |", len(columns)))
	for _, row := range t.rows {
		fmt.Fprintf(&b, "| %s |", row)
		for _, column := range columns {
			fmt.Fprintf(&b, " %s |", estimate(cell{row, column}))
		}
		b.WriteString("\n")
	}
	return b.String() + "\n"
}
