package archive

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"shardstream/broker/replication/archive/spill"
	"shardstream/internal/bucket"
	"shardstream/stream"
	"shardstream/test/harness/testkit"
)

const (
	replayBatches = 16
	replayChunk   = 256 << 10
	replayMemory  = 8 * replayChunk
)

// replay is an archive with one chunk for each shard, and memory for eight chunks.
type replay struct {
	*Archive
	t      *testing.T
	files  string // a pattern
	chunks []object
	size   int64
}

func newReplay(t *testing.T, shards int, diskBytes int64) *replay {
	dir, logger := t.TempDir(), slog.New(slog.DiscardHandler)
	objects := fixedBucket{content: map[string][]byte{}}
	cfg := Config{Bucket: objects, CacheBytes: replayMemory, ChunkBytes: replayChunk, DiskCache: spill.Open(dir, diskBytes, 0, logger)}
	r := &replay{Archive: New(cfg, nil, 1, logger), t: t, files: filepath.Join(dir, spill.Name, "*")}
	t.Cleanup(r.cache.close)
	for n := range shards {
		var batches []stream.Batch
		for o := range stream.Offset(replayBatches) {
			b := stream.NewBatch(nil, stream.ShardID{}, [16]byte{}, [16]byte{}, 0).AppendRecord(stream.Record{Data: make([]byte, 16000)})
			stream.FinishBatch(b, 1)
			b.Stamp(1, o, int64(n+1))
			batches = append(batches, b)
		}
		dir := fmt.Sprint(n, "/")
		key, content := encode(dir, 0, replayBatches, batches, n%2 == 0)
		objects.content[key] = content
		r.chunks, r.size = append(r.chunks, parseKeys(dir, []string{key})...), r.size+int64(len(content))
	}
	return r
}

type fixedBucket struct {
	bucket.Bucket
	content map[string][]byte
}

func (b fixedBucket) Get(_ context.Context, key string) ([]byte, error) {
	time.Sleep(time.Millisecond)
	return b.content[key], nil
}

// poll reads one batch from each shard in turn, and returns the number of reads that must be retried.
func (r *replay) poll(o uint64) (failed int) {
	for n, c := range r.chunks {
		e, err := r.load(r.t.Context(), stream.ShardID{}, c)
		testkit.Must(r.t, err)
		b, err := e.first(fromOffset(o))
		if err != nil && errors.Is(r.cache.dropUnreadable(e), errEvicted) {
			failed++
		} else if uint64(b.Base()) != o || b.Arrival() != int64(n+1) {
			r.t.Fatalf("shard %d has the offset %d of shard %d in place of %d", n, b.Base(), b.Arrival()-1, o)
		}
		if size := r.cache.expire(); size > replayMemory {
			r.t.Fatalf("the cache has %d bytes", size)
		}
	}
	return failed
}

func TestWideReplayDownloadsEachChunkOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newReplay(t, 80, 1<<30)
		for o := range uint64(replayBatches) {
			r.poll(o)
			time.Sleep(4 * time.Minute)
		}
		if _, repeated := r.cache.repeats.counts(); r.downloaded.Load() != r.size || repeated != 0 {
			t.Errorf("downloaded %d of %d bytes, with %d repeats", r.downloaded.Load(), r.size, repeated)
		}
		time.Sleep(unfinishedLife)
		size := r.cache.expire()
		if left, _ := filepath.Glob(r.files); size != 0 || len(left) > 0 || r.cfg.DiskCache.Bytes() != 0 {
			t.Errorf("an idle cache keeps %d bytes and %d files", size, len(left))
		}
	})
}

func TestFullCachesKeepMostChunks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newReplay(t, 20, 10*replayChunk)
		for o := range uint64(replayBatches) {
			r.poll(o)
		}
		if repeated, _ := r.cache.repeats.counts(); repeated < replayBatches || repeated > 4*replayBatches || r.cfg.DiskCache.Bytes() > 10*replayChunk {
			t.Errorf("two chunks too many cost %d downloads, and the files have %d bytes", repeated, r.cfg.DiskCache.Bytes())
		}
	})
}

func TestBadCacheFilesAreDownloadedAgain_T3(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newReplay(t, 10, 1<<30)
		r.poll(0)
		files, _ := filepath.Glob(r.files)
		testkit.Must(t, os.Truncate(files[0], 100))
		testkit.Must(t, os.Rename(files[1], files[2])) // intact batches of another shard
		if first, second := r.poll(1), r.poll(1); first != 3 || second != 0 {
			t.Errorf("%d reads have failed, and %d retries", first, second)
		}
	})
}

func TestFinishedFilesLeaveTheMemoryToChunks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newReplay(t, 60, 1<<30)
		last := r.chunks[59]
		r.chunks = r.chunks[:59]
		r.poll(0)
		for _, c := range r.chunks {
			r.cache.release(r.cache.peek(c.key))
		}
		if e, err := r.load(t.Context(), stream.ShardID{}, last); err != nil || e.file != nil {
			t.Errorf("the only reader's chunk is not in memory: %v", err)
		}
	})
}

type breakingBucket struct{ bucket.Bucket }

func (breakingBucket) Get(context.Context, string) ([]byte, error) {
	time.Sleep(5 * time.Second)
	return nil, io.ErrUnexpectedEOF
}

// A backup waits without a limit while it gets ArchiveLoading.
func TestOnlyAPromisingDownloadIsWorthAWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newReplay(t, 1, 0)
		r.cfg.Bucket = breakingBucket{}
		for attempt, want := range []stream.Reason{stream.ArchiveLoading, 0} {
			r.progressMs.Store(time.Now().UnixMilli())
			if _, err := r.load(t.Context(), stream.ShardID{}, r.chunks[0]); stream.ReasonOf(err) != want {
				t.Errorf("download %d has the reason %d: %v", attempt, stream.ReasonOf(err), err)
			}
			time.Sleep(time.Minute)
		}
	})
}
