package placement

import (
	"cmp"
	"maps"
	"slices"
)

// A broker's weight is its disk's capacity, and decides its share of all shards. New weights make shards move, so small
// differences do not count.

const (
	// sameSize is the ratio within which disks get one weight, because equal weights need the fewest groups.
	sameSize = 1.03
	// outdated is the ratio by which two brokers' shares must be off before the weights change.
	outdated = 1.06
)

// Weights returns the weights of brokers with these capacities, by node. It returns the previous weights if they are about
// right, and nil if all are equal.
//
// The previous weights are about right if all brokers have nearly the same ratio of capacity to weight. For new weights, the
// brokers are sorted by capacity, and each gets the previous broker's weight unless its disk exceeds that by more than sameSize.
func Weights(previous, capacities map[string]int64) map[string]int64 {
	var ratios []float64
	for node, capacity := range capacities {
		ratios = append(ratios, float64(capacity)/float64(max(1, WeightOf(previous, node))))
	}
	if len(ratios) == 0 || slices.Max(ratios) <= outdated*slices.Min(ratios) {
		return previous
	}
	nodes := slices.SortedFunc(maps.Keys(capacities), func(x, y string) int { return cmp.Compare(capacities[x], capacities[y]) })
	weights, weight := make(map[string]int64), int64(0)
	for _, node := range nodes {
		if float64(capacities[node]) > sameSize*float64(weight) {
			weight = capacities[node]
		}
		weights[node] = weight
	}
	if weights[nodes[0]] == weight {
		return nil
	}
	return weights
}

// WeightOf returns a broker's weight. A broker that has joined since the weights were set gets their median.
func WeightOf(weights map[string]int64, node string) int64 {
	if weight, ok := weights[node]; ok || len(weights) == 0 {
		return weight
	}
	return slices.Sorted(maps.Values(weights))[len(weights)/2]
}

func (b Broker) weight() float64 { return float64(max(1, b.Weight)) }

// shares returns the part of all shards that each broker should have, if each shard has size replicas, and at most perZone
// in a zone. A large zone or broker can't take the whole share of its weight. The others take what it leaves.
func shares(brokers []Broker, size, perZone int) []float64 {
	byZone := make(map[string][]*claim)
	claims := make([]claim, len(brokers))
	for i, b := range brokers {
		claims[i] = claim{weight: b.weight(), most: 1}
		byZone[b.Zone] = append(byZone[b.Zone], &claims[i])
	}
	names := slices.Sorted(maps.Keys(byZone))
	zones := make([]*claim, len(names))
	for z, name := range names {
		zones[z] = &claim{most: float64(min(perZone, len(byZone[name])))}
		for _, c := range byZone[name] {
			zones[z].weight += c.weight
		}
	}
	divide(float64(size), zones)
	for z, name := range names {
		divide(zones[z].share, byZone[name])
	}
	all := make([]float64, len(brokers))
	for i, c := range claims {
		all[i] = c.share
	}
	return all
}

// A claim asks for a share in proportion to its weight, up to a limit.
type claim struct{ weight, most, share float64 }

// divide sets the shares of claims so that they add up to total. It begins with the claims that reach their limits first, so that
// the later claims divide what those leave.
func divide(total float64, claims []*claim) {
	weights := 0.0
	for _, c := range claims {
		weights += c.weight
	}
	byLimit := func(x, y *claim) int { return cmp.Compare(x.most/x.weight, y.most/y.weight) }
	for _, c := range slices.SortedStableFunc(slices.Values(claims), byLimit) {
		c.share = min(c.most, total*c.weight/weights)
		total -= c.share
		weights -= c.weight
	}
}
