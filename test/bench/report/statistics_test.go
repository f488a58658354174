package report

import (
	"math"
	"testing"
)

func TestQuantile(t *testing.T) {
	for q, want := range map[float64]float64{0: 10, 0.5: 25, 0.99: 39.7, 1: 40} {
		if got := Quantile([]float64{40, 10, 30, 20}, q); math.Abs(got-want) > 1e-9 {
			t.Errorf("quantile %v is %v, want %v", q, got, want)
		}
	}
	if got := Quantile(nil, 0.5); !math.IsNaN(got) {
		t.Errorf("the median of no values is %v, want NaN", got)
	}
}

func TestPairedRatio(t *testing.T) {
	for _, c := range []struct {
		name          string
		values, bases []float64
		want          string
	}{
		{"a shared drift cancels", []float64{2, 20, 200}, []float64{1, 10, 100}, "2.00 ± 0.00"},
		{"the error is 2 ln 2", []float64{1, 4}, []float64{1, 1}, "2.00 ± 1.39"},
		{"swapping inverts", []float64{1, 1}, []float64{1, 4}, "0.50 ± 0.35"},
		{"more rounds reduce the error", []float64{1, 4, 1, 4}, []float64{1, 1, 1, 1}, "2.00 ± 0.80"},
		{"one round has no error", []float64{3}, []float64{2}, "1.50"},
		{"a rate of zero has no ratio", []float64{3, 3}, []float64{2, 0}, "-"},
	} {
		if got := pairedRatio(c.values, c.bases).String(); got != c.want {
			t.Errorf("%s: got %s, want %s", c.name, got, c.want)
		}
	}
}
