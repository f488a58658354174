package shards

import (
	"cmp"
	"context"
	"slices"
	"time"

	"shardstream/broker/storage/recordlog"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// This file serves Data.Progress, from which consumer lag is computed. For each reader's position, it finds how far
// the shard's end is ahead, and when the next record arrived.

// When a Progress call has reached one of these limits, it estimates the arrival times that are not
// in memory.
const (
	maxProgressReads = 1000
	maxProgressTime  = time.Second
)

// These limits end a Progress call's samples of compression. Logs keep their samples, so the next call continues.
const (
	maxSamples    = 1000
	maxSampleTime = 200 * time.Millisecond
)

// progressCall is the state of one Progress call.
type progressCall struct {
	host       *Host
	consumer   string
	lazyStart  bool
	began      time.Time
	reads      int
	samples    int
	registered map[uint64]map[consumerID]bool // by stream id
}

// Progress locates readers and subscriptions in shards that this node leads.
func (s *Data) Progress(ctx context.Context, req *pb.ProgressRequest) (*pb.ProgressResponse, error) {
	c := progressCall{
		host: s.Host, consumer: req.Consumer, lazyStart: req.LazyStart,
		began: time.Now(), registered: make(map[uint64]map[consumerID]bool),
	}
	response := &pb.ProgressResponse{NowMs: s.Host.clock.ArrivalMs()}
	if len(req.Shards) > 0 && req.Shards[0].BytesSinceMs != 0 {
		response.Shards = s.Host.bytesSince(ctx, req.Shards)
		return response, nil
	}
	for _, q := range req.Shards {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		p, err := c.shard(ctx, q, response.NowMs)
		if err != nil {
			p = &pb.ShardProgress{Problem: err.Error()}
		}
		response.Shards = append(response.Shards, p)
	}
	return response, nil
}

// shard responds to the query for one shard. It finds the visible range and each reader's offset. For each reader that is
// behind, it then finds the arrival time of the next record and, if the query asks, a span: the next records, up to about
// q.SpanBytes. An arrival time is estimated if the log does not have it in memory, and the call has used up its reads.
func (c *progressCall) shard(ctx context.Context, q *pb.ProgressQuery, nowMs int64) (*pb.ShardProgress, error) {
	id := shardOf(q.Shard)
	h, err := c.host.reading(id)
	if err != nil {
		return nil, err
	}
	shard := c.host.meta.State().Shard(uint64(id.Stream), id.Number)
	log := c.host.records.Replica(stream.ReplicaKey{Shard: id, Replica: stream.ReplicaID(shard.GetLeader())})
	if log == nil {
		return nil, stream.Errorf(stream.NotLeader, "broker.Progress", "this node does not lead shard %s", id)
	}
	start, end, err := c.bounds(ctx, h, q)
	if err != nil {
		return nil, err
	}
	p := &pb.ShardProgress{Start: uint64(start), HighWatermark: uint64(end)}
	for _, o := range q.Offsets {
		p.Readers = append(p.Readers, &pb.ReaderProgress{Offset: o})
	}
	if err = c.host.findCheckpoints(ctx, h, q, p); err == nil && q.StartNumber {
		p.StartNumber, err = c.host.numberBefore(ctx, h, start)
	}
	if err != nil {
		return nil, err
	}
	for i := range q.Checkpoints { // a search may see later records than bounds did
		p.Readers[i].Offset = min(p.Readers[i].Offset, p.HighWatermark)
	}
	if q.Subscriptions {
		p.Subscriptions = h.subscriptions.positions(c.consumersOf(shard.StreamId), c.consumer, shard.Epoch, nowMs-c.host.clock.Since().Milliseconds())
	}
	if from := max(start, log.Start()); q.Stored && from < end && log.Sample(from, end, c.maySample) {
		_, stored := log.Span(from, end, recordlog.Unlimited)
		p.LogBytes, p.PutBytes = uint64(stored), uint64(log.PutBytes(from, end))
	}
	if from := max(start, log.Start()); q.Runs && from < end {
		p.Runs = c.runsOf(ctx, log, from, end)
	}
	read := make(map[stream.Offset]int64) // arrival times from the disk
	for _, r := range slices.Concat(p.Readers, p.Subscriptions) {
		o := max(start, stream.Offset(r.Offset))
		if o >= end {
			continue
		}
		if q.Sequences {
			c.identify(ctx, h, r, o)
		}
		if o < log.Start() {
			c.archived(ctx, h, r, o, q)
			continue
		}
		if q.SpanBytes > 0 {
			spanEnd, bytes := c.span(log, o, end, q)
			r.SpanEnd, r.SpanBytes = uint64(spanEnd), uint64(bytes)
			if q.Stored {
				r.BlockSavings = uint64(log.BlockSavings(o, spanEnd))
			}
		}
		ms, exact := log.Arrival(o)
		if !exact && read[o] == 0 && c.reads < maxProgressReads && time.Since(c.began) < maxProgressTime {
			c.reads++
			if batches, _ := log.Read(o, end, 1); len(batches) > 0 { // damage leaves the estimate
				read[o] = batches[0].Arrival()
			}
		}
		r.ArrivalMs, r.Estimated = cmp.Or(read[o], ms, max(shard.CreatedMs, c.host.cutoff(h))), !exact && read[o] == 0
	}
	return p, nil
}

// identify sets a reader's Sequence and OriginMs from the first visible record from o on, if it can read that in time.
func (c *progressCall) identify(ctx context.Context, h *hosted, r *pb.ReaderProgress, o stream.Offset) {
	ctx, cancel := context.WithDeadline(ctx, c.began.Add(maxProgressTime))
	defer cancel()
	if ctx.Err() != nil {
		return
	}
	b, err := c.host.batchFrom(ctx, h, o)
	if err != nil || b == nil {
		return
	}
	r.OriginMs = b.Origin(max(o, b.Base())).ArrivalMs
	r.Sequence = b.SequenceFrom(o, metadata.CreatedSecond(c.host.metadataOf(h))).String()
}

// span returns the end and the size of the span of a reader at o. Unless q.Stored is set, it counts decompressed bytes, which
// the log estimates from samples of its batches. So span samples the first batch, guesses the end, samples up to that guess,
// and measures again.
func (c *progressCall) span(log *recordlog.Replica, o, end stream.Offset, q *pb.ProgressQuery) (stream.Offset, int64) {
	maxBytes := int64(min(q.SpanBytes, recordlog.Unlimited))
	if q.Stored {
		return log.Span(o, end, maxBytes)
	}
	// Without any sample, a span can be a thousand times too large. So the first one gets more time.
	log.Sample(o, o+1, func() bool { return time.Since(c.began) < maxProgressTime })
	guess, _ := log.UncompressedSpan(o, end, maxBytes)
	log.Sample(o, guess, c.maySample)
	return log.UncompressedSpan(o, end, maxBytes)
}

func (c *progressCall) maySample() bool {
	c.samples++
	return c.samples <= maxSamples && time.Since(c.began) < maxSampleTime
}

// bounds returns the offsets of the records that a query concerns. start is 0 if a lazy caller does not need it.
func (c *progressCall) bounds(ctx context.Context, h *hosted, q *pb.ProgressQuery) (start, end stream.Offset, err error) {
	if c.lazyStart && !q.Subscriptions && len(q.Offsets) > 0 {
		if end, err = h.Latest(); err != nil || slices.Min(q.Offsets) >= uint64(end) {
			return 0, end, err
		}
	}
	switch {
	case q.FromMs == 0:
		start, err = c.host.Archive.Start(c.host.whole(h))
		if err == nil && len(q.Offsets) > 0 {
			start = c.refineStart(ctx, h, start, stream.Offset(slices.Min(q.Offsets)))
		}
	case q.ByCopyTime:
		start, err = c.host.Archive.FindTime(ctx, c.host.whole(h), q.FromMs)
	default:
		start, err = c.host.findTime(ctx, h, q.FromMs)
	}
	end, endErr := h.Latest()
	return start, end, cmp.Or(err, endErr)
}

// refineStart returns the exact start of a shard if a trim may have passed a reader inside an archived chunk. That loads
// the chunk, so otherwise, and if the archive is slow, the start stays a lower bound.
func (c *progressCall) refineStart(ctx context.Context, h *hosted, start, reader stream.Offset) stream.Offset {
	id, next := h.Key().Shard, max(start, reader)
	trimmedMs := c.host.meta.State().Stream(uint64(id.Stream)).GetTrimmedBeforeMs()
	if next >= h.log.Start() || trimmedMs <= c.host.metadataOf(h).GetArchive().GetFirstMs() {
		return start
	}
	ctx, cancel := context.WithDeadline(ctx, c.began.Add(maxProgressTime))
	defer cancel()
	if c.host.Archive.Examine(ctx, id, next, false).ArrivalMs >= trimmedMs || ctx.Err() != nil {
		return start
	}
	oldest, err := c.host.Archive.Oldest(ctx, c.host.whole(h))
	if err != nil {
		return start
	}
	return max(start, oldest)
}

// archived locates a reader whose next record is in the archive. A caller that wants a span reads that
// record next, so it is worth loading the record's chunk. A question for stored sizes loads nothing.
func (c *progressCall) archived(ctx context.Context, h *hosted, r *pb.ReaderProgress, o stream.Offset, q *pb.ProgressQuery) {
	ctx, cancel := context.WithDeadline(ctx, c.began.Add(maxProgressTime))
	defer cancel()
	record := c.host.Archive.Examine(ctx, h.Key().Shard, o, q.SpanBytes > 0 && !q.Stored)
	r.ArrivalMs = max(record.ArrivalMs, c.host.cutoff(h))
	r.Estimated = !record.Exact || r.ArrivalMs != record.ArrivalMs
	if q.SpanBytes > 0 {
		records := min((q.SpanBytes-1)/record.Size+1, uint64(h.log.Start()-o))
		r.SpanEnd, r.SpanBytes = uint64(o)+records, records*record.Size
	}
}

func (c *progressCall) consumersOf(streamID uint64) map[consumerID]bool {
	if c.registered[streamID] == nil {
		c.registered[streamID] = make(map[consumerID]bool)
		for _, consumer := range c.host.meta.State().Stream(streamID).GetConsumers() {
			c.registered[streamID][consumerID{consumer.Name, consumer.CreatedMs / 1000}] = true
		}
	}
	return c.registered[streamID]
}

// positions returns the positions of the registered consumers, or only that of the named one. It
// ignores positions from other epochs, because the consumer may have continued at another leader.
// zeroMs is the Unix time at which the monotonic clock was 0.
func (s *subscriptions) positions(registered map[consumerID]bool, name string, epoch uint32, zeroMs int64) (list []*pb.ReaderProgress) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, t := range s.byConsumer {
		if !registered[id] {
			t.ended = nil // addLocked may now remove the state
		} else if h := cmp.Or(t.running, t.ended); h != nil && h.epoch.Load() == epoch && (name == "" || name == id.name) {
			list = append(list, &pb.ReaderProgress{
				Offset: h.next.Load(), Consumer: id.name, Running: t.running != nil, SubscribedMs: zeroMs + t.startedAt.Milliseconds(),
				Skipped: t.skipped, SkippedMs: t.skippedMs,
			})
		}
	}
	return list
}
