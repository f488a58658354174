package broker

import (
	"testing"

	"shardstream/broker/member"
	"shardstream/raftfsm"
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
