package metering

import (
	"cmp"
	"context"
	"sync"

	"shardstream/admin/lag"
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
	sum, err := s.measure(ctx, l, m, &pb.StoredRequest{StreamIds: ids})
	return sum.GetBytes(), err
}

// measure returns the sum of the brokers' responses. Its Growth is nil if a broker has reported bytes without their growth.
func (s *Sizes) measure(ctx context.Context, l *leaders.Client, m *metadata.View, request *pb.StoredRequest) (*pb.StoredResponse, error) {
	if len(request.StreamIds) == 0 {
		return nil, nil
	}
	responses, err := callBrokers(ctx, l, m, func(ctx context.Context, _ string, data pb.DataClient) (*pb.StoredResponse, error) {
		return data.Stored(ctx, request)
	})
	s.mu.Lock()
	defer s.mu.Unlock()
	sum := &pb.StoredResponse{Bytes: make(map[uint64]uint64), Growth: make(map[uint64]*pb.StoredGrowth)}
	lacksGrowth := false
	for _, node := range Serving(m) {
		responses[node] = cmp.Or(responses[node], s.byNode[node])
		for id, n := range responses[node].GetBytes() {
			sum.Bytes[id] += n
			if n > 0 && responses[node].Growth[id] == nil {
				lacksGrowth = true
			}
		}
		for id, g := range responses[node].GetGrowth() {
			others := sum.Growth[id]
			sum.Growth[id] = &pb.StoredGrowth{Bytes: others.GetBytes() + g.Bytes, BlockSavings: others.GetBlockSavings() + g.BlockSavings}
		}
	}
	if lacksGrowth {
		sum.Growth = nil
	}
	s.byNode = responses
	return sum, err
}

// growthWithin returns a stream's predicted growth in bytes, capped at what its size limit allows. limit is 0 if there is none.
//
// The limit counts BlockSavings as well as the stored bytes, and both are taken to grow in proportion. So a stream that uses the
// fraction used of its limit is full at stored/used bytes.
func growthWithin(limit int64, stored uint64, g *pb.StoredGrowth) int64 {
	if limit == 0 || g.GetBytes() <= 0 {
		return g.GetBytes()
	}
	used := float64(stored+g.BlockSavings) / float64(limit)
	if used >= lag.AtLimitShare {
		return 0
	}
	return int64(min(float64(g.Bytes), float64(stored)/used-float64(stored)))
}

// IsMetered reports whether a stream counts for its owner. Internal and deleted streams do not.
func IsMetered(v *metadata.Stream) bool {
	return !metadata.IsLedger(v.Stream) && v.Status != pb.StreamStatus_STREAM_STATUS_DELETING
}
