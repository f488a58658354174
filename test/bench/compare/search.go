//go:build linux

package main

import "math"

// resolution is the factor between the rate that a search returns and the lowest rate that it saw fail.
const resolution = 1.07

// A rateTest reports whether a system sustains a rate.
type rateTest func(rate float64) (bool, error)

// searchRate returns the highest rate that passes the test, or 0 if the rates down to lowest fail.
// Its steps away from the guess grow, and then it bisects.
func searchRate(guess, lowest float64, sustains rateTest) (float64, error) {
	passed, failed := 0.0, math.Inf(1)
	rate, step := guess, resolution
	for failed > passed*resolution*1.001 && rate >= lowest {
		ok, err := sustains(rate)
		if err != nil {
			return 0, err
		}
		if ok {
			passed = rate
		} else {
			failed = rate
		}
		switch {
		case math.IsInf(failed, 1):
			rate *= step
		case passed == 0:
			rate /= step
		default:
			rate = math.Sqrt(passed * failed)
		}
		step = min(2, step*step)
	}
	return passed, nil
}

// confirmRate returns the first rate from highest downwards that passes the test, or 0 if the rates down to lowest fail.
// It does not bisect, because a passed test takes long, and a failed one ends early. Its steps grow, because on a
// machine that pauses, many rates can fail.
func confirmRate(highest, lowest float64, sustains rateTest) (float64, error) {
	for rate, failures := highest, 0; rate >= lowest; failures++ {
		ok, err := sustains(rate)
		if ok || err != nil {
			return rate, err
		}
		rate /= math.Pow(resolution, float64(1+failures/2))
	}
	return 0, nil
}
