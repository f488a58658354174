// Package leases serves the lease store while this node leads its ledger. Package leasestore evaluates the
// calls. This package orders them, and answers each one after the commit of a ledger entry, so a
// deposed leader can't even answer a read (L1, L2).
//
// The lease store holds the tables in which consumer libraries keep their leases and checkpoints. Its state is in the leader's
// memory, and its ledger is an internal stream of changes from which a new leader rebuilds that state. A compaction writes the
// whole state to the ledger again, so that the earlier entries can be trimmed.
package leases

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"shardstream/broker/consumers/ledger"
	"shardstream/broker/membership/link"
	"shardstream/broker/replication/shards"
	"shardstream/broker/storage/recordlog"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

type Service struct {
	leaders ledger.Leaders[*leader] // at most one
	records *recordlog.Log
}

func New(host *shards.Host, records *recordlog.Log, control *link.Control, logger *slog.Logger) *Service {
	return &Service{records: records, leaders: ledger.Leaders[*leader]{
		Host: host, Control: control, Logger: logger, Serves: (*pb.Stream).GetLeaseStore,
		New: func(_ context.Context, c ledger.Config) *leader {
			return newLeader(c, control.Clock, control.Meta.State)
		},
	}}
}

// Run leads the store whenever the metadata assigns it to this node, until ctx ends.
func (s *Service) Run(ctx context.Context) {
	var erasing sync.WaitGroup
	defer erasing.Wait()
	erasing.Go(func() { s.eraseTrimmed(ctx) })
	s.leaders.Run(ctx)
}

// Submit begins a call whose request has an encoded size in bytes. It calls done once, and done must not wait.
// If ctx ends before the call has run, the call never runs. The store may keep parts of req and of the
// response, so the caller must modify neither.
// Kinds in the response: NotLeader, NotFound, Offline, Unavailable, Throttled, DiskFull.
func (s *Service) Submit(ctx context.Context, req *pb.LeaseRequest, size int, done func(*pb.LeaseResponse)) {
	store := s.leaders.Control.Meta.State().StreamByName(metadata.LeaseLedger)
	if store == nil { // the gateway's metadata may be newer
		done(failed(ledger.ErrNotLeader, true))
		return
	}
	l, err := s.leaders.Find(store.Id)
	if err != nil {
		done(failed(err, true))
		return
	}
	l.submit(&call{ctx, req, callOverhead + size, time.Now(), done})
}

// Lease is like Submit, but waits for the response.
func (s *Service) Lease(ctx context.Context, req *pb.LeaseRequest) (*pb.LeaseResponse, error) {
	done := make(chan *pb.LeaseResponse, 1)
	s.Submit(ctx, req, proto.Size(req), func(r *pb.LeaseResponse) { done <- r })
	select {
	case response := <-done:
		return response, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func failed(err error, noEffect bool) *pb.LeaseResponse {
	return &pb.LeaseResponse{Error: pb.ErrorKind(stream.KindOf(err)), Detail: err.Error(), NoEffect: noEffect}
}
