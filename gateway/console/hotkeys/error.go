package hotkeys

import (
	"math"
	"slices"

	"shardstream/stream"
)

// This file tells how far a sample can be wrong about where to split a shard. A stratum is a group of runs of batches whose
// records have similar sizes, and a draw is one run that the sample has read.

// maxError is the share of a shard's load by which a prediction may be wrong.
const maxError = 0.1

// errorOf returns the share of the load that the estimate may place on the wrong side of a split: two standard deviations at
// the worst of the steps, plus the unread load of the strata with fewer than leastDraws hits. listed is the total of all
// strata.
//
// This is the usual variance of a stratified sample. Each stratum adds its own variance, times its squared share of the load,
// times the share of its records that was not read (the finite population correction).
func errorOf(strata []*stratum, listed Amount, steps []Step) float64 {
	variances, unknown := make([]float64, len(steps)), 0.0
	for _, s := range strata {
		weight := s.total.load() / listed.load()
		unread := 1 - s.drawn().Records/s.total.Records
		hits := 0
		for _, d := range s.draws {
			hits += d.hits
		}
		if hits < leastDraws {
			unknown += weight * unread
			continue
		}
		for i, variance := range s.variances(steps, float64(hits)) {
			variances[i] += weight * weight * unread * variance
		}
	}
	return 2*math.Sqrt(slices.Max(variances)) + unknown
}

// variances returns, for each step, the variance of the stratum's estimated share of bytes up to the step's hash key. It takes
// the larger of two estimates: the variance of the mean of the draws, and the binomial variance of the records read.
func (s *stratum) variances(steps []Step, hits float64) []float64 {
	sums, squares := make([]float64, len(steps)), make([]float64, len(steps))
	for _, d := range s.draws {
		for i, share := range d.sharesUpTo(steps) {
			sums[i] += float64(d.hits) * share
			squares[i] += float64(d.hits) * share * share
		}
	}
	variances := make([]float64, len(steps))
	records := s.drawn().Records
	for i := range steps {
		mean := sums[i] / hits
		betweenDraws := (squares[i]/hits - mean*mean) / (hits - 1)
		betweenRecords := mean * (1 - mean) / records // a few draws can agree by chance
		variances[i] = max(0, betweenDraws, betweenRecords)
	}
	return variances
}

// sharesUpTo returns the share of a draw's bytes up to each step.
func (d *draw) sharesUpTo(steps []Step) []float64 {
	shares, total := make([]float64, len(steps)), max(1, d.counts.total().Bytes)
	for key, a := range d.counts {
		i, _ := slices.BinarySearchFunc(steps, key.Hash, func(s Step, hash stream.HashKey) int { return s.hash.Compare(hash) })
		if key.Routed && i < len(shares) {
			shares[i] += a.Bytes / total
		}
	}
	for i := 1; i < len(shares); i++ {
		shares[i] += shares[i-1]
	}
	return shares
}
