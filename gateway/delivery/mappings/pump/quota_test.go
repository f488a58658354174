package pump

import (
	"fmt"
	"testing"
	"time"

	"shardstream/gateway/access/quota"
	"shardstream/gateway/delivery/outcall/function"
	"shardstream/internal/ownstore/checkpoints"
	pb "shardstream/proto/shardstream/v1"
)

// startWithRate puts 100 records of 1,000 bytes, and starts a gateway with a read rate. It returns the charged bytes.
func (w *world) startWithRate(rate int) (charged *int) {
	for i := range 100 {
		w.put(0, fmt.Sprintf("%-999d", i))
	}
	var limiter quota.Limiter
	began, charged := time.Now(), new(int)
	w.Do(func() {
		w.start(func(c *Config) {
			c.ChargeRead = func(_, _ string, bytes int) (int, time.Duration) {
				if delay := limiter.Take(int64(rate), time.Since(began), int64(min(bytes, rate))); delay > 0 {
					return 0, delay
				}
				w.Do(func() { *charged += min(bytes, rate) })
				return min(bytes, rate), 0
			}
		})
	})
	return charged
}

func (w *world) expectThrottled() {
	w.T.Helper()
	stored, err := checkpoints.Store(w.store()).Load(w.T.Context(), mappingID)
	if c := stored[mappingID][0]; err != nil || time.Since(time.UnixMilli(c.GetThrottledMs())) > 15*time.Second {
		w.T.Errorf("the checkpoint shows no recent wait: %v, %v", c, err)
	}
}

func TestQuotaSlowsAMappingAndChargesEachRecordOnce(t *testing.T) {
	for _, size := range []uint32{1, 100} { // many short waits, or a long wait
		scenario(t, func(s *pb.MappingSettings) { s.BatchSize, s.MaxRetries = size, 1 }, nil, func(w *world) {
			w.perPut = 100
			w.handler = func(e event) function.Result {
				if len(w.events) == 1 {
					return raises
				}
				return answer("")
			}
			charged := w.startWithRate(1000)
			w.after(50*time.Second, func() {
				if w.expectThrottled(); w.summary().Totals.Handled > 52 {
					t.Errorf("after 50 s: %v", w.summary())
				}
			})
			w.after(time.Minute, func() {
				if w.summary().Totals.Handled != 100 || *charged != 100_000 {
					t.Errorf("%v, with %d bytes charged", w.summary(), *charged)
				}
			})
		})
	}
}

func TestQuotaIsNotSpentOnRecordsThatGrowTooOld(t *testing.T) {
	scenario(t, func(s *pb.MappingSettings) { s.BatchSize, s.MaxAgeS = 10, 60 }, nil, func(w *world) {
		w.perPut = 100
		charged := w.startWithRate(100)
		w.after(110*time.Second, func() {
			w.expectThrottled()
			if sum := w.summary().Totals; sum.Handled != 10 || sum.Discarded != 90 || *charged != 10_000 {
				t.Errorf("%v, with %d bytes charged", sum, *charged)
			}
		})
	})
}
