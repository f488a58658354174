package placement

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"shardstream/stream"
)

// named returns brokers such as "a" or "b2". The digit is the zone.
func named(names string) (brokers []Broker) {
	for name := range strings.FieldsSeq(names) {
		brokers = append(brokers, Broker{Node: stream.NodeID(name[:1]), Zone: name[1:]})
	}
	return brokers
}

func TestGroupsTable(t *testing.T) {
	for _, c := range []struct {
		history []string // the brokers at each time
		want    string
	}{
		{[]string{""}, "[]"},
		{[]string{"a", "a b"}, "[[a b]]"},
		{[]string{"a b c d"}, "[[a b c] [a b d] [a c d] [b c d]]"},
		{[]string{"a b c d e"}, "[[a b c] [a d e] [b d e] [c d e]]"},
		{[]string{"a1 b1 c2 d2 e3 f3"}, "[[a c e] [b d f]]"},
		{[]string{"a1 b2 c2 d3 e3"}, "[[a b d] [a c e]]"},
		{[]string{"a1 b1 c1 d2"}, "[[a b d] [a c d] [b c d]]"},
		{[]string{"b", "b d", "b d f", "a b d f", "a b c d f", "a b c d e f"}, "[[b d f] [a c e]]"},
		{[]string{"a b c d e f g h i", "a c d e f g h i", "a c d e f g h i z"}, "[[d e f] [g h i] [a c z]]"},
		{[]string{"a1 b2 c3 d1 e2 f3 g1 h2 i3", "b2 c3 d1 e2 f3 g1 h2 i3"}, "[[d e f] [g h i] [b c d] [b c g]]"},
		{[]string{"a b c d e f", "a1 b1 c2 d2 e3 f3"}, "[[a c e] [b d f]]"},
	} {
		var groups []Group
		for _, names := range c.history {
			groups = Groups(groups, named(names))
		}
		if fmt.Sprint(groups) != c.want {
			t.Errorf("%q: got %v, want %s", c.history, groups, c.want)
		}
	}
}

// drawBrokers draws some of 30 brokers, each in one of the zones.
func drawBrokers(t *rapid.T, zones int) (brokers []Broker) {
	for _, i := range rapid.SliceOfNDistinct(rapid.IntRange(0, 29), 1, 30, rapid.ID[int]).Draw(t, "brokers") {
		brokers = append(brokers, Broker{Node: nodeName(i), Zone: fmt.Sprint(rapid.IntRange(1, zones).Draw(t, "zone"))})
	}
	return brokers
}

func TestGroupsProperties(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		zones := rapid.IntRange(1, 5).Draw(t, "zones")
		previous, brokers := Groups(nil, drawBrokers(t, zones)), drawBrokers(t, zones)
		groups := Groups(previous, brokers)
		if again := Groups(groups, rapid.Permutation(brokers).Draw(t, "order")); !reflect.DeepEqual(groups, again) || len(groups) > len(brokers) {
			t.Fatalf("%v, and then %v", groups, again)
		}
		byZone, zoneOf := make(map[string][]Broker), make(map[stream.NodeID]string)
		for _, b := range brokers {
			byZone[b.Zone], zoneOf[b.Node] = append(byZone[b.Zone], b), b.Zone
		}
		for _, g := range groups {
			used := make(map[string]bool)
			for _, node := range g {
				used[zoneOf[node]] = true
			}
			if size := min(GroupSize, len(brokers)); len(slices.Compact(slices.Clone(g))) != size || len(used) != min(size, len(byZone)) {
				t.Fatalf("%v is in %d of %d zones", g, len(used), len(byZone))
			}
		}
		counts := make(map[stream.NodeID]int)
		for _, node := range slices.Concat(NewPlacer(groups, brokers).Place(3000, nil)...) {
			counts[node]++
		}
		for _, inZone := range byZone {
			if gap(counts, inZone) > 3 {
				t.Fatalf("the groups %v give %v uneven counts: %v", groups, inZone, counts)
			}
		}
	})
}

// TestNewBrokerLeavesMostGroupsAlone grows a cluster without zones, and one whose brokers take turns in
// three zones.
func TestNewBrokerLeavesMostGroupsAlone(t *testing.T) {
	for _, zones := range []int{1, 3} {
		var whole []Group // when the brokers were a multiple of three
		groups := whole
		for n := GroupSize; n <= 60; n++ {
			groups = Groups(groups, numbered(n, zones))
			if !reflect.DeepEqual(groups[:len(whole)], append([]Group{}, whole...)) {
				t.Fatalf("%d brokers in %d zones have %v after %v", n, zones, groups, whole)
			}
			if n%GroupSize == 0 {
				if whole = groups; len(groups) != n/GroupSize {
					t.Fatalf("%d brokers in %d zones have %v", n, zones, groups)
				}
			}
		}
	}
}

func TestRepairStaysInAGroup(t *testing.T) {
	brokers := named("a b d e f g")
	brokers[4].Replicas = 9
	groups := []Group{{"d", "e", "g"}, {"a", "b", "f"}}
	shards := []Shard{shard(0, 3, "a", "b", "c!"), shard(1, 3, "a", "b", "c!"), shard(2, 3, "e")}
	if got := fmt.Sprint(repair(shards, groups, brokers, nil, Limits{Total: 9, PerBroker: 1})); got != fmt.Sprint([]Place{{shards[2].ID, "d"}, {shards[0].ID, "f"}}) {
		t.Error(got)
	}
}

func TestMovesTable(t *testing.T) {
	groups, brokers := []Group{{"a", "b", "c"}, {"d", "e", "f"}}, named("a b c d e f")
	abc := func(number uint32) Shard { return shard(number, 3, "a", "b", "c") }
	for _, c := range []struct {
		name      string
		shards    []Shard
		rebalance bool
		brokers   []Broker
		want      string
	}{
		{"shards in groups stay", []Shard{abc(0), abc(1)}, false, brokers, "[]"},
		{"a rebalance moves a whole shard", []Shard{abc(0), abc(1)}, true, brokers, "[0d 0e 0f]"},
		{"one shard more is even", []Shard{shard(0, 3, "d", "e", "f")}, true, brokers, "[]"},
		{"to the nearest group", []Shard{shard(0, 3, "a", "e", "f"), shard(1, 3, "a", "b", "f")}, false, brokers, "[0d 1c]"},
		{"but only to one that lacks shards", []Shard{abc(0), shard(1, 3, "a", "b", "f")}, false, brokers, "[1d 1e]"},
		{"a shard under way counts where it goes", []Shard{abc(0), shard(1, 3, "a", "b", "c", "d", "e", "f")}, true, brokers, "[]"},
		{"a broker takes no replicas", []Shard{abc(0), abc(1)}, true, brokers[:5], "[]"},
		{"few at a time", []Shard{abc(0), abc(1), abc(2), abc(3), abc(4), abc(5)}, true, brokers, "[0d 0e 0f 1d 1e 1f]"},
	} {
		got := []string{}
		moves := NewCountBalancer(c.shards, groups).Plan(c.rebalance, func(stream.ShardID) bool { return true }, c.brokers, nil)
		places, _ := NewCopier(groups, c.brokers, nil, Limits{Total: 100, PerBroker: 2}).Start(moves)
		for _, p := range places {
			got = append(got, fmt.Sprint(p.Shard.Number, p.Node))
		}
		if fmt.Sprint(got) != c.want {
			t.Errorf("%s: got %v, want %s", c.name, got, c.want)
		}
	}
}
