package broker

import (
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	pb "shardstream/proto/shardstream/v1"
)

func TestBackupOutcomeIsExported(t *testing.T) {
	registry := prometheus.NewPedanticRegistry()
	b := open(t, t.TempDir(), func(c *Config) { c.Registerer = registry })
	defer closeBroker(t, b)
	_, err := b.Cluster().Propose(t.Context(), &pb.ProposeRequest{Command: &pb.Command{Op: &pb.Command_NoteBackup{NoteBackup: &pb.NoteBackup{
		Location: "/b", Step: &pb.NoteBackup_Outcome{Outcome: &pb.BackupOutcome{Problem: "full", MaxAgeMs: 3_600_000}},
	}}}})
	must(t, err)
	families, err := registry.Gather()
	must(t, err)
	got := make(map[string]float64)
	for _, f := range families {
		if name, ok := strings.CutPrefix(f.GetName(), "shardstream_backup_"); ok && len(f.Metric) == 1 && f.Metric[0].Label[0].GetValue() == "/b" {
			got[name] = f.Metric[0].GetGauge().GetValue()
		}
	}
	if len(got) != 4 || got["failed"] != 1 || got["location_shared"] != 0 || got["max_age_seconds"] != 3600 || got["age_seconds"] > 3600 {
		t.Errorf("got %v", got)
	}
}
