package broker

import (
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"shardstream/broker/storage/diskhealth"
	pb "shardstream/proto/shardstream/v1"
)

func TestSyncsReachMetricsAndStatus(t *testing.T) {
	registry := prometheus.NewRegistry()
	b := open(t, t.TempDir(), func(c *Config) { c.Registerer = registry })
	defer closeBroker(t, b)
	s := streamNamed(t, b, "s", 1)
	for range diskhealth.FewestSyncs {
		put(t, b, s, 0, "x")
	}
	if status, err := b.Cluster().NodeStatus(t.Context(), &pb.NodeStatusRequest{}); status.GetFsyncNs() <= 0 {
		t.Errorf("the status has no fsync time: %v, %v", status, err)
	}
	families, err := registry.Gather()
	must(t, err)
	counts := make(map[string]uint64)
	for _, f := range families {
		if f.GetName() == "shardstream_fsync_seconds" {
			for _, m := range f.Metric {
				counts[m.Label[0].GetValue()] = m.Histogram.GetSampleCount()
			}
		}
	}
	if counts["journal"] < diskhealth.FewestSyncs || counts["raft"] == 0 {
		t.Errorf("the histogram has counted %v", counts)
	}
}
