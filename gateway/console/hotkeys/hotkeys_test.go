package hotkeys

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

const testBudget = 4 << 20

// period has 30 s of a shard's records.
type period struct {
	runs    []*pb.BatchRun
	counts  map[*pb.BatchRun]Counts
	records uint64
}

func (p *period) addRun(records, size int, keyOf func() string) {
	run, counts := &pb.BatchRun{Offset: p.records, Records: uint64(records), Bytes: uint64(records * size)}, make(Counts)
	for range records {
		name := keyOf()
		key := Key{name, stream.HashPartitionKey([]byte(name)), true}
		counts[key] = counts[key].Plus(Amount{1, float64(size)})
	}
	p.runs, p.counts[run], p.records = append(p.runs, run), counts, p.records+run.Records
}

func (p *period) estimate(t *testing.T, budget int) (sample *Sample, readBytes uint64) {
	sample, err := Estimate(p.runs, p.records, budget, func(run *pb.BatchRun) (Counts, error) {
		readBytes += run.Bytes
		return p.counts[run], nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return sample, readBytes
}

// worstError returns the largest difference between a child's predicted and real share of the load, at 63 split points.
func (p *period) worstError(s *Sample) (worst float64) {
	all := make(Counts)
	for _, counts := range p.counts {
		for key, a := range counts {
			all[key] = all[key].Plus(a)
		}
	}
	total := all.total()
	for i := uint64(1); i < 64; i++ {
		point := stream.HashKey{Hi: i << 58}
		var actual, predicted Amount
		for key, a := range all {
			if key.Hash.Less(point) {
				actual = actual.Plus(a)
			}
		}
		for _, step := range s.Split.Steps {
			if step.hash.Less(point) {
				predicted = Amount{step.Records * total.Records, step.Bytes * total.Bytes}
			}
		}
		lower, upper := predicted.load()-actual.load(), total.minus(predicted).load()-total.minus(actual).load()
		worst = max(worst, math.Abs(lower)/total.load(), math.Abs(upper)/total.load())
	}
	return worst
}

func periodOf(second func(p *period, second int)) *period {
	p := &period{counts: make(map[*pb.BatchRun]Counts)}
	for i := range 30 {
		second(p, i)
	}
	return p
}

func named(name string) func() string { return func() string { return name } }

func TestSplitIsPredictedWithinTenPoints(t *testing.T) {
	for seed := range uint64(5) {
		random := rand.New(rand.NewPCG(seed, 0))
		uniform := func() string { return fmt.Sprint("user-", random.IntN(1000)) }
		ranks := rand.NewZipf(random, 1.2, 1, 10_000)
		zipf := func() string { return fmt.Sprint("user-", ranks.Uint64()) }
		repeat := func(p *period, runs, records, size int, keyOf func() string) {
			for range runs {
				p.addRun(records, size, keyOf)
			}
		}
		for name, c := range map[string]struct {
			second  func(p *period, second int)
			busiest string
		}{
			"steady single puts":   {func(p *period, _ int) { repeat(p, 28, 32, 1000, uniform) }, ""},
			"steady large batches": {func(p *period, _ int) { repeat(p, 1, 500, 2000, uniform) }, ""},
			"zipf":                 {func(p *period, _ int) { repeat(p, 9, 100, 500, zipf) }, "user-0"},
			"bursts of one key": {func(p *period, second int) {
				repeat(p, 3, 32, 100, uniform)
				if second%5 == 0 {
					p.addRun(500, 9000, named("whale"))
				}
			}, "whale"},
			"rare large records": {func(p *period, _ int) {
				repeat(p, 15, 32, 50, uniform)
				p.addRun(1, 900_000, named("whale"))
			}, "whale"},
			"many small records of one key": {func(p *period, _ int) {
				repeat(p, 25, 32, 20, named("gnat"))
				repeat(p, 5, 10, 4000, uniform)
			}, "gnat"},
			"two producers that take turns": {func(p *period, _ int) {
				for range 16 {
					p.addRun(32, 1000, named("a"))
					p.addRun(32, 1000, uniform)
				}
			}, "a"},
		} {
			p := periodOf(c.second)
			sample, readBytes := p.estimate(t, testBudget)
			if sample.Split == nil {
				t.Fatalf("%s, seed %d: %s", name, seed, sample.NoSplit)
			}
			worst, busiest := p.worstError(sample), sample.Keys[0].Key
			isBusiest := c.busiest == "" || busiest == c.busiest
			if worst > 0.1 || !isBusiest || readBytes > maxOverdraft*testBudget || sample.Records != int(p.records) {
				t.Errorf("%s, seed %d: wrong by %.2f after %d bytes; %s is the busiest of %d records", name, seed, worst, readBytes, busiest, sample.Records)
			}
		}
	}
}

func TestSampleSaysWhenItCannotPredict(t *testing.T) {
	keyPerBurst := periodOf(func(p *period, second int) { p.addRun(500, 2000, named(fmt.Sprint("job-", second))) })
	fewRecords := periodOf(func(p *period, second int) {
		if second < 3 {
			p.addRun(1, 100, named("k"))
		}
	})
	for name, c := range map[string]struct {
		period *period
		budget int
	}{
		"each burst has its own key": {keyPerBurst, testBudget},
		"the quota allows one run":   {periodOf(func(p *period, _ int) { p.addRun(500, 2000, named("k")) }), 1000},
		"few records":                {fewRecords, testBudget},
	} {
		if s, _ := c.period.estimate(t, c.budget); s.Split != nil || s.NoSplit == "" || s.Dominated || len(s.Keys) == 0 {
			t.Errorf("%s: got %+v", name, s)
		}
	}
	if s := Exact(Counts{{Name: "k"}: {100, 100}}); s.Split != nil || s.Keys[0].Hash != "" {
		t.Errorf("explicit hash keys: got %+v", s)
	}
}

// A script can take a key's share from the sum of all entries.
func TestKeysAddUpToThePeriod(t *testing.T) {
	counts := Counts{{Name: "hot"}: {500, 5000}, {Name: "large"}: {1, 9000}}
	for i := range 9499 {
		counts[Key{Name: fmt.Sprint("user-", i)}] = Amount{1, 10}
	}
	s, records, bytes := Exact(counts), 0, 0
	for _, k := range s.Keys {
		records, bytes = records+k.Records, bytes+k.Bytes
	}
	if records != s.Records || bytes != s.Bytes || len(s.Keys) > 1000 {
		t.Errorf("%d keys have %d of %d records, and %d of %d bytes", len(s.Keys), records, s.Records, bytes, s.Bytes)
	}
	for _, want := range []KeyCount{{Key: "hot", Records: 500, Bytes: 5000}, {Key: "large", Records: 1, Bytes: 9000}} {
		if !slices.ContainsFunc(s.Keys, func(k KeyCount) bool { k.Share = 0; return k == want }) {
			t.Errorf("the keys lack %+v", want)
		}
	}
	if s.Keys[0].Key != "hot" || s.Keys[1].Share > 0.01 {
		t.Errorf("the busiest keys are %+v", s.Keys[:2])
	}
}
