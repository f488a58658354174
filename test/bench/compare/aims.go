//go:build linux

package main

import (
	"fmt"
	"strings"
)

// stallNoise allows for the noise of a single stall, if `all` must be no worse than the earlier program.
const stallNoise = 1.05

// aims returns a Markdown table with a line for each aim. tables has the columns of each table by its name.
func aims(tables map[string][]column) string {
	var b strings.Builder
	b.WriteString("| work | beside | `all` | its aim | `two` | its aim |\n| --- | ---: | ---: | --- | ---: | --- |\n")
	line := func(work, beside, all, two string) {
		fmt.Fprintf(&b, "| %s | %s | %s | %s |\n", work, beside, all, two)
	}
	cluster, node, stall, burst := tables["cluster"], tables["node"], tables["stall"], tables["burst"]

	for _, aim := range []struct {
		load
		all, two float64
	}{{sixteenConnections, 1.5, 2}, {oneConnection, 1.1, 1.3}, {batches, 2, 2}} {
		row := aim.rate()
		peer := find(cluster, "jetstream", row)
		line(row, named("JetStream", peer), atLeast(find(cluster, "all", row), peer, aim.all), atLeast(find(cluster, "two", row), peer, aim.two))
	}
	row := sixteenConnections.processor()
	peer := find(cluster, "jetstream", row)
	line(row, named("JetStream", peer), atMost(find(cluster, "all", row), peer, 200), atMost(find(cluster, "two", row), peer, 150))

	for _, aim := range []struct {
		row string
		two float64
	}{{rowWorstP99, 15}, {rowWorstP999, 50}} {
		peer, earlier := bestPeer(stall, aim.row), find(stall, "before", aim.row)
		line("a stalling disk, "+aim.row, named("JetStream", peer)+", "+named("before", earlier),
			atMost(find(stall, "all", aim.row), peer, stallNoise*earlier), atMost(find(stall, "two", aim.row), peer, aim.two))
	}

	row = sixteenConnections.rate()
	peer = find(node, "ferrokinesis", row)
	line("one node, "+row, named("ferrokinesis", peer), atLeast(find(node, "node", row), peer, 1), "|")

	all, two := find(burst, "all-spread", rowBurstEnd), find(burst, "two-spread", rowBurstEnd)
	line("a burst, "+rowBurstEnd, named("spread", all)+" and "+cell(two, 0),
		atLeast(find(burst, "all", rowBurstEnd), all, 0.9), atLeast(find(burst, "two", rowBurstEnd), two, 0.9))
	return b.String()
}

// find returns the best median of a system in a row, or 0 if it was not measured.
func find(columns []column, key, row string) float64 {
	return best(columns, key, row).median(row)
}

func named(name string, v float64) string { return name + " " + cell(v, 0) }

// atLeast returns the cells of a figure that must reach factor times base.
func atLeast(v, base, factor float64) string {
	return fmt.Sprintf("%s | %g ×: %s", cell(v, base), factor, verdict(v > 0 && base > 0, v >= factor*base))
}

// atMost returns the cells of a figure that must not exceed limit. base only serves for the ratio.
func atMost(v, base, limit float64) string {
	return fmt.Sprintf("%s | %s: %s", cell(v, base), cell(limit, 0), verdict(v > 0 && limit > 0, v <= limit))
}

func verdict(measured, met bool) string {
	switch {
	case !measured:
		return "not measured"
	case met:
		return "met"
	}
	return "**missed**"
}
