package queues

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"shardstream/broker/consumers/queues/dispatch"
	"shardstream/broker/replication/shards"
	"shardstream/internal/shardread"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// This file measures a queue's backlog: how many records are unfinished, and how old the oldest ones are. The counts
// come from a snapshot of the queue's state. That has no arrival times, so the ages need a read from each shard's leader.

const (
	// agesTimeout limits the reads of a queue's oldest records.
	agesTimeout = 2 * time.Second
	// archiveTime is the part of agesTimeout in which reads of archived records may begin. Each can wait a second for its download.
	archiveTime = 500 * time.Millisecond
	// A backlog is reused for reuseFactor times as long as its measurement took, but at most for
	// maxReuse. So callers can't keep the brokers busy with a large queue.
	reuseFactor = 10
	maxReuse    = 5 * time.Second
	// A call measures no further queue once it has reached one of these limits.
	maxCallTime   = 500 * time.Millisecond
	maxCallShards = 10_000
)

// measurement is the last backlog of a queue.
type measurement struct {
	turn    chan struct{} // a lock for the other fields
	backlog *pb.Backlog   // immutable
	until   time.Time
}

// Backlog returns the unfinished records of one or more queues. The caller must not change the answer.
func (s *Service) Backlog(ctx context.Context, req *pb.BacklogRequest) (*pb.BacklogResponse, error) {
	if req.Positions {
		return s.positions(req.Ledger), nil
	}
	began := time.Now()
	response := s.backlog(ctx, req.Ledger)
	shards := len(response.Backlog.GetShards())
	for _, id := range req.More {
		if time.Since(began) >= maxCallTime || shards >= maxCallShards {
			break
		}
		next := s.backlog(ctx, id)
		response.More, shards = append(response.More, next), shards+1+len(next.Backlog.GetShards())
	}
	return response, ctx.Err()
}

func (s *Service) backlog(ctx context.Context, ledgerID uint64) *pb.BacklogResponse {
	response := &pb.BacklogResponse{}
	q, err := s.queues.Find(ledgerID)
	if err == nil {
		response.Backlog, err = s.measure(ctx, q)
	}
	if err != nil {
		response.Error, response.Detail = pb.ErrorKind(stream.KindOf(err)), err.Error()
	}
	return response
}

// measure returns a queue's backlog. If ctx ends first, the backlog lacks some ages.
func (s *Service) measure(ctx context.Context, q *queue) (_ *pb.Backlog, err error) {
	last := &q.measured
	last.turn <- struct{}{} // agesTimeout limits the wait
	defer func() { <-last.turn }()
	began := time.Now()
	if began.Before(last.until) {
		return last.backlog, nil
	}
	var snapshot dispatch.Snapshot
	var unreachable []string
	q.with(func(l *dispatch.Leader) {
		snapshot, err = l.Snapshot()
		unreachable = slices.Sorted(maps.Keys(q.unreachable))
	})
	if err != nil {
		return nil, err
	}
	b := snapshot.Backlog(unreachable...)
	q.with(func(l *dispatch.Leader) { b.Losses, b.Activity = l.Account(s.control.Clock.ArrivalMs()) })
	s.addAges(ctx, q.streamID, b)
	if errors.Is(ctx.Err(), context.Canceled) { // other callers would take the missing ages for unreadable shards
		return b, nil
	}
	last.backlog, last.until = b, time.Now().Add(min(reuseFactor*time.Since(began), maxReuse))
	return b, nil
}

// addAges reads the oldest record of each shard. A silent node affects only its own shards.
func (s *Service) addAges(ctx context.Context, streamID uint64, b *pb.Backlog) {
	ctx, cancel := context.WithTimeout(ctx, agesTimeout)
	defer cancel()
	state, byNode := s.control.Meta.State(), make(map[string][]*pb.ShardBacklog)
	for _, h := range b.Shards {
		if shard := state.Shard(streamID, h.Shard); shard != nil && h.OldestOffset != nil {
			node := metadata.LeaderNode(shard)
			byNode[node] = append(byNode[node], h)
		}
	}
	var reads sync.WaitGroup
	for node, led := range byNode {
		reads.Go(func() { s.addAgesAt(ctx, node, streamID, led) })
	}
	reads.Wait()
	for _, h := range b.Shards {
		b.Total.OldestAgeMs = max(b.Total.OldestAgeMs, h.Figures.OldestAgeMs)
		b.Total.Incomplete = b.Total.Incomplete || h.Figures.Incomplete
	}
}

// addAgesAt sets the ages in the shards that a node leads, and marks the unreadable shards. A slow download from the archive is
// no failure, so such a shard gets the leader's estimate, as it does for other consumers.
func (s *Service) addAgesAt(ctx context.Context, node string, streamID uint64, led []*pb.ShardBacklog) {
	began, state := time.Now(), s.control.Meta.State()
	data, dialErr := s.data(ctx, node)
	var archived []*pb.ShardBacklog
	for _, h := range led {
		isArchived := *h.OldestOffset < metadata.ArchivedEnd(state.Shard(streamID, h.Shard))
		switch {
		case dialErr != nil || ctx.Err() != nil:
			h.Figures.Incomplete = true
		case isArchived && time.Since(began) > archiveTime:
			archived = append(archived, h)
		default:
			err := s.readAge(ctx, data, streamID, h)
			if stream.ReasonOf(err) == stream.ArchiveLoading {
				archived = append(archived, h)
			} else if err != nil {
				h.Figures.Incomplete = true
			}
		}
	}
	if len(archived) > 0 {
		estimateAges(ctx, data, streamID, archived)
	}
}

var errSettling = errors.New("the shard's leader does not know its committed records yet")

// readAge sets the age and the sequence number of a shard's oldest record.
func (s *Service) readAge(ctx context.Context, data pb.DataClient, streamID uint64, h *pb.ShardBacklog) error {
	id := stream.ShardID{Stream: stream.StreamID(streamID), Number: h.Shard}
	read, err := shardread.Read(ctx, data, shardread.Request{Shard: id, From: *h.OldestOffset, Records: 1, Bytes: 1})
	switch {
	case err != nil:
		return err
	case read.IsEarly():
		return errSettling
	case len(read.RawBatches) == 0 || len(read.RawBatches[0]) < stream.BatchHeaderSize:
		return nil // the records have expired
	}
	b := stream.Batch(read.RawBatches[0])
	h.Figures.OldestAgeMs = max(0, s.control.Clock.ArrivalMs()-b.Arrival())
	created := metadata.CreatedSecond(s.control.Meta.State().Shard(streamID, h.Shard))
	h.OldestSequence = b.SequenceFrom(stream.Offset(max(*h.OldestOffset, read.LogStart)), created).String()
	return nil
}

// estimateAges sets upper bounds of the ages in one node's shards, without waiting for a download.
func estimateAges(ctx context.Context, data pb.DataClient, streamID uint64, led []*pb.ShardBacklog) {
	request := &pb.ProgressRequest{}
	for _, h := range led {
		query := &pb.ProgressQuery{Shard: &pb.ShardRef{StreamId: streamID, Shard: h.Shard}, Offsets: []uint64{*h.OldestOffset}}
		request.Shards = append(request.Shards, query)
	}
	response, err := data.Progress(ctx, request)
	for i, h := range led {
		if err != nil || response.Shards[i].Problem != "" {
			h.Figures.Incomplete = true
		} else if arrivalMs := response.Shards[i].Readers[0].ArrivalMs; arrivalMs != 0 {
			h.Figures.OldestAgeMs = max(0, response.NowMs-arrivalMs)
		}
	}
}

func (s *Service) data(ctx context.Context, node string) (pb.DataClient, error) {
	if node == s.control.Node {
		return (&shards.Data{Host: s.host}).Client(), nil
	}
	conn, err := s.routes.To(ctx, node)
	return pb.NewDataClient(conn), err
}
