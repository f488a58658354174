package archive

import (
	"context"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"shardstream/broker/membership/link"
	"shardstream/broker/replication/archive/chunk"
	"shardstream/internal/bucket"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

const callTime = 50 * time.Millisecond

// slowBucket has the calls of a sweep, and short pages. Each call takes callTime.
type slowBucket struct {
	bucket.Bucket
	keys     []string // sorted
	mu       sync.Mutex
	deleted  map[string]bool
	listings int // of chunks
}

func (b *slowBucket) ListAfter(_ context.Context, prefix, after string) (page []string, _ error) {
	time.Sleep(callTime)
	b.mu.Lock()
	defer b.mu.Unlock()
	if strings.HasPrefix(prefix, chunksDir) {
		b.listings++
	}
	for i, _ := slices.BinarySearch(b.keys, max(prefix, after+"\x00")); i < len(b.keys) && strings.HasPrefix(b.keys[i], prefix) && len(page) < 3; i++ {
		if !b.deleted[b.keys[i]] {
			page = append(page, b.keys[i])
		}
	}
	return page, nil
}

func (b *slowBucket) List(context.Context, string) ([]bucket.Object, error) {
	time.Sleep(callTime)
	return nil, nil
}

func (b *slowBucket) Delete(_ context.Context, key string) error {
	time.Sleep(callTime)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.deleted[key] = true
	return nil
}

type fixedMetadata struct {
	link.Metadata
	state *metadata.State
}

func (m fixedMetadata) State() *metadata.State { return m.state }

// TestSweepCostsWhatHasExpired_T2 runs on a simulated clock. Each shard has four chunks of ten records.
func TestSweepCostsWhatHasExpired_T2(t *testing.T) {
	for _, shards := range []uint32{20, 2000} {
		synctest.Test(t, func(t *testing.T) {
			shardOf := func(id uint64, n uint32, start uint64) *pb.Shard {
				return &pb.Shard{StreamId: id, Number: n, Archive: &pb.ShardArchive{Start: start}}
			}
			cluster := func(nextStream uint64) *pb.ClusterInfo {
				return &pb.ClusterInfo{Id: "c", NextStreamId: nextStream, Archive: &pb.Archive{Id: "a"}}
			}
			b := &slowBucket{keys: []string{markersDir + "a"}, deleted: make(map[string]bool)}
			store := func(id stream.StreamID, n, era uint32) {
				for from := uint64(0); from < 40; from += 10 {
					b.keys = append(b.keys, keyOf(dirOf("c", stream.ShardID{Stream: id, Number: n}, era), chunk.Chunk{From: from, To: from + 10}, 0))
				}
			}
			first := &pb.MetadataEvent{Cluster: cluster(4), Streams: []*pb.Stream{{Id: 1, Name: "wide"}, {Id: 2, Name: "doomed"}}, Shards: []*pb.Shard{shardOf(2, 0, 0)}}
			for n := range shards {
				first.Shards = append(first.Shards, shardOf(1, n, 10))
				store(1, n, 0)
			}
			store(1, 7, 1)
			for id := range stream.StreamID(4) { // stream 3 is gone, and the streams 4 and 5 are yet to come
				store(2+id, 0, 0)
			}
			slices.Sort(b.keys)

			var view metadata.View
			var swept *metadata.State
			sweep := func(change *pb.MetadataEvent, garbage int) (listings int, took time.Duration) {
				t.Helper()
				view = *view.Apply([]*pb.MetadataEvent{change})
				state, began, before := view.State(), time.Now(), len(b.deleted)
				a := &Archive{cfg: Config{Bucket: b}, control: &link.Control{Meta: fixedMetadata{state: state}}}
				b.listings = 0
				if done, err := a.sweep(t.Context(), swept, state); !done || len(b.deleted)-before != garbage {
					t.Fatalf("%d shards: a sweep deletes %d chunks instead of %d: %v", shards, len(b.deleted)-before, garbage, err)
				}
				swept = state
				return b.listings, time.Since(began)
			}
			if _, took := sweep(first, int(shards)+1+4); shards > 1000 && took > time.Duration(shards)*callTime/4 {
				t.Errorf("the first sweep of %d shards takes %v", shards, took)
			}
			if listings, _ := sweep(&pb.MetadataEvent{Shards: []*pb.Shard{shardOf(1, 3, 10)}}, 0); listings != 0 {
				t.Errorf("%d listings for %d shards of which nothing has expired", listings, shards)
			}
			recovered := shardOf(1, 7, 20)
			recovered.Recoveries = []*pb.Recovery{{BehindEnd: true}}
			expiry := &pb.MetadataEvent{Cluster: cluster(5), RemovedStreams: []uint64{2}, Shards: []*pb.Shard{
				shardOf(1, 1, 30), recovered, {StreamId: 1, Number: 8, State: pb.ShardState_SHARD_STATE_EXPIRED}, {StreamId: 1, Number: 9, Forgotten: true},
			}}
			if listings, _ := sweep(expiry, 2+2+3+3+4+4); listings > 15 {
				t.Errorf("%d listings for a few changes beside %d shards", listings, shards)
			}
		})
	}
}
