package assign

import (
	"context"
	"crypto/rand"
	"testing"

	"shardstream/internal/leasestore"
	"shardstream/internal/ownstore"
	"shardstream/internal/ownstore/assignments"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/test/harness/testkit"
)

func TestHeartbeatFitsTheLeaseStoreWithAnyNumberOfMirrors(t *testing.T) {
	leases := leasestore.NewStore(leasestore.DefaultLimits)
	store := ownstore.Store(func(_ context.Context, r *pb.LeaseRequest) (*pb.LeaseResponse, error) {
		response, _ := leases.Execute(r, 1)
		return response, nil
	})
	tasks := make(map[string]Task)
	for range 20_000 {
		id := rand.Text()
		tasks[id] = Task{ID: id, CanRun: true, Capability: "mirror/" + id}
	}
	testkit.Must(t, store.Create(t.Context()))
	testkit.Must(t, assignments.Store(store).Offer(t.Context(), "gateway", assignments.Offer{Capabilities: capabilities(tasks)}))
}
