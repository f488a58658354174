package health

import (
	"testing"

	pb "shardstream/proto/shardstream/v1"
)

// Below FeatureBackupFailures, a note has no time of its failure.
func TestBackupLineHasAFailureWithoutATime(t *testing.T) {
	note := &pb.BackupNote{Location: "/nightly", CompletedMs: 1000, Outcome: &pb.BackupOutcome{Problem: "the disk is full"}}
	got := Backups(&pb.ClusterInfo{Backups: []*pb.BackupNote{note}})[0].String()
	if want := "/nightly: last success 1970-01-01T00:00:01.000Z, the last run has failed"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
