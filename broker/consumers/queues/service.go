// Package queues serves the queues whose ledgers this node leads. It runs a ledger.Leader for each,
// and passes the gateways' calls, the metadata and the shards' marks to it.
package queues

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"shardstream/broker/api/relay"
	"shardstream/broker/consumers/ledger"
	"shardstream/broker/consumers/queues/dispatch"
	"shardstream/broker/membership/link"
	"shardstream/broker/replication/shards"
	"shardstream/internal/mtls"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// maxRecords limits the records of one call.
const maxRecords = 10

// Service serves the gateways' calls for the queues that this node leads.
type Service struct {
	host    *shards.Host
	control *link.Control
	routes  *relay.Routes // to the shard leaders
	logger  *slog.Logger
	held    atomic.Int64 // see dispatch.Config.Held
	queues  ledger.Leaders[*queue]
}

func New(host *shards.Host, control *link.Control, tls *mtls.Identity, logger *slog.Logger) *Service {
	s := &Service{host: host, control: control, routes: relay.NewRoutes(control, tls, logger), logger: logger}
	s.queues = ledger.Leaders[*queue]{Host: host, Control: control, Logger: logger, Serves: metadata.IsQueue, New: s.newQueue}
	return s
}

// Run leads the queues that the metadata assigns to this node, until ctx ends.
func (s *Service) Run(ctx context.Context) {
	defer s.routes.Close()
	s.queues.Run(ctx)
}

// Receive grants visible records. If the caller leaves before the answer, the records become visible again.
func (s *Service) Receive(ctx context.Context, req *pb.ReceiveRequest) (*pb.ReceiveResponse, error) {
	isValidLimit := req.Limit >= 1 && req.Limit <= maxRecords
	if !isValidLimit || int64(req.VisibilityMs) > dispatch.MaxHidden.Milliseconds() || len(req.Attempt.GetId()) > 16 {
		return nil, stream.Errorf(stream.Invalid, "queues.Receive", "the limit, the visibility or the attempt is out of range")
	}
	wait := time.NewTimer(time.Duration(req.WaitMs) * time.Millisecond)
	defer wait.Stop()
	c := &dispatch.Call{Receive: req}
	if err := s.call(ctx, req.Ledger, c, wait.C); err != nil {
		return &pb.ReceiveResponse{Error: pb.ErrorKind(stream.KindOf(err)), Detail: err.Error()}, ctx.Err()
	}
	return &pb.ReceiveResponse{Deliveries: c.Deliveries}, nil
}

func (s *Service) Settle(ctx context.Context, req *pb.SettleRequest) (*pb.SettleResponse, error) {
	if len(req.Settlements) > maxRecords {
		return nil, stream.Errorf(stream.Invalid, "queues.Settle", "%d settlements are too many", len(req.Settlements))
	}
	for _, settlement := range req.Settlements {
		a := settlement.Action
		isUnknown := a < pb.Settlement_ACTION_ACKNOWLEDGE || a > pb.Settlement_ACTION_GONE
		restoresLiveRecord := a == pb.Settlement_ACTION_RESTORE && !req.Dead
		if isUnknown || restoresLiveRecord {
			return nil, stream.Errorf(stream.Invalid, "queues.Settle", "action %s is not possible", a)
		}
	}
	c := &dispatch.Call{Settle: req}
	if err := s.call(ctx, req.Ledger, c, nil); err != nil {
		return &pb.SettleResponse{Error: pb.ErrorKind(stream.KindOf(err)), Detail: err.Error()}, ctx.Err()
	}
	return &pb.SettleResponse{Outcomes: c.Outcomes}, nil
}

// call waits for the end of a call. If the call has had no effect when waited fires, it ends without results.
func (s *Service) call(ctx context.Context, ledgerID uint64, c *dispatch.Call, waited <-chan time.Time) (err error) {
	q, err := s.queues.Find(ledgerID)
	if err != nil {
		return err
	}
	defer func() {
		if err == nil {
			q.count(c)
		}
	}()
	done := make(chan error, 1)
	c.Done = func(err error) { done <- err }
	q.with(func(l *dispatch.Leader) { l.Submit(c) })
	for withdrawn := false; !withdrawn; {
		select {
		case err := <-done:
			if ctx.Err() == nil {
				return err
			}
		case <-waited:
			q.with(func(l *dispatch.Leader) { withdrawn = l.Withdraw(c) })
		case <-ctx.Done():
			q.with(func(l *dispatch.Leader) { l.Abandon(c) })
			return ctx.Err()
		}
	}
	return nil
}
