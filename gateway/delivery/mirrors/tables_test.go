package mirrors

import (
	"context"
	"testing"

	"shardstream/internal/leasestore"
	"shardstream/internal/ownstore/mirrorstate"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/test/harness/testkit"
)

// The first attempt was killed after it had deleted the table. The snapshot of another stream may be much older, and does not count.
func TestRetriedReplacementKeepsDeletionProtection(t *testing.T) {
	for streamID, want := range map[uint64]bool{1: true, 2: false} {
		ctx, leases := t.Context(), leasestore.NewStore(leasestore.DefaultLimits)
		store := mirrorstate.Store(func(_ context.Context, request *pb.LeaseRequest) (*pb.LeaseResponse, error) {
			response, _ := leases.Execute(request, 1)
			return response, nil
		})
		key := []*pb.KeyPart{{Name: "key", Type: pb.Value_TYPE_S}}
		_, err := store.SaveSnapshot(ctx, &pb.Stream{Id: 1, Name: "orders"}, &pb.TableSnapshot{Table: &pb.Table{Name: "app", Key: key, Protected: true}})
		testkit.Must(t, err)

		retry := &claim{
			store: store, mirror: &pb.Mirror{Id: "m"}, table: &pb.Table{Name: "app", Key: key},
			replace: replacing{tables: true, protected: true, stream: &pb.Stream{Id: streamID}},
		}
		_, err = retry.try(ctx)
		testkit.Must(t, err)
		if table, err := store.Copy("m", "app").Describe(ctx); table == nil || table.Protected != want {
			t.Errorf("stream %d: got %v, %v", streamID, table, err)
		}
	}
}

// A gateway can be killed after any call, so none may leave the table without its protection.
func TestTableStaysProtectedThroughoutItsReplacement(t *testing.T) {
	ctx, leases := t.Context(), leasestore.NewStore(leasestore.DefaultLimits)
	store := mirrorstate.Store(func(_ context.Context, request *pb.LeaseRequest) (*pb.LeaseResponse, error) {
		response, _ := leases.Execute(request, 1)
		after, _ := leases.Execute(&pb.LeaseRequest{Call: &pb.LeaseRequest_DescribeTable{DescribeTable: "app"}}, 1)
		if len(after.Tables) > 0 && !after.Tables[0].Protected {
			t.Errorf("the table is unprotected after %v", request)
		}
		return response, nil
	})
	key := []*pb.KeyPart{{Name: "key", Type: pb.Value_TYPE_S}}
	old := &pb.Table{Name: "app", Key: key, Protected: true}
	testkit.Must(t, store.Copy("", "app").Create(ctx, old))
	cl := &claim{store: store, mirror: &pb.Mirror{Id: "m"}, table: &pb.Table{Name: "app", Key: key}}

	if done, err := cl.recreate(ctx, &pb.Table{Name: "app", Key: key}); done || err != nil {
		t.Fatalf("a request that saw the table before it was protected: got %v, %v", done, err)
	}
	if done, err := cl.recreate(ctx, old); !done || err != nil {
		t.Fatalf("a request that saw the protection: got %v, %v", done, err)
	}
}
