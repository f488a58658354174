package broker

import (
	"fmt"
	"testing"

	"shardstream/broker/membership/member"
	"shardstream/raftfsm"
	"shardstream/stream"
)

// TestRaftServersAreFoundByGossip uses a node name with a slash, because a slash also separates the
// node from the disk in a raft server's id.
func TestRaftServersAreFoundByGossip(t *testing.T) {
	members := []member.Member{
		{Facts: member.Facts{NodeID: "rack", DiskID: "0123456789", Raft: "a:1"}},
		{Facts: member.Facts{NodeID: "rack/1", DiskID: "0123456789", Raft: "b:1"}},
	}
	find := addressOf(func() []member.Member { return members })
	for _, m := range members {
		if got, _ := find(raftfsm.ServerID(string(m.NodeID), m.DiskID)); got != m.Raft {
			t.Errorf("%s is at %q, want %s", m.NodeID, got, m.Raft)
		}
	}
	if got, ok := find(raftfsm.ServerID("rack", "another-disk")); ok {
		t.Errorf("a server with an unknown disk has address %s", got)
	}
}

func TestFewMembersAreAskedAboutARemoval(t *testing.T) {
	const nodes, voters = 100, 5
	var members []member.Member
	var servers []raftfsm.Server
	for i := range nodes {
		members = append(members, member.Member{NodeID: stream.NodeID(fmt.Sprint(i)), State: member.Alive})
		servers = append(servers, raftfsm.Server{NodeID: fmt.Sprint(i), Voter: i >= nodes-voters})
	}
	firstAsked := make(map[stream.NodeID]int)
	for round := nodes; round >= 0; round-- {
		asked := whomToAsk(round, "0", members, servers)
		if len(asked) > 2 {
			t.Fatalf("one round asks %d members", len(asked))
		}
		for _, m := range asked {
			firstAsked[m.NodeID] = round
		}
	}
	for i, m := range members[1:] {
		round, isAsked := firstAsked[m.NodeID]
		isLateVoter := servers[1+i].Voter && round >= voters
		if !isAsked || isLateVoter {
			t.Errorf("node %s is asked: %t, first in round %d", m.NodeID, isAsked, round)
		}
	}
}
