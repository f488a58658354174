package broker

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"shardstream/broker/replication/archive/chunk"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// check returns the lost ranges of the shard.
func (a *archived) check(read bool) ([]*pb.LostChunks, error) {
	r, err := a.leaderNode().broker().Data().CheckArchive(a.ctx, &pb.CheckArchiveRequest{Shard: a.ref, Read: read})
	if err == nil && r.Error != 0 {
		err = errors.New(r.Detail)
	}
	return r.GetLost(), err
}

// readAll returns the offsets of all records that a reader gets.
func (a *archived) readAll() (all []int) {
	a.c.t.Helper()
	for from := 0; from < len(a.times); {
		r, offsets, err := a.read(from)
		must(a.c.t, err)
		if all, from = append(all, offsets...), int(r.HighWatermark); len(offsets) > 0 {
			from = offsets[len(offsets)-1] + 1
		}
	}
	return all
}

// chunkAt returns the chunk with a key, and its batches.
func (b *memBucket) chunkAt(key string) (c chunk.Chunk, batches []stream.Batch) {
	c, _ = chunk.Parse(key[strings.LastIndex(key, "_")+1:])
	b.edit(func() { batches, _ = c.Batches(b.objects[key]) })
	return c, batches
}

// offsetsIn returns the offsets of the records in some chunks.
func (b *memBucket) offsetsIn(keys ...string) (offsets []int) {
	for _, key := range keys {
		_, batches := b.chunkAt(key)
		for _, batch := range batches {
			offsets = append(offsets, int(batch.Base()))
		}
	}
	return offsets
}

// expectLostChunk checks both signs of a lost chunk: the reason, and the advice.
func (a *archived) expectLostChunk(from int) {
	a.c.t.Helper()
	a.expectRefusal(from, metadata.AcceptLossCommand)
	if _, _, err := a.read(from); stream.ReasonOf(err) != stream.ChunkLost {
		a.c.t.Fatalf("a read from %d fails with the reason %d: %v", from, stream.ReasonOf(err), err)
	}
}

// TestBubbleArchiveGiveUp_T3 loses the first and the last chunk, and damages another one. Readers skip
// exactly these records, and only after an operator has given them up.
func TestBubbleArchiveGiveUp_T3(t *testing.T) {
	t.Parallel()
	b := new(memBucket)
	inBubbleCluster(t, 1, func(c *bubbleCluster) {
		a := c.archivedShard()
		a.add(65, time.Millisecond)
		a.awaitTrimmed(65)
		keys := b.keys("chunks/")
		first, corrupt, later, last := keys[0], keys[2], keys[3], keys[len(keys)-1]
		lostOffsets, kept := b.offsetsIn(first, corrupt, last), b.offsetsIn(slices.Concat(keys[1:2], keys[3:len(keys)-1])...)
		inCorrupt, inLater := b.offsetsIn(corrupt)[0], b.offsetsIn(later)[0]
		var saved map[string][]byte
		b.edit(func() { saved = maps.Clone(b.objects) })

		for name, outage := range map[string]func(){
			"gets fail": func() {
				b.fault = func(_ context.Context, op, _ string) error { return map[string]error{"get": errBucket}[op] }
			},
			"unmounted": func() { clear(b.objects) },
		} {
			b.edit(outage)
			if lost, err := a.check(true); err == nil {
				c.t.Errorf("%s: the check reports %v as lost", name, lost)
			}
			b.edit(func() { b.objects, b.fault = maps.Clone(saved), nil })
		}

		b.edit(func() { delete(b.objects, first); delete(b.objects, last); b.objects[corrupt] = b.objects[later] })
		a.expectLostChunk(0)
		a.expectLostChunk(inCorrupt)
		lost, err := a.check(false)
		must(c.t, err)
		var listed []int
		for _, l := range lost {
			for o := l.Start; o < l.End; o++ {
				if listed = append(listed, int(o)); a.times[o] < l.AfterMs || a.times[o] > l.BeforeMs {
					c.t.Errorf("offset %d arrived at %d, but the check says %v", o, a.times[o], l)
				}
			}
		}
		if !slices.Equal(listed, lostOffsets) {
			c.t.Fatalf("the check lists %v, want %v", listed, lostOffsets)
		}
		propose(c.t, c.nodes[0].broker(), &pb.Command{Op: &pb.Command_GiveUpChunks{GiveUpChunks: &pb.GiveUpChunks{Ranges: lost}}})
		if got := a.readAll(); !slices.Equal(got, kept) {
			c.t.Errorf("a reader gets %v, want %v", got, kept)
		}
		if got := a.locate(pb.Position_POSITION_AT_TIME, a.times[inCorrupt+1]); got < inCorrupt || got > inLater {
			c.t.Errorf("a time in the damaged chunk is at offset %d", got)
		}
		if lost, err := a.check(true); len(lost) > 0 || err != nil {
			c.t.Errorf("the next check returns %v, %v", lost, err)
		}
		c.nodes[0].killAndWait()
		bringUp(c.nodes[0])
		a.add(15, 0)
		a.awaitTrimmed(80)

		b.edit(func() { delete(b.objects, later); delete(b.objects, corrupt) })
		a.expectLostChunk(inCorrupt) // nobody has given up the later chunk
		b.edit(func() { maps.Copy(b.objects, saved) })
		time.Sleep(time.Minute) // until the cache is empty
		a.expect(0)
	}, withArchive(b, testLocalTime))
}

// TestBubbleArchiveCheckMends_T3 damages a chunk of which the log still has a part. That part is not lost.
func TestBubbleArchiveCheckMends_T3(t *testing.T) {
	t.Parallel()
	b := new(memBucket)
	inBubbleCluster(t, 1, func(c *bubbleCluster) {
		a := c.archivedShard()
		a.add(25, time.Millisecond)
		c.await("a chunk is archived", func() bool { time.Sleep(time.Second); return metadata.ArchivedEnd(a.meta()) > 0 })
		c.nodes[0].broker().records.Replica(a.key(a.meta().Leader)).TrimTo(4)
		first := b.keys("chunks/")[0]
		b.edit(func() { b.objects[first] = []byte("damaged") })
		lost, err := a.check(true)
		if err != nil || len(lost) != 1 || lost[0].End != 4 || !lost[0].Damaged {
			c.t.Fatalf("the check returns %v, %v", lost, err)
		}
		propose(c.t, c.nodes[0].broker(), &pb.Command{Op: &pb.Command_GiveUpChunks{GiveUpChunks: &pb.GiveUpChunks{Ranges: lost}}})
		a.awaitTrimmed(25)
		if got := a.readAll(); len(got) != 21 || got[0] != 4 {
			c.t.Errorf("a reader gets %v", got)
		}
	}, withArchive(b, time.Minute))
}

// TestBubbleArchiveMendsEachForm_T3 damages a chunk from before compression, and a compressed chunk.
func TestBubbleArchiveMendsEachForm_T3(t *testing.T) {
	t.Parallel()
	b := new(memBucket)
	inBubbleCluster(t, 1, func(c *bubbleCluster) {
		a := c.archivedShard()
		a.add(35, time.Millisecond)
		c.await("two chunks are archived", func() bool { time.Sleep(time.Second); return metadata.ArchivedEnd(a.meta()) > 15 })
		keys := b.keys("chunks/")
		first, batches := b.chunkAt(keys[0])
		older, _ := chunk.Encode(first.From, first.To, batches, false)
		b.edit(func() {
			delete(b.objects, keys[0])
			b.objects[strings.Replace(keys[0], first.Name(), older.Name(), 1)], b.objects[keys[1]] = []byte("damaged"), []byte("damaged")
		})
		if lost, err := a.check(true); err != nil || len(lost) > 0 || !first.Compressed() {
			c.t.Fatalf("the check of %v returns %v, %v", keys, lost, err)
		}
		a.awaitTrimmed(35)
		if got := a.readAll(); len(got) != 35 {
			c.t.Errorf("a reader gets %v", got)
		}
	}, withArchive(b, time.Minute))
}

// expectStored wants the stream's stored bytes to be those of the chunks after the archive's start, and
// of some records that only the log has.
func (a *archived) expectStored(b *memBucket, local int) {
	a.c.t.Helper()
	var want, recordSize int
	for _, key := range b.keys("chunks/") {
		if _, batches := b.chunkAt(key); uint64(batches[0].Base()) >= a.meta().Archive.Start {
			b.edit(func() { want, recordSize = want+len(b.objects[key]), len(batches[0]) })
		}
	}
	r, err := a.leaderNode().broker().Data().Stored(a.ctx, &pb.StoredRequest{StreamIds: []uint64{a.stream.Id}})
	must(a.c.t, err)
	if got := int(r.Bytes[a.stream.Id]) - want; got < local*recordSize*9/10 || got > local*recordSize*11/10 {
		a.c.t.Errorf("the stream has %d bytes, want %d and %d records of %d", got+want, want, local, recordSize)
	}
}

// forgetSize leaves the archive without a size, as older releases and restores do.
func (a *archived) forgetSize() {
	c := a.c
	_, err := c.nodes[0].broker().control.Propose(a.ctx, &pb.Command{Op: &pb.Command_ArchiveShards{ArchiveShards: &pb.ArchiveShards{
		NodeId: "n1", Incarnation: c.state().Broker("n1").Incarnation, ArchiveId: c.state().Cluster().Archive.Id,
		Changes: []*pb.ArchiveChange{{StreamId: a.stream.Id, Epoch: a.meta().Epoch, FirstMs: a.meta().Archive.FirstMs}},
	}}})
	if err != nil || a.meta().Archive.Size != nil {
		c.t.Fatal(a.meta().Archive, err)
	}
}

// TestBubbleArchiveStoredBytes counts records that are in both the log and the archive, and an archive
// without a size.
func TestBubbleArchiveStoredBytes(t *testing.T) {
	t.Parallel()
	b := new(memBucket)
	inBubbleCluster(t, 1, func(c *bubbleCluster) {
		a := c.archivedShard()
		a.add(35, 0)
		c.await("a chunk is archived", func() bool { time.Sleep(time.Second); return metadata.ArchivedEnd(a.meta()) > 0 })
		a.expectStored(b, 35-int(metadata.ArchivedEnd(a.meta())))
		a.awaitTrimmed(35)
		a.expectStored(b, 0)
		a.forgetSize()
		a.add(15, 0)
		a.awaitTrimmed(50)
		a.expectStored(b, 0)
	}, withArchive(b, time.Minute))
}

// TestBubbleArchiveMeasuresManyChunks has more chunks than the bucket can list in the time for one call.
func TestBubbleArchiveMeasuresManyChunks(t *testing.T) {
	t.Parallel()
	b := new(memBucket)
	inBubbleCluster(t, 1, func(c *bubbleCluster) {
		a := c.archivedShard()
		a.add(205, 0)
		a.awaitTrimmed(205)
		b.setFault(func(ctx context.Context, op, key string) error {
			if op == "list" && strings.HasPrefix(key, "chunks/") {
				_ = wait.For(ctx, 20*time.Second)
			}
			return ctx.Err()
		})
		a.forgetSize()
		time.Sleep(5 * time.Minute)
		if problem := c.nodes[0].broker().host.Archive.Status().Problem; problem != "" {
			c.t.Error(problem)
		}
		a.expectStored(b, 0)
	}, withArchive(b, time.Minute))
}

// TestBubbleArchiveSlowListings restarts a leader whose log has many archived chunks. It must look for them
// with one listing per page, even if a listing takes all of a round's time.
func TestBubbleArchiveSlowListings(t *testing.T) {
	t.Parallel()
	b := new(memBucket)
	inBubbleCluster(t, 1, func(c *bubbleCluster) {
		a := c.archivedShard()
		a.add(205, 0)
		time.Sleep(2 * time.Minute)
		c.nodes[0].killAndWait()
		chunks := len(b.keys("chunks/"))
		var listings atomic.Int64
		b.setFault(func(ctx context.Context, op, key string) error {
			if op == "list" && strings.HasPrefix(key, "chunks/") {
				listings.Add(1)
				_ = wait.For(ctx, 3*time.Second)
			}
			return ctx.Err()
		})
		bringUp(c.nodes[0])
		archived := metadata.ArchivedEnd(a.meta())
		a.add(25, 0)
		c.await("the uploads continue", func() bool { time.Sleep(time.Second); return metadata.ArchivedEnd(a.meta()) > archived })
		if n := int(listings.Load()); n > chunks/2 {
			c.t.Errorf("%d chunks have needed %d listings", chunks, n)
		}
	}, withArchive(b, time.Hour))
}
