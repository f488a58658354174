package tails

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestPauseFollowsTheLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &pacer{interval: time.Millisecond}
		// cycle gives each of some readers an event whenever they may have one, and returns their last pause.
		cycle := func(readers, times int) (pause time.Duration) {
			for range times {
				p.count(readers)
				pause = p.pause(time.Now())
				time.Sleep(pause)
			}
			return pause
		}
		for _, step := range []struct {
			name           string
			readers, times int
			want           time.Duration
		}{
			{"a light load", 2, 1000, minPause},
			{"a burst", 60, 3, minPause},
			{"a steady load", 60, 100, 60 * time.Millisecond},
			{"an overload", 6000, 100, maxPause},
			{"the end of the overload", 1, 3, minPause},
		} {
			if got := cycle(step.readers, step.times); got != step.want {
				t.Errorf("%s: the pause is %v, want %v", step.name, got, step.want)
			}
		}
	})
}
