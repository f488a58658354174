package health_test

import (
	"strings"
	"testing"

	"shardstream/admin/health"
	"shardstream/admin/health/healthtest"
)

func TestFullDiskIsNamed(t *testing.T) {
	v := healthtest.ThreeNodes(1)
	s := v.Nodes["node-2"].Status
	s.DiskFull, s.DiskFolder = true, "/data/shards"
	if got := health.Examine(v).Findings; len(got) != 1 || !strings.Contains(got[0].What, "free at /data/shards)") {
		t.Errorf("got %+v", got)
	}
}
