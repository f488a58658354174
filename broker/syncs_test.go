package broker

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	pb "shardstream/proto/shardstream/v1"
)

func TestMedianFollowsTheDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSyncTimes()
		expect := func(syncs int, took, want time.Duration) {
			t.Helper()
			for range syncs {
				s.observeJournal(took)
			}
			if got := s.median(); got != want {
				t.Errorf("after %d syncs of %v: median %v, want %v", syncs, took, got, want)
			}
		}
		expect(1, time.Minute, 0)
		expect(4, time.Millisecond, time.Millisecond)
		expect(1000, time.Millisecond, time.Millisecond)
		expect(recentSyncs/2+1, time.Second, time.Second)
		time.Sleep(syncMemory) // simulated time
		expect(0, 0, 0)
	})
}

func TestObservingASyncAllocatesNothing(t *testing.T) {
	s := newSyncTimes()
	if n := testing.AllocsPerRun(1000, func() { s.observeJournal(time.Millisecond) }); n > 0 {
		t.Errorf("%v allocations", n)
	}
}

func TestSyncsReachMetricsAndStatus(t *testing.T) {
	registry := prometheus.NewRegistry()
	b := open(t, t.TempDir(), func(c *Config) { c.Registerer = registry })
	defer closeBroker(t, b)
	s := streamNamed(t, b, "s", 1)
	for range fewestSyncs {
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
	if counts["journal"] < fewestSyncs || counts["raft"] == 0 {
		t.Errorf("the histogram has counted %v", counts)
	}
}
