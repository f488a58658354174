//go:build linux

package main

import "testing"

func TestSearchFindsTheCapacity(t *testing.T) {
	for _, capacity := range []float64{300, 990, 1000, 1100, 7777, 250_000} {
		tests := 0
		got, _ := searchRate(1000, 100, func(rate float64) (bool, error) {
			tests++
			return rate <= capacity, nil
		})
		if got > capacity || got*resolution*1.001 < capacity || tests > 16 {
			t.Errorf("capacity %v: found %v with %d tests", capacity, got, tests)
		}
	}
}

func TestOnlyAPassedRateIsConfirmed(t *testing.T) {
	for capacity, least := range map[float64]float64{900: 850, 600: 490, 250: 180} {
		tests := 0
		got, _ := confirmRate(1000, 100, func(rate float64) (bool, error) {
			tests++
			return rate <= capacity, nil
		})
		if got > capacity || got < least || tests > 10 {
			t.Errorf("confirmed %v in %d tests with a capacity of %v", got, tests, capacity)
		}
	}
}

func TestASystemThatSustainsNothingHasNoRate(t *testing.T) {
	never := func(float64) (bool, error) { return false, nil }
	found, _ := searchRate(1000, 100, never)
	confirmed, _ := confirmRate(1000, 100, never)
	if found != 0 || confirmed != 0 {
		t.Errorf("found %v and confirmed %v", found, confirmed)
	}
}
