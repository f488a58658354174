package consumers

import (
	"context"
	"time"

	"shardstream/gateway/api/operation"
	"shardstream/gateway/api/operation/readmemory"
	"shardstream/gateway/api/records"
	"shardstream/gateway/cluster/reader"
	"shardstream/gateway/kinesis"
	"shardstream/gateway/transport"
	"shardstream/metadata"
	"shardstream/stream"
)

// This file turns the leader's message (subscription.pending) into events for the client. Each event takes these steps:
//   - Measure finds the page of records that fits into the event, without decompressing them.
//   - The tenant pays for the page, and the subscription reserves memory for it. If either takes until the client's next event is
//     due, the client gets an empty event, and the next call of deliver starts again.
//   - Open decompresses the page if necessary, and the event is encoded and written.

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
	// A client is slow if the write of one event takes longer than slowWrite. While memory is scarce, the subscription of a slow
	// client drops its pending batches, and reads them again later; see yieldPending.
	slowWrite = time.Second
)

// deliver sends the client one event with the next pending records.
func (s *subscription) deliver(w *transport.EventWriter) *kinesis.Error {
	query := reader.Query{From: uint64(s.next), Cut: reader.Size{Records: maxEventRecords, Bytes: maxEventBytes}, Payment: reader.PayLater, OwnMemory: true}
	run, err := s.records.Measure(s.ctx, s.t, query, s.pending)
	if err != nil {
		return s.failUnlessStale(err)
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
		gotEventRecently := s.given && quiet < beat/2
		getsRecordsInTime := recordsFollow && quiet < beat
		if gotEventRecently || getsRecordsInTime {
			return nil
		}
	}
	due := w.Spoke.Add(s.c.Config.SubscriptionBeat)
	if !s.pay(run, due) || s.reserve(run, due) != nil { // send an empty event and retry
		s.speak(w)
		return nil
	}
	defer s.hold.Release()
	var buffer reader.Buffer
	defer buffer.Release()
	if run.Uncompressed > 0 {
		query.Cut.Records = run.Records // a reload of the quotas must not enlarge the page
		query.Measured = true
		if run, err = s.records.Open(s.ctx, s.t, query, s.pending, &buffer); err != nil {
			return s.c.Fail(err, operation.SubjectOf(s.t))
		}
	}
	s.prepaid -= run.Bytes
	next, behind := stream.Offset(run.End), s.millisBehind(run)
	// A mirrored record keeps its source's sequence number, which does not follow from its offset. So the client continues at the
	// number of the page's last record, marked as "behind this record".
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
	if isOversized(run) {
		s.writeOversized(w, event, &buffer)
	} else {
		frame := encodeFrame(frameSize(run), event)
		// A slow client needs only the frame, so the decompressed batches are released before the write.
		clear(run.Batches)
		buffer.Release()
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

// failUnlessStale returns AWS's error for an event that can't be opened. If only the gateway's metadata is older than the event,
// it waits for newer metadata and returns nil.
func (s *subscription) failUnlessStale(err error) *kinesis.Error {
	if operation.KindOf(err) == stream.Stale {
		s.c.WaitAgain(s.ctx)
		if _, outdated := s.c.Metacache.Await(s.c.Context(), func(m *metadata.View) bool { return m != s.t.Metadata }); outdated == nil {
			return nil
		}
	}
	return s.c.Fail(err, operation.SubjectOf(s.t))
}

// pay reports whether the tenant has paid for a page by the deadline. A partial payment stays in s.prepaid for the next attempt.
func (s *subscription) pay(run reader.Page, deadline time.Time) bool {
	paid, _ := s.records.PayBy(s.ctx, deadline, max(0, run.Bytes-s.prepaid)) // it fails only at the subscription's end
	s.prepaid += paid
	return s.prepaid >= run.Bytes
}

// frameSize estimates the bytes of a page's event: the data in base64, the other fields of each record, and those of the event.
func frameSize(run reader.Page) int { return run.Bytes*4/3 + run.Records*256 + 1024 }

// reserve waits for the memory to decompress and encode a page. The reader has already reserved the stored batches.
func (s *subscription) reserve(run reader.Page, deadline time.Time) error {
	size := frameSize(run)
	if max(size, run.Uncompressed) <= smallEvent {
		return nil
	}
	budget := s.c.ReadMemory.SmallEvents
	if size+max(run.Bytes, run.Uncompressed) > largeEvent {
		budget = s.c.ReadMemory.LargeEvents
	}
	bytes := transport.BufferSize(size)
	if isOversized(run) {
		bytes = oversizedMemory
	}
	waiting, cancel := context.WithDeadline(s.ctx, deadline)
	defer cancel()
	share := budget.ForReader(s.c.Owner, s.atTip).Part(s.t.Stream.Name).Part(s.part)
	return s.hold.Set(waiting, share, bytes+int64(run.Uncompressed))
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

func (s *subscription) countEvent() {
	s.given = true
	s.metrics.Events.Inc()
	s.endIfInjected()
}
