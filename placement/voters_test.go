package placement

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"shardstream/stream"
)

func TestVotersTable(t *testing.T) {
	m := func(id string, marks string) Member {
		has := func(c byte) bool { return slices.Contains([]byte(marks), c) }
		return Member{ID: id, Node: stream.NodeID(id), Zone: marks[:1], Voter: has('v'), Dead: has('d'), Well: has('w'), Alive: has('w'), Leader: has('l')}
	}
	for _, c := range []struct {
		name    string
		members []Member
		want    VoterChange
	}{
		{"one broker", []Member{m("a", "xvwl")}, VoterChange{}},
		{"two brokers need one voter", []Member{m("a", "xvwl"), m("b", "xw")}, VoterChange{}},
		{"from one voter to two", []Member{m("a", "xvwl"), m("b", "xw"), m("c", "xw")}, VoterChange{Promote: "b"}},
		{"from two voters to three", []Member{m("a", "xvwl"), m("b", "xvw"), m("c", "xw")}, VoterChange{Promote: "c"}},
		{"the third broker is not well yet", []Member{m("a", "xvwl"), m("b", "xw"), m("c", "x")}, VoterChange{}},
		{"four brokers need three voters", []Member{m("a", "xvwl"), m("b", "xvw"), m("c", "xvw"), m("d", "xw")}, VoterChange{}},
		{"promote a replacement for a dead voter", []Member{m("a", "xvwl"), m("b", "xvd"), m("c", "xvw"), m("d", "xw")}, VoterChange{Promote: "d"}},
		{"demote the dead voter", []Member{m("a", "xvwl"), m("b", "xvd"), m("c", "xvw"), m("d", "xvw")}, VoterChange{Demote: "b"}},
		{"no replacement for a dead voter", []Member{m("a", "xvwl"), m("b", "xvd"), m("c", "xvw")}, VoterChange{}},
		{"a silent voter is not dead yet", []Member{m("a", "xvwl"), m("b", "xv"), m("c", "xvw"), m("d", "xw")}, VoterChange{}},
		{"promote in a new zone", []Member{m("a", "xvwl"), m("b", "xw"), m("c", "xw"), m("d", "yw"), m("e", "zw")}, VoterChange{Promote: "d"}},
		{"all voters in one zone", []Member{m("a", "xvwl"), m("b", "xvw"), m("c", "xvw"), m("d", "yw")}, VoterChange{Promote: "d"}},
		{"demote in the zone with the most voters", []Member{m("a", "xvwl"), m("b", "xvw"), m("c", "xvw"), m("d", "yvw")}, VoterChange{Demote: "c"}},
		{"do not demote the raft leader", []Member{m("a", "xvw"), m("b", "xvwl")}, VoterChange{Demote: "a"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			if got := Voters(c.members); got != c.want {
				t.Errorf("got %+v, want %+v", got, c.want)
			}
		})
	}
}

type simNode struct {
	zone              string
	up                bool
	since             int // time of the last change of up
	draining, removed bool
	disk              int // 0 for the first disk; increases with each replacement
}

// simServer is a raft server: a node with one of its disks.
type simServer struct {
	node  string
	disk  int
	voter bool
}

func (s simServer) id() string { return fmt.Sprint(s.node, "/", s.disk) }

// voterSim simulates a cluster that carries out the changes of Voters, and an operator
// who asks RemovalWaits before a removal. A node becomes Well or Dead after simPatience
// steps.
type voterSim struct {
	t       *rapid.T
	now     int
	nodes   map[string]*simNode
	servers []simServer
	leader  string // id of the raft leader's server; "" while no majority is alive
	elected bool   // the leader is new, and no other node has answered it yet
	log     []string
}

const simPatience = 3

func (w *voterSim) fatalf(format string, args ...any) {
	w.t.Fatalf("%s\nservers %+v\n%s", fmt.Sprintf(format, args...), w.servers, strings.Join(w.log, "\n"))
}

func (w *voterSim) logf(format string, args ...any) {
	w.log = append(w.log, fmt.Sprintf("%d: ", w.now)+fmt.Sprintf(format, args...))
}

func (w *voterSim) lives(s simServer) bool {
	n := w.nodes[s.node]
	return n.up && n.disk == s.disk
}

// majority reports whether pass is true for more than half of the voters.
func (w *voterSim) majority(pass func(simServer) bool) bool {
	voters, passed := 0, 0
	for _, s := range w.servers {
		if s.voter {
			voters++
			if pass(s) {
				passed++
			}
		}
	}
	return passed*2 > voters
}

// check fails the test if a majority of the voters has lost its disks.
func (w *voterSim) check(what string) {
	if !w.majority(func(s simServer) bool { n := w.nodes[s.node]; return !n.removed && n.disk == s.disk }) {
		w.fatalf("%s: a majority of the voters has lost its disks", what)
	}
}

// elect makes a living voter the raft leader if the living voters are a majority. A
// living raft leader stays.
func (w *voterSim) elect() {
	if i := slices.IndexFunc(w.servers, func(s simServer) bool { return s.id() == w.leader }); i >= 0 && w.servers[i].voter && w.lives(w.servers[i]) && w.majority(w.lives) {
		return
	}
	w.leader = ""
	if !w.majority(w.lives) {
		return
	}
	var able []string
	for _, s := range w.servers {
		if s.voter && w.lives(s) {
			able = append(able, s.id())
		}
	}
	w.leader, w.elected = rapid.SampledFrom(able).Draw(w.t, "leader"), true
}

func (w *voterSim) members() (all []Member) {
	for _, s := range w.servers {
		n := w.nodes[s.node]
		m := Member{ID: s.id(), Node: stream.NodeID(s.node), Zone: n.zone, Voter: s.voter, Leader: s.id() == w.leader, Draining: n.draining, Removed: n.removed}
		long := w.now-n.since >= simPatience
		switch {
		case n.disk != s.disk:
			m.Dead, m.Removed = true, n.removed && s.voter || n.up && long
		case w.elected && !m.Leader:
		default:
			m.Alive, m.Well, m.Dead = n.up, n.up && long, !n.up && long
		}
		all = append(all, m)
	}
	return all
}

// step advances the time and makes the next change of the voters. It reports whether anything
// changed.
func (w *voterSim) step() bool {
	w.now++
	if w.elect(); w.leader == "" {
		return false
	}
	members := w.members()
	w.elected = false
	c := Voters(members)
	if again := Voters(rapid.Permutation(members).Draw(w.t, "order")); again != c {
		w.fatalf("depends on the order: %+v, %+v", c, again)
	}
	if c.Promote == "" && c.Demote == "" && c.Remove == "" && !c.Transfer {
		return false
	}
	w.logf("%+v", c)
	if c.Transfer {
		i := slices.IndexFunc(w.servers, func(s simServer) bool { return s.voter && w.lives(s) && s.id() != w.leader })
		if i < 0 {
			w.fatalf("nobody can take over raft")
		}
		w.leader, w.elected = w.servers[i].id(), true
		return true
	}
	before := spare(members)
	i := slices.IndexFunc(w.servers, func(s simServer) bool { return s.id() == c.Promote+c.Demote+c.Remove })
	if w.servers[i].id() == w.leader {
		w.fatalf("the raft leader loses its vote")
	}
	w.servers[i].voter = c.Promote != ""
	if c.Remove != "" {
		w.servers = slices.Delete(w.servers, i, i+1)
	}
	w.check("a change of the voters")
	if !w.majority(w.lives) {
		w.fatalf("the living voters are no longer a majority")
	}
	staying, _ := brokers(members)
	for node := range w.nodes {
		if before > 0 && staying >= 3 && !w.majority(func(s simServer) bool { return w.lives(s) && s.node != node && !w.nodes[s.node].removed }) {
			w.fatalf("if %s dies, the living voters are no longer a majority", node)
		}
	}
	return true
}

// act draws one event: a failure, a return, or an act of the operator.
func (w *voterSim) act() {
	name := rapid.SampledFrom([]string{"a", "b", "c", "d", "e", "f", "g"}).Draw(w.t, "node")
	n := w.nodes[name]
	what := rapid.SampledFrom([]string{"join", "join", "die", "return", "drain", "drain", "undrain", "remove", "remove", "empty", "wait", "wait", "wait"}).Draw(w.t, "what")
	set := func(up bool) { n.up, n.since = up, w.now }
	switch {
	case what == "wait":
		for range rapid.IntRange(1, 9).Draw(w.t, "steps") {
			w.step()
		}
		return
	case what == "join" && w.leader != "" && (n == nil || n.removed):
		// The new node may reuse the name of a removed node that is still in raft's configuration.
		disk := 0
		if n != nil {
			disk = n.disk + 1
		}
		w.nodes[name] = &simNode{zone: fmt.Sprint(rapid.IntRange(0, 2).Draw(w.t, "zone")), up: true, since: w.now, disk: disk}
		w.servers = append(w.servers, simServer{node: name, disk: disk})
	case n == nil || n.removed:
		return
	case what == "die" && n.up:
		set(false)
	case what == "return" && !n.up:
		set(true)
	case what == "drain" || what == "undrain":
		n.draining = what == "drain"
	case what == "remove" && w.leader != "" && (n.draining || !n.up) && len(w.nodes) > 1 && RemovalWaits(w.members(), stream.NodeID(name)) == "":
		// The operator stops the node and deletes its disk at once. The cluster first removes the
		// nonvoting servers of the node's previous disks.
		w.servers = slices.DeleteFunc(w.servers, func(s simServer) bool { return s.node == name && s.disk != n.disk && !s.voter })
		n.removed = true
		set(false)
		w.check("a removal")
	case what == "empty" && !n.up && w.leader != "" && w.majority(func(s simServer) bool { m := w.nodes[s.node]; return s.node != name && m.disk == s.disk && !m.removed }):
		n.disk++
		w.servers = append(w.servers, simServer{node: name, disk: n.disk})
		set(true)
	default:
		return
	}
	w.logf("%s %s", what, name)
	w.elect()
}

// TestVotersSettle_Property checks that no change and no removal takes the majority
// away, whatever happens to the nodes. Once all nodes are back, the changes must end
// with the right voters, and without servers of removed nodes.
func TestVotersSettle_Property(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := &voterSim{t: t, nodes: map[string]*simNode{}}
		for _, name := range []string{"a", "b", "c", "d", "e"}[:rapid.IntRange(1, 5).Draw(t, "founders")] {
			w.nodes[name] = &simNode{zone: fmt.Sprint(rapid.IntRange(0, 2).Draw(t, "zone")), up: true}
			w.servers = append(w.servers, simServer{node: name, voter: len(w.servers) < 3})
		}
		w.elect()
		for range rapid.IntRange(1, 60).Draw(t, "acts") {
			w.act()
		}
		for _, n := range w.nodes {
			if !n.up && !n.removed {
				n.up, n.since = true, w.now
			}
		}
		w.logf("all nodes are back")
		for quiet := 0; quiet <= 2*simPatience; quiet++ {
			if w.step() {
				quiet = 0
			}
			if w.leader == "" {
				w.fatalf("no majority")
			}
			if w.now > 10_000 {
				w.fatalf("the changes do not end")
			}
		}
		if c := Voters(w.members()); c != (VoterChange{}) {
			w.fatalf("after the last change, Voters returns %+v", c)
		}
		w.checkRest()
	})
}

func (w *voterSim) checkRest() {
	staying, draining := brokers(w.members())
	voters, inZone := 0, map[string]int{}
	for _, s := range w.servers {
		n := w.nodes[s.node]
		switch {
		case n.removed || n.disk != s.disk:
			w.fatalf("raft still has %s", s.id())
		case s.voter && n.draining && staying >= 3:
			w.fatalf("%s is being drained but votes", s.node)
		case s.voter:
			voters++
			inZone[n.zone]++
		}
	}
	wanted := WantedVoters(staying, draining)
	if voters > wanted || voters%2 == 0 && staying >= 3 || voters < wanted && staying >= 3 {
		w.fatalf("%d vote, want %d", voters, wanted)
	}
	for _, s := range w.servers {
		for zone, votes := range inZone {
			if z := w.nodes[s.node].zone; !s.voter && !w.nodes[s.node].draining && votes > inZone[z]+1 && !w.leads(zone, votes) {
				w.fatalf("%s in zone %s has no vote, but zone %s has %d", s.node, z, zone, votes)
			}
		}
	}
}

// leads reports whether a zone's only vote is the raft leader's.
func (w *voterSim) leads(zone string, votes int) bool {
	node, _, _ := strings.Cut(w.leader, "/")
	return votes == 1 && w.nodes[node].zone == zone
}
