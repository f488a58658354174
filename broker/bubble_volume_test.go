package broker

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"shardstream/broker/storage/recordlog/vfs"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

const bubbleVolumeRate = 4 << 20 // bytes per second

// withVolumes needs a journal without checkpoints: see withoutCheckpoints.
func withVolumes(c *bubbleCluster) { c.hasVolumes, c.journalBudget = true, 1<<30 }

// A bubbleVolume serves reads and writes in their order of arrival, at bubbleVolumeRate.
type bubbleVolume struct {
	vfs.FS

	mu     sync.Mutex
	freeAt time.Time
}

func (v *bubbleVolume) Open(name string, mode vfs.Mode) (vfs.File, error) {
	f, err := v.FS.Open(name, mode)
	if err != nil {
		return nil, err
	}
	return bubbleVolumeFile{f, v}, nil
}

func (v *bubbleVolume) transfer(bytes int) {
	v.mu.Lock()
	queued := max(time.Until(v.freeAt), 0) + time.Duration(bytes)*time.Second/bubbleVolumeRate
	v.freeAt = time.Now().Add(queued)
	v.mu.Unlock()
	time.Sleep(queued + time.Millisecond)
}

type bubbleVolumeFile struct {
	vfs.File
	volume *bubbleVolume
}

// Allocate does nothing, so that the large journal files take neither time nor memory.
func (bubbleVolumeFile) Allocate(int64) error { return nil }

func (f bubbleVolumeFile) ReadAt(b []byte, pos int64) (int, error) {
	f.volume.transfer(len(b))
	return f.File.ReadAt(b, pos)
}

func (f bubbleVolumeFile) WriteAt(b []byte, pos int64) (int, error) {
	f.volume.transfer(len(b))
	return f.File.WriteAt(b, pos)
}

// An importer has two producers, which send their next call as soon as the last one is acknowledged. A call has a batch for
// each shard of a stream.
type importer struct {
	bytes atomic.Int64 // acknowledged
	stop  func()
}

func (c *bubbleCluster) startImport(name string, callBytes int) *importer {
	id := c.state().StreamByName(name).Id
	shards := len(c.state().Shards(id))
	ctx, cancel := context.WithCancel(c.t.Context())
	var producers sync.WaitGroup
	var requests atomic.Uint64
	i := &importer{stop: func() { cancel(); producers.Wait() }}
	put := func(shard uint32) {
		var request [16]byte
		binary.BigEndian.PutUint64(request[:], requests.Add(1))
		if n := c.node(metadata.LeaderNode(c.state().Shard(id, shard))); n != nil && n.broker() != nil {
			value := make([]byte, callBytes/shards)
			rand.Read(value) // so that compression does not relieve the volumes
			batch := newBubbleBatch(stream.ShardID{Stream: stream.StreamID(id), Number: shard}, request, string(value))
			r, err := n.broker().Data().Append(ctx, &pb.AppendRequest{Batches: []*pb.ShardBatch{{Shard: &pb.ShardRef{StreamId: id, Shard: shard}, Batch: batch}}})
			if err == nil && r.Results[0].Error == 0 {
				i.bytes.Add(int64(len(value)))
				return
			}
		}
		time.Sleep(100 * time.Millisecond)
	}
	for range 2 {
		producers.Go(func() {
			for ctx.Err() == nil {
				var call sync.WaitGroup
				for shard := range uint32(shards) {
					call.Go(func() { put(shard) })
				}
				call.Wait()
			}
		})
	}
	return i
}

func (c *bubbleCluster) awaitImport(i *importer, bytes int64) {
	c.await("the producers have stored their records", func() bool { return i.bytes.Load() >= bytes })
}

func forCallSizes(t *testing.T, f func(c *bubbleCluster, callBytes int)) {
	for _, callBytes := range []int{50_000, 1500_000} {
		t.Run(fmt.Sprint(callBytes, " bytes"), func(t *testing.T) {
			longUnless(t, callBytes == 50_000)
			inBubbleCluster(t, 3, func(c *bubbleCluster) {
				c.ensureStream("quiet", 1)
				c.ensureStream("busy", 4)
				c.awaitHealthy()
				f(c, callBytes)
			}, withVolumes)
		})
	}
}

func TestBubbleImportLeavesALaggingConsumerItsShare(t *testing.T) {
	forCallSizes(t, func(c *bubbleCluster, callBytes int) {
		const backlog = 12 << 20
		quiet := c.startImport("quiet", callBytes)
		c.awaitImport(quiet, backlog)
		quiet.stop()
		busy := c.startImport("busy", callBytes)
		defer busy.stop()
		c.awaitImport(busy, 8<<20) // twice the tail cache

		id, putBefore := c.state().StreamByName("quiet").Id, busy.bytes.Load()
		request := &pb.ReadRequest{Shard: &pb.ShardRef{StreamId: id}, MaxRecords: 10_000, MaxBytes: 10 << 20}
		read := 0
		for read < backlog {
			ctx, cancel := context.WithTimeout(c.t.Context(), 10*time.Second)
			r, err := c.leaderData(id).Read(ctx, request)
			cancel()
			if err != nil || len(r.Batches) == 0 {
				c.t.Fatalf("after %d bytes: %v, %v", read, r, err)
			}
			for _, b := range r.Batches {
				read, request.Offset = read+len(b), uint64(stream.Batch(b).End())
			}
		}
		put := busy.bytes.Load() - putBefore
		c.t.Logf("the consumer has read %d bytes beside puts of %d bytes", read, put)
		if put > 3*int64(read) || put < int64(read)/4 {
			c.t.Error("the shares are unfair")
		}
	})
}

func TestBubbleReturningBrokerOvertakesAnImport(t *testing.T) {
	forCallSizes(t, func(c *bubbleCluster, callBytes int) {
		away := c.follower()
		away.killAndWait()
		quiet := c.startImport("quiet", callBytes)
		c.awaitImport(quiet, 4<<20)
		quiet.stop()
		busy := c.startImport("busy", callBytes)
		defer busy.stop()
		c.awaitImport(busy, 16<<20)
		bringUp(away)

		began, putBefore := time.Now(), busy.bytes.Load()
		inSync := func(name string) (shards int) {
			state := c.state()
			all := slices.Clone(state.Shards(state.StreamByName(name).Id))
			return len(slices.DeleteFunc(all, func(s *pb.Shard) bool { return len(s.InSync) < 3 }))
		}
		await := func(name string, shards int) {
			for inSync(name) < shards {
				if time.Since(began) > 3*time.Minute {
					c.t.Fatalf("%d shards of %s are in sync", inSync(name), name)
				}
				time.Sleep(100 * time.Millisecond)
			}
			c.t.Logf("%s is in sync after %v, beside puts of %d bytes", name, time.Since(began), busy.bytes.Load()-putBefore)
		}
		await("quiet", 1)
		state := c.state()
		quietLeader := metadata.LeaderNode(state.Shard(state.StreamByName("quiet").Id, 0))
		for _, s := range state.Shards(state.StreamByName("busy").Id) {
			if metadata.LeaderNode(s) == quietLeader && len(s.InSync) == 3 { // other leaders send at the same time
				c.t.Error("a leader has brought a busy shard in sync before its quiet one")
			}
		}
		await("busy", 4)
	})
}
