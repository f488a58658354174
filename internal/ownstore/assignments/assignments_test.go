package assignments

import (
	"context"
	"errors"
	"testing"

	"shardstream/internal/leasestore"
	"shardstream/internal/ownstore"
	pb "shardstream/proto/shardstream/v1"
)

func TestStoredEpochOfBytesCanBeTaken(t *testing.T) {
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
	must("", ownstore.Store(s).Create(ctx))
	must("", s.put(ctx, "m", nil, ownstore.Attribute("epoch", pb.Value_TYPE_B, "reserved/1")))
	must("", ownstore.Store(s).Write(ctx, Holds("m", "reserved/1")))
	epoch := must(s.Take(ctx, "m", "reserved/1", "a"))
	if _, err := s.Take(ctx, "m", "reserved/1", "b"); !errors.Is(err, ownstore.ErrLost) {
		t.Fatalf("a second gateway got %v", err)
	}
	must("", s.Drop(ctx, "m", epoch))
}
