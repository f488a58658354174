// Package hotkeys estimates how a shard's load is spread over partition keys, from a sample of its recent batches.
//
// The shard leader lists runs of batches with their sizes. Runs whose records have a similar size form a stratum, so that
// a few large records are found beside many small ones. Each stratum gets a part of the read budget, and its runs are drawn
// evenly over time, in proportion to their bytes. The differences between the draws give the estimate's error.
//
// A run is a series of consecutive batches, and a draw is a run that is chosen and read. The load of some records is the share
// of a shard's write limit that they use, by count or by bytes, whichever is more.
package hotkeys

import (
	"cmp"
	"maps"
	"math"
	"math/bits"
	"slices"

	"shardstream/internal/throttle"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

const (
	// maxDraws is the most draws that the strata divide among them by their loads.
	maxDraws = 128
	// A stratum needs leastDraws for an error estimate. Runs are read whole, so that may take the reads beyond their
	// budget, but not beyond maxOverdraft times it.
	leastDraws   = 2
	maxOverdraft = 3
)

// Key is a partition key. Routed means that its Hash has selected the shard.
type Key struct {
	Name   string
	Hash   stream.HashKey
	Routed bool
}

// Amount counts records, and the bytes of their data and partition keys.
type Amount struct{ Records, Bytes float64 }

// Plus returns the sum of two amounts.
func (a Amount) Plus(b Amount) Amount { return Amount{a.Records + b.Records, a.Bytes + b.Bytes} }

func (a Amount) minus(b Amount) Amount { return Amount{a.Records - b.Records, a.Bytes - b.Bytes} }

func (a Amount) times(factor float64) Amount { return Amount{a.Records * factor, a.Bytes * factor} }

// load weighs an amount by the write limit that it uses most.
func (a Amount) load() float64 {
	return max(a.Records/float64(throttle.WriteRecords.PerSecond), a.Bytes/float64(throttle.WriteBytes.PerSecond))
}

// Counts has the amount of each key.
type Counts map[Key]Amount

func (c Counts) total() (sum Amount) {
	for _, a := range c {
		sum = sum.Plus(a)
	}
	return sum
}

func amountOf(r *pb.BatchRun) Amount { return Amount{float64(r.Records), float64(r.Bytes)} }

// A stratum has runs with records of a similar size, in the order of their arrival.
type stratum struct {
	runs  []*pb.BatchRun
	total Amount
	draws []*draw
}

// A draw is a run that is read.
type draw struct {
	run    *pb.BatchRun
	hits   int    // how often it was drawn
	stands Amount // the part of the stratum that it stands for
	counts Counts
}

// stratify returns the strata of some runs, the busiest first.
func stratify(runs []*pb.BatchRun) []*stratum {
	byClass := make(map[int]*stratum)
	for _, r := range runs {
		class := bits.Len64(r.Bytes/max(1, r.Records)) / 2 // each spans a factor of 4
		if byClass[class] == nil {
			byClass[class] = new(stratum)
		}
		s := byClass[class]
		s.runs, s.total = append(s.runs, r), s.total.Plus(amountOf(r))
	}
	return slices.SortedFunc(maps.Values(byClass), func(a, b *stratum) int { return cmp.Compare(b.total.load(), a.total.load()) })
}

// plan sets the draws of all strata, for reads of about budget bytes. A stratum gets draws in proportion to its load, but at
// least leastDraws. It loses draws again until they fit into what the busier strata have left of the overdraft.
func plan(strata []*stratum, budget float64) {
	allLoads := 0.0
	for _, s := range strata {
		allLoads += s.total.load()
	}
	left := maxOverdraft * budget
	for _, s := range strata {
		share := s.total.load() / allLoads
		draws := max(leastDraws, int(share*min(maxDraws, budget/s.meanDrawBytes())))
		s.draw(draws)
		for s.drawn().Bytes > left {
			draws--
			s.draw(draws)
		}
		if draws == 0 && s == strata[0] { // even a tenant with a small quota gets to see some keys
			s.draw(1)
		}
		left = max(0, left-s.drawn().Bytes)
	}
}

// meanDrawBytes returns the expected size of a draw. A run's chance is proportional to its size, so that is the sum of the
// squared sizes divided by the sum of the sizes.
func (s *stratum) meanDrawBytes() float64 {
	squares := 0.0
	for _, r := range s.runs {
		squares += float64(r.Bytes) * float64(r.Bytes)
	}
	return max(1, squares/max(1, s.total.Bytes))
}

// draw chooses n draws, or takes all runs if there are at most n. It lays the runs' bytes end to end, cuts them into n equal
// slices, and draws the run at one point in each slice. Each hit stands for 1/n of the stratum. A large run can be hit several
// times, and is read once.
func (s *stratum) draw(n int) {
	s.draws = nil
	if n >= len(s.runs) {
		for _, r := range s.runs {
			s.draws = append(s.draws, &draw{run: r, hits: 1, stands: amountOf(r)})
		}
		return
	}
	i, passed := 0, float64(s.runs[0].Bytes)
	for j := range n {
		_, jitter := math.Modf(0.5 + float64(j)*math.Phi) // so that the draws do not keep step with producers that take turns
		for point := (float64(j) + jitter) / float64(n) * s.total.Bytes; passed < point && i+1 < len(s.runs); {
			i++
			passed += float64(s.runs[i].Bytes)
		}
		if len(s.draws) == 0 || s.draws[len(s.draws)-1].run != s.runs[i] {
			s.draws = append(s.draws, &draw{run: s.runs[i]})
		}
		d := s.draws[len(s.draws)-1]
		d.hits++
		d.stands = d.stands.Plus(s.total.times(1 / float64(n)))
	}
}

func (s *stratum) drawn() (sum Amount) {
	for _, d := range s.draws {
		sum = sum.Plus(amountOf(d.run))
	}
	return sum
}

// Estimate returns the partition keys of a period in which the shard took the given number of records. runs are all runs of the
// period, or an evenly spread part of them. It calls read for runs with about budget bytes in all, and scales each key's share
// of a draw up to the part of the stratum that the draw stands for, and from there to the whole period.
func Estimate(runs []*pb.BatchRun, records uint64, budget int, read func(*pb.BatchRun) (Counts, error)) (*Sample, error) {
	strata := stratify(runs)
	plan(strata, float64(budget))
	var listed Amount
	for _, s := range strata {
		listed = listed.Plus(s.total)
	}
	scale := float64(records) / listed.Records
	estimated, sampled := make(Counts), 0.0
	for _, s := range strata {
		for _, d := range s.draws {
			var err error
			if d.counts, err = read(d.run); err != nil {
				return nil, err
			}
			found := d.counts.total()
			sampled += found.Records
			for key, a := range d.counts {
				part := Amount{a.Records / found.Records * d.stands.Records, a.Bytes / max(1, found.Bytes) * d.stands.Bytes}
				estimated[key] = estimated[key].Plus(part.times(scale))
			}
		}
	}
	sample := newSample(estimated, int(sampled))
	if sample.Split != nil && errorOf(strata, listed, sample.Split.Steps) > maxError {
		sample.RefuseSplit("the keys differ too much between batches for a sample of this size")
	}
	return sample, nil
}
