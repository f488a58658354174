package consumers

import (
	"context"
	"time"

	"shardstream/gateway/api/operation"
	"shardstream/gateway/api/operation/readmemory"
	"shardstream/gateway/api/records"
	"shardstream/gateway/kinesis"
	"shardstream/gateway/transport"
	"shardstream/internal/rpc"
	"shardstream/internal/shardread"
	"shardstream/metadata"
	"shardstream/stream"
)

const (
	maxEventRecords = 10_000
	// maxEventBytes limits the data and partition keys in one event. A larger
	// record gets an event of its own, which is still below 16 MiB of JSON.
	maxEventBytes = 1 << 20
	// Events of up to smallEvent bytes reserve no memory from a budget.
	smallEvent = 16 << 10
	// Events whose records and frame exceed largeEvent bytes use the LargeEvents budget. A
	// consumer that keeps up normally gets smaller events.
	largeEvent = 1 << 20
	// slowWrite is the time for one event from which a client keeps no batch in scarce memory. It also limits how often the
	// gateway reads a batch again for that client.
	slowWrite = time.Second
)

// deliver sends the client one event with the next pending records.
func (s *subscription) deliver(w *transport.EventWriter) *kinesis.Error {
	var loan rpc.Loan
	defer loan.Return()
	stored, limits := shardread.OfEvent(s.pending, &loan), shardread.Limits{Records: maxEventRecords, Bytes: s.c.Payer().ReadLimit(maxEventBytes)}
	decrypt := func(b stream.Batch) (stream.Batch, error) {
		return s.c.Keys.Decrypt(s.ctx, s.t.Metadata, s.t.Stream, b)
	}
	run, err := stored.Measure(uint64(s.next), limits, decrypt)
	if err != nil {
		return s.c.Fail(err, operation.SubjectOf(s.t))
	}
	if run.Records > 0 || run.End >= run.HighWatermark {
		s.atTip = records.MillisBehind(s.c, run) < readmemory.TipLag.Milliseconds()
	}
	if run.Records == 0 {
		recordsFollow := s.pending.NeedsBytes > 0
		s.pending, s.next = nil, stream.Offset(run.End)
		if !recordsFollow {
			s.behind = s.millisBehind(run) // or speak would repeat the lag of a catch-up that has ended
		}
		// Each reconnection can start with an empty message. Skip it if the client got
		// an event recently, or is about to get records.
		quiet, beat := time.Since(w.Spoke), s.c.Config.SubscriptionBeat
		if s.given && quiet < beat/2 || recordsFollow && quiet < beat {
			return nil
		}
	}
	if !s.c.Payer().ChargeEvent(s.ctx, w.Spoke.Add(s.c.Config.SubscriptionBeat), run.Bytes) {
		s.speak(w)
		return nil
	}
	if s.reserve(run, w.Spoke.Add(s.c.Config.SubscriptionBeat)) != nil { // no memory is free; send an empty event and retry
		s.speak(w)
		return nil
	}
	defer s.hold.Release()
	if run.Uncompressed > 0 {
		if run, err = stored.Open(run.From, limits, decrypt); err != nil {
			return s.c.Fail(err, operation.SubjectOf(s.t))
		}
	}
	next, behind := stream.Offset(run.End), s.millisBehind(run)
	if s.t.Shard.Mirrored && run.Records > 0 {
		n := run.Batches[len(run.Batches)-1].Origin(next-1).Sequence(s.t.Shard.Number, metadata.CreatedSecond(s.t.Shard))
		n.Behind = true
		s.before = n.String()
	}
	event := &kinesis.SubscribeEvent{
		RecordRun:                  records.RunOf(s.t.Shard, run),
		ContinuationSequenceNumber: s.continuation(next),
		MillisBehindLatest:         behind,
	}
	began := time.Now()
	s.c.CountRead(s.t.Stream.Name, run.Bytes) // a client that disconnects may have received a part of the event
	if isOversized(run) {
		s.writeOversized(w, event)
	} else {
		frame := encodeFrame(frameSize(run), event)
		// A slow client needs only the frame, so the decompressed batches are released before the write.
		clear(run.Batches)
		loan.Return()
		s.hold.Shrink(int64(cap(frame)))
		if !run.More {
			s.pending = nil
			s.reader.Release()
		} else if s.isSlow {
			s.yieldPending()
		}
		s.writeFrame(w, frame)
	}
	s.isSlow = time.Since(began) > slowWrite
	if w.Failed {
		return nil
	}
	s.next, s.behind = next, behind
	if !run.More {
		s.pending = nil
	}
	s.metrics.Records.Add(float64(run.Records))
	s.metrics.Bytes.Add(float64(run.Bytes))
	s.metrics.Behind.Set(float64(behind) / 1000)
	counts := s.c.Metrics.OfStream(s.t.Stream.Name)
	counts.OutRecords.Add(float64(run.Records))
	counts.OutBytes.Add(float64(run.Bytes))
	counts.Shard(s.t.Shard.Number).CountRead(run.Records, run.Bytes)
	return nil
}

// isOversized reports whether a page is a single record above maxEventBytes. A slow client needs minutes for such an event, so
// the gateway encodes it piece by piece.
func isOversized(run shardread.Page) bool { return run.Records == 1 && run.Bytes > maxEventBytes }

// frameSize estimates the bytes of a page's event.
func frameSize(run shardread.Page) int { return run.Bytes*4/3 + run.Records*256 + 1024 }

// reserve waits for the memory to decompress and encode a page. The reader has already reserved the stored batches.
func (s *subscription) reserve(run shardread.Page, deadline time.Time) error {
	size := frameSize(run)
	if max(size, run.Uncompressed) <= smallEvent {
		return nil
	}
	budget := s.c.ReadMemory.SmallEvents
	if size+max(run.Bytes, run.Uncompressed) > largeEvent {
		budget = s.c.ReadMemory.LargeEvents
	}
	if isOversized(run) {
		size = transport.PieceSize
	}
	waiting, cancel := context.WithDeadline(s.ctx, deadline)
	defer cancel()
	share := budget.ForReader(s.c.Owner, s.atTip).Part(s.t.Stream.Name).Part(s.part)
	return s.hold.Set(waiting, share, transport.BufferSize(size)+int64(run.Uncompressed))
}

// encodeFrame returns an event of about size bytes in a pooled buffer, which writeFrame releases.
func encodeFrame(size int, e *kinesis.SubscribeEvent) []byte {
	frame := transport.BeginFrame(transport.GetBuffer(size), transport.SubscribeEvent)
	return transport.EndFrame(kinesis.AppendSubscribeEvent(frame, e), transport.SubscribeEvent)
}

func (s *subscription) writeFrame(w *transport.EventWriter, frame []byte) {
	defer transport.PutBuffer(frame)
	if w.Write(frame) {
		s.countEvent()
	}
}

func (s *subscription) writeOversized(w *transport.EventWriter, e *kinesis.SubscribeEvent) {
	s.writesPending = true
	defer func() { s.writesPending = false }()
	size, pieces := kinesis.SubscribeEventPieces(*e, transport.PieceSize)
	if w.WritePieces(transport.SubscribeEvent, size, pieces) {
		s.countEvent()
	}
}

func (s *subscription) countEvent() {
	s.given = true
	s.metrics.Events.Inc()
}
