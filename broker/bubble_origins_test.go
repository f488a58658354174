package broker

import (
	"math/rand/v2"
	"testing"
	"time"

	"shardstream/metadata"
	"shardstream/stream"
)

// limitBytes returns what a size limit counts of the records from an arrival time on.
func (m mirrored) limitBytes(sinceMs int64) int {
	m.t.Helper()
	var total int
	m.await("the leaders report their sizes", func() bool { // a new leader first needs its read lease
		cluster := m.nodes[0].broker().lagCluster()()
		bytes, problem := cluster.BytesSince(m.t.Context(), cluster.Meta.Stream(m.ref.StreamId), sinceMs)
		total = int(bytes)
		return problem == ""
	})
	return total
}

func TestBubbleSizeLimitOmitsOrigins_I32(t *testing.T) {
	t.Parallel()
	inBubbleCluster(t, 3, func(c *bubbleCluster) {
		const atSource = stream.BatchHeaderSize + 3*(stream.RecordHeaderSize+50)
		m := c.mirror()
		expect := func(from stream.Offset, want int) {
			c.t.Helper()
			if got := m.limitBytes(originAt(from).ArrivalMs); got != want {
				c.t.Errorf("from offset %d on, a size limit counts %d bytes, want %d", from, got, want)
			}
		}
		m.copy(0, 30)
		expect(0, 10*atSource)
		expect(16, 4*atSource)

		put := m.own(1, m.promote())
		m.append(put, 0)
		expect(0, 10*atSource+len(put))
		expect(30, len(put))
		m.trim(15, 0)
		expect(0, 5*atSource+len(put))
	})
}

func TestBubbleSizeLimitOmitsArchivedOrigins_I32(t *testing.T) {
	t.Parallel()
	inBubbleCluster(t, 3, func(c *bubbleCluster) {
		const batches, perBatch, recordBytes = 10, 200, 40
		m, random := c.mirror(), rand.NewChaCha8([32]byte{})
		for base := stream.Offset(0); base < batches*perBatch; base += perBatch {
			var origins []stream.Origin
			for o := range stream.Offset(perBatch) {
				origins = append(origins, originAt(base+o))
			}
			b := stream.NewMirroredBatch(m.id(sourceShard), [16]byte{}, base, origins, 0)
			for range perBatch {
				data := make([]byte, recordBytes)
				_, _ = random.Read(data)
				b = b.AppendRecord(stream.Record{Data: data})
			}
			stream.FinishBatch(b, perBatch)
			m.append(b, 0)
		}
		expect := func(when string) {
			const incompressible = batches * perBatch * recordBytes
			if got := m.limitBytes(1); got < incompressible*97/100 || got > incompressible*107/100 {
				c.t.Errorf("%s, a size limit counts %d bytes for %d random bytes", when, got, incompressible)
			}
		}
		expect("before the upload")
		c.await("the records are archived", func() bool {
			time.Sleep(5 * time.Second) // of virtual time
			return metadata.ArchivedEnd(c.state().Shard(m.ref.StreamId, sourceShard)) == batches*perBatch
		})
		expect("after the upload")
	}, withArchive(new(memBucket), testLocalTime))
}
