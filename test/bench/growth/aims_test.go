//go:build linux

package main

import (
	"maps"
	"strings"
	"testing"
)

func TestVerdicts(t *testing.T) {
	good := map[string][]float64{rowMB: {75, 10, 80}, rowP99: {100, 900, 110}, rowRefused: {0, 0, 0}, rowOnDisk: {1.1, 1.05, 1.2}}
	for _, c := range []struct {
		name, row string
		values    []float64
		want      string
	}{
		{"medians decide", rowMB, good[rowMB], "MB/s 0.75 ×, p99 2.75 ×, refusals in the worst round 0, bytes on disk 1.10 | at least 0.7 ×, at most 3 ×, at most 0, at most 1.1 | met |"},
		{"less throughput is worse", rowMB, []float64{60, 60, 60}, "| missed: MB/s |"},
		{"one good round", rowP99, []float64{100, 200, 200}, "| missed: p99 (but met in a round) |"},
		{"one round with refusals", rowRefused, []float64{0, 500, 0}, "| missed: refusals in the worst round |"},
		{"a missing figure is not a met aim", rowOnDisk, nil, "| not measured |"},
	} {
		large := maps.Clone(good)
		large[c.row] = c.values
		shards := &table{columns: []*column{
			{size: 100, values: map[string][]float64{rowMB: {100, 100, 100}, rowP99: {40, 40, 40}}},
			{size: 10_000, values: large},
		}}
		lines := strings.Split(strings.TrimSpace(verdicts(map[string]*table{"shards": shards})), "\n")[2:]
		if !strings.HasSuffix(lines[0], c.want) {
			t.Errorf("%s: got %q, want the end %q", c.name, lines[0], c.want)
		}
		for _, line := range lines[1:] {
			if !strings.HasSuffix(line, "| not measured |") {
				t.Errorf("a dimension that was left out has the verdict %q", line)
			}
		}
	}
}
