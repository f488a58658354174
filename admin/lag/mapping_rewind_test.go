package lag

import (
	"context"
	"errors"
	"testing"
	"time"

	"google.golang.org/grpc"

	"shardstream/internal/leasestore"
	"shardstream/internal/values"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// asOperator refuses to create tables, as a broker does for an operator's certificate.
type asOperator struct{ *world }

func (o asOperator) Lease(ctx context.Context, in *pb.LeaseRequest, _ ...grpc.CallOption) (*pb.LeaseResponse, error) {
	if in.GetCreateTable() != nil {
		return nil, errors.New("this call needs the role gateway")
	}
	return o.world.Lease(ctx, in)
}

// The last shard has a record for each second from 30 s on, so its windows of 4 s start at the offsets 0, 2 and 6.
func TestRewindKeepsWindowsWhole(t *testing.T) {
	record := func(offset stream.Offset, isAfter bool) values.StreamPosition {
		return values.StreamPosition{Sequence: after(3, offset+1).String(), After: isAfter}
	}
	for name, c := range map[string]struct {
		to      values.StreamPosition
		trimmed uint64
		want    string // the new checkpoint; empty for a refusal
	}{
		"time inside a window":        {to: values.StreamPosition{At: time.UnixMilli(34_500)}, want: offsetText(2)},
		"record inside a window":      {to: record(5, false), want: offsetText(2)},
		"after a window's end":        {to: record(1, true), want: offsetText(2)},
		"after a record of a window":  {to: record(3, true)},
		"past a bad record":           {to: record(7, true), want: offsetText(8)},
		"window that has lost a part": {to: values.StreamPosition{Oldest: true}, trimmed: 3, want: offsetText(6)},
	} {
		w := newWorld(t)
		m, _ := w.addMapping("m", at(0, 10), at(1, 10), at(2, 10), at(3, 6))
		m.Enabled, m.Settings.TumblingWindowS = false, 4
		w.must(w.Assignments().Leave(t.Context(), "g"))
		orders := w.Meta.StreamByName("orders")
		orders.RetentionHours = 24
		if c.trimmed > 0 {
			w.trim(c.trimmed)
			orders.TrimmedBeforeMs = 30_000 + int64(c.trimmed)*1000
		}
		steps, err := w.PlanRewind(t.Context(), Filter{Name: "m"}, c.to, 0)
		got := ""
		if err == nil {
			got = steps[len(steps)-1].To
		} else if !errors.As(err, new(Refusal)) {
			t.Fatal(err)
		}
		if got != c.want {
			t.Errorf("%s: got %q and %v, want %q", name, got, err, c.want)
		}
	}
}

func TestRewindCreatesTablesOnlyIfTheyAreLost(t *testing.T) {
	for _, lost := range []bool{false, true} {
		w, ctx, f := newWorld(t), t.Context(), Filter{Name: "m"}
		m, _ := w.addMapping("m", at(0, 4))
		m.Enabled = false
		if w.must(w.Assignments().Leave(ctx, "g")); lost {
			w.store = leasestore.NewStore(leasestore.DefaultLimits)
		} else {
			w.Data = func(context.Context, string) (pb.DataClient, error) { return asOperator{w}, nil }
		}
		steps, err := w.PlanRewind(ctx, f, toLatest, 0)
		w.must(err)
		w.must(w.Rewind(ctx, steps))
		w.expect(f, ": 0 in")
	}
}
