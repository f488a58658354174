package rejections

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"shardstream/gateway/kinesis"
)

func TestOnlyLastingRejectionsAreReported(t *testing.T) {
	for _, c := range []struct {
		name, code   string
		calls, pause int
		reported     bool
	}{
		{"a failover", kinesis.CodeServiceUnavailable, 10, 1, false},
		{"an overload", kinesis.CodeServiceUnavailable, 20, 1, true},
		{"the timeouts of one client", kinesis.CodeInternalFailure, 3, 10, true},
		{"rare failures", kinesis.CodeInternalFailure, 20, 30, false},
		{"a disabled key", kinesis.CodeKMSDisabled, 20, 1, true},
		{"the client's mistake", kinesis.CodeAccessDenied, 20, 1, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			var tracker Tracker
			for range c.calls {
				time.Sleep(time.Duration(c.pause) * time.Second)
				tracker.Failed("PutRecord", c.code)
			}
			if got := tracker.Lasting(); (len(got) > 0) != c.reported || c.reported && got[0].Requests != uint64(c.calls) {
				t.Errorf("%s: got %v", c.name, got)
			}
			time.Sleep(maxPause + time.Second)
			if got := tracker.Lasting(); len(got)+len(tracker.current) > 0 {
				t.Errorf("%s: %v remains after its end", c.name, tracker.current)
			}
		})
	}
}

func TestManyTenantsDoNotHideAFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var tracker Tracker
		for range 20 {
			time.Sleep(time.Second)
			tracker.Failed("GetRecords", kinesis.CodeInternalFailure)
			for i := range 2000 {
				tracker.OverQuota(fmt.Sprint("tenant-", i/2), "requests-per-second")
			}
		}
		if got := tracker.Lasting(); len(got) != maxReported || got[0].Operation != "GetRecords" {
			t.Errorf("got %v", got)
		}
	})
}
