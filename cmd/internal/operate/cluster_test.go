package operate

import (
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"shardstream/admin/health"
	"shardstream/admin/health/healthtest"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/test/harness/testkit"
)

var must = testkit.Must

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

// expectLosses returns what recover prints, which must have the texts.
func expectLosses(t *testing.T, losses []*health.Loss, want ...string) string {
	t.Helper()
	var out strings.Builder
	must(t, printLosses(&out, &clusterRecovery{Examination: health.Examination{Shards: losses}}))
	if slices.ContainsFunc(want, func(text string) bool { return !strings.Contains(out.String(), text) }) {
		t.Errorf("want %q in:\n%s", want, &out)
	}
	return out.String()
}

// TestRecoverWarnsOfMissingRecords checks the warning for a shard whose best copy is damaged.
// Followers can't copy a hole, so a shard that needs two copies accepts no puts.
func TestRecoverWarnsOfMissingRecords(t *testing.T) {
	for floor, warns := range map[uint32]bool{1: false, 2: true} {
		v := healthtest.LostShard()
		v.Meta.Stream(1).Shards[0].MinInSync = floor
		corruption := map[string][]*pb.Damage{"node-3": {{Replica: &pb.ReplicaRef{StreamId: 1, ReplicaId: 3}, Start: 10, End: 14}}}
		out := expectLosses(t, health.Losses(v, corruption, nil))
		if strings.Contains(out, "accept no puts. Split it") != warns {
			t.Errorf("floor %d:\n%s", floor, out)
		}
	}
}

func TestRecoverWarnsOfALoneSurvivor(t *testing.T) {
	v := healthtest.LoneSurvivor()
	expectLosses(t, health.Losses(v, nil, nil), "the newest records may be only on broker node-1 or on broker node-2, which is down")
	expectLosses(t, health.Losses(v, nil, []string{"node-1", "node-2"}), "lacks 0\n  "+mayLag)
	s := v.Meta.Stream(1).Shards[0]
	s.LastInSync, s.InSync, s.Replicas = s.InSync, []uint64{9}, nil
	expectLosses(t, health.Losses(v, nil, []string{"node-1", "node-2"}), "have only one copy that was in sync.\n"+mayLag)
}

func TestRecoverExplainsAShardWithoutCopies(t *testing.T) {
	v := healthtest.MissingShare()
	v.Nodes["node-1"].Status.Replicas = nil
	expectLosses(t, health.Losses(v, nil, nil), "continue with an empty copy", "THE BACKUP HAS THESE RECORDS")
}

func TestRecoverExplainsTheLossOfALedger(t *testing.T) {
	v := healthtest.LostShard()
	v.Meta.Stream(1).Queue = &pb.Queue{Name: "work"}
	expectLosses(t, health.Losses(v, nil, nil), "(ledger of queue work) is offline", "the queue delivers")
	s := proto.CloneOf(v.Meta.Stream(1).Stream)
	s.Name, s.Queue, s.LeaseStore = "leases/store", &pb.Queue{}, true
	v.Meta = v.Meta.Apply([]*pb.MetadataEvent{{Streams: []*pb.Stream{s}}})
	expectLosses(t, health.Losses(v, nil, nil), "(ledger of the lease store) is offline", "leases and checkpoints")
}

func TestRecoverAfterQuorumLossWarnsOfUnreadDisks(t *testing.T) {
	v := healthtest.LostShard()
	v.Meta.Stream(1).Shards[0].LastInSync = []uint64{2, 3}
	healthtest.Silence(v, 3)
	const starting = "Broker node-3 is still starting"
	for gone, want := range map[string][]string{"": {starting}, "node-3": {starting, "Not all files are read yet by broker node-1"}} {
		var out strings.Builder
		must(t, printLosses(&out, &clusterRecovery{Examination: health.Examination{
			Shards: health.Losses(v, nil, []string{gone}), Unresponsive: []string{"node-3"}, Starting: []string{"node-3"}, Reading: []string{"node-1"},
		}}))
		lacks := func(text string) bool { return !strings.Contains(out.String(), text) }
		if slices.ContainsFunc(want, lacks) || !lacks("--gone") {
			t.Errorf("gone %q: want %q and no advice of --gone in:\n%s", gone, want, &out)
		}
	}
}
