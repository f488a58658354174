package metadata

import (
	"testing"
	"time"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// restoring returns a cluster at second 100 that has begun to restore its stream s as r, and the command that ends the restore.
// The stream has two shards and a queue.
func restoring(t *testing.T) (_ *world, begin, end *pb.Command) {
	w := newCluster(t, "a")
	w.jumps = true
	old := w.onDemand("s", 2, "a")
	w.activeQueue(old, "q")
	w.now = 100_000
	plan := RestorePlan{Name: "r", Restore: &pb.StreamRestore{StreamId: old, From: &pb.RestoredFrom{Name: "backup"}}}
	onA := &pb.ReplicaNodes{NodeIds: []string{"a"}}
	first := plan.Begin(w.s, w.s.Cluster())
	first.Placement = []*pb.ReplicaNodes{onA, onA}
	begin = &pb.Command{Op: &pb.Command_BeginRestore{BeginRestore: first}}
	id := w.must(begin).GetStreamId()
	last, _ := plan.End(w.s, w.s, id, nil, func(string) string { return "new" })
	last.Placement = []*pb.ReplicaNodes{onA}
	return w, begin, &pb.Command{Op: &pb.Command_EndRestore{EndRestore: last}}
}

func TestOnlyItsEndActivatesARestore(t *testing.T) {
	w, begin, end := restoring(t)
	id := end.GetEndRestore().GetStreamId()
	if again := w.must(begin).GetStreamId(); again != id {
		t.Errorf("a repeat has created stream %d beside %d", again, id)
	}
	w.createdAll(id)
	w.refuses(stream.WrongState, activate(id))
	w.refuses(stream.Unavailable, end) // in the same second
	w.treeIs(id, "0 creating; 1 creating")

	w.now += 1000
	w.must(end)
	w.must(end)
	w.s = decode(t, encode(t, w.s))
	w.treeIs(id, "0 open; 1 open")
	queues := w.view().Deliveries(w.view().Stream(id))
	if len(queues) != 1 || queues[0].Label != "q-restored" || !queues[0].Stopped || SecondOfPuts(w.s.Shard(id, 0)) != 102 || w.s.OpenShards() != 4 {
		t.Errorf("the stream has %+v and %v", queues, w.s.Shards(id))
	}
	w.refuses(stream.AlreadyExists, begin)
}

func TestRetentionOfRestoredRecordsBeginsAtTheEnd(t *testing.T) {
	w, _, end := restoring(t)
	id := end.GetEndRestore().GetStreamId()
	w.createdAll(id)
	day := (24 * time.Hour).Milliseconds()
	w.now, w.jumps = w.now+3*day, false
	expiredAt := func(ms int64) int64 { return ExpiredBefore(w.s.Cluster(), w.s.Stream(id), ms) }
	during := expiredAt(w.now)
	w.must(end)
	if during != 0 || expiredAt(w.now+day-1) != 0 || expiredAt(w.now+day) != w.now {
		t.Errorf("records expire before %d during the restore, and before %d and %d a day later", during, expiredAt(w.now+day-1), expiredAt(w.now+day))
	}
}

func TestRestoreKeepsToTenantQuotas(t *testing.T) {
	w, begin, _ := restoring(t)
	quota := &pb.Quota{Tenant: "t", Patterns: []string{"t-*"}, Shards: 1}
	w.must(&pb.Command{Op: &pb.Command_SetQuotas{SetQuotas: &pb.SetQuotas{Quotas: []*pb.Quota{quota}}}})
	begin.GetBeginRestore().Stream.Name = "t-r"
	w.refusesFor(stream.LimitExceeded, pb.Refusal_REFUSAL_TENANT_SHARDS, begin)
}

func TestSuccessorDropsAnUnfinishedRestore(t *testing.T) {
	w, _, _ := restoring(t)
	if s := w.s.NewSuccessorState(SuccessorConfig{ClusterID: "next", NowMs: w.now, Founder: "a"}); s.StreamByName("r") != nil || s.StreamByName("s") == nil {
		t.Errorf("the successor has %v", s.Streams())
	}
}
