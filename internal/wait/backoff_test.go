package wait

import (
	"math"
	"testing"
	"time"
)

func TestBackoffDoublesUpToItsMaximum(t *testing.T) {
	for b, pauses := range map[Backoff][]time.Duration{
		{First: 10, Max: 75}: {10, 20, 40, 75, 75},
		{First: 10, Max: 80}: {10, 20, 40, 80, 80},
		{First: 10, Max: 81}: {10, 20, 40, 80, 81},
		{First: 10, Max: 5}:  {5, 5},
		{First: 10, Max: 0}:  {0, 0},
	} {
		var previous time.Duration
		for n, want := range pauses {
			previous = b.Next(previous)
			if previous != want || b.Pause(n) != want {
				t.Errorf("%+v, pause %d: Next returns %d and Pause %d, want %d", b, n, previous, b.Pause(n), want)
			}
		}
	}
}

func TestBackoffDoesNotOverflow(t *testing.T) {
	b := Backoff{First: time.Second, Max: math.MaxInt64}
	for _, got := range []time.Duration{b.Next(b.Max/2 + 1), b.Next(b.Max), b.Pause(34), b.Pause(64), b.Pause(math.MaxInt)} {
		if got != b.Max {
			t.Errorf("got %d, want the maximum", got)
		}
	}
}
