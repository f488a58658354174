package broker

import (
	"context"
	"testing"
	"time"

	"shardstream/internal/shardread"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// trim deletes the records before an offset by their arrival time at the source.
func (m mirrored) trim(before stream.Offset, want stream.Kind) {
	m.t.Helper()
	trim := &pb.TrimStream{StreamId: m.ref.StreamId, BeforeMs: originAt(before).ArrivalMs}
	for _, n := range m.nodes {
		if b := n.broker(); b.meta.IsLeader() {
			result, err := b.controller.Propose(m.t.Context(), &pb.Command{Op: &pb.Command_TrimStream{TrimStream: trim}})
			if err != nil || stream.Kind(result.Error) != want {
				m.t.Fatalf("the trim before %d: got %v, %v", before, result, err)
			}
		}
	}
	time.Sleep(5 * time.Second) // of virtual time, for the logs and the archive
}

func (m mirrored) expectStart(want uint64) {
	m.t.Helper()
	request := shardread.Request{Shard: m.id(sourceShard), Records: 10, Bytes: 1000}
	stored, err := shardread.Read(m.t.Context(), m.leader(sourceShard).broker().Data(), request)
	must(m.t, err)
	page, err := stored.Open(0, shardread.Limits{}, nil)
	must(m.t, err)
	oldest := m.locate(&pb.LocateRequest{Position: pb.Position_POSITION_TRIM_HORIZON}).Offset
	atTime := m.locate(&pb.LocateRequest{Position: pb.Position_POSITION_AT_TIME, TimeMs: 1}).Offset
	if page.First() != want || oldest != want || atTime != want {
		m.t.Fatalf("a read begins at %d, the trim horizon is %d, and an early time leads to %d; want %d", page.First(), oldest, atTime, want)
	}
}

func TestBubbleTrimOfAnArchivedMirror_I32(t *testing.T) {
	t.Parallel()
	bucket := new(memBucket)
	inBubbleCluster(t, 3, func(c *bubbleCluster) {
		m := c.mirror()
		shard := func() *pb.Shard { return c.state().Shard(m.ref.StreamId, sourceShard) }
		m.copy(0, 300)
		c.await("the records are archived", func() bool { time.Sleep(5 * time.Second); return metadata.ArchivedEnd(shard()) == 300 })
		time.Sleep(5 * time.Second)
		cluster := c.nodes[0].broker().lagCluster()()
		all, _ := cluster.BytesSince(c.t.Context(), cluster.Meta.Stream(m.ref.StreamId), 1)
		half, problem := cluster.BytesSince(c.t.Context(), cluster.Meta.Stream(m.ref.StreamId), originAt(151).ArrivalMs)
		stored := int64(shard().Archive.Size.Bytes) // with the origins
		if all >= stored || all < stored/2 || half < all*45/100 || half > all*52/100 {
			c.t.Errorf("a size limit counts %d bytes of %v, and %d for the newer half: %s", all, shard().Archive.Size, half, problem)
		}
		m.trim(31, 0)
		m.expectStart(31)
		if start := shard().Archive.Start; start < 20 || start > 30 {
			c.t.Errorf("the archive begins at %d", start)
		}
		leader := m.leader(sourceShard)
		leader.kill()
		leader.restart()
		leader.awaitUp()
		c.awaitHealthy()
		m.expectStart(31)

		bucket.setFault(func(context.Context, string, string) error { return errBucket })
		m.copy(300, 330)
		m.trim(200, stream.Invalid)
		m.trim(311, 0) // the log decides
		m.expectStart(311)
		for _, n := range c.nodes {
			if start := n.broker().records.Replicas()[0].Start(); start != 309 {
				c.t.Errorf("the log of %s begins at %d", n.name, start)
			}
		}

		bucket.setFault(nil)
		m.trim(330, 0)
		time.Sleep(70 * time.Second)
		m.expectStart(330)
		if a := shard().Archive; a.Start < 320 || a.Start > 329 || metadata.ArchivedEnd(shard()) != 330 {
			c.t.Errorf("want only the chunk with the last copied record, got %v", a)
		}
		last, err := shardread.Read(c.t.Context(), m.leader(sourceShard).broker().Data(), shardread.Request{Shard: m.id(sourceShard), From: 329, Records: 1, Bytes: 1})
		if err != nil || len(last.RawBatches) != 1 || last.LogStart > 329 {
			c.t.Errorf("the copier gets %+v, %v", last, err)
		}
	}, withArchive(bucket, testLocalTime))
}
