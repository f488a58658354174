//go:build linux

package main

import (
	"slices"
	"strings"
	"testing"
)

func TestAimsCompareWithTheBetterLayout(t *testing.T) {
	rate, processor := sixteenConnections.rate(), sixteenConnections.processor()
	got := aims(map[string][]column{
		"cluster": {
			{key: "all", figures: []figure{{rate, 6000}, {processor, 210}, {oneConnection.rate(), 900}}},
			{key: "two", figures: []figure{{rate, 7000}, {processor, 140}}},
			{key: "jetstream", peer: true, figures: []figure{{rate, 2000}, {processor, 350}}},
			{key: "jetstream", peer: true, figures: []figure{{rate, 4000}, {processor, 700}}},
		},
		"stall": {{key: "all", figures: []figure{{rowWorstP99, 200}}}, {key: "two", figures: []figure{{rowWorstP99, 16}}}},
	})
	for _, want := range []string{
		"| JetStream 4,000 | 6,000 (1.50 ×) | 1.5 ×: met | 7,000 (1.75 ×) | 2 ×: **missed** |",
		"| JetStream 350 | 210 (0.60 ×) | 200: **missed** | 140 (0.40 ×) | 150: met |",
		"| JetStream - | 900 | 1.1 ×: not measured | - | 1.3 ×: not measured |",
		"| JetStream -, before - | 200 | -: not measured | 16 | 15: **missed** |",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("no line has %q:\n%s", want, got)
		}
	}
}

func TestEachServerAndRoleHasAStall(t *testing.T) {
	var played turns
	var got []int
	for _, raft := range []int{3, 3, 1, 1, 1} { // the raft leader moves just before its turn
		server, _ := played.next(roles{raftLeader: raft, leaders: []int{2}})
		got = append(got, server)
	}
	if want := []int{1, 2, 1, 3, 0}; !slices.Equal(got, want) {
		t.Errorf("the turns are %v, want %v", got, want)
	}
}
