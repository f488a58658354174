package shards

import (
	"testing"
	"time"
)

func TestOnlyALagThatGrowsInTotalIsReported(t *testing.T) {
	type replicas = map[uint64]replicaLag
	at := func(durable, end uint64) replicaLag { return replicaLag{"b", durable, end, int64(end - durable)} }
	for name, c := range map[string]struct {
		before, after replicas
		want          int64
	}{
		"falls behind":        {replicas{1: at(0, 100)}, replicas{1: at(50, 300)}, 150},
		"makes no progress":   {replicas{1: at(0, 100)}, replicas{1: at(0, 300)}, 200},
		"catches up":          {replicas{1: at(0, 100)}, replicas{1: at(90, 110)}, 0},
		"keeps up":            {replicas{1: at(99, 100)}, replicas{1: at(290, 300)}, 0},
		"waits for its turn":  {replicas{1: at(0, 100), 2: at(0, 100)}, replicas{2: at(0, 110)}, 0},
		"begins another copy": {replicas{1: at(0, 100)}, replicas{1: at(90, 110), 2: at(0, 1000)}, 0},
	} {
		now := time.Now()
		var got int64
		for _, l := range growingLags(lagSample{now, c.before}, lagSample{now.Add(time.Second), c.after}) {
			got += l.BytesPerSecond
		}
		if got != c.want {
			t.Errorf("a follower that %s: its lag grows by %d bytes/s, want %d", name, got, c.want)
		}
	}
}
