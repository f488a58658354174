package placement

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"shardstream/stream"
)

// spreadShards places one stream, and rotates its leaders.
func spreadShards(shards int, brokers []Broker) [][]stream.NodeID {
	p := NewPlacer(Groups(nil, brokers), brokers)
	p.SpreadLeaders = true
	return p.Place(shards, nil)
}

func TestSpreadLeadersTable(t *testing.T) {
	for _, c := range []struct {
		name    string
		shards  int
		brokers []Broker
		want    string
	}{
		{"one broker", 2, []Broker{{Node: "a"}}, "[[a] [a]]"},
		{"no broker", 1, nil, "[[]]"},
		{"each broker leads one shard", 3, []Broker{{Node: "c"}, {Node: "a"}, {Node: "b"}}, "[[a b c] [b a c] [c a b]]"},
		{"next leaders alternate", 4, []Broker{{Node: "a"}, {Node: "b"}, {Node: "c"}}, "[[a b c] [b a c] [c a b] [a c b]]"},
		{"a stream continues the turns", 1, []Broker{{Node: "a", Replicas: 1}, {Node: "b", Replicas: 1}}, "[[b a]]"},
	} {
		if got := fmt.Sprint(spreadShards(c.shards, c.brokers)); got != c.want {
			t.Errorf("%s: got %s, want %s", c.name, got, c.want)
		}
	}
}

// TestSpreadLeadersAreEven begins with any leaders, as after failovers.
func TestSpreadLeadersAreEven(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		brokers := numbered(rapid.IntRange(1, freeBrokers).Draw(t, "brokers"), 1)
		var shards []Shard
		for i, nodes := range spreadShards(rapid.IntRange(50, 200).Draw(t, "shards"), brokers) {
			sh := Shard{ID: stream.ShardID{Stream: 1, Number: uint32(i)}}
			leader := rapid.SampledFrom(nodes).Draw(t, "leader")
			for _, node := range nodes {
				sh.Replicas = append(sh.Replicas, Replica{Node: node, Leader: node == leader, Able: true})
			}
			shards = append(shards, sh)
		}
		c := newFollowedCluster(shards)
		c.Hold = HoldSetting
		c.follow()
		leads := make(map[stream.NodeID]int)
		for _, b := range brokers {
			leads[b.Node] = strings.Count(c.leaders(), string(b.Node))
		}
		if gap(leads, brokers) > 1 {
			t.Fatal(leads)
		}
	})
}

// numbered returns brokers that take turns in the zones.
func numbered(n, zones int) (brokers []Broker) {
	for i := range n {
		brokers = append(brokers, Broker{Node: stream.NodeID(fmt.Sprintf("n%02d", i)), Zone: fmt.Sprint(i % zones)})
	}
	return brokers
}

// gap returns the difference between the largest and the smallest count of these brokers.
func gap(counts map[stream.NodeID]int, brokers []Broker) int {
	var all []int
	for _, b := range brokers {
		all = append(all, counts[b.Node])
	}
	return slices.Max(all) - slices.Min(all)
}

// distinct returns how many different lists of nodes there are.
func distinct(placed [][]stream.NodeID) int {
	seen := make(map[string]bool)
	for _, nodes := range placed {
		seen[fmt.Sprint(nodes)] = true
	}
	return len(seen)
}

func TestStreamGetsTheGroupsThatItNeeds(t *testing.T) {
	brokers := numbered(24, 3)
	for shards, want := range map[int]int{1: 1, 8: 1, 9: 2, 32: 2, 240: 2, 360: 3, 960: 8, 10_000: 8} {
		if got := distinct(NewPlacer(Groups(nil, brokers), brokers).Place(shards, nil)); got != want {
			t.Errorf("%d shards have %d groups or orders, not %d", shards, got, want)
		}
	}
}

func TestChildrenStayInTheGroupsOfTheirStream(t *testing.T) {
	brokers := numbered(9, 3)
	groups := Groups(nil, brokers)
	p := NewPlacer(groups, brokers)
	var open []Group
	for _, nodes := range p.Place(8, nil) {
		open = append(open, nodes)
	}
	if got := p.Place(2, open); distinct(append(got, open[0])) != 1 {
		t.Errorf("a split leaves %v for %v", open[0], got)
	}
	if got := p.Place(16, open); distinct(append(got, open[0])) != 2 {
		t.Errorf("twice the shards of %v are in %v", open[0], got)
	}
}

func TestManyStreamsFillAllBrokers(t *testing.T) {
	for n := 1; n <= 26; n++ {
		brokers := numbered(n, 1)
		p := NewPlacer(Groups(nil, brokers), brokers)
		counts := make(map[stream.NodeID]int)
		for i := range 200 {
			for _, node := range slices.Concat(p.Place([]int{1, 4, 2, 30, 8}[i%5], nil)...) {
				counts[node]++
			}
		}
		if gap(counts, brokers) > 2*shardsPerGroup {
			t.Errorf("%d brokers have %v", n, slices.Sorted(maps.Values(counts)))
		}
	}
}
