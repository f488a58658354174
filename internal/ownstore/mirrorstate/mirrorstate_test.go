package mirrorstate

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"shardstream/internal/leasestore"
	"shardstream/internal/ownstore"
	"shardstream/internal/ownstore/assignments"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/test/harness/testkit"
)

// site is a real lease store in which the mirror m has an assignment and a copy of the table app.
type site struct {
	Store
	copy   Copy
	epoch  string
	nowMs  int64
	writes []pb.WriteItem_Kind // to app
}

var appTable = &pb.Table{Key: []*pb.KeyPart{{Name: "group", Type: pb.Value_TYPE_S}, {Name: "name", Type: pb.Value_TYPE_S}}}

func newSite(t *testing.T) *site {
	s, leases := &site{nowMs: 1}, leasestore.NewStore(leasestore.DefaultLimits)
	s.Store = func(_ context.Context, r *pb.LeaseRequest) (*pb.LeaseResponse, error) {
		for _, w := range r.GetWrite().GetWrites() {
			if w.Table == "app" {
				s.writes = append(s.writes, w.Kind)
			}
		}
		response, _ := leases.Execute(r, s.nowMs)
		response.NowMs = s.nowMs
		return response, nil
	}
	testkit.Must(t, ownstore.Store(s.Store).Create(t.Context()))
	var err error
	s.epoch, err = assignments.Store(s.Store).Take(t.Context(), "m", "", "gateway")
	s.copy = s.Copy("m", "app")
	testkit.Must(t, errors.Join(err, s.copy.Create(t.Context(), appTable)))
	return s
}

func leases(from, to int, value string) (items []*pb.Item) {
	for i := from; i < to; i++ {
		items = append(items, ownstore.Put("g", fmt.Sprintf("%03d", i), nil, ownstore.Text("value", value)).Item)
	}
	return items
}

func (s *site) has(t *testing.T, want []*pb.Item) {
	t.Helper()
	got, err := ownstore.Store(s.Store).Search(t.Context(), "app", nil)
	if err != nil || !slices.EqualFunc(got, want, func(a ownstore.Item, b *pb.Item) bool { return proto.Equal(a.Item, b) }) {
		t.Errorf("the table's %d items are not the %d wanted: %v", len(got), len(want), err)
	}
}

func TestCopyWritesOnlyChangesAndDeletesLast_M5(t *testing.T) {
	s := newSite(t)
	for _, step := range []struct {
		items         []*pb.Item
		puts, deletes int
	}{
		{leases(0, 250, "a"), 250, 0},
		{leases(0, 250, "a"), 0, 0},
		{slices.Concat(leases(120, 200, "a"), leases(200, 360, "b")), 160, 120},
		{leases(0, 12, strings.Repeat("x", 399<<10)), 12, 240}, // more than a call and a page can take
		{nil, 0, 12},
	} {
		s.writes = nil
		testkit.Must(t, s.copy.Replace(t.Context(), s.epoch, step.items))
		s.has(t, step.items)
		want := slices.Concat(slices.Repeat([]pb.WriteItem_Kind{pb.WriteItem_KIND_PUT}, step.puts), slices.Repeat([]pb.WriteItem_Kind{pb.WriteItem_KIND_DELETE}, step.deletes))
		if !slices.Equal(s.writes, want) {
			t.Errorf("%d writes are not %d puts and then %d deletions", len(s.writes), step.puts, step.deletes)
		}
	}
}

func TestCopyChangesOnlyItsOwnTable_M5(t *testing.T) {
	s, ctx := newSite(t), t.Context()
	fails := func(want, err error) {
		if t.Helper(); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
	testkit.Must(t, s.copy.Create(ctx, appTable)) // a repeat
	testkit.Must(t, s.copy.Replace(ctx, s.epoch, leases(0, 1, "copied")))
	fails(ownstore.ErrLost, s.copy.Replace(ctx, "an earlier epoch", nil))

	deleteTable := func(c Copy) error { return s.DeleteTable(ctx, &pb.Table{Name: c.table, Mirror: c.mirror}) }
	other := s.Copy("other", "app")
	fails(ErrNotCopy, other.Create(ctx, appTable))
	testkit.Must(t, errors.Join(other.Unlock(ctx), deleteTable(other)))
	testkit.Must(t, s.copy.Replace(ctx, s.epoch, leases(0, 1, "last")))

	testkit.Must(t, errors.Join(s.copy.Unlock(ctx), s.copy.Unlock(ctx), deleteTable(s.copy)))
	fails(ErrNotCopy, s.copy.Replace(ctx, s.epoch, nil))
	fails(ErrNotCopy, s.copy.Create(ctx, appTable))
	s.has(t, leases(0, 1, "last"))

	gone := s.Copy("m", "gone")
	testkit.Must(t, errors.Join(gone.Create(ctx, appTable), deleteTable(gone), deleteTable(gone), gone.Unlock(ctx)))
	fails(ErrNotCopy, gone.Replace(ctx, s.epoch, nil))
}

func TestStatusLastsAsLongAsItsMirror(t *testing.T) {
	s, ctx := newSite(t), t.Context()
	testkit.Must(t, s.SaveMirror(ctx, "m", s.epoch, &pb.MirrorStatus{Gaps: 3}))
	if err := s.SaveMirror(ctx, "m", "an earlier epoch", &pb.MirrorStatus{}); !errors.Is(err, ownstore.ErrLost) {
		t.Errorf("got %v", err)
	}
	for _, step := range []struct {
		age          time.Duration
		exists, kept bool
	}{{time.Minute, false, true}, {time.Hour, true, true}, {time.Hour, false, false}} {
		s.nowMs = 1 + step.age.Milliseconds()
		testkit.Must(t, assignments.Store(s.Store).Sweep(ctx, func(id string, shard int) bool { return step.exists && id == "m" && shard == -1 }))
		all, err := s.Mirrors(ctx)
		if saved, kept := all["m"]; err != nil || kept != step.kept || kept && (saved.Gaps != 3 || saved.Age != step.age) {
			t.Errorf("%+v: got %v, %v", step, all, err)
		}
	}
}
