package recall

import (
	"testing"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/raftfsm"
	"shardstream/stream"
)

func TestOldCopiesOfADiskAreRecognised_I8_I18(t *testing.T) {
	disk := Disk{Confirmed: 4, Attempted: 4}
	for _, c := range []struct {
		name   string
		answer *pb.RecallResponse
		disk   Disk
		frame  uint64
		want   bool
	}{
		{"the other node remembers nothing", &pb.RecallResponse{}, disk, 10, false},
		{"it remembers the current state", &pb.RecallResponse{DiskId: "d", Incarnation: 4, JournalFrame: 10}, disk, 10, false},
		{"it remembers an older state", &pb.RecallResponse{DiskId: "d", Incarnation: 3, JournalFrame: 900}, disk, 10, false},
		{"a later incarnation", &pb.RecallResponse{DiskId: "d", Incarnation: 5, JournalFrame: 1}, disk, 10, true},
		{"the same incarnation, a later frame", &pb.RecallResponse{DiskId: "d", Incarnation: 4, JournalFrame: 11}, disk, 10, true},
		{"the incarnation of the last attempt", &pb.RecallResponse{DiskId: "d", Incarnation: 5, JournalFrame: 10}, Disk{Confirmed: 4, Attempted: 5}, 10, false},
		{"another disk, registered later", &pb.RecallResponse{DiskId: "e", Incarnation: 5}, disk, 10, true},
		{"another disk, registered earlier", &pb.RecallResponse{DiskId: "e", Incarnation: 3}, disk, 10, false},
	} {
		c.disk.Identity.DiskID, c.disk.Frame = "d", c.frame
		if got := rolledBack(c.answer, c.disk); got != c.want {
			t.Errorf("%s: %v, want %v", c.name, got, c.want)
		}
	}
}

// TestCorruptNodesDoNotAnswer checks that a node with damaged metadata refuses Recall. Otherwise,
// two such nodes could form a majority although neither has the metadata.
func TestCorruptNodesDoNotAnswer(t *testing.T) {
	r, err := Load(t.TempDir())
	must(t, err)
	for _, corrupt := range []bool{true, false} {
		r.corrupt.Store(corrupt)
		if _, err := r.Respond("a"); corrupt != (stream.KindOf(err) == stream.Unavailable) || !corrupt && err != nil {
			t.Errorf("damaged %v: %v", corrupt, err)
		}
	}
}

func TestRecallsAreSaved(t *testing.T) {
	dir := t.TempDir()
	r, err := Load(dir)
	must(t, err)
	s := metadata.NewState()
	for i, c := range []*pb.Command{
		{Op: &pb.Command_InitCluster{InitCluster: &pb.InitCluster{ClusterId: "c", TokenKey: make([]byte, 32), AccountId: "0", Limits: &pb.Limits{}}}},
		{Op: &pb.Command_RegisterBroker{RegisterBroker: &pb.RegisterBroker{Broker: &pb.Broker{NodeId: "a", DiskId: "disk-of-a", FeatureLevel: metadata.FeatureLevel}, JournalFrame: 7}}},
	} {
		s, _ = s.Apply(uint64(i+1), c)
	}
	must(t, r.learn(fromMetadata(s, []raftfsm.Server{{NodeID: "a", Voter: true}})))
	// A new voter is news, even if it has not registered yet.
	more := fromMetadata(s, []raftfsm.Server{{NodeID: "a", Voter: true}, {NodeID: "b", Voter: true}})
	if r.hasNews(fromMetadata(s, []raftfsm.Server{{NodeID: "a", Voter: true}})) || !r.hasNews(more) || len(more) != 2 {
		t.Fatalf("hasNews is wrong about %+v", more)
	}
	r, err = Load(dir)
	if want := (Peer{Incarnation: 1, DiskID: "disk-of-a", Frame: 7, Voter: true}); err != nil || r.Get("a") != want || len(r.voters()) != 1 {
		t.Fatalf("%+v, %v", r.Get("a"), err)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
