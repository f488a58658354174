//go:build linux

package main

import "testing"

func TestTableComparesMediansWithTheBestPeer(t *testing.T) {
	got := table([]column{
		{name: "ours", figures: []figure{{"puts/s", 9000}, {"ms", 1}, {"puts/s", 100}, {"ms", 2}, {"puts/s", 3000}, {"MB/s", 400}}},
		{name: "a", peer: true, figures: []figure{{"puts/s", 1000}, {"ms", 3}}},
		{name: "b", peer: true, figures: []figure{{"puts/s", 1500}, {"ms", 6}}},
		{name: "failed", peer: true},
	})
	const want = `| | ours | a | b | failed |
| --- | ---: | ---: | ---: | ---: |
| puts/s | 3,000 (2.00 ×) | 1,000 | 1,500 | - |
| ms | 1.50 (0.50 ×) | 3 | 6 | - |
| MB/s | 400 | - | - | - |
`
	if got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}
