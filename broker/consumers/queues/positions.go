package queues

import (
	"shardstream/broker/consumers/queues/dispatch"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// positions returns a queue's position in each shard. Unlike a backlog, it reads no record and is never reused.
func (s *Service) positions(ledgerID uint64) *pb.BacklogResponse {
	var snapshot dispatch.Snapshot
	q, err := s.queues.Find(ledgerID)
	if err == nil {
		q.with(func(l *dispatch.Leader) { snapshot, err = l.Snapshot() })
	}
	if err != nil {
		return &pb.BacklogResponse{Error: pb.ErrorKind(stream.KindOf(err)), Detail: err.Error()}
	}
	return &pb.BacklogResponse{Positions: snapshot.Positions(), OutOfOrder: snapshot.OutOfOrder(s.control.Clock.ArrivalMs())}
}
