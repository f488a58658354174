package broker

import (
	"testing"
	"time"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// promote keeps the shard open, and returns the second of its own numbers.
func (m mirrored) promote() (second int64) {
	m.propose(&pb.Command{Op: &pb.Command_FollowSource{FollowSource: &pb.FollowSource{StreamId: m.ref.StreamId, Promote: true}}})
	time.Sleep(time.Second) // for the metadata of the other nodes
	return metadata.PromotedSecond(m.state().Shard(m.ref.StreamId, sourceShard))
}

// own returns a client's put of one record.
func (m mirrored) own(request byte, second int64) stream.Batch {
	b := stream.NewBatch(nil, m.id(sourceShard), [16]byte{request}, [16]byte{}, 0).WithPromotedSecond(second)
	b = b.AppendRecord(stream.Record{Data: make([]byte, 150)})
	stream.FinishBatch(b, 1)
	return b
}

func TestBubblePromotedShardTakesOnlyRenewedPuts_M6(t *testing.T) {
	t.Parallel()
	inBubbleCluster(t, 3, func(c *bubbleCluster) {
		m := c.mirror()
		m.copy(0, 6)
		m.append(m.own(1, time.Now().Unix()), stream.Stale) // a gateway can learn of the promotion before the leader does
		second := m.promote()
		for round := range byte(2) {
			m.append(m.batch(sourceShard, 6+stream.Offset(round)), stream.Invalid)
			m.append(newBubbleBatch(m.id(sourceShard), [16]byte{9}, "from an earlier release"), stream.Internal)
			m.append(m.own(9, second-1), stream.Internal)
			m.append(m.own(2+round, second), 0)
			if end := m.locate(&pb.LocateRequest{Position: pb.Position_POSITION_END_OF_COPY}); end.Offset != 6 || end.Number != numberAt(5).String() {
				c.t.Errorf("the copy ends at %v", end)
			}
			leader := m.leader(sourceShard)
			leader.kill()
			leader.restart()
			leader.awaitUp()
			c.awaitHealthy()
		}

		c.propose(&pb.Command{Op: &pb.Command_FenceStream{FenceStream: &pb.FenceStream{Name: "m", Fenced: true}}})
		time.Sleep(time.Second)
		m.append(m.own(7, second), stream.Stale)
	})
}

func TestBubbleNoCheckpointSkipsARecordOfAPromotedShard_M6(t *testing.T) {
	t.Parallel()
	bucket := new(memBucket)
	inBubbleCluster(t, 1, func(c *bubbleCluster) {
		const copied, end = 30, 60
		m := c.mirror()
		m.copy(0, copied-3)
		aheadMs := time.Now().Add(time.Minute).UnixMilli() // the source's clock is ahead, so times go back at the promotion
		origins := []stream.Origin{originAt(copied - 3), originAt(copied - 2), originAt(copied - 1)}
		origins[2].ArrivalMs = aheadMs
		last := stream.NewMirroredBatch(m.id(sourceShard), [16]byte{}, copied-3, origins, 0)
		for range origins {
			last = last.AppendRecord(stream.Record{Data: []byte("x")})
		}
		stream.FinishBatch(last, len(origins))
		m.append(last, 0)

		second := m.promote()
		var putMs [end]int64
		for o := copied; o < end; o++ {
			time.Sleep(time.Second)
			putMs[o] = time.Now().UnixMilli()
			m.append(m.own(byte(o), second), 0)
		}
		log := c.nodes[0].broker().records.Replicas()[0]
		c.await("the log has given own records to the archive", func() bool { time.Sleep(time.Second); return log.Start() > copied })

		after := func(n stream.SequenceNumber) *pb.LocateRequest {
			return &pb.LocateRequest{Position: pb.Position_POSITION_AFTER_NUMBER, Number: n.String()}
		}
		atSource := func(created int64, counter uint64) stream.SequenceNumber {
			return stream.SequenceNumber{Created: created, Shard: sourceShard, Counter: counter, Arrival: created}
		}
		own := stream.RecordSequence(sourceShard, second, 40, putMs[40]/1000)
		for request, want := range map[*pb.LocateRequest]uint64{
			after(numberAt(9)):                                               10,
			after(numberAt(copied - 1)):                                      copied,
			after(numberAt(copied + 1000)):                                   copied, // beyond the copy
			after(atSource(second-1, 45)):                                    copied, // the source has renewed its second unseen
			after(atSource(second+99, 45)):                                   copied, // and again after the promotion
			after(own):                                                       41,
			after(stream.StartSequence(sourceShard, sourceCreated)):          0,
			after(stream.EndSequence(sourceShard, sourceCreated, second)):    copied,
			{Position: pb.Position_POSITION_AT_NUMBER, Number: own.String()}: 40,
			{Position: pb.Position_POSITION_END_OF_COPY}:                     copied,
			{Position: pb.Position_POSITION_AT_TIME, TimeMs: putMs[50]}:      copied - 1,
			{Position: pb.Position_POSITION_AT_TIME, TimeMs: aheadMs + 1}:    end,
		} {
			if got := m.locate(request).Offset; got != want {
				c.t.Errorf("%v leads to %d, want %d", request, got, want)
			}
		}
	}, withArchive(bucket, testLocalTime))
}
