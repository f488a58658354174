package main

import (
	"strings"
	"testing"

	"shardstream/admin/health"
	"shardstream/admin/health/healthtest"
)

func TestStatusShowsWhatPutsWaitFor(t *testing.T) {
	const all, two = "wait for all in-sync replicas (--acknowledge all)", "wait for any two of three disks (--acknowledge two)"
	v := healthtest.ThreeNodes(3)
	healthtest.Silence(v, 3)
	for _, step := range [][2]string{{"", all}, {"node-1", all + ", or " + two}, {"node-2", two}} {
		if n := v.Nodes[step[0]]; n != nil {
			n.Status.AcknowledgeTwo = true
		}
		var out strings.Builder
		if must(t, printStatus(&out, v, health.Examine(v))); !strings.Contains(out.String(), "puts:     "+step[1]+"\n") {
			t.Errorf("want %q in:\n%s", step[1], out.String())
		}
	}
}
