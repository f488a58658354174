package copier

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"google.golang.org/protobuf/proto"

	"shardstream/internal/ownstore"
	"shardstream/internal/ownstore/mirrorstate"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
	"shardstream/test/harness/simworld"
)

// tableWorld has one gateway without faults, and a table whose items the test chooses.
type tableWorld struct {
	*world
	items []*pb.Item
}

// tableSource is the world's source with the test's table.
type tableSource struct {
	*process
	tw *tableWorld
}

func (s tableSource) Items(context.Context, string) (items []*pb.Item, _ error) {
	s.tw.Do(func() {
		for _, item := range s.tw.items {
			items = append(items, proto.CloneOf(item))
		}
	})
	return items, nil
}

func startTableWorld(t *testing.T, leaseKeys ...string) *tableWorld {
	w := &tableWorld{world: newWorld(t, 1)}
	w.source.quirks = 0
	w.createMirror(0, 1000)
	w.lease("1", leaseKeys...)
	return w
}

func (w *tableWorld) startGateway() {
	p := &process{w: w.world, Process: w.NewProcess(40, 5)}
	p.launch(Config{
		Name: "gateway", Log: slog.New(slog.DiscardHandler), NowMs: nowMs, Metadata: p, Propose: p.propose, Last: p.last, Append: p.append,
		Store: func(ctx context.Context, r *pb.LeaseRequest) (response *pb.LeaseResponse, _ error) {
			w.Do(func() { response = w.execute(r) })
			return response, ctx.Err()
		},
		Source: func(m *pb.Mirror) (Source, error) {
			if m.Id != mirrorID { // the test plays the other mirrors
				return nil, simworld.ErrFault
			}
			return tableSource{p, w}, nil
		},
	})
}

func (w *tableWorld) lease(counter string, keys ...string) {
	w.items = nil
	for _, key := range keys {
		w.items = append(w.items, &pb.Item{Attributes: []*pb.Attribute{text("checkpoint", "LATEST"), text("leaseCounter", counter), text("leaseKey", key)}})
	}
}

// afterScans lets the time of some scans pass, and returns the table's saved status.
func (w *tableWorld) afterScans(n int) (status *pb.MirrorTable) {
	for range n {
		w.after(ScanEvery, func() { status = w.saved().GetTables()[leaseTable] })
	}
	return status
}

func (w *tableWorld) follow(f *pb.FollowSource) {
	w.Do(func() { w.Must(&pb.Command{Op: &pb.Command_FollowSource{FollowSource: f}}) })
}

// addMirror creates a mirror that no gateway copies, and returns the id of its stream.
func (w *tableWorld) addMirror(name, role string) uint64 {
	create := &pb.CreateStream{Name: name, ShardCount: uint32(len(w.first)), Placement: simworld.Placement(len(w.first)), NewMirror: &pb.NewMirror{
		Mirror: &pb.Mirror{Id: name, RoleArn: role, Source: "arn:aws:kinesis:us-east-1:000000000000:stream/" + name}, Shards: w.first,
	}}
	id := w.Must(&pb.Command{Op: &pb.Command_CreateStream{CreateStream: create}}).StreamId
	created := &pb.ReplicasCreated{NodeId: "n", Incarnation: 1}
	for _, sh := range w.State.Shards(id) {
		created.Replicas = append(created.Replicas, &pb.ReplicaRef{StreamId: id, Shard: sh.Number, ReplicaId: sh.Replicas[0].Id})
	}
	w.Must(&pb.Command{Op: &pb.Command_ReplicasCreated{ReplicasCreated: created}})
	w.Must(&pb.Command{Op: &pb.Command_ActivateStream{ActivateStream: &pb.ActivateStream{StreamId: id}}})
	return id
}

func (w *tableWorld) saveComplete(mirror string, completeMs int64) {
	w.Do(func() {
		encoded, _ := proto.Marshal(&pb.MirrorStatus{CompleteMs: completeMs})
		if err := w.store().Write(w.T.Context(), ownstore.PutVersion(ownstore.MirrorsGroup, mirror, 0, encoded)); err != nil {
			w.T.Error(err)
		}
	})
}

func (w *tableWorld) copiedItems() (n uint64) {
	w.Do(func() {
		t, _ := mirrorstate.Store(w.store()).Copy(mirrorID, leaseTable).Describe(w.T.Context())
		n = t.GetItems()
	})
	return n
}

func TestTableWaitsForTheMirrorsOfItsOtherStreams_M5(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		key := func(name string) string { return "0:" + name + ":1:" + stream.ShardName(0) }
		w := startTableWorld(t, key("slow"), key("promoted"), key("foreign"), key("absent"))
		slow := w.addMirror("slow", "")
		w.addMirror("foreign", "another role")
		w.follow(&pb.FollowSource{StreamId: w.addMirror("promoted", ""), Promote: true})
		beforeMs := nowMs()
		w.startGateway()
		w.afterScans(1)
		for _, completeMs := range []int64{beforeMs - 1, nowMs() + 3600_000} {
			w.saveComplete("slow", completeMs)
			if status := w.afterScans(3); status.GetScannedMs() != 0 || w.copiedItems() != 0 {
				t.Fatalf("M5: the table is copied before the records of another stream: %v", status)
			}
		}

		w.saveComplete("slow", nowMs())
		if status := w.afterScans(1); w.copiedItems() != 4 || !slices.Equal(status.GetUnmirrored(), []string{"absent", "foreign"}) {
			t.Fatalf("the copy has %d items, and the status %v", w.copiedItems(), status)
		}

		w.follow(&pb.FollowSource{StreamId: slow, Broken: "a test"})
		if e := w.afterScans(2).GetError(); !strings.Contains(e.GetText(), "slow is broken") || strings.Contains(e.PublicText, "slow") {
			t.Errorf("with a broken mirror, the table has the error %v", e)
		}
	})
}

func TestTableShowsARunningWorker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := startTableWorld(t, stream.ShardName(0))
		w.startGateway()
		if status := w.afterScans(4); status.GetActiveMs() != 0 || status.GetComparedMs() == 0 {
			t.Fatalf("an idle table has the status %v", status)
		}
		renewedMs := nowMs()
		w.Do(func() { w.lease("2", stream.ShardName(0)) })
		if status := w.afterScans(4); status.ActiveMs < renewedMs || status.ActiveMs >= status.ScannedMs {
			t.Errorf("after one renewal at %d, the table has the status %v", renewedMs, status)
		}
	})
}

func TestCopierFollowsTheTablesOfTheMetadata(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := startTableWorld(t, stream.ShardName(0))
		w.startGateway()
		w.afterScans(2)
		add := &pb.FollowSource{StreamId: w.ID, Update: &pb.MirrorUpdate{AddTables: []string{leaseTable}}}
		w.follow(add) // as if the copier had missed a release
		if status := w.afterScans(2); status.GetAddedMs() == 0 || status.ScannedMs < status.AddedMs {
			t.Fatalf("a table that was added again has the status %v", status)
		}

		w.follow(&pb.FollowSource{StreamId: w.ID, Update: &pb.MirrorUpdate{RemoveTables: []string{leaseTable}}})
		w.Do(func() { w.lease("1", stream.ShardName(0), stream.ShardName(1)) })
		if status := w.afterScans(2); status != nil || w.copiedItems() != 1 {
			t.Fatalf("a removed table has %d items and the status %v", w.copiedItems(), status)
		}
		w.follow(add)
		if w.afterScans(2); w.copiedItems() != 2 {
			t.Errorf("an added table has %d items, want 2", w.copiedItems())
		}
	})
}
