package volume

import (
	"testing"
	"time"
)

func TestRequestsWaitForBothLimits(t *testing.T) {
	var q queue
	q.setLimits(Limits{Throughput: 1000, IOPS: 1})
	start := time.Unix(0, 0)
	for _, request := range []struct {
		name        string
		bytes       int
		arrival, at time.Duration
	}{
		{"a large request", 4000, 0, 4 * time.Second},
		{"a small request behind it", 1, time.Second, 5 * time.Second},
		{"a request after an idle period", 2000, time.Minute, 62 * time.Second},
	} {
		got := q.add(start.Add(request.arrival), request.bytes).Sub(start)
		if want := request.at + latency; got != want {
			t.Errorf("%s completes at %s, want %s", request.name, got, want)
		}
	}
}
