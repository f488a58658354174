package tails

import (
	"testing"
	"testing/synctest"
	"time"
)

const testInterval = 100 * time.Millisecond

func TestOnlyABusyReaderIsPaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, off := pace{interval: testInterval}, pace{}
		for _, step := range []struct {
			name   string
			events int
			gap    time.Duration
			paced  int
		}{
			{"a burst", burstEvents, 0, 0},
			{"a longer burst", 1000, 0, 1000},
			{"paced events with a round trip", 100, testInterval + 20*time.Millisecond, 100},
			{"a quiet shard", 1, time.Second, 0},
			{"five events per second", 100, 2 * testInterval, 0},
		} {
			paced := 0
			for range step.events {
				time.Sleep(step.gap)
				p.count()
				off.count()
				if p.isBusy() {
					paced++
				}
				if off.isBusy() {
					t.Fatalf("%s: a reader without an interval is paced", step.name)
				}
			}
			if paced != step.paced {
				t.Errorf("%s: %d credits wait, want %d", step.name, paced, step.paced)
			}
		}
	})
}
