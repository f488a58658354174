//go:build linux

package main

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"shardstream/internal/text"
)

// A figure is one measured value for a row of a table.
type figure struct {
	row   string // ends with "/s" if more is better
	value float64
}

// A column holds the figures of one system from all rounds.
type column struct {
	key, name string
	peer      bool // the system is another product
	figures   []figure
}

// median returns the median of a row's figures, or 0 if the column has none.
func (c column) median(row string) float64 { return median(c.values(row)) }

// values returns a row's figures in the order of the rounds.
func (c column) values(row string) (values []float64) {
	for _, f := range c.figures {
		if f.row == row {
			values = append(values, f.value)
		}
	}
	return values
}

func median(values []float64) float64 {
	if len(values) == 0 {
		return 0
	}
	values = slices.Sorted(slices.Values(values))
	return (values[(len(values)-1)/2] + values[len(values)/2]) / 2
}

// table formats the medians as Markdown. Shardstream's cells also show their ratio to the best peer.
func table(columns []column) string {
	var b strings.Builder
	var rows []string
	b.WriteString("| |")
	for _, c := range columns {
		fmt.Fprintf(&b, " %s |", c.name)
		for _, f := range c.figures {
			if !slices.Contains(rows, f.row) {
				rows = append(rows, f.row)
			}
		}
	}
	fmt.Fprintf(&b, "\n| --- |%s\n", strings.Repeat(" ---: |", len(columns)))
	for _, row := range rows {
		fmt.Fprintf(&b, "| %s |", row)
		best := bestPeer(columns, row)
		for _, c := range columns {
			if c.peer {
				fmt.Fprintf(&b, " %s |", cell(c.median(row), 0))
			} else {
				fmt.Fprintf(&b, " %s |", cell(c.median(row), best))
			}
		}
		b.WriteString("\n")
	}
	return b.String()
}

// bestPeer returns the best median of a row among the peers, or 0 if no peer has one.
func bestPeer(columns []column, row string) (best float64) {
	for _, c := range columns {
		if v := c.median(row); c.peer && isBetter(row, v, best) {
			best = v
		}
	}
	return best
}

// best returns the column with the best median of a row among those with a key. It is empty if none has the row.
func best(columns []column, key, row string) (found column) {
	for _, c := range columns {
		if c.key == key && isBetter(row, c.median(row), found.median(row)) {
			found = c
		}
	}
	return found
}

func isBetter(row string, v, other float64) bool {
	return v > 0 && (other == 0 || (v > other) == strings.HasSuffix(row, "/s"))
}

// cell formats a figure with its ratio to base. 0 stands for a figure that was not measured.
func cell(v, base float64) string {
	switch {
	case v == 0:
		return "-"
	case base == 0:
		return number(v)
	}
	return fmt.Sprintf("%s (%.2f ×)", number(v), v/base)
}

// rates lists the rates among figures.
func rates(figures []figure) (list string) {
	for _, f := range figures {
		if strings.HasSuffix(f.row, "/s") {
			list += " " + number(f.value)
		}
	}
	return list
}

func number(v float64) string {
	if v < 100 && v != math.Trunc(v) {
		return fmt.Sprintf("%.2f", v)
	}
	return text.Count(int(math.Round(v)))
}
