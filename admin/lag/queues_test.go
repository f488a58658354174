package lag

import (
	"context"
	"testing"

	"google.golang.org/grpc"

	pb "shardstream/proto/shardstream/v1"
)

// queueLeader answers for at most more further queues. A queue has as many dead letters as its ledger's id.
type queueLeader struct {
	pb.DataClient
	more, calls int
}

func (l *queueLeader) Backlog(_ context.Context, in *pb.BacklogRequest, _ ...grpc.CallOption) (*pb.BacklogResponse, error) {
	of := func(ledger uint64) *pb.BacklogResponse {
		return &pb.BacklogResponse{Backlog: &pb.Backlog{Total: &pb.BacklogFigures{DeadVisible: ledger}}}
	}
	l.calls++
	out := of(in.Ledger)
	for _, ledger := range in.More[:min(len(in.More), l.more)] {
		out.More = append(out.More, of(ledger))
	}
	return out, nil
}

func TestQueuesShareCalls(t *testing.T) {
	for more, calls := range map[int]int{0: 1000, 2: 334, 1000: 5} {
		leader, queues := &queueLeader{more: more}, make([]queue, 1000)
		for i := range queues {
			queues[i] = queue{Consumer: &Consumer{}, ledger: uint64(i + 1)}
		}
		Cluster{Data: func(context.Context, string) (pb.DataClient, error) { return leader, nil }}.measureQueues(t.Context(), map[string][]queue{"n": queues})
		if leader.calls != calls {
			t.Errorf("with %d further answers: %d calls, want %d", more, leader.calls, calls)
		}
		for _, q := range queues {
			if q.DeadLetters != q.ledger {
				t.Fatalf("with %d further answers, queue %d has the answer for %d", more, q.ledger, q.DeadLetters)
			}
		}
	}
}
