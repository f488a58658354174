package aging

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"testing"
)

// A run has six windows. In an hour, early is minutes 20 to 30.
const (
	windows     = 6
	early, late = 2, 5
	maxGrowth   = 1.2
)

// judgeGrowth prints the mean of each gauge in each window, and returns what has grown too much. Leaderships and
// deliveries move between the processes of a role. So a process may reach the level of the largest, if their sum holds.
func judgeGrowth(table io.Writer, samples [windows][]sample) (findings []string) {
	if len(samples[early]) == 0 || len(samples[late]) == 0 {
		return []string{"a window has no samples"}
	}
	sumOf := func(g gauge) gauge { return gauge{g.quantity, g.role, "sum of " + g.role + "s"} }
	var means [windows]sample
	for w := range means {
		series := make(map[gauge][]float64)
		for _, s := range samples[w] {
			for g, value := range s {
				series[g] = append(series[g], value)
			}
		}
		means[w] = make(sample)
		for g, values := range series {
			means[w][g] = meanOf(g, values)
			if g.process != g.role {
				means[w][sumOf(g)] += means[w][g]
			}
		}
	}
	largest := make(sample)
	for g := range samples[early][0] {
		largest[sumOf(g)] = max(largest[sumOf(g)], means[early][g])
	}
	for _, g := range slices.SortedFunc(maps.Keys(means[early]), func(a, b gauge) int {
		return cmp.Or(cmp.Compare(a.quantity, b.quantity), cmp.Compare(a.role, b.role), cmp.Compare(a.process, b.process))
	}) {
		fmt.Fprintf(table, "%s\t%s\t", g.quantity, g.process)
		for _, mean := range means {
			fmt.Fprintf(table, "%.0f\t", mean[g])
		}
		from, to := means[early][g], means[late][g]
		fmt.Fprintf(table, "%.2f\n", to/from)
		if to > maxGrowth*max(from, largest[sumOf(g)]) {
			findings = append(findings, fmt.Sprintf("%s: %s grew from %.0f to %.0f", g.process, g.quantity, from, to))
		}
	}
	return findings
}

// meanOf returns the mean of a gauge in a window. For the heap, it uses the lower half of the values: buffers in use add
// megabytes to some samples, more often on a busy machine, while a leak raises all samples.
func meanOf(g gauge, values []float64) (mean float64) {
	if g.quantity == liveHeap {
		values = slices.Sorted(slices.Values(values))[:(len(values)+1)/2]
	}
	for _, value := range values {
		mean += value / float64(len(values))
	}
	return mean
}

// tally counts the rounds of an activity.
type tally struct {
	done   [windows]int // by the window in which they began
	failed int
}

// judge fails if a window lacks the load. An overloaded machine may skip two rounds of three, and fail one of twenty.
func (t tally) judge(plannedPerWindow int) error {
	total := 0
	for w, done := range t.done {
		if total += done; 3*done < plannedPerWindow {
			return fmt.Errorf("window %d has %d of %d rounds", w+1, done, plannedPerWindow)
		}
	}
	if total == 0 || 20*t.failed > total+t.failed {
		return fmt.Errorf("%d rounds have succeeded, and %d have failed", total, t.failed)
	}
	return nil
}

func TestVerdictOnGrowth(t *testing.T) {
	of := func(a, b float64) []sample { return []sample{{{"heap", "broker", "a"}: a, {"heap", "broker", "b"}: b}} }
	for name, c := range map[string]struct {
		late []sample
		want string
	}{
		"steady":            {append(of(90, 50), of(140, 60)...), "[]"},
		"the work moves":    {of(50, 100), "[]"},
		"the largest grows": {of(125, 50), "[a: heap grew from 100 to 125]"},
		"another grows":     {of(100, 90), "[sum of brokers: heap grew from 150 to 190]"},
		"no samples":        {nil, "[a window has no samples]"},
	} {
		if got := fmt.Sprint(judgeGrowth(io.Discard, [windows][]sample{early: of(100, 50), late: c.late})); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

func TestVerdictIgnoresHeapSpikes(t *testing.T) {
	g := gauge{liveHeap, "broker", "a"}
	for lowest, passes := range map[float64]bool{100: true, 125: false} {
		findings := judgeGrowth(io.Discard, [windows][]sample{early: {{g: 100}, {g: 150}}, late: {{g: 300}, {g: lowest}}})
		if (len(findings) == 0) != passes {
			t.Errorf("from 100 to %v: got %v", lowest, findings)
		}
	}
}

func TestVerdictOnWork(t *testing.T) {
	for rounds, passes := range map[tally]bool{
		{[windows]int{9, 9, 3, 9, 9, 9}, 2}: true,
		{[windows]int{9, 9, 9, 9, 9, 2}, 0}: false,
		{[windows]int{8, 8, 8, 8, 8, 8}, 6}: false,
	} {
		if err := rounds.judge(9); (err == nil) != passes {
			t.Errorf("%v: got %v", rounds, err)
		}
	}
}
