package placement

import (
	"fmt"
	"reflect"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"shardstream/stream"
)

// shard returns a shard with replicas on the named nodes. "a*" leads, "b-" is not
// able, and "c!" is lost.
func shard(number uint32, factor int, replicas ...string) Shard {
	sh := Shard{ID: stream.ShardID{Stream: 1, Number: number}, Factor: factor}
	for _, r := range replicas {
		sh.Replicas = append(sh.Replicas, Replica{
			Node: stream.NodeID(r[:1]), Leader: slices.Contains([]byte(r), '*'),
			Able: !slices.Contains([]byte(r), '-') && !slices.Contains([]byte(r), '!'), Lost: slices.Contains([]byte(r), '!'),
		})
	}
	return sh
}

// drawShards draws shards with replicas on some of the nodes.
func drawShards(t *rapid.T, nodes int) []Shard {
	shards := make([]Shard, rapid.IntRange(0, 30).Draw(t, "shards"))
	for i := range shards {
		sh := Shard{ID: stream.ShardID{Stream: stream.StreamID(i % 3), Number: uint32(i)}, Factor: rapid.IntRange(1, 4).Draw(t, "factor")}
		on := rapid.SliceOfNDistinct(rapid.IntRange(0, nodes-1), 1, min(4, nodes), rapid.ID[int]).Draw(t, "on")
		leader := rapid.IntRange(-1, len(on)-1).Draw(t, "leader")
		for j, n := range on {
			sh.Replicas = append(sh.Replicas, Replica{
				Node: nodeName(n), Leader: j == leader,
				Able: rapid.IntRange(0, 3).Draw(t, "able") > 0, Lost: rapid.IntRange(0, 4).Draw(t, "lost") == 0,
			})
		}
		shards[i] = sh
	}
	return shards
}

func nodeName(i int) stream.NodeID { return stream.NodeID(fmt.Sprintf("n%d", i)) }

func clone(shards []Shard) []Shard {
	all := slices.Clone(shards)
	for i := range all {
		all[i].Replicas = slices.Clone(all[i].Replicas)
	}
	return all
}

// withZones gives each replica the zone of its broker.
func withZones(shards []Shard, brokers []Broker) []Shard {
	for _, sh := range shards {
		for i, r := range sh.Replicas {
			sh.Replicas[i].Zone = brokers[slices.IndexFunc(brokers, func(b Broker) bool { return b.Node == r.Node })].Zone
		}
	}
	return shards
}

// repair offers the shards to a Copier in their order of urgency.
func repair(shards []Shard, groups []Group, brokers []Broker, underway map[stream.NodeID]int, limits Limits) (places []Place) {
	c := NewCopier(groups, brokers, underway, limits)
	for _, sh := range slices.SortedFunc(slices.Values(shards), CompareRepairs) {
		if node, _ := c.Repair(sh); node != "" {
			places = append(places, Place{sh.ID, node})
		}
	}
	return places
}

func TestSmallCopiesTakeFewerSlots(t *testing.T) {
	for bytes, want := range map[int64]int{0: 64, 3 * slotBytes: 16, LargeCopy * slotBytes: 4, 1 << 40: 4} {
		shards := make([]Shard, 100)
		for i := range shards {
			shards[i] = shard(uint32(i), 2, "a")
			shards[i].Bytes = bytes
		}
		if places := repair(shards, nil, named("a b"), nil, Limits{Total: 100, PerBroker: 4 * LargeCopy}); len(places) != want {
			t.Errorf("%d copies of %d bytes begin at once, want %d", len(places), bytes, want)
		}
	}
}

func TestRepairTable(t *testing.T) {
	brokers := []Broker{{Node: "a", Zone: "x"}, {Node: "b", Zone: "x", Replicas: 5}, {Node: "c", Zone: "y", Replicas: 9}, {Node: "d", Zone: "z", Replicas: 3}}
	wide := Limits{Total: 100, PerBroker: 100}
	for _, c := range []struct {
		name     string
		shards   []Shard
		underway map[stream.NodeID]int
		limits   Limits
		want     string
	}{
		{"nothing is missing", []Shard{shard(0, 3, "a", "b", "c")}, nil, wide, "[]"},
		{"a new zone is better", []Shard{shard(0, 2, "a")}, nil, wide, "[0 on d]"},
		{"the only broker left", []Shard{shard(0, 4, "a", "c", "d")}, nil, wide, "[0 on b]"},
		{"a lost replica does not count", []Shard{shard(0, 3, "a", "c", "d!")}, nil, wide, "[0 on b]"},
		{"one replica in each call", []Shard{shard(0, 4, "a")}, nil, wide, "[0 on d]"},
		{"too few brokers", []Shard{shard(0, 5, "a", "b", "c", "d")}, nil, wide, "[]"},
		{"the shard that lacks most comes first", []Shard{shard(0, 3, "a", "c"), shard(1, 3, "a")}, nil, Limits{Total: 1, PerBroker: 9}, "[1 on d]"},
		{"busy brokers wait", []Shard{shard(0, 3, "a", "c"), shard(1, 3, "a", "c")}, nil, Limits{Total: 9, PerBroker: 1}, "[0 on d]"},
		{"another in the zone is free", []Shard{shard(0, 2, "d")}, map[stream.NodeID]int{"a": 4}, Limits{Total: 9, PerBroker: 4}, "[0 on b]"},
	} {
		t.Run(c.name, func(t *testing.T) {
			var got []string
			for _, p := range repair(withZones(c.shards, brokers), nil, brokers, c.underway, c.limits) {
				got = append(got, fmt.Sprintf("%d on %s", p.Shard.Number, p.Node))
			}
			if fmt.Sprint(got) != c.want {
				t.Errorf("got %v, want %s", got, c.want)
			}
		})
	}
}

func TestRepairProperties(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		n := rapid.IntRange(1, 6).Draw(t, "nodes")
		brokers := make([]Broker, n)
		underway := make(map[stream.NodeID]int)
		for i := range brokers {
			brokers[i] = Broker{Node: nodeName(i), Zone: fmt.Sprint(rapid.IntRange(0, 2).Draw(t, "zone")), Replicas: rapid.IntRange(0, 9).Draw(t, "replicas")}
			underway[nodeName(i)] = rapid.IntRange(0, 3).Draw(t, "under way")
		}
		shards := withZones(drawShards(t, n), brokers)
		limits := Limits{Total: rapid.IntRange(0, 9).Draw(t, "total"), PerBroker: rapid.IntRange(1, 4).Draw(t, "per broker")}
		before := clone(shards)
		places := repair(shards, nil, brokers, underway, limits)
		if !reflect.DeepEqual(before, shards) {
			t.Fatal("the argument was changed")
		}
		again := repair(rapid.Permutation(shards).Draw(t, "order"), nil, rapid.Permutation(brokers).Draw(t, "order"), underway, limits)
		if !reflect.DeepEqual(places, again) {
			t.Fatalf("depends on the order:\n%v\n%v", places, again)
		}
		if len(places) > limits.Total {
			t.Fatalf("%d at once", len(places))
		}
		byID := make(map[stream.ShardID]Shard)
		for _, sh := range shards {
			byID[sh.ID] = sh
		}
		seen := make(map[stream.ShardID]bool)
		for _, p := range places {
			sh := byID[p.Shard]
			underway[p.Node]++
			switch {
			case seen[p.Shard]:
				t.Fatalf("two for %v", p.Shard)
			case sh.Missing() <= 0:
				t.Fatalf("%v lacks none", sh)
			case slices.ContainsFunc(sh.Replicas, func(r Replica) bool { return r.Node == p.Node }):
				t.Fatalf("two replicas of %v on %s", sh, p.Node)
			case underway[p.Node] > limits.PerBroker:
				t.Fatalf("%s has %d under way", p.Node, underway[p.Node])
			}
			seen[p.Shard] = true
		}
		// A shard gets no replica only if all brokers of its best zone are busy.
		for _, sh := range shards {
			if seen[sh.ID] || sh.Missing() <= 0 || len(places) == limits.Total {
				continue
			}
			best, busy := 99, false
			for _, b := range brokers {
				if slices.ContainsFunc(sh.Replicas, func(r Replica) bool { return r.Node == b.Node }) {
					continue
				}
				in := 0
				for _, r := range sh.Replicas {
					if i := slices.IndexFunc(brokers, func(o Broker) bool { return o.Node == r.Node }); !r.Lost && brokers[i].Zone == b.Zone {
						in++
					}
				}
				full := underway[b.Node] >= limits.PerBroker
				if in < best {
					best, busy = in, full
				} else if in == best {
					busy = busy && full
				}
			}
			if best < 99 && !busy {
				t.Fatalf("%v got no replica although a broker was free", sh)
			}
		}
	})
}

func TestRepairChoosesASlowBrokerLast(t *testing.T) {
	shards := []Shard{{Factor: 3, Replicas: []Replica{{Node: "a", Zone: "x"}, {Node: "b", Zone: "y"}}}}
	for zone, want := range map[string]stream.NodeID{"z": "fast", "x": "slow"} {
		brokers := []Broker{{Node: "slow", Zone: "z", Slow: true}, {Node: "fast", Zone: zone, Replicas: 100}}
		got := repair(shards, []Group{{"a", "b", "slow"}}, brokers, nil, Limits{Total: 1, PerBroker: 1})
		if len(got) != 1 || got[0].Node != want {
			t.Errorf("with the fast broker in zone %s: got %v, want %s", zone, got, want)
		}
	}
}
