// Package chaos plans a random mix of faults from a seed, and plays it at a gateway.
package chaos

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"time"

	"shardstream/gateway/api/operation/faults"
)

// Split and Merge are the steps that are no faults of the gateway.
const (
	Split faults.Kind = "split"
	Merge faults.Kind = "merge"
)

const (
	// A schedule consists of equal rounds of at most maxRound. Each round has every kind of step once.
	maxRound = time.Minute
	// API steps are those that do not break a node. A round is divided into equal slots, and one API step begins in each. A
	// step lasts up to maxSlots slots, so the steps overlap.
	maxSlots = 3
)

// Step is a fault, a split or a merge. A step of the kind faults.LeaseErrors names no table, because the tables can change.
type Step struct {
	AtMs int64 `json:"atMs"` // since the start
	faults.Spec
	shard int // selects the shard to split or merge
}

func (s Step) isReshard() bool { return s.Kind == Split || s.Kind == Merge }

// A card has the ranges from which an API step gets its values.
type card struct {
	kind                   faults.Kind
	minPercent, maxPercent int
	minSlots               int
}

// deck has a card for each kind of API step. The rates of errors are low enough for an application to make progress. Lease
// errors must outlast the failover time of a Kinesis Client Library (KCL) worker. Lost responses last long too, because they
// cause the duplicates that every kind of consumer sees.
var deck = []card{
	{faults.Throttle, 10, 30, 1},
	{faults.InternalError, 10, 30, 1},
	{faults.ExpiredIterator, 20, 40, 1},
	{faults.LostResponse, 40, 60, maxSlots},
	{faults.Redeliver, 30, 60, 2},
	{faults.Latency, 20, 50, 1},
	{faults.Disconnect, 20, 50, 2},
	{faults.LeaseErrors, 100, 100, maxSlots},
	{kind: Split},
	{kind: Merge},
}

// Plan returns the steps for a stream in the order of their times. They depend only on the arguments, and
// the nodes do not change the other steps.
func Plan(seed uint32, length time.Duration, stream string, nodes []string) []Step {
	rounds := int64((length + maxRound - 1) / maxRound)
	roundMs := length.Milliseconds() / rounds
	forAPI, forNodes := rand.New(rand.NewPCG(uint64(seed), 1)), rand.New(rand.NewPCG(uint64(seed), 2))
	var steps []Step
	for round := range rounds {
		steps = append(steps, apiSteps(forAPI, round*roundMs, roundMs, stream)...)
		if len(nodes) > 0 {
			steps = append(steps, nodeSteps(forNodes, round*roundMs, roundMs, nodes)...)
		}
	}
	slices.SortStableFunc(steps, func(a, b Step) int { return cmp.Compare(a.AtMs, b.AtMs) })
	return steps
}

func apiSteps(random *rand.Rand, startMs, roundMs int64, stream string) (steps []Step) {
	cards := shuffled(random, deck)
	split := slices.IndexFunc(cards, func(c card) bool { return c.kind == Split })
	merge := slices.IndexFunc(cards, func(c card) bool { return c.kind == Merge })
	if merge < split { // the stream may have only one shard
		cards[split], cards[merge] = cards[merge], cards[split]
	}
	// The extra slots let the last step end within the round.
	slotMs := roundMs / int64(len(cards)+maxSlots-1)
	for i, c := range cards {
		step := Step{AtMs: startMs + int64(i)*slotMs, Spec: faults.Spec{Kind: c.kind, Stream: stream}}
		if step.isReshard() {
			step.shard = random.IntN(1 << 20)
		} else {
			step.Rate = float64(between(random, c.minPercent, c.maxPercent)) / 100
			step.DurationMs = new(slotMs * int64(between(random, c.minSlots, maxSlots)))
		}
		if c.kind == faults.Latency {
			step.DelayMs = slotMs * int64(between(random, 10, 25)) / 100
		}
		steps = append(steps, step)
	}
	return steps
}

// nodeSteps returns one step of each kind of node fault. Each lasts for the middle half of its slot, so the node has as long to
// catch up before the next fault, and the cluster keeps its quorum.
func nodeSteps(random *rand.Rand, startMs, roundMs int64, nodes []string) (steps []Step) {
	kinds := shuffled(random, []faults.Kind{faults.Kill, faults.Pause, faults.CutOff, faults.Slow})
	slotMs := roundMs / int64(len(kinds))
	for i, kind := range kinds {
		spec := faults.Spec{Kind: kind, Node: nodes[random.IntN(len(nodes))], DurationMs: new(slotMs / 2)}
		if kind == faults.Slow {
			spec.DelayMs = int64(between(random, 20, 200))
		}
		steps = append(steps, Step{AtMs: startMs + int64(i)*slotMs + slotMs/4, Spec: spec})
	}
	return steps
}

func shuffled[T any](random *rand.Rand, all []T) []T {
	all = slices.Clone(all)
	random.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all
}

// between returns a number from low to high, inclusive.
func between(random *rand.Rand, low, high int) int { return low + random.IntN(high-low+1) }
