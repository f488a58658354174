package mappingstate

import (
	"context"
	"errors"
	"testing"

	"shardstream/internal/leasestore"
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
		assignments, err := s.Assignments(ctx)
		was := compare(pb.Expression_KIND_EQ, text("epoch", must(assignments[mapping].Epoch, err)))
		return s.write(ctx, put(assignmentsGroup, mapping, was, text("epoch", "next"), text("value", "older")))
	}
	must("", s.Create(ctx))
	must(s.Take(ctx, "plain", "", ""))
	must("", takeAsOlder("plain"))
	epoch := must(s.Reserve(ctx, "m"))
	for _, owner := range []string{"newer", "", "newer"} {
		if err := takeAsOlder("m"); !errors.Is(err, ErrLost) {
			t.Fatalf("got %v", err)
		}
		epoch = must(s.Take(ctx, "m", epoch, owner))
		must("", s.Save(ctx, "m", epoch, &pb.MappingCheckpoint{}))
	}
	must("", s.Drop(ctx, "m", epoch))
}
