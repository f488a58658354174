package assignments

import (
	"context"
	"errors"
	"testing"

	"shardstream/internal/leasestore"
	"shardstream/internal/ownstore"
	pb "shardstream/proto/shardstream/v1"
)

func TestOlderGatewayCannotTakeAReservedAssignment(t *testing.T) {
	ctx, leases := t.Context(), leasestore.NewStore(leasestore.DefaultLimits)
	s := Store(func(_ context.Context, r *pb.LeaseRequest) (*pb.LeaseResponse, error) {
		response, _ := leases.Execute(r, 1)
		return response, nil
	})
	must := func(epoch string, err error) string {
		if t.Helper(); err != nil {
			t.Fatal(err)
		}
		return epoch
	}
	takeAsOlder := func(mapping string) error {
		assignments, err := s.All(ctx)
		was := ownstore.Compare(pb.Expression_KIND_EQ, ownstore.Text("epoch", must(assignments[mapping].Epoch, err)))
		return ownstore.Store(s).Write(ctx, ownstore.Put(ownstore.AssignmentsGroup, mapping, was, ownstore.Text("epoch", "next"), ownstore.Text("value", "older")))
	}
	must("", ownstore.Store(s).Create(ctx))
	must(s.Take(ctx, "plain", "", ""))
	must("", takeAsOlder("plain"))
	epoch := must(s.Reserve(ctx, "m"))
	for _, owner := range []string{"newer", "", "newer"} {
		if err := takeAsOlder("m"); !errors.Is(err, ownstore.ErrLost) {
			t.Fatalf("got %v", err)
		}
		epoch = must(s.Take(ctx, "m", epoch, owner))
		must("", ownstore.Store(s).Write(ctx, Holds("m", epoch)))
	}
	must("", s.Drop(ctx, "m", epoch))
}
