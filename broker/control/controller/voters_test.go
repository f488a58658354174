package controller

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"shardstream/placement"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/raftfsm"
)

// voterWorld has a voterKeeper and a raft configuration that follows it. A node's name is a letter
// followed by the node's zone.
type voterWorld struct {
	keeper  voterKeeper
	now     time.Time
	brokers map[string]*pb.Broker
	well    map[string]bool
	servers []raftfsm.Server
	changes []string
}

func newVoterWorld(voters ...string) *voterWorld {
	w := &voterWorld{keeper: voterKeeper{}, now: time.Unix(1000, 0), brokers: map[string]*pb.Broker{}, well: map[string]bool{}}
	for _, node := range voters {
		w.add(node, true)
	}
	return w
}

func diskOf(node string, n int) string { return fmt.Sprintf("%08d-%s", n, node) }

func (w *voterWorld) add(node string, voter bool) {
	w.brokers[node] = &pb.Broker{NodeId: node, DiskId: diskOf(node, 1), Zone: node[1:], State: stateLive}
	w.well[node] = true
	w.servers = append(w.servers, raftfsm.Server{ID: raftfsm.ServerID(node, diskOf(node, 1)), NodeID: node, Voter: voter})
}

// run lets time pass, and returns the changes of the voters.
func (w *voterWorld) run(d time.Duration) []string {
	before := len(w.changes)
	for end := w.now.Add(d); w.now.Before(end); w.now = w.now.Add(time.Second) {
		w.keeper.observe(w.now, w.well)
		w.apply(placement.Voters(w.keeper.members(w.now, "a1", w.broker, w.servers)))
	}
	return w.changes[before:]
}

func (w *voterWorld) broker(node string) *pb.Broker { return w.brokers[node] }

func (w *voterWorld) apply(c placement.VoterChange) {
	i := slices.IndexFunc(w.servers, func(s raftfsm.Server) bool { return s.ID == c.Promote+c.Demote+c.Remove })
	switch {
	case c.Promote != "":
		w.servers[i].Voter = true
		w.changes = append(w.changes, "+"+w.servers[i].NodeID)
	case c.Demote != "":
		w.servers[i].Voter = false
		w.changes = append(w.changes, "-"+w.servers[i].NodeID)
	case c.Remove != "":
		w.changes = append(w.changes, "x"+w.servers[i].ID)
		w.servers = slices.Delete(w.servers, i, i+1)
	}
}

func (w *voterWorld) voters() (ids []string) {
	for _, s := range w.servers {
		if s.Voter {
			ids = append(ids, s.NodeID)
		}
	}
	slices.Sort(ids)
	return ids
}

func TestVotersGrowWithTheCluster(t *testing.T) {
	w := newVoterWorld("a1")
	for i, want := range []string{"a1", "a1 b1 c1", "a1 b1 c1", "a1 b1 c1 d1 e1", "a1 b1 c1 d1 e1"} {
		w.add(fmt.Sprintf("%c1", 'b'+i), false)
		if got := w.run(voterPatience); len(got) != 0 {
			t.Fatal("a node got its vote too early, or the number of voters is even:", got)
		}
		w.run(time.Minute)
		if got := strings.Join(w.voters(), " "); got != want {
			t.Fatalf("%d nodes: %s vote, want %s", i+2, got, want)
		}
	}
}

func TestFoundersVoteBeforeTheyHaveRegistered(t *testing.T) {
	w := newVoterWorld("a1", "b1", "c1")
	for _, n := range []string{"b1", "c1"} {
		delete(w.brokers, n)
		delete(w.well, n)
	}
	if got := w.run(time.Minute); len(got) != 0 {
		t.Fatal(got)
	}
}

func TestVotersAreInDifferentZones(t *testing.T) {
	w := newVoterWorld("a1")
	for _, n := range []string{"b1", "d2", "e3"} { // four nodes need three voters
		w.add(n, false)
	}
	w.run(2 * time.Minute)
	if got := strings.Join(w.voters(), " "); got != "a1 d2 e3" {
		t.Fatal(got)
	}
}

func TestDeadVoterIsReplacedButNotAfterARestart(t *testing.T) {
	w := newVoterWorld("a1", "b1", "c1")
	w.add("d1", false)
	w.run(time.Minute)
	w.well["b1"] = false
	w.run(voterPatience - time.Second)
	w.well["b1"] = true
	if got := w.run(time.Minute); len(got) != 0 || len(w.changes) != 0 {
		t.Fatal("a node lost its vote after a short restart:", w.changes)
	}
	w.well["b1"] = false
	if got := w.run(time.Minute); !slices.Equal(got, []string{"+d1", "-b1"}) {
		t.Fatal(got)
	}
	w.well["b1"] = true
	if got := w.run(time.Minute); len(got) != 0 {
		t.Fatal("the vote moved back:", got)
	}
}

func TestDeadVoterWithoutReplacementKeepsItsVote(t *testing.T) {
	w := newVoterWorld("a1", "b1", "c1")
	w.well["b1"] = false
	if got := w.run(time.Hour); len(got) != 0 {
		t.Fatal(got)
	}
}

// TestEmptiedVoterIsAnotherServer_I18 restarts a voter with an empty disk. The old server
// leaves raft, but only after the node has registered with the new disk. Then the new
// server gets the vote.
func TestEmptiedVoterIsAnotherServer_I18(t *testing.T) {
	w := newVoterWorld("a1", "b1", "c1")
	w.run(time.Minute)
	w.well["b1"] = false
	next := raftfsm.Server{ID: raftfsm.ServerID("b1", diskOf("b1", 2)), NodeID: "b1"}
	w.servers = append(w.servers, next) // joined, and not registered yet
	if got := w.run(10 * time.Minute); len(got) != 0 {
		t.Fatal(got)
	}
	w.brokers["b1"].DiskId = diskOf("b1", 2)
	w.well["b1"] = true
	if got := w.run(time.Minute); !slices.Equal(got, []string{"xb1/" + diskOf("b1", 1)[:8], "+b1"}) {
		t.Fatal(got)
	}
}

func TestRemovedBrokerLosesItsServer(t *testing.T) {
	w := newVoterWorld("a1", "b1", "c1")
	w.add("d1", false)
	w.brokers["c1"].State = pb.BrokerState_BROKER_STATE_GONE
	w.well["c1"] = false
	// With two voters left, a replacement gets its vote after voterSwapPatience.
	w.run(2 * voterSwapPatience)
	if got := strings.Join(w.voters(), " "); got != "a1 b1 d1" {
		t.Fatal(got, w.changes)
	}
}

// TestVotersEnd_Property lets nodes join, fail and return at random. No change may take
// the majority or the raft leader's vote away. In the end, the right number of nodes
// votes.
func TestVotersEnd_Property(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		w := newVoterWorld("a1")
		names := []string{"b1", "c2", "d2", "e3", "f3"}
		majority := func() bool {
			well, all := 0, 0
			for _, s := range w.servers {
				if s.Voter {
					all++
					if w.well[s.NodeID] && s.ID == raftfsm.ServerID(s.NodeID, w.brokers[s.NodeID].DiskId) {
						well++
					}
				}
			}
			return well*2 > all
		}
		for range rapid.IntRange(1, 40).Draw(rt, "steps") {
			node := rapid.SampledFrom(names).Draw(rt, "node")
			had := majority()
			switch rapid.SampledFrom([]string{"add", "sick", "well", "wait", "wait"}).Draw(rt, "what") {
			case "add":
				if w.brokers[node] == nil {
					w.add(node, false)
				}
			case "sick":
				if w.brokers[node] != nil {
					w.well[node] = false
				}
			case "well":
				if w.brokers[node] != nil {
					w.well[node] = true
				}
			case "wait":
				w.run(time.Duration(rapid.IntRange(1, 90).Draw(rt, "s")) * time.Second)
				if had && !majority() {
					rt.Fatalf("a change took the majority away: %v", w.changes)
				}
			}
			if !slices.Contains(w.voters(), "a1") {
				rt.Fatal("the raft leader lost its vote")
			}
		}
		for n := range w.well {
			w.well[n] = true
		}
		w.run(5 * time.Minute)
		if got := w.run(time.Minute); len(got) != 0 {
			rt.Fatalf("the changes do not end: %v", w.changes)
		}
		if got, want := len(w.voters()), placement.WantedVoters(len(w.brokers), 0); got != want {
			rt.Fatalf("%d voters of %d nodes", got, len(w.brokers))
		}
	})
}
