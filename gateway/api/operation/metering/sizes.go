package metering

import (
	"cmp"
	"context"
	"sync"

	"shardstream/gateway/cluster/leaders"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// Sizes measures the stored bytes of streams. Its zero value is ready, and it is safe for concurrent use.
type Sizes struct {
	mu     sync.Mutex
	byNode map[string]*pb.StoredResponse // the latest response of each broker
}

// Measure returns the stored bytes by stream id. If a broker fails, its previous response counts, and Measure also returns an error.
func (s *Sizes) Measure(ctx context.Context, l *leaders.Client, m *metadata.View, ids []uint64) (map[uint64]uint64, error) {
	if len(ids) == 0 {
		return nil, nil
	}
	responses, err := callBrokers(ctx, l, m, func(ctx context.Context, _ string, data pb.DataClient) (*pb.StoredResponse, error) {
		return data.Stored(ctx, &pb.StoredRequest{StreamIds: ids})
	})
	s.mu.Lock()
	defer s.mu.Unlock()
	bytes := make(map[uint64]uint64)
	for _, node := range Serving(m) {
		responses[node] = cmp.Or(responses[node], s.byNode[node])
		for id, n := range responses[node].GetBytes() {
			bytes[id] += n
		}
	}
	s.byNode = responses
	return bytes, err
}

// IsMetered reports whether a stream counts for its owner. Internal and deleted streams do not.
func IsMetered(v *metadata.Stream) bool {
	return !metadata.IsLedger(v.Stream) && v.Status != pb.StreamStatus_STREAM_STATUS_DELETING
}
