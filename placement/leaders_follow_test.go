package placement

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"shardstream/stream"
)

// lasting returns a load that has not changed for LoadSeconds.
func lasting(used, free, sent float64) Load {
	return Load{Seconds: slices.Repeat([]LoadSample{{used, free, sent}}, LoadSeconds)}
}

func calmFor(d time.Duration) Load {
	load := lasting(0.02, 1.9, 1e4)
	load.Calm = d
	return load
}

func TestWhenALeaderNeedsAnotherBroker(t *testing.T) {
	for _, c := range []struct {
		name          string
		leader, other Load
		want          bool
	}{
		{"idle", calmFor(0), calmFor(0), false},
		{"a third of its own machine", lasting(0.7, 1.3, 0), lasting(0.3, 1.7, 0), false},
		{"most of its own machine", lasting(0.9, 0.1, 0), lasting(0.4, 0.6, 0), true},
		{"its quota of half a core", lasting(0.5, 0, 0), lasting(0.2, 0.3, 0), true},
		{"a neighbour takes its machine", lasting(0.3, 0, 0), lasting(0.2, 1.5, 0), true},
		{"a neighbour takes the machine of an idle leader", lasting(0.02, 0, 0), calmFor(0), false},
		{"all share two saturated cores", lasting(0.7, 0.1, 0), lasting(0.3, 0.12, 0), false},
		{"all share two cores and wait for the disk", lasting(0.7, 0.45, 0), lasting(0.3, 0.5, 0), false},
		{"the other is nearly as busy", lasting(1.9, 0.1, 0), lasting(1.7, 0.3, 0), false},
		{"one goroutine on a large machine", lasting(1.4, 14, 0), lasting(0.6, 15, 0), true},
		{"its network", lasting(0.2, 1.8, 100e6), lasting(0.1, 1.9, 1e6), true},
		{"all share one network interface", lasting(0.2, 1.8, 100e6), lasting(0.1, 1.9, 100e6), false},
		{"a peak of two seconds", Load{Seconds: []LoadSample{{0, 2, 0}, {2, 0, 0}, {2, 0, 0}}}, calmFor(0), false},
		{
			"a shared machine fills, and the other's report is a second older",
			Load{Seconds: []LoadSample{{0.7, 0.4, 0}, {0.7, 0.2, 0}, {0.7, 0, 0}}},
			Load{Seconds: []LoadSample{{0, 2, 0}, {0.3, 0.4, 0}, {0.3, 0.2, 0}}},
			false,
		},
		{"the leader has just started", Load{Seconds: []LoadSample{{2, 0, 0}}}, calmFor(0), false},
		{"the other has not reported", lasting(2, 0, 0), Load{}, false},
	} {
		if got := c.leader.needs(c.other); got != c.want {
			t.Errorf("%s: got %v", c.name, got)
		}
	}
}

// ledShards returns the shards of one stream for each text, such as "Abc aBc". A capital letter leads, a
// broker before "-" is not able, and a shard that ends with "." is closed.
func ledShards(streams ...string) (shards []Shard) {
	for id, text := range streams {
		for number, word := range strings.Fields(text) {
			sh := Shard{ID: stream.ShardID{Stream: stream.StreamID(id + 1), Number: uint32(number)}}
			for _, c := range word {
				switch c {
				case '-':
					sh.Replicas[len(sh.Replicas)-1].Able = false
				case '.':
					sh.Closed = true
				default:
					sh.Replicas = append(sh.Replicas, Replica{Node: stream.NodeID(c | 0x20), Leader: c < 'a', Able: true})
				}
			}
			shards = append(shards, sh)
		}
	}
	return shards
}

// followedCluster carries out the moves of FollowLoad.
type followedCluster struct {
	shards []Shard
	groups LeaderGroups
	Conditions
}

func newFollowedCluster(shards []Shard) *followedCluster {
	c := &followedCluster{shards: shards, Conditions: Conditions{Now: time.Unix(1e9, 0), Loads: map[stream.NodeID]Load{}}}
	c.calm(0)
	return c
}

// calm lets time pass, and gives all brokers a load that has been light for that time.
func (c *followedCluster) calm(d time.Duration) {
	c.Now = c.Now.Add(d)
	for _, sh := range c.shards {
		for _, r := range sh.Replicas {
			c.Loads[r.Node] = calmFor(d)
		}
	}
}

func (c *followedCluster) saturate(node stream.NodeID) { c.Loads[node] = lasting(2, 0, 0) }

func (c *followedCluster) follow() (moves []Move) {
	moves, c.groups = FollowLoad(c.shards, c.groups, c.Conditions)
	for _, m := range moves {
		sh := c.shards[slices.IndexFunc(c.shards, func(sh Shard) bool { return sh.ID == m.Shard })]
		for i := range sh.Replicas {
			sh.Replicas[i].Leader = sh.Replicas[i].Node == m.To
		}
	}
	return moves
}

// leaders returns the leader of each shard, with a space between streams.
func (c *followedCluster) leaders() (text string) {
	for i, sh := range c.shards {
		if i > 0 && sh.ID.Stream != c.shards[i-1].ID.Stream {
			text += " "
		}
		for _, r := range sh.Replicas {
			if r.Leader {
				text += string(r.Node)
			}
		}
	}
	return text
}

func TestFollowLoadTable(t *testing.T) {
	busy := func(c *followedCluster) { c.saturate("a") }
	calm := func(c *followedCluster) { c.calm(firstCalm) }
	hold := func(h SpreadReason) func(*followedCluster) { return func(c *followedCluster) { calm(c); c.Hold = h } }
	wasGathered := func(c *followedCluster) {
		_, c.groups = FollowLoad(ledShards("Abc"), nil, c.Conditions)
	}
	for _, row := range []struct {
		name    string
		streams []string
		prepare func(*followedCluster)
		want    string
	}{
		{"a light group keeps its leader", []string{"Abc Abc Abc"}, calm, "aaa"},
		{"a returned broker gets nothing back", []string{"aBc aBc aBc"}, calm, "bbb"},
		{"a busy leader shares", []string{"Abc Abc Abc"}, busy, "bca"},
		{"a busy follower changes nothing", []string{"aBc aBc aBc"}, busy, "bbb"},
		{"only able brokers help", []string{"Ab-c Ab-c Ab-c Ab-c"}, busy, "ccaa"},
		{"each stream spreads", []string{"Abc Abc Abc", "Abc Abc Abc", "Abc Abc Abc"}, busy, "bca bca bca"},
		{"open shards spread beside closed ones", []string{"Abc. Abc. Abc. Abc Abc Abc"}, busy, "bcabca"},
		{"streams of one shard spread", []string{"Abc", "Abc", "Abc"}, busy, "b c a"},
		{"only the busy group spreads", []string{"Abc Abc Def Def"}, busy, "badd"},
		{"a spread group waits for the calm", []string{"Abc aBc abC"}, func(c *followedCluster) { c.calm(firstCalm - time.Second) }, "abc"},
		{"and then gathers on its first replica", []string{"cAb caB Cab"}, calm, "ccc"},
		{"one member's load keeps it spread", []string{"Abc aBc abC"}, func(c *followedCluster) { calm(c); c.Loads["c"] = lasting(0.5, 1.5, 0) }, "abc"},
		{"so does a member that has not reported", []string{"Abc aBc abC"}, func(c *followedCluster) { calm(c); c.Loads["c"] = Load{} }, "abc"},
		{"a dead member does not", []string{"a-Bc a-Bc a-bC"}, func(c *followedCluster) { calm(c); delete(c.Loads, "a") }, "bbb"},
		{"a failover has split scattered shards", []string{"a-Bc a-Cb a-Cb"}, wasGathered, "ccc"},
		{"a new shard joins the leader", []string{"aBc aBc", "Abc"}, wasGathered, "bb b"},
		{"a shard waits for its replica on the leader", []string{"Abc Abc a-Bc"}, wasGathered, "aab"},
		{"overlapping groups get different leaders", []string{"Abc Abc Ade Ade"}, calm, "bbaa"},
		{"but only a broker that can lead all shards", []string{"Ab-c- Abc- Ad-e- Ad-e-"}, calm, "aaaa"},
		{"the setting spreads each stream", []string{"Abc Abc Abc Abc", "Abc Abc Abc Abc"}, hold(HoldSetting), "bcba cbaa"},
		{"leaderships pass along a chain", []string{"Ab", "Ab", "Bc"}, hold(HoldSetting), "b a c"},
		{"a rebalance spreads", []string{"Abc Abc Abc"}, hold(HoldRebalance), "bca"},
	} {
		t.Run(row.name, func(t *testing.T) {
			c := newFollowedCluster(ledShards(row.streams...))
			row.prepare(c)
			if c.follow(); c.leaders() != row.want {
				t.Errorf("the leaders are %s, want %s", c.leaders(), row.want)
			}
		})
	}
}

// gathersAfter returns the calm after which a spread group gathers, in whole minutes.
func (c *followedCluster) gathersAfter(t *testing.T) time.Duration {
	t.Helper()
	for began, d := c.Now, time.Minute; d <= longestCalm; d += time.Minute {
		c.Now = began
		c.calm(d)
		due := c.groups.Due(c.Conditions)
		if moved := len(c.follow()) > 0; moved != due {
			t.Fatalf("after %v, Due is %v, and the leaders are %s", d, due, c.leaders())
		}
		if due {
			return d
		}
	}
	t.Fatalf("the leaders stay %s", c.leaders())
	return 0
}

func TestARecurringLoadLengthensTheCalm(t *testing.T) {
	c := newFollowedCluster(ledShards("Abc Abc Abc"))
	var got []float64
	for _, pause := range []time.Duration{0, 1, 9, 1, 1, 1, 60} {
		c.calm(pause * time.Minute)
		c.saturate("a")
		c.follow()
		got = append(got, c.gathersAfter(t).Minutes())
	}
	if want := []float64{5, 10, 20, 40, 60, 60, 5}; !slices.Equal(got, want) {
		t.Errorf("the calms have %v minutes, want %v", got, want)
	}
}

func TestTheCalmBeginsWhenAHoldEnds(t *testing.T) {
	c := newFollowedCluster(ledShards("Abc Abc Abc"))
	c.Hold = HoldRebalance
	c.follow()
	c.calm(time.Hour)
	c.Hold = ""
	for _, step := range []struct {
		after time.Duration
		want  string
	}{{0, "bca"}, {firstCalm - time.Second, "bca"}, {time.Second, "aaa"}} {
		c.Now = c.Now.Add(step.after)
		if c.follow(); c.leaders() != step.want {
			t.Errorf("after %v more, the leaders are %s, want %s", step.after, c.leaders(), step.want)
		}
	}
}

func TestAGroupOutlastsACallWithoutItsShards(t *testing.T) {
	c := newFollowedCluster(ledShards("Abc Acb Acb"))
	c.follow()
	c.calm(time.Hour)
	c.shards = nil
	c.follow()
	c.shards = ledShards("a-Bc a-Cb a-Cb")
	c.calm(time.Second)
	if c.follow(); c.leaders() != "ccc" {
		t.Errorf("the leaders are %s", c.leaders())
	}
	c.shards = nil
	c.follow()
	c.calm(firstCalm)
	if c.follow(); len(c.groups) > 0 {
		t.Errorf("a group without shards stays: %v", c.groups)
	}
}

func TestALargeGroupStaysSpread(t *testing.T) {
	for shards, want := range map[int]int{MaxGathered: MaxGathered, MaxGathered + 2: 334} {
		c := newFollowedCluster(ledShards(strings.Repeat("Abc ", shards)))
		c.follow()
		c.calm(longestCalm)
		if c.follow(); strings.Count(c.leaders(), "a") != want {
			t.Errorf("a leads %d of %d shards, want %d", strings.Count(c.leaders(), "a"), shards, want)
		}
	}
}

func TestClosedShardsDoNotKeepAGroupSpread(t *testing.T) {
	const open, closed = 6, 3 * MaxGathered
	shards := ledShards(strings.Repeat("Abc ", open+closed))
	for i := range closed {
		shards[open+i].Closed = true
	}
	c := newFollowedCluster(shards)
	c.follow()
	c.calm(longestCalm)
	c.follow()
	leaders := c.leaders()
	if strings.Count(leaders[:open], leaders[:1]) != open {
		t.Errorf("the leaders of the open shards are %s, want one broker", leaders[:open])
	}
	if n := strings.Count(leaders[open:], "a"); n != closed/3 {
		t.Errorf("a leads %d of %d closed shards, want a third", n, closed)
	}
}

// TestFollowLoadComesToRest draws scattered and overlapping shards, and loads that change.
func TestFollowLoadComesToRest(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := newFollowedCluster(drawShards(t, rapid.IntRange(1, 6).Draw(t, "nodes")))
		for range 3 {
			c.calm(rapid.SampledFrom([]time.Duration{0, longestCalm}).Draw(t, "calm"))
			c.Hold = rapid.SampledFrom([]SpreadReason{"", "", "", HoldSetting, HoldRebalance}).Draw(t, "hold")
			for _, node := range slices.Sorted(maps.Keys(c.Loads)) {
				if rapid.IntRange(0, 4).Draw(t, "busy") == 0 {
					c.saturate(node)
				}
			}
			// A group can move to a busy broker, and then spreads.
			for again := true; again; again = c.groups.Due(c.Conditions) {
				for _, m := range c.follow() {
					sh := c.shards[slices.IndexFunc(c.shards, func(sh Shard) bool { return sh.ID == m.Shard })]
					if !slices.ContainsFunc(sh.Replicas, func(r Replica) bool { return r.Leader && r.Able }) {
						t.Fatalf("%v moves to a replica that is not able", m)
					}
				}
			}
			if moves := c.follow(); len(moves) > 0 {
				t.Fatalf("a second call moves %v", moves)
			}
		}
	})
}

func BenchmarkFollowLoad100kShards(b *testing.B) {
	for _, groups := range []int{1, 200} {
		b.Run(fmt.Sprint(groups, " groups"), func(b *testing.B) {
			shards := make([]Shard, 100_000)
			for i := range shards {
				shards[i].ID = stream.ShardID{Stream: stream.StreamID(i / 10), Number: uint32(i % 10)}
				for r := range 3 {
					shards[i].Replicas = append(shards[i].Replicas, Replica{Node: nodeName(i/10%groups*3 + r), Leader: r == 0, Able: true})
				}
			}
			c := newFollowedCluster(shards)
			for b.Loop() {
				FollowLoad(shards, nil, c.Conditions)
			}
		})
	}
}
