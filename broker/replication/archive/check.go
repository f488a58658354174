package archive

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"shardstream/internal/bucket"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// This file finds missing and damaged chunks, and stores them again if the log has their records.

const (
	// checkTime is how long a call of Check starts work on more chunks.
	checkTime = 2 * time.Second
	// verifyAgain is the pause before a leader looks again for a missing chunk.
	verifyAgain = 5 * time.Second
	// maxCorrupt limits the damaged chunks that a node remembers.
	maxCorrupt = 1000
)

// keySet has the newest maxCorrupt keys of chunks with a problem.
type keySet struct {
	mu   sync.Mutex
	keys []string
}

func (d *keySet) set(key string, member bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.keys = slices.DeleteFunc(d.keys, func(k string) bool { return k == key })
	if member {
		d.keys = append(d.keys[max(0, len(d.keys)+1-maxCorrupt):], key)
	}
}

func (d *keySet) has(key string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Contains(d.keys, key)
}

// walk calls f for a shard's chunks and missing chunks from an offset on, until the archived end or a time. A missing chunk
// is an object without a key. walk bypasses the cache, and leaves out what has expired or was given up. It returns the offset
// that it has reached. The first listing does not count against the time.
func (a *Archive) walk(ctx context.Context, s Shard, sh *pb.Shard, o uint64, until time.Time, f func(object) error) (uint64, error) {
	var page []object
	for o = max(o, sh.GetArchive().GetStart()); o < metadata.ArchivedEnd(sh) && time.Now().Before(until); {
		span, _ := spanAt(sh, o)
		dir := dirOf(span.ClusterId, s.Key().Shard, span.Era)
		if c, ok := covering(page, o); !ok || c.dir != dir {
			began := time.Now()
			keys, err := a.list(ctx, dir, keyAfter(dir, o))
			if err != nil {
				return o, err
			}
			if page == nil { // otherwise a slow bucket would need one listing for each chunk
				until = until.Add(time.Since(began))
			}
			page = parseKeys(dir, keys)
		}
		c := pick(page, dir, sh, o)
		c.From = o
		if !c.givenUp && c.LastMs >= s.Cutoff && c.To > metadata.DeletableEnd(sh) {
			if err := f(c); err != nil {
				return o, err
			}
		}
		o = c.To
	}
	return o, nil
}

// verify looks for the chunks whose records are still in the log, and for the chunk before them, which has the offset
// j.start-1. If the bucket was replaced by an earlier copy, these newest chunks are the ones that it lacks. verify stores a
// missing chunk again if the log has its records, and fails otherwise. The leader trims and uploads only once j.verified is
// set (T1). If the time is up, the next round continues at j.reached.
func (a *Archive) verify(ctx context.Context, j *job, until time.Time) (err error) {
	if j.lack != nil && time.Since(j.lackAt) < verifyAgain {
		return j.lack
	}
	end := metadata.ArchivedEnd(j.meta)
	j.reached, err = a.walk(ctx, j.Shard, j.meta, max(j.reached, max(1, min(j.start, end))-1), until, func(c object) error {
		switch {
		case c.key != "":
			return nil
		case c.From >= j.start:
			return a.mend(ctx, j.Shard, c)
		}
		return fmt.Errorf("the chunk with the offset %d is missing below %s. If you have moved the archive, copy the rest from the previous location. Otherwise %s", c.From, c.dir, remedy)
	})
	j.lack, j.lackAt = err, time.Now()
	j.verified = err == nil && j.reached >= end
	j.more = err == nil && !j.verified
	return err
}

// mend stores the records of a missing or damaged chunk again. The log must have all its offsets.
func (a *Archive) mend(ctx context.Context, s Shard, c object) error {
	defer a.cache.forgetPages(c.dir)
	mayCompress := c.key == "" || c.Compressed() // in another form, the new object would not replace the damaged one
	for from := c.From; from < c.To; {
		r, err := s.readChunk(ctx, stream.Offset(from), a.cfg.ChunkBytes)
		if err != nil {
			return err
		}
		if uint64(s.Log.Start()) > from || uint64(r.HighWatermark) < c.To {
			return postponed("the shard's log has changed during a repair of its chunks")
		}
		to := c.To
		if i := slices.IndexFunc(r.Batches, func(b stream.Batch) bool { return uint64(b.Base()) >= c.To }); i >= 0 {
			r.Batches = r.Batches[:i]
		} else if n := len(r.Batches); n > 0 {
			to = uint64(r.Batches[n-1].End())
		}
		if _, err := a.store(ctx, c.dir, from, to, r.Batches, mayCompress); err != nil {
			return err
		}
		from = to
	}
	a.logger.Warn("stored a missing or corrupt chunk again from the log", "directory", c.dir, "from", c.From, "to", c.To)
	return nil
}

// Check returns the ranges that neither the archive nor the log can return, and repairs missing or corrupt chunks as far as
// the log has their records. An operator may then accept the loss of these ranges, so a false report would be costly. Check
// therefore fails unless the bucket works and is the one that all brokers use.
//
// Check works for about checkTime. If chunks remain, the response's Next is the offset for the next call.
func (a *Archive) Check(ctx context.Context, s Shard, req *pb.CheckArchiveRequest) (*pb.CheckArchiveResponse, error) {
	if err := a.trusted(ctx); err != nil {
		return nil, err
	}
	id, logStart := s.Key().Shard, uint64(s.Log.Start())
	sh, answer := a.shardOf(id), new(pb.CheckArchiveResponse)
	if sh.GetArchive().GetUnsure() {
		return nil, errUnsure
	}
	afterMs := sh.GetArchive().GetFirstMs()
	reached, err := a.walk(ctx, s, sh, req.Offset, time.Now().Add(checkTime), func(c object) error {
		if c.key != "" {
			answer.Chunks++
			afterMs = c.firstMs
			if err := a.readBack(ctx, c, req.Read); !errors.Is(err, errCorrupt) {
				afterMs = c.LastMs
				return err
			}
		}
		if c.From < logStart {
			lost := &pb.LostChunks{
				StreamId: uint64(id.Stream), Shard: id.Number, Object: c.dir,
				Start: c.From, End: min(c.To, logStart), AfterMs: afterMs, BeforeMs: c.LastMs,
			}
			if c.key != "" {
				lost.Object, lost.Damaged = c.key, true
			}
			answer.Lost = append(answer.Lost, lost)
		}
		c.From = max(c.From, logStart)
		if c.From < c.To {
			return a.mend(ctx, s, c)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	if reached < metadata.ArchivedEnd(sh) {
		answer.Next = reached
	}
	return answer, a.trusted(ctx) // an unmounted directory looks empty
}

// readBack verifies a chunk's checksums if a reader has found it damaged, or if always is set.
func (a *Archive) readBack(ctx context.Context, c object, always bool) error {
	if !always && !a.corrupt.has(c.key) {
		return nil
	}
	ctx, cancel := bucket.UntilStalled(ctx, callTimeout)
	defer cancel()
	_, err := a.loadOf(c).fill(ctx, new(entry))
	return err
}

// trusted returns nil if the last round has vouched for the bucket, and the bucket still has the marker.
func (a *Archive) trusted(ctx context.Context) error {
	if err := a.usable(); err != nil {
		return err
	}
	if f := a.doubt.Load(); f != nil {
		return f.err
	}
	cluster := a.control.Meta.State().Cluster()
	markers, err := a.markers(ctx, cluster)
	if err == nil && !slices.Contains(markers, markerOf(cluster)) {
		err = a.noMarker(cluster)
	}
	return err
}
