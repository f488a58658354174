package health_test

import (
	"strings"
	"testing"
	"time"

	"shardstream/admin/health"
	"shardstream/admin/health/healthtest"
	pb "shardstream/proto/shardstream/v1"
)

func TestBackupFindingsLeaveTheClusterHealthy(t *testing.T) {
	hour := time.Hour.Milliseconds()
	for want, outcome := range map[string]*pb.BackupOutcome{
		"":                                       {MaxAgeMs: 3 * hour},
		"the last backup to /b has failed: full": {Problem: "full", MaxAgeMs: hour},
		"/b has had no complete backup for 2h0m0s": {MaxAgeMs: hour},
		"cluster drill also backs up to /b":        {Rival: "drill"},
	} {
		v := healthtest.ThreeNodes(1)
		v.Meta.Cluster.NowMs = time.Now().Add(-2 * time.Hour).UnixMilli() // the backup was the last command
		v.Meta.Cluster.Backups = []*pb.BackupNote{{Location: "/b", Outcome: outcome, CompletedMs: v.Meta.Cluster.NowMs}}
		report := health.Examine(v)
		var got []string
		for _, f := range report.Findings {
			got = append(got, f.What)
		}
		if strings.Join(got, "; ") != want || !report.Healthy() {
			t.Errorf("got %v, want the note %q", report.Findings, want)
		}
	}
}
