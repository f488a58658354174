package metadata

import (
	"testing"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

func createQueue(source uint64, id, name string) *pb.Command {
	c := create(LedgerName(id), 1, "a")
	c.GetCreateStream().NewQueue = &pb.NewQueue{Queue: &pb.Queue{Name: name, StreamId: source}, Limit: 3, ChangingLimit: 2, OnProvisioned: true}
	return c
}

func (w *world) activeQueue(source uint64, name string) uint64 {
	id := w.must(createQueue(source, name, name)).GetStreamId()
	w.createdAll(id)
	w.must(activate(id))
	return id
}

func TestQueuesHoldTheirNamesAndStreamsUntilRemoved(t *testing.T) {
	w := newCluster(t, "a")
	s, other := w.onDemand("s", 1, "a"), w.active("other", 1, "a")
	q, r := w.activeQueue(s, "q"), w.must(createQueue(s, "r", "r")).GetStreamId()
	w.must(registerConsumer(s, "c", 0))
	w.refusesFor(stream.LimitExceeded, pb.Refusal_REFUSAL_CONSUMER_LIMIT, createQueue(s, "x", "x"))
	w.refusesFor(stream.LimitExceeded, pb.Refusal_REFUSAL_CONSUMER_LIMIT, registerConsumer(s, "d", 0))
	w.must(deregisterConsumer(s, "c", 0, 0))

	w.must(deleteID(q))
	if again := w.must(createQueue(s, "q", "q")).GetStreamId(); again != q || len(w.s.Stream(s).GetLedgers()) != 2 {
		t.Errorf("a repeated command created ledger %d: %v", again, w.s.Stream(s))
	}
	w.refuses(stream.AlreadyExists, createQueue(other, "x", "q"))
	w.refusesFor(stream.LimitExceeded, pb.Refusal_REFUSAL_CREATING_LIMIT, createQueue(other, "x", "x"))
	w.must(remove(q))
	w.must(createQueue(other, "x", "q"))

	w.must(deleteID(r))
	w.refusesFor(stream.WrongState, pb.Refusal_REFUSAL_HAS_QUEUES, deleteID(s))
	provision := setMode(s, pb.StreamMode_STREAM_MODE_PROVISIONED, 0)
	w.refusesFor(stream.WrongState, pb.Refusal_REFUSAL_HAS_QUEUES, provision)
	provision.GetUpdateStream().GetSetMode().WithQueues = true
	w.must(provision)
	w.must(remove(r))
	w.must(deleteID(s))
	w.refusesWhile(pb.StreamStatus_STREAM_STATUS_DELETING, createQueue(s, "y", "y"))
}

func TestLedgerIsNoStream(t *testing.T) {
	w := newCluster(t, "a")
	s := w.active("s", 1, "a")
	quota := &pb.Quota{Tenant: "t", Patterns: []string{"s", "q*"}, Streams: 1, Shards: 2}
	w.must(&pb.Command{Op: &pb.Command_SetQuotas{SetQuotas: &pb.SetQuotas{Quotas: []*pb.Quota{quota}}}})
	q := w.activeQueue(s, "q")
	if streams, shards := w.s.QuotaUse(quota); streams != 1 || shards != 2 || w.s.OpenShards() != 1 {
		t.Errorf("the tenant has %d streams and %d shards, the account %d shards", streams, shards, w.s.OpenShards())
	}
	w.refusesFor(stream.LimitExceeded, pb.Refusal_REFUSAL_TENANT_SHARDS, createQueue(s, "x", "x"))
	if ms := ExpiredBefore(w.s.Cluster(), w.s.Stream(q), 1000*dayMs); ms != 0 {
		t.Errorf("the ledger expires before %d", ms)
	}
	w.refuses(stream.NotFound, createQueue(q, "x", "x"))
	for _, c := range []*pb.Command{
		w.placed(count(q, 2), "a"), retention(q, 48, true), registerConsumer(q, "c", 0), startEncryption(q, "k"),
		setMode(q, pb.StreamMode_STREAM_MODE_ON_DEMAND, 0), update(&pb.UpdateStream{StreamId: s, Change: &pb.UpdateStream_SetQueue{}}),
	} {
		w.refuses(stream.Invalid, c)
	}
}

func TestHoleInALedgerDoesNotLast(t *testing.T) {
	w := newCluster(t, "a")
	s := w.active("s", 1, "a")
	for id, want := range map[uint64]bool{s: true, w.activeQueue(s, "q"): false} {
		shard := &pb.Shard{StreamId: id, Leader: 1, Recoveries: []*pb.Recovery{{AtMs: w.s.now(), ReplicaId: 1, End: 1}}}
		if w.s.HasHole(shard) != want {
			t.Errorf("HasHole of %s is not %t", w.s.Stream(id).GetName(), want)
		}
	}
}

func TestLeaseLedgerIsNeitherStreamNorQueue(t *testing.T) {
	w := newCluster(t, "a")
	c := create(LeaseLedger, 1, "a")
	c.GetCreateStream().LeaseStore = true
	id := w.must(c).GetStreamId()
	w.createdAll(id)
	w.must(activate(id))
	if again := w.must(c).GetStreamId(); again != id || w.s.OpenShards() != 0 {
		t.Errorf("a repeat returned stream %d, and the account has %d shards", again, w.s.OpenShards())
	}
	if s := w.s.Stream(id); IsQueue(s) || s.GetQueue() == nil || ExpiredBefore(w.s.Cluster(), s, 1000*dayMs) != 0 {
		t.Errorf("the ledger is a queue, is visible to older gateways, or expires: %v", s)
	}
	w.refuses(stream.NotFound, createQueue(id, "x", "x"))
	c.GetCreateStream().Name = "second"
	for _, c := range []*pb.Command{
		c, deleteID(id), w.placed(count(id, 2), "a"), retention(id, 48, true), registerConsumer(id, "c", 0), startEncryption(id, "k"),
		update(&pb.UpdateStream{StreamId: id, Change: &pb.UpdateStream_SetQueue{}}),
	} {
		w.refuses(stream.Invalid, c)
	}
}
