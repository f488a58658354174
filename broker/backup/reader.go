package backup

import (
	"context"
	"fmt"
	"slices"
	"time"

	"shardstream/internal/bucket"
	"shardstream/metadata"
	"shardstream/stream"
)

// Reader reads one backup, shard by shard. It is safe for concurrent use.
type Reader struct {
	bucket bucket.Bucket
	name   string
	series string
	until  time.Time
	state  *metadata.State
	view   *metadata.View
	parts  []*part
	partOf map[stream.ShardID]*part
}

// NewReader reads the manifest of a backup, and no records. If the choice has a time, the reader omits the
// records that arrived after it.
//
// Ledgers are never cut, because a compaction may have removed their state at that time.
func NewReader(ctx context.Context, b bucket.Bucket, choice Choice) (*Reader, error) {
	name, err := choice.resolve(ctx, b)
	if err != nil {
		return nil, err
	}
	if TimeOf(name).Before(choice.Until) {
		return nil, fmt.Errorf("the backup %s is older than --until: leave --until out to restore all of it", name)
	}
	m, err := readManifest(ctx, b, name)
	if err != nil {
		return nil, err
	}
	r := &Reader{bucket: b, name: name, series: m.Cluster, until: choice.Until, parts: m.Parts, partOf: make(map[stream.ShardID]*part)}
	if r.state, r.view, err = m.state(); err != nil {
		return nil, err
	}
	if level := metadata.LevelOf(r.view.Brokers); level > metadata.FeatureLevel {
		return nil, fmt.Errorf("the backup %s has metadata level %d, and this release knows only levels up to %d: "+
			"use the release that the cluster ran, or a later one", name, level, metadata.FeatureLevel)
	}
	for _, p := range r.parts {
		r.partOf[p.Shard] = p
	}
	return r, nil
}

// Name returns the name of the backup.
func (r *Reader) Name() string { return r.name }

// Series returns the name of the backup's series.
func (r *Reader) Series() string { return r.series }

// Metadata returns the cluster's metadata at the time of the backup, in both forms. Callers must not change it.
func (r *Reader) Metadata() (*metadata.State, *metadata.View) { return r.state, r.view }

// Shard is what a backup has of one shard: the offsets [Start, End), except for the holes.
type Shard struct {
	ID         stream.ShardID
	Start, End uint64
	// Omission is why the backup lacks the shard's records from End on. It is empty if the backup has all.
	Omission string
	// Holes are the ranges that the cluster had lost. They may reach beyond End.
	Holes []Hole
	// Bytes is about the size of the batches, as the brokers had stored them.
	Bytes int64

	bucket bucket.Bucket
	chunks []object // cover [Start, End), in order
}

// Shard finds the objects with a shard's records, and returns an error if one is missing. The result is
// empty if the shard had expired or was not yet formed.
func (r *Reader) Shard(ctx context.Context, id stream.ShardID) (*Shard, error) {
	p := r.partOf[id]
	if p == nil {
		return &Shard{ID: id}, nil
	}
	have, err := listChunksBelow(ctx, r.bucket, p.dir(r.series))
	if err != nil {
		return nil, err
	}
	return r.shardFrom(ctx, p, have[p.dir(r.series)])
}

// shardFrom chooses a part's chunks among those of its directory.
func (r *Reader) shardFrom(ctx context.Context, p *part, have []object) (*Shard, error) {
	chunks, reached := p.cover(have)
	if reached < p.End {
		return nil, fmt.Errorf("the backup %s lacks the records of %s from offset %d on: an object below %s is missing; try an older backup",
			r.name, title(r.view, p.Shard), reached, p.dir(r.series))
	}
	s := &Shard{ID: p.Shard, Start: p.Start, End: p.End, Omission: p.Omission, Holes: p.holesIn(chunks), bucket: r.bucket, chunks: chunks}
	for _, c := range chunks {
		s.Bytes += c.batchBytes()
	}
	if r.until.IsZero() || metadata.IsLedger(r.state.Stream(uint64(p.Shard.Stream))) {
		return s, nil
	}
	return s, s.cut(ctx, r.until.UnixMilli())
}

// cut ends the shard before its first record that arrived after a time.
func (s *Shard) cut(ctx context.Context, ms int64) error {
	i := slices.IndexFunc(s.chunks, func(c object) bool { return c.Size > 0 && c.LastMs > ms })
	if i < 0 {
		return nil
	}
	batches, err := s.chunks[i].read(ctx, s.bucket)
	for _, b := range batches {
		if b.Arrival() > ms && uint64(b.Base()) < s.End {
			s.End = max(s.Start, uint64(b.Base()))
			s.Omission = "" // the omitted records arrived even later
		}
	}
	return err
}

// Records returns how many records the backup has of the shard.
func (s *Shard) Records() uint64 {
	return (&part{Start: s.Start, End: s.End, Holes: s.Holes}).records()
}

// Batches passes the verified batches that end after an offset to f, in order. The first may begin before
// that offset, and before Start. The batches may be decompressed. They share the memory of about one chunk, so
// f should copy a batch that it keeps for long.
func (s *Shard) Batches(ctx context.Context, from uint64, f func(stream.Batch) error) error {
	return s.eachChunk(ctx, from, func(_ object, batches []stream.Batch) error {
		for _, b := range batches {
			if err := f(b); err != nil {
				return err
			}
		}
		return nil
	})
}

// eachChunk is like Batches, but passes the batches of each chunk together.
func (s *Shard) eachChunk(ctx context.Context, from uint64, f func(object, []stream.Batch) error) error {
	next := max(from, s.Start)
	for _, c := range s.chunks {
		if next >= s.End {
			break
		}
		if c.To <= next {
			continue
		}
		batches, err := c.read(ctx, s.bucket)
		if err != nil {
			return err
		}
		isOutside := func(b stream.Batch) bool { return uint64(b.End()) <= next || uint64(b.End()) > s.End }
		if err := f(c, slices.DeleteFunc(batches, isOutside)); err != nil {
			return err
		}
		next = c.To
	}
	return nil
}
