package operate

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"shardstream/admin/health"
	"shardstream/admin/health/healthtest"
	pb "shardstream/proto/shardstream/v1"
)

func TestStatusShowsWhatPutsWaitFor(t *testing.T) {
	const all, two = "wait for all in-sync replicas (--acknowledge all)", "wait for any two of three disks (--acknowledge two)"
	v := healthtest.ThreeNodes(3)
	healthtest.Silence(v, 3)
	for _, step := range [][2]string{{"", all}, {"node-1", all + ", or " + two}, {"node-2", two}} {
		if n := v.Nodes[step[0]]; n != nil {
			n.Status.AcknowledgeTwo = true
		}
		var out strings.Builder
		if must(t, printStatus(&out, v, health.Examine(v))); !strings.Contains(out.String(), "puts:     "+step[1]+"\n") {
			t.Errorf("want %q in:\n%s", step[1], out.String())
		}
	}
}

// TestRecoverWarnsOfMissingRecords checks the warning for a shard whose best copy is damaged.
// Followers can't copy a hole, so a shard that needs two copies accepts no puts.
func TestRecoverWarnsOfMissingRecords(t *testing.T) {
	for floor, warns := range map[uint32]bool{1: false, 2: true} {
		v := healthtest.LostShard()
		v.Meta.Stream(1).Shards[0].MinInSync = floor
		damage := map[string][]*pb.Damage{"node-3": {{Replica: &pb.ReplicaRef{StreamId: 1, ReplicaId: 3}, Start: 10, End: 14}}}
		var out strings.Builder
		must(t, printLosses(&out, &clusterRecovery{Examination: health.Examination{Shards: health.Losses(v, damage, nil)}}))
		if got := strings.Contains(out.String(), "accept no puts. Split it"); got != warns {
			t.Errorf("floor %d:\n%s", floor, out.String())
		}
	}
}

func TestRecoverWarnsOfALoneSurvivor(t *testing.T) {
	v := healthtest.LoneSurvivor()
	expect := func(want string, gone ...string) {
		t.Helper()
		var out strings.Builder
		must(t, printLosses(&out, &clusterRecovery{Examination: health.Examination{Shards: health.Losses(v, nil, gone)}}))
		if !strings.Contains(out.String(), want) {
			t.Errorf("want %q in:\n%s", want, out.String())
		}
	}
	expect("the newest records may be only on broker node-1 or on broker node-2, which is down")
	expect("lacks 0\n  "+mayLag, "node-1", "node-2")
	s := v.Meta.Stream(1).Shards[0]
	s.LastInSync, s.InSync, s.Replicas = s.InSync, []uint64{9}, nil
	expect("have only one copy that was in sync.\n"+mayLag, "node-1", "node-2")
}

func TestRecoverExplainsAShardWithoutCopies(t *testing.T) {
	v := healthtest.MissingShare()
	v.Nodes["node-1"].Status.Replicas = nil
	var out strings.Builder
	must(t, printLosses(&out, &clusterRecovery{Examination: health.Examination{Shards: health.Losses(v, nil, nil)}}))
	if !strings.Contains(out.String(), "continue with an empty copy") || !strings.Contains(out.String(), "THE BACKUP HAS THESE RECORDS") {
		t.Error(out.String())
	}
}

func TestRecoverExplainsTheLossOfALedger(t *testing.T) {
	v := healthtest.LostShard()
	v.Meta.Stream(1).Queue = &pb.Queue{Name: "work"}
	var out strings.Builder
	must(t, printLosses(&out, &clusterRecovery{Examination: health.Examination{Shards: health.Losses(v, nil, nil)}}))
	if !strings.Contains(out.String(), "(ledger of queue work) is offline") || !strings.Contains(out.String(), "the queue delivers") {
		t.Error(out.String())
	}
	s := proto.CloneOf(v.Meta.Stream(1).Stream)
	s.Name, s.Queue, s.LeaseStore = "leases/store", &pb.Queue{}, true
	v.Meta = v.Meta.Apply([]*pb.MetadataEvent{{Streams: []*pb.Stream{s}}})
	must(t, printLosses(&out, &clusterRecovery{Examination: health.Examination{Shards: health.Losses(v, nil, nil)}}))
	if !strings.Contains(out.String(), "(ledger of the lease store) is offline") || !strings.Contains(out.String(), "leases and checkpoints") {
		t.Error(out.String())
	}
}

// must ends the test if err is not nil.
func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
