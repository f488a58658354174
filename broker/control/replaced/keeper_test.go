package replaced

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"shardstream/admin/lag"
	"shardstream/internal/leasestore"
	"shardstream/internal/ownstore"
	"shardstream/internal/ownstore/mirrorstate"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/test/harness/testkit"
)

func TestOnlyACompleteCopyHasCaughtUp_M10(t *testing.T) {
	replaced := &pb.Stream{Id: 1, Deletion: &pb.Deletion{AtMs: 100, Replacement: &pb.Replacement{AwaitedMirror: "m"}}}
	snapshots := []mirrorstate.Snapshot{{StreamID: 1, Table: "app"}, {StreamID: 2, Table: "other"}}
	scanned := func(ms int64) map[string]*pb.MirrorTable { return map[string]*pb.MirrorTable{"app": {ScannedMs: ms}} }
	for status, want := range map[*pb.MirrorStatus]bool{
		{CompleteMs: 200, Tables: scanned(150)}:          true,
		{CompleteMs: 200, Tables: scanned(150), Gaps: 1}: false,
		{CompleteMs: 200, Tables: scanned(50)}:           false,
		{CompleteMs: 200}:                                false,
		{Tables: scanned(150)}:                           false,
	} {
		if got := hasCaughtUp(replaced, map[string]mirrorstate.SavedMirror{"m": {MirrorStatus: status}}, snapshots); got != want {
			t.Errorf("%v: got %t", status, got)
		}
	}
}

// crashingStore is a lease store whose caller crashes after some calls.
type crashingStore struct {
	*leasestore.Store
	nowMs     int64
	callsLeft int // negative: no crash
}

func (s *crashingStore) call(_ context.Context, request *pb.LeaseRequest) (*pb.LeaseResponse, error) {
	if s.callsLeft == 0 {
		return nil, errors.New("crashed")
	}
	s.callsLeft--
	s.nowMs++
	response, _ := s.Execute(request, s.nowMs)
	return response, nil
}

// TestTableSurvivesACrashAtEachCall_M10 interrupts the replacement of a large table, and then its restore.
func TestTableSurvivesACrashAtEachCall_M10(t *testing.T) {
	ctx, orders := t.Context(), &pb.Stream{Id: 1, Name: "orders"}
	view := new(metadata.View).Apply([]*pb.MetadataEvent{{Streams: []*pb.Stream{orders}}})
	k := &Keeper{Cluster: func() lag.Cluster { return lag.Cluster{Meta: view} }, Logger: slog.New(slog.DiscardHandler)}
	content := &pb.TableSnapshot{Table: &pb.Table{Protected: true, Key: []*pb.KeyPart{{Name: "key", Type: pb.Value_TYPE_S}}}}
	for i := range 150 {
		attributes := []*pb.Attribute{ownstore.Text("key", fmt.Sprint(i)), ownstore.Text("state", strings.Repeat("x", 5000))}
		content.Items = append(content.Items, &pb.Item{Attributes: attributes})
	}

	for calls, finished := 0, false; !finished; calls++ {
		leases := &crashingStore{Store: leasestore.NewStore(leasestore.DefaultLimits), callsLeft: -1}
		store := mirrorstate.Store(leases.call)
		restoreAll := func() error {
			snapshots, err := store.Snapshots(ctx)
			for _, saved := range snapshots {
				_, err = k.restore(ctx, store, saved)
			}
			return err
		}
		testkit.Must(t, store.RestoreTable(ctx, "app", content))
		original, err := store.Copy("", "app").Describe(ctx)
		testkit.Must(t, err)

		leases.callsLeft = calls
		_, err = store.SaveSnapshot(ctx, orders, &pb.TableSnapshot{Table: original, Items: content.Items})
		_ = errors.Join(err, store.DeleteTable(ctx, original), store.Copy("m", "app").Create(ctx, original), restoreAll())
		finished = leases.callsLeft > 0

		leases.callsLeft = -1
		testkit.Must(t, restoreAll())
		table, _ := store.Copy("", "app").Describe(ctx)
		left, _ := store.Copy("", ownstore.TableOf(ownstore.SnapshotsGroup)).Describe(ctx)
		if table.GetItems() != original.Items || table.GetMirror() != "" || !table.GetProtected() || left.GetItems() > 0 {
			t.Fatalf("after a crash at call %d, the table is %v, and snapshots have %d items", calls, table, left.GetItems())
		}
	}
}
