package shards

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"
	"google.golang.org/grpc"
	"google.golang.org/grpc/test/bufconn"

	"shardstream/broker/control/controller"
	"shardstream/broker/membership/link"
	"shardstream/broker/membership/load"
	"shardstream/broker/replication/replica"
	"shardstream/broker/storage/recordlog"
	"shardstream/internal/rpc"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/raftfsm"
	"shardstream/stream"
	"shardstream/test/harness/tailtest"
	"shardstream/test/harness/testkit"
)

// loneHost hosts the shards of a lone node on an empty disk.
func loneHost(t *testing.T) *Host {
	t.Helper()
	records, err := recordlog.Open(recordlog.Config{Dir: t.TempDir(), JournalBudget: 64 << 20, DiskReserve: 1})
	must(t, err)
	meta, err := raftfsm.Open(raftfsm.Config{
		Dir: filepath.Join(t.TempDir(), "raft"), NodeID: "test", DiskID: "disk-of-the-test", Bootstrap: true, LoneVoter: true,
		OnFatal: func(err error) { t.Error(err) },
	})
	must(t, err)
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	t.Cleanup(func() {
		cancel()
		running.Wait()
		if err := errors.Join(meta.Close(), records.Close()); err != nil {
			t.Error(err)
		}
	})
	must(t, meta.WaitLeader(t.Context()))
	c := &link.Control{Node: "test", ClusterID: func() string { return "c" }, Meta: meta, Clock: link.NewClock(), Conns: link.NewConns(nil)}
	c.Clock.Lone, c.Clock.Metadata = true, func() int64 { return link.TimeOf(meta.State()) }
	c.Here = &controller.Service{Control: c}
	proposed(t, c, &pb.Command{Op: &pb.Command_InitCluster{InitCluster: &pb.InitCluster{
		ClusterId: "c", TokenKey: make([]byte, 32), AccountId: "0", Limits: &pb.Limits{Shards: 1000, OnDemandStreams: 10},
	}}})
	proposed(t, c, registration("test", "disk-of-the-test"))
	h, err := Open(t.Context(), ctx, Config{Control: c, Incarnation: 1, Records: records, CatchUpRate: 1, LoadsEvery: time.Hour, Logger: slog.New(slog.DiscardHandler)})
	must(t, err)
	running.Go(func() { h.Run(ctx); h.Wait() })
	return h
}

func proposed(t *testing.T, c *link.Control, cmd *pb.Command) *pb.CommandResult {
	t.Helper()
	result, err := c.Propose(t.Context(), cmd)
	if err != nil || result.Error != 0 {
		t.Fatal(result, err)
	}
	return result
}

// createStream creates a stream and waits until the node leads its shards.
func (h *Host) createStream(t *testing.T, c *pb.CreateStream) uint64 {
	t.Helper()
	id := proposed(t, h.env.control, &pb.Command{Op: &pb.Command_CreateStream{CreateStream: c}}).StreamId
	for {
		state, changed := h.meta.Watch()
		if !slices.ContainsFunc(state.Shards(id), func(s *pb.Shard) bool { return s.Leader == 0 }) {
			break
		}
		<-changed
	}
	proposed(t, h.env.control, &pb.Command{Op: &pb.Command_ActivateStream{ActivateStream: &pb.ActivateStream{StreamId: id}}})
	must(t, h.AwaitServed(t.Context(), id))
	return id
}

// TestFailedStepHoldsUpNoOtherShard checks that a node serves a replica although it cannot create
// another replica.
func TestFailedStepHoldsUpNoOtherShard(t *testing.T) {
	h := loneHost(t)
	id := h.createStream(t, &pb.CreateStream{Name: "old", ShardCount: 1})
	state := h.meta.State()
	shard := state.Shard(id, 0)
	served := stream.ReplicaKey{Shard: stream.ShardID{Stream: stream.StreamID(id)}, Replica: stream.ReplicaID(shard.Leader)}
	missing := stream.ReplicaKey{Shard: stream.ShardID{Stream: stream.StreamID(id), Number: 1}, Replica: 99}
	if err := h.records.Close(); err != nil { // so that the log refuses every change
		t.Fatal(err)
	}
	h.stopServing(served.Shard)
	err := h.execute(t.Context(), &plan{
		create: []stream.ReplicaKey{missing},
		report: []*pb.ReplicaRef{{StreamId: id, Shard: 1, ReplicaId: 99}},
		serve:  []hosting{{key: missing, view: replica.View{}}, {key: served, view: ViewOf(state, shard, false)}},
	})
	if err == nil {
		t.Error("execute returns no error, so the failed step is not repeated")
	}
	if h.shard(missing.Shard) != nil || h.shard(served.Shard) == nil {
		t.Errorf("served are %v and %v", h.shard(missing.Shard), h.shard(served.Shard))
	}
}

// TestStopLeavesShardsPending checks that a node with many shards does not look at all of
// them before it stops.
func TestStopLeavesShardsPending(t *testing.T) {
	h := loneHost(t)
	id := h.createStream(t, &pb.CreateStream{Name: "s", ShardCount: 3})
	other := &Host{node: h.node, records: h.records, pending: map[stream.ShardID]struct{}{{Stream: stream.StreamID(id)}: {}}, logger: h.logger, clock: h.clock}
	stopped, stop := context.WithCancel(t.Context())
	stop()
	other.reconcile(stopped, h.meta.State())
	if len(other.pending) != 1 || len(other.shards) != 0 {
		t.Errorf("%d shards are pending and %d are served", len(other.pending), len(other.shards))
	}
}

// silentRaft accepts commands and never answers.
type silentRaft struct {
	link.Metadata
	until chan struct{}
}

func (silentRaft) IsLeader() bool { return true }

func (r silentRaft) Propose(context.Context, *pb.Command) (*pb.CommandResult, error) {
	<-r.until
	return nil, stream.Errorf(stream.Timeout, "test", "no answer")
}

// TestMetadataIsFollowedWhileReportsWait checks that a node leads a new shard although the
// raft leader does not answer its report of another new replica.
func TestMetadataIsFollowedWhileReportsWait(t *testing.T) {
	other := loneHost(t)
	ctx, cancel := context.WithCancel(t.Context())
	raft := silentRaft{other.meta, make(chan struct{})}
	c := &link.Control{Node: "test", Meta: raft, Clock: other.clock}
	c.Here = &controller.Service{Control: c}
	e := newEnv("test", 1, other.clock, c, other.logger)
	h := newHost("test", 1, other.records, other.meta, e, other.logger)
	e.peers = other.env.peers
	var proposing sync.WaitGroup
	proposing.Go(func() { e.propose(ctx) })
	defer proposing.Wait()
	defer close(raft.until)
	defer cancel()

	state := other.meta.State()
	apply := func(c *pb.Command) *pb.CommandResult {
		var result *pb.CommandResult
		state, result = state.Apply(state.Index()+1, c)
		if result.Error != 0 {
			t.Fatal(result)
		}
		h.findChanges(state)
		h.reconcile(ctx, state)
		return result
	}
	id := apply(&pb.Command{Op: &pb.Command_CreateStream{CreateStream: &pb.CreateStream{
		Name: "s", ShardCount: 1, Placement: []*pb.ReplicaNodes{{NodeIds: []string{"test"}}},
	}}}).StreamId
	apply(&pb.Command{Op: &pb.Command_ReplicasCreated{ReplicasCreated: &pb.ReplicasCreated{
		NodeId: "test", Incarnation: 1, Replicas: []*pb.ReplicaRef{{StreamId: id, ReplicaId: state.Shard(id, 0).Replicas[0].Id}},
	}}})
	must(t, h.awaitLeading(t.Context()))
	if s := h.shard(stream.ShardID{Stream: stream.StreamID(id)}); !s.Leading() {
		t.Error("the node does not lead its new shard")
	}
}

// TestClosedTailsLeaveNoWatches opens and closes Tail calls on a shard without records.
func TestClosedTailsLeaveNoWatches(t *testing.T) {
	h := loneHost(t)
	id := h.createStream(t, &pb.CreateStream{Name: "s", ShardCount: 1})
	service := &Data{Host: h, Load: new(load.Meter)}
	server, l := grpc.NewServer(rpc.ServerOptions()...), bufconn.Listen(1<<16)
	pb.RegisterDataServer(server, service)
	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(l) })
	defer serving.Wait()
	defer server.Stop()
	conns := link.NewConns(func(ctx context.Context, _ string) (net.Conn, error) { return l.DialContext(ctx) })
	conn, err := conns.Open("test", "test")
	must(t, err)
	defer conn.Close()
	for _, data := range []pb.DataClient{service.Client(), pb.NewDataClient(conn)} {
		for range 20 {
			ctx, end := context.WithCancel(t.Context())
			next, err := tailtest.Open(ctx, data, &pb.TailRequest{Shard: &pb.ShardRef{StreamId: id}})
			must(t, err)
			if _, err := next(stream.MaxBatchSize); err != nil {
				t.Fatal(err)
			}
			ended := make(chan error, 1)
			go func() { _, err := next(stream.MaxBatchSize); ended <- err }()
			end()
			if err := <-ended; err == nil {
				t.Fatal("Recv returns an event after the call was cancelled")
			}
		}
		r := h.shard(stream.ShardID{Stream: stream.StreamID(id)})
		for deadline := time.Now().Add(time.Minute); r.Watches() > 0; time.Sleep(time.Millisecond) {
			if time.Now().After(deadline) {
				t.Fatalf("%d watches are left", r.Watches())
			}
		}
	}
}

// TestNothingExpiresWithoutTheRaftLeader_I17 checks that a shard's leader that is cut off from the
// raft leader does not expire records. The leader may have missed an increase of the retention, and
// when it leads again, its followers trim their logs to match.
func TestNothingExpiresWithoutTheRaftLeader_I17(t *testing.T) {
	h := loneHost(t)
	shard := h.shard(stream.ShardID{Stream: stream.StreamID(h.createStream(t, &pb.CreateStream{Name: "s", ShardCount: 1}))})
	cutoff := func(silence time.Duration) time.Time {
		other := &Host{meta: h.meta, clock: h.clock, answered: func() time.Duration { return silence }}
		return time.UnixMilli(other.cutoff(shard))
	}
	if heard, cutOff := cutoff(0), cutoff(10*time.Minute); heard.Sub(cutOff) < 9*time.Minute {
		t.Errorf("records expire before %v, and before %v if the raft leader has been silent for 10 minutes", heard, cutOff)
	}
}

func TestMain(m *testing.M) {
	goleak.VerifyTestMain(m, goleak.IgnoreTopFunction("github.com/hashicorp/raft.(*deferError).Error")) // Node.await in raftfsm explains this leak
}

var must = testkit.Must

func TestReplicasOfMissingStreamsAreKeptForADay_I16(t *testing.T) {
	key := stream.ReplicaKey{Shard: stream.ShardID{Stream: 3}, Replica: 7}
	var o forgottenReplicas
	due := func(missing bool, at time.Duration, index uint64) int {
		var keys []stream.ReplicaKey
		if missing {
			keys = append(keys, key)
		}
		return len(o.due(keys, at, index))
	}
	if due(true, 0, 10) != 0 || due(true, forgottenFor-1, 11) != 0 {
		t.Fatal("deleted before a day has passed")
	}
	if due(true, forgottenFor, 10) != 0 {
		t.Fatal("deleted although the metadata has not changed since")
	}
	if due(false, forgottenFor, 11) != 0 || due(true, forgottenFor+1, 12) != 0 {
		t.Fatal("deleted although the stream was there in the meantime")
	}
	if due(true, 2*forgottenFor+1, 13) != 1 {
		t.Fatal("not deleted")
	}
}

func TestDeletedStream_I16(t *testing.T) {
	state := applied(t, nil, registration("a", "a"), &pb.Command{Op: &pb.Command_CreateStream{CreateStream: &pb.CreateStream{
		Name: "s", ShardCount: 1, Placement: []*pb.ReplicaNodes{{NodeIds: []string{"a"}}},
	}}})
	id := state.StreamByName("s").Id
	state = applied(t, state, &pb.Command{Op: &pb.Command_DeleteStream{DeleteStream: &pb.DeleteStream{Name: "s"}}})
	if deletedStream(state, id) {
		t.Error("a stream in state DELETING counts as deleted")
	}
	state = applied(t, state, &pb.Command{Op: &pb.Command_RemoveStream{RemoveStream: &pb.RemoveStream{StreamId: id}}})
	if !deletedStream(state, id) || deletedStream(state, id+1) || deletedStream(state, 0) || deletedStream(metadata.NewState(), id) {
		t.Error("only a stream that RemoveStream has removed must count as deleted")
	}
}

// TestLastCopiesAreKept_I16 checks when the host deletes a copy that its shard no longer lists.
func TestLastCopiesAreKept_I16(t *testing.T) {
	h := loneHost(t)
	h.createStream(t, &pb.CreateStream{Name: "s", ShardCount: 1})
	unlisted := stream.ReplicaKey{Replica: 1}
	for _, c := range []struct {
		inSync        int
		corrupt, gone bool
	}{{1, false, false}, {2, false, true}, {2, true, false}, {3, true, true}} {
		shard := &pb.Shard{Leader: 11, ReplicationFactor: 3, MinInSync: 1, InSync: []uint64{11, 12, 13}[:c.inSync]}
		corrupt := map[stream.ReplicaKey][]recordlog.Corruption{}
		if c.corrupt {
			corrupt[unlisted] = []recordlog.Corruption{{}}
		}
		if gone := superseded(h.meta.State(), shard, []stream.ReplicaKey{unlisted}, corrupt); (len(gone) > 0) != c.gone {
			t.Errorf("%+v: deletes %v", c, gone)
		}
	}
}

// TestOnlyACopyWithoutSpareSkipsToTheArchive checks a recovered leader whose log ends before the archive
// does. With a spare, it is only behind, and must keep its log for the comparison.
func TestOnlyACopyWithoutSpareSkipsToTheArchive(t *testing.T) {
	h := loneHost(t)
	for spare, want := range []stream.Offset{7, 0} {
		id := h.createStream(t, &pb.CreateStream{Name: fmt.Sprint("s", spare), ShardCount: 1})
		key := h.shard(stream.ShardID{Stream: stream.StreamID(id)}).Key()
		must(t, h.alignWithArchive(hosting{key: key, recovered: &pb.Shard{Spare: uint32(spare), Archive: &pb.ShardArchive{Start: 7}}}))
		if start := h.records.Replica(key).Start(); start != want {
			t.Errorf("with a spare of %d, the log begins at %d, want %d", spare, start, want)
		}
	}
}
