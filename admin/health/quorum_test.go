package health

import (
	"strings"
	"testing"
	"uuid"

	pb "shardstream/proto/shardstream/v1"
)

func TestQuorumLoss(t *testing.T) {
	all := []string{"a", "b", "c"}
	disk := func(node string, term, index uint64, change ...func(*pb.InspectResponse)) *Disk {
		a := &pb.InspectResponse{NodeId: node, DiskId: node, ClusterId: "x", LastTerm: term, LastIndex: index, Brokers: all, Voters: all, Votes: true}
		for _, f := range change {
			f(a)
		}
		return &Disk{Node: node, answer: a}
	}
	old := func(a *pb.InspectResponse) { a.OldCopy = true }
	empty := func(a *pb.InspectResponse) { a.ClusterId = "" }
	foreign := func(a *pb.InspectResponse) { a.ClusterId = "y" }
	replaced := func(a *pb.InspectResponse) { a.Votes = false }
	for _, c := range []struct {
		name          string
		disks         []*Disk
		founder, want string // founder is empty if the majority is not lost
	}{
		{"an election", []*Disk{disk("a", 1, 5), disk("b", 1, 5)}, "", ""},
		{"no cluster", []*Disk{disk("a", 0, 0, empty)}, "", ""},
		{"two are down", []*Disk{disk("c", 1, 5)}, "c", "start 1 of: a, b; only if the disks are permanently lost, continue from the disks that are left: shardstream cluster recover --gone a --gone b"},
		{"two are empty", []*Disk{disk("a", 0, 0, empty), disk("b", 0, 0, empty), disk("c", 1, 5)}, "c", "b has an empty disk / continue from"},
		{"a higher term beats a longer log", []*Disk{disk("a", 1, 9, old), disk("b", 2, 6), disk("c", 2, 5, old)}, "b", "c runs on an old copy of its disk / continue from"},
		{"a replacement has no vote yet", []*Disk{disk("a", 1, 5, replaced), disk("c", 1, 5)}, "a", "start broker b"},
		{"a disk of another cluster", []*Disk{disk("a", 1, 5), disk("b", 7, 7, foreign)}, "a", "b does not respond"},
	} {
		m := judgeDisks(c.disks)
		if (m == nil) != (c.founder == "") {
			t.Errorf("%s: %+v", c.name, m)
		} else if m != nil && (m.Founder != c.founder || !strings.Contains(m.Finding().What+" / "+m.Finding().Do, c.want)) {
			t.Errorf("%s: founder %s, %+v", c.name, m.Founder, m.Finding())
		}
	}
}

func TestOneSeedGivesOneSuccessorID(t *testing.T) {
	seed := uuid.New()
	id := SeedSuccessorID(NewSuccessorID("a"), seed)
	if again := SeedSuccessorID(NewSuccessorID("a"), seed); again != id || !IsSuccessorID(id, "a") {
		t.Errorf("want the same valid id twice, got %s and %s", id, again)
	}
	if id == SeedSuccessorID(NewSuccessorID("b"), seed) || id == SeedSuccessorID(NewSuccessorID("a"), uuid.New()) {
		t.Error("another source or another seed must change the id")
	}
}
