package lag

import (
	"context"
	"errors"
	"testing"

	"google.golang.org/grpc"

	"shardstream/internal/leasestore"
	pb "shardstream/proto/shardstream/v1"
)

// asOperator refuses to create tables, as a broker does for an operator's certificate.
type asOperator struct{ *world }

func (o asOperator) Lease(ctx context.Context, in *pb.LeaseRequest, _ ...grpc.CallOption) (*pb.LeaseResponse, error) {
	if in.GetCreateTable() != nil {
		return nil, errors.New("this call needs the role gateway")
	}
	return o.world.Lease(ctx, in)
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
