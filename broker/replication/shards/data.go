package shards

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"shardstream/broker/membership/load"
	"shardstream/broker/replication/archive"
	"shardstream/broker/replication/replica"
	"shardstream/internal/membudget"
	"shardstream/internal/rpc"
	"shardstream/internal/usage"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// Data serves reads, writes and subscriptions of the shards that this node leads. Gateways
// call it.
type Data struct {
	pb.UnimplementedDataServer
	Host    *Host
	Stopped <-chan struct{} // closed when the broker stops
	Queues  Queues
	Leases  Leases
	Usage   *usage.Totals
	Load    *load.Meter
}

// Leases serves the calls for the lease store.
type Leases interface {
	Lease(context.Context, *pb.LeaseRequest) (*pb.LeaseResponse, error)
	Submit(ctx context.Context, req *pb.LeaseRequest, size int, done func(*pb.LeaseResponse))
}

func (s *Data) Lease(ctx context.Context, req *pb.LeaseRequest) (*pb.LeaseResponse, error) {
	return s.Leases.Lease(ctx, req)
}

// Queues serves the calls for the queues that this node leads.
type Queues interface {
	Receive(context.Context, *pb.ReceiveRequest) (*pb.ReceiveResponse, error)
	Settle(context.Context, *pb.SettleRequest) (*pb.SettleResponse, error)
	Backlog(context.Context, *pb.BacklogRequest) (*pb.BacklogResponse, error)
}

func (s *Data) Receive(ctx context.Context, req *pb.ReceiveRequest) (*pb.ReceiveResponse, error) {
	return s.Queues.Receive(ctx, req)
}

func (s *Data) Settle(ctx context.Context, req *pb.SettleRequest) (*pb.SettleResponse, error) {
	return s.Queues.Settle(ctx, req)
}

func (s *Data) Backlog(ctx context.Context, req *pb.BacklogRequest) (*pb.BacklogResponse, error) {
	return s.Queues.Backlog(ctx, req)
}

// maxReadRecords limits one read, whatever the caller asks for.
const maxReadRecords = 10_000

func shardOf(ref *pb.ShardRef) stream.ShardID {
	return stream.ShardID{Stream: stream.StreamID(ref.GetStreamId()), Number: ref.GetShard()}
}

// Append passes all batches to their shards' leaders before it waits for any of them, so
// that they share the journal's next frame. It never reports a batch as stored if the batch
// failed or its outcome is unknown (I19).
func (s *Data) Append(ctx context.Context, req *pb.AppendRequest) (*pb.AppendResponse, error) {
	results, done := make([]appendResult, len(req.Batches)), make(chan struct{})
	var pending atomic.Int32 // batches without an outcome, plus 1 until all are submitted
	pending.Store(int32(len(req.Batches)) + 1)
	finish := func(*appendResult) {
		if pending.Add(-1) == 0 {
			close(done)
		}
	}
	began := time.Now()
	refusal := s.Host.records.Admit(ctx, sizeOf(req.Batches)) // the only call here that blocks on a busy disk
	s.submit(req.Batches, results, began, refusal, finish)
	finish(nil)
	// A shard that can't commit must not hide the outcomes of the others, or the client would put
	// their records again. So the answer leaves shortly before the caller gives up.
	var late <-chan time.Time
	if deadline, ok := ctx.Deadline(); ok && len(req.Batches) > 1 {
		late = time.After(time.Until(deadline) / 10 * 9)
	}
	select {
	case <-done:
	case <-late:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	response := &pb.AppendResponse{Results: make([]*pb.AppendResult, len(results)), ShortOfCpu: s.Load.IsShortOfCPU()}
	for i := range results {
		if r := &results[i]; r.ended() {
			response.Results[i] = &r.AppendResult
			r.count()
		} else {
			response.Results[i] = &pb.AppendResult{Error: pb.ErrorKind_ERROR_KIND_TIMEOUT, Detail: "the batch is not committed yet"}
		}
	}
	return response, nil
}

func sizeOf(batches []*pb.ShardBatch) (bytes int) {
	for _, b := range batches {
		bytes += len(b.Batch)
	}
	return bytes
}

// appendResult is the outcome of one batch. Read it only after it has ended.
type appendResult struct {
	pb.AppendResult
	// steps reaches 2 when the batch has its place and its outcome. A commit can come before the
	// replica's Append has returned the place.
	steps  atomic.Int32
	number uint64 // on a stream of Appends
	began  time.Time
	took   time.Duration
	onEnd  func(*appendResult)

	traffic        *traffic // nil if the batch is a repeat or did not reach its shard
	bytes, records int
}

func (r *appendResult) ended() bool { return r.steps.Load() == 2 }

func (r *appendResult) step() {
	if r.steps.Add(1) == 2 {
		r.onEnd(r)
	}
}

// done sets the batch's outcome.
func (r *appendResult) done(err error) {
	if err != nil {
		r.Error, r.Detail = pb.ErrorKind(stream.KindOf(err)), err.Error()
		if n, ok := errors.AsType[replica.Admitted](err); ok {
			r.Admitted = uint32(n)
		}
	}
	r.took = time.Since(r.began)
	r.step()
}

// submit passes batches to their shards' leaders. It calls ended once for each result, when that result
// is complete. ended must not block.
func (s *Data) submit(batches []*pb.ShardBatch, results []appendResult, began time.Time, refusal error, ended func(*appendResult)) {
	options := replica.AppendOptions{Refusal: refusal, Now: s.Host.env.Now()}
	about := func(b *pb.ShardBatch) (stream.ShardID, stream.Batch) { return shardOf(b.Shard), b.Batch }
	for i := range withReplicas(s.Host, batches, about) {
		r := &results[i]
		r.began, r.onEnd = began, ended
		if err := s.appendOne(batches[i], options, r); err != nil {
			r.done(err)
		}
		r.step()
	}
}

// appendOne checks a batch against the stream's metadata, and passes it to the shard's leader. If it returns nil, the leader
// calls r.done with the outcome. The leader stamps its epoch only on a batch that it stores, so a batch that still has epoch
// 0 after a successful Append was a repeat.
func (s *Data) appendOne(sb *pb.ShardBatch, options replica.AppendOptions, r *appendResult) error {
	b, err := stream.CheckUnstamped(sb.Batch)
	if err != nil {
		return err
	}
	shard := shardOf(sb.Shard)
	if b.Shard() != shard {
		return stream.Errorf(stream.Invalid, "broker.Append", "a batch for shard %s was sent to shard %s", b.Shard(), shard)
	}
	h, err := s.Host.serving(shard)
	if err != nil {
		return err
	}
	if h.stream.ledger {
		return stream.Errorf(stream.Invalid, "broker.Append", "shard %s is a ledger", shard)
	}
	// A gateway with old metadata must not store records in a deleted stream. Reads stay possible,
	// for backups.
	of := s.Host.meta.State().Stream(uint64(shard.Stream))
	if metadata.IsSoftDeleted(of) {
		return stream.Errorf(stream.NotFound, "broker.Append", "the stream of shard %s is deleted", shard)
	}
	if m := of.GetMirror(); m != nil && !b.HasOrigins() {
		kind := stream.Invalid
		if m.Promoting || m.Broken != "" || b.HasPromotedSecond() { // the gateway may already know the promotion's end
			kind = stream.Stale
		}
		return stream.Errorf(kind, "broker.Append", "stream %s is a mirror, and is read-only until an operator promotes it", of.Name)
	}
	if of.GetFencedMs() != 0 && !metadata.IsRestoring(of) {
		return stream.Errorf(stream.Stale, "broker.Append", "stream %s is fenced", of.Name) // a gateway that knows the fence sends no put
	}
	if err := s.Host.checkNotTrimmed(of, options.Now); err != nil {
		return err
	}
	if !s.hasDataKey(b) {
		return stream.Errorf(stream.Stale, "broker.Append", "the metadata of shard %s does not have data key %d", shard, b.DataKey())
	}
	options.Repeat, options.Part = sb.Repeat, sb.Part
	if s.Host.Limits != nil && !b.HasOrigins() {
		sizes, err := recordSizes(b, sb.Sizes)
		if err != nil {
			return err
		}
		options.Admit = func(b stream.Batch) int { return s.Host.Limits.admit(b.Shard(), sizes) }
	}
	size, records := b.DataBytes(), b.Count()
	base, arrival, err := h.Append(b, options, r.done)
	if err != nil || b.Epoch() != 0 {
		r.traffic = &h.traffic
		r.bytes, r.records = size, records
	}
	if err != nil {
		return err
	}
	// These writes do not race with the callback, which writes other fields.
	r.BaseOffset, r.ArrivalMs = uint64(base), arrival
	if h.stream.onDemand.Load() && b.Epoch() != 0 { // a repeat has no epoch, and does not count
		h.written.add(size, records)
	}
	return nil
}

// hasDataKey reports whether the metadata has the batch's data key. After a restore of the cluster,
// gateways may briefly use a data key that the restore has lost.
func (s *Data) hasDataKey(b stream.Batch) bool {
	if !b.Encrypted() {
		return true
	}
	of := s.Host.meta.State().Stream(uint64(b.Shard().Stream))
	return slices.ContainsFunc(of.GetDataKeys(), func(k *pb.DataKey) bool { return k.GetId() == b.DataKey() })
}

// Read returns whole batches, starting with the batch that contains the offset.
func (s *Data) Read(ctx context.Context, req *pb.ReadRequest) (*pb.ReadResponse, error) {
	return s.readInto(ctx, req, nil)
}

func (s *Data) readInto(ctx context.Context, req *pb.ReadRequest, space *rpc.Space) (*pb.ReadResponse, error) {
	var hold membudget.Hold
	defer hold.Release() // a caller in this process has its own reservation
	return s.ReadHolding(ctx, req, space, &hold)
}

// ReadHolding is like Read, and leaves the response's memory reserved in hold. space may be nil.
func (s *Data) ReadHolding(ctx context.Context, req *pb.ReadRequest, space *rpc.Space, hold *membudget.Hold) (*pb.ReadResponse, error) {
	r, err := s.read(ctx, req, space, hold)
	if err != nil {
		return &pb.ReadResponse{Error: pb.ErrorKind(stream.KindOf(err)), Detail: err.Error(), Reason: uint32(stream.ReasonOf(err))}, nil
	}
	if isTooLarge(req, r) {
		s.Host.Archive.Retain(shardOf(req.Shard), r.Batches[0].Base())
		return &pb.ReadResponse{NeedsBytes: uint32(r.Batches[0].UncompressedLen())}, nil
	}
	response := &pb.ReadResponse{
		LogStart: uint64(r.Start), HighWatermark: uint64(r.HighWatermark), LastArrivalMs: r.LastArrival,
		Settling: r.Settling,
	}
	response.Referral, response.Batches = s.Host.refer(r.Batches, req.Zone, req.Avoid)
	return response, nil
}

func isTooLarge(req *pb.ReadRequest, r replica.ReadResult) bool {
	return req.MaxBatchBytes > 0 && len(r.Batches) > 0 && r.Batches[0].UncompressedLen() > int(req.MaxBatchBytes)
}

// read reads a shard, and charges the read to the shard's limits and traffic. Internal readers, such as queues, set
// req.ForQueue and are exempt from the limits. If the first batch is too large for the caller, its bytes are not charged. The
// caller then asks again with req.Repeated, which does not count as another call.
func (s *Data) read(ctx context.Context, req *pb.ReadRequest, space *rpc.Space, hold *membudget.Hold) (replica.ReadResult, error) {
	id, from := shardOf(req.Shard), stream.Offset(req.Offset)
	forQueue := req.ForQueue
	maxRecords, maxBytes := min(int(req.MaxRecords), maxReadRecords), min(int(req.MaxBytes), rpc.MaxReadBytes)
	h, err := s.Host.reading(id)
	if err != nil {
		return replica.ReadResult{}, err
	}
	limits := s.Host.Limits
	if forQueue {
		limits = nil // Q10
	}
	if limits != nil && !req.Repeated {
		if err := limits.read(id); err != nil {
			h.traffic.add(stream.ThrottledReads, 1)
			return replica.ReadResult{}, err
		}
	}
	began := time.Now()
	q := boundedRead{from, maxRecords, maxBytes, space, isCopierRead(req, s.Host.metadataOf(h))}
	r, err := s.Host.readBounded(ctx, h, q, hold)
	if err != nil || (forQueue && !req.Counted) || isTooLarge(req, r) {
		return r, err
	}
	bytes := bytesRead(r.Batches, from, maxRecords, maxBytes)
	if forQueue {
		h.traffic.add(stream.OtherReadBytes, bytes)
		return r, nil
	}
	if limits != nil {
		if err := limits.addBytes(id, bytes); err != nil {
			h.traffic.add(stream.ThrottledReads, 1)
			return r, err
		}
	}
	h.traffic.addRead(bytes, time.Since(began))
	h.traffic.addLag(r.Batches, s.Host.clock)
	return r, nil
}

// FindRepeat returns which records of a request a shard has stored. If req.Retried is set, it
// returns the invocations for which the shard has stored a retry.
func (s *Data) FindRepeat(_ context.Context, req *pb.FindRepeatRequest) (*pb.FindRepeatResponse, error) {
	response := &pb.FindRepeatResponse{}
	if req.Retried {
		h, err := s.Host.serving(shardOf(req.Shard))
		if err == nil {
			response.Retried, err = h.Retried()
		}
		if err != nil {
			response.Error, response.Detail = pb.ErrorKind(stream.KindOf(err)), err.Error()
		}
		return response, nil
	}
	found, err := s.findRepeat(req)
	if err != nil {
		response.Error, response.Detail = pb.ErrorKind(stream.KindOf(err)), err.Error()
		return response, nil
	}
	response.BaseOffset, response.ArrivalMs = uint64(found.Base), found.Arrival
	for _, ordinal := range found.Ordinals {
		response.Ordinals = append(response.Ordinals, uint32(ordinal))
	}
	return response, nil
}

// findRepeat looks for a request's records. If req has a Claimant, that attempt first takes over the call (see
// replica.Replica.TakeOver), so that no earlier attempt can store records after the lookup.
func (s *Data) findRepeat(req *pb.FindRepeatRequest) (replica.Repeat, error) {
	var request, invocation [16]byte
	if len(req.RequestId) != len(request) || len(req.InvocationId) != len(invocation) {
		return replica.Repeat{}, stream.Errorf(stream.Invalid, "broker.FindRepeat", "ids of %d and %d bytes", len(req.RequestId), len(req.InvocationId))
	}
	copy(request[:], req.RequestId)
	copy(invocation[:], req.InvocationId)
	h, err := s.Host.serving(shardOf(req.Shard))
	if len(req.Claimant) == len(request) {
		if err == nil {
			err = h.TakeOver(invocation, [16]byte(req.Claimant), uint16(req.Attempt), req.Closed)
		} else if stream.KindOf(err) == stream.NotFound && !req.Closed { // NotFound would confirm the takeover
			err = stream.Errorf(stream.Stale, "broker.FindRepeat", "this node does not know shard %s", shardOf(req.Shard))
		}
	}
	if err != nil {
		return replica.Repeat{}, err
	}
	return h.FindRepeat(request, invocation, uint16(req.Attempt))
}

// Stored returns about how many bytes some streams have in the shards that this node leads, including
// their archived records. It reads nothing from the disk or the archive.
func (s *Data) Stored(_ context.Context, req *pb.StoredRequest) (*pb.StoredResponse, error) {
	state := s.Host.meta.State()
	response := &pb.StoredResponse{Bytes: make(map[uint64]uint64), Growth: make(map[uint64]*pb.StoredGrowth)}
	for _, id := range req.StreamIds {
		for shard, log := range s.Host.ledLogs(state, id) {
			response.Bytes[id] += archive.Bytes(shard, log)
		}
		if req.Growth && response.Bytes[id] > 0 {
			response.Growth[id] = s.Host.storedGrowth(state, id)
		}
	}
	return response, nil
}

// Client returns a client that calls this service directly.
func (s *Data) Client() pb.DataClient { return inProcessData{s} }

// inProcessData is the Data client for a gateway in the same process.
type inProcessData struct{ service *Data }

func (c inProcessData) Append(ctx context.Context, in *pb.AppendRequest, _ ...grpc.CallOption) (*pb.AppendResponse, error) {
	return rpc.Respond(c.service.Append(ctx, in))
}

func (c inProcessData) Read(ctx context.Context, in *pb.ReadRequest, options ...grpc.CallOption) (*pb.ReadResponse, error) {
	return rpc.Respond(c.service.readInto(ctx, in, rpc.SpaceOf(options)))
}

func (c inProcessData) Locate(ctx context.Context, in *pb.LocateRequest, _ ...grpc.CallOption) (*pb.LocateResponse, error) {
	return rpc.Respond(c.service.Locate(ctx, in))
}

func (c inProcessData) FindRepeat(ctx context.Context, in *pb.FindRepeatRequest, _ ...grpc.CallOption) (*pb.FindRepeatResponse, error) {
	return rpc.Respond(c.service.FindRepeat(ctx, in))
}

func (c inProcessData) Stored(ctx context.Context, in *pb.StoredRequest, _ ...grpc.CallOption) (*pb.StoredResponse, error) {
	return rpc.Respond(c.service.Stored(ctx, in))
}

func (c inProcessData) Progress(ctx context.Context, in *pb.ProgressRequest, _ ...grpc.CallOption) (*pb.ProgressResponse, error) {
	return rpc.Respond(c.service.Progress(ctx, in))
}

func (c inProcessData) Receive(ctx context.Context, in *pb.ReceiveRequest, _ ...grpc.CallOption) (*pb.ReceiveResponse, error) {
	return rpc.Respond(c.service.Receive(ctx, in))
}

func (c inProcessData) Settle(ctx context.Context, in *pb.SettleRequest, _ ...grpc.CallOption) (*pb.SettleResponse, error) {
	return rpc.Respond(c.service.Settle(ctx, in))
}

func (c inProcessData) Backlog(ctx context.Context, in *pb.BacklogRequest, _ ...grpc.CallOption) (*pb.BacklogResponse, error) {
	return rpc.Respond(c.service.Backlog(ctx, in))
}

func (c inProcessData) Lease(ctx context.Context, in *pb.LeaseRequest, _ ...grpc.CallOption) (*pb.LeaseResponse, error) {
	return rpc.Respond(c.service.Lease(ctx, in))
}
