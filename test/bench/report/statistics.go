package report

import (
	"fmt"
	"math"
	"slices"

	"shardstream/internal/text"
)

// An Estimate is a value with its standard error, which is NaN after a single round.
type Estimate struct{ Value, StandardError float64 }

// Mean returns the arithmetic mean. Its value is NaN if there are no values.
func Mean(values []float64) Estimate {
	n := float64(len(values))
	sum := 0.0
	for _, v := range values {
		sum += v
	}
	mean := sum / n
	squares := 0.0
	for _, v := range values {
		squares += (v - mean) * (v - mean)
	}
	return Estimate{mean, math.Sqrt(squares / (n - 1) / n)}
}

// pairedRatio returns the geometric mean of values[i]/bases[i]. Pairing by round cancels slow changes of the machine.
// The ratio is NaN unless all pairs are positive.
func pairedRatio(values, bases []float64) Estimate {
	var logs []float64
	for i := range min(len(values), len(bases)) {
		if values[i] <= 0 || bases[i] <= 0 {
			return Mean(nil)
		}
		logs = append(logs, math.Log(values[i]/bases[i]))
	}
	center := Mean(logs)
	ratio := math.Exp(center.Value)
	return Estimate{ratio, ratio * center.StandardError}
}

// String formats both numbers with the same number of decimals.
func (e Estimate) String() string {
	format := func(v float64) string {
		switch size := math.Abs(e.Value); {
		case size < 10:
			return fmt.Sprintf("%.2f", v)
		case size < 100:
			return fmt.Sprintf("%.1f", v)
		}
		return text.Count(int(math.Round(v)))
	}
	switch {
	case math.IsNaN(e.Value):
		return "-"
	case math.IsNaN(e.StandardError):
		return format(e.Value)
	}
	return format(e.Value) + " ± " + format(e.StandardError)
}

// Quantile interpolates between the two nearest values. It returns NaN if there are no values.
func Quantile(values []float64, q float64) float64 {
	if len(values) == 0 {
		return math.NaN()
	}
	sorted := slices.Sorted(slices.Values(values))
	rank := q * float64(len(sorted)-1)
	below := sorted[int(rank)]
	above := sorted[int(math.Ceil(rank))]
	return below + (above-below)*(rank-math.Floor(rank))
}
