package health_test

import (
	"strings"
	"testing"

	"shardstream/admin/health"
	"shardstream/admin/health/healthtest"
	pb "shardstream/proto/shardstream/v1"
)

func TestFullDiskIsNamed(t *testing.T) {
	v := healthtest.ThreeNodes(1)
	s := v.Nodes["node-2"].Status
	s.DiskFull, s.DiskFolder = true, "/data/shards"
	if got := health.Examine(v).Findings; len(got) != 1 || !strings.Contains(got[0].What, "free at /data/shards)") {
		t.Errorf("got %+v", got)
	}
}

func TestUnwritableDiskShowsItsError(t *testing.T) {
	for full, want := range map[bool]health.Severity{false: health.Warning, true: health.Critical} {
		v := healthtest.ThreeNodes(1)
		s := v.Nodes["node-2"].Status
		s.DiskFull, s.DiskWriteError, s.Disk = full, "disk quota exceeded", &pb.DiskStatus{Capacity: 1000, Used: 10, HighWaterPercent: 85}
		if got := health.Examine(v).Findings; len(got) != 1 || got[0].Severity != want || !strings.Contains(got[0].What, s.DiskWriteError) {
			t.Errorf("got %+v", got)
		}
		if got := v.Disk("node-2").String(); !strings.HasSuffix(got, "but writes fail") {
			t.Errorf("got %q", got)
		}
	}
}
