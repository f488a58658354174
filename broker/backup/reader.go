package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"shardstream/internal/bucket"
	"shardstream/metadata"
	"shardstream/stream"
)

// Reader reads one backup. It is safe for concurrent use.
type Reader struct {
	*shelf
	name  string
	until time.Time
	state *metadata.State
	view  *metadata.View
	parts []*part

	mu     sync.Mutex                // guards shards
	shards map[stream.ShardID]*Shard // those of the streams that were surveyed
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
	objects := &shelf{bucket: b, series: m.Cluster, packs: m.Packs}
	r := &Reader{shelf: objects, name: name, until: choice.Until, parts: m.Parts, shards: make(map[stream.ShardID]*Shard)}
	if r.state, r.view, err = m.state(); err != nil {
		return nil, err
	}
	if level := metadata.LevelOf(r.view.Brokers); level > metadata.FeatureLevel {
		return nil, fmt.Errorf("the backup %s has metadata level %d, and this release knows only levels up to %d: "+
			"use the release that the cluster ran, or a later one", name, level, metadata.FeatureLevel)
	}
	return r, nil
}

// Name returns the name of the backup.
func (r *Reader) Name() string { return r.name }

// Series returns the name of the backup's series.
func (r *Reader) Series() string { return r.series }

// Metadata returns the cluster's metadata at the time of the backup, in both forms. Callers must not change it.
func (r *Reader) Metadata() (*metadata.State, *metadata.View) { return r.state, r.view }

// WasTrimmed reports whether a trim or a size limit had shortened one of the backup's streams.
func (r *Reader) WasTrimmed(s *metadata.Stream) bool {
	trimmedMs := metadata.TrimmedBefore(s.Stream)
	return trimmedMs > 0 && trimmedMs >= metadata.ExpiredBefore(r.view.Cluster, s.Stream, r.view.Cluster.GetNowMs())
}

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

	reader *Reader
	part   *part
	first  object // the chunk with the first record
	lastMs int64  // the arrival time of the last chunk's last record
	// These are about the bytes of the shard's records in the backup, and as the batches that the backup has read.
	inChunks, inBatches float64
}

// Shard finds the objects with the records of a shard's stream, and returns an error if one is missing. The result
// is empty if the shard had expired or was not yet formed.
func (r *Reader) Shard(ctx context.Context, id stream.ShardID) (*Shard, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.shards[id] == nil {
		isOther := func(p *part) bool { return p.Shard.Stream != id.Stream || r.shards[p.Shard] != nil }
		if err := r.survey(ctx, slices.DeleteFunc(slices.Clone(r.parts), isOther)); err != nil {
			return nil, err
		}
	}
	if s := r.shards[id]; s != nil {
		return s, nil
	}
	return &Shard{ID: id, reader: r}, nil
}

// survey lists the chunks of some parts, and adds the parts to r.shards. It ends the parts at r.until.
func (r *Reader) survey(ctx context.Context, parts []*part) error {
	shards := make(map[*part]*Shard)
	for _, p := range parts {
		shards[p] = &Shard{ID: p.Shard, reader: r, part: p}
	}
	note := func(ctx context.Context, p *part, c object, from uint64, _ []stream.Batch) error {
		return shards[p].note(ctx, c, from)
	}
	if err := r.walk(ctx, parts, note, true); err != nil {
		return err
	}
	for p, s := range shards {
		s.Start, s.End = p.Start, p.End
		s.Omission, s.Holes = p.Omission, p.Holes
		r.shards[p.Shard] = s
	}
	return nil
}

// note adds a chunk to the shard's description.
func (s *Shard) note(ctx context.Context, c object, from uint64) error {
	p, r := s.part, s.reader
	if c.isHole() { // earlier releases do not list their holes
		p.Holes = p.Holes.with(from, min(c.To, p.End))
		return nil
	}
	if isCut := !r.until.IsZero() && c.LastMs > r.until.UnixMilli(); isCut && !isLedger(r.view, p) {
		if err := s.cut(ctx, c, r.until.UnixMilli()); err != nil {
			return err
		}
	}
	if s.first.Key == "" {
		s.first = c
	}
	share := float64(max(from, min(c.To, p.End))-from) / float64(c.To-c.From)
	s.inChunks += share * float64(c.Size)
	s.inBatches += share * float64(c.batchBytes())
	s.Bytes += c.batchBytes()
	s.lastMs = max(s.lastMs, c.LastMs)
	return nil
}

// cut ends the shard before the first batch of a chunk with a record that arrived after a time. The records that the restore of
// a stream has copied count by their first arrival, or the stream would end in the middle of its copy.
func (s *Shard) cut(ctx context.Context, c object, ms int64) error {
	batches, err := c.read(ctx, s.reader.bucket)
	wasRestored := s.reader.state.Stream(uint64(s.ID.Stream)).GetRestore() != nil
	for _, b := range batches {
		arrivalMs := b.Arrival()
		if wasRestored {
			arrivalMs = min(arrivalMs, b.Origin(b.End()-1).ArrivalMs)
		}
		if p := s.part; arrivalMs > ms && uint64(b.Base()) < p.End {
			p.End = max(p.Start, uint64(b.Base()))
			p.Omission = "" // the omitted records arrived even later
		}
	}
	return err
}

// walk visits the chunks of some parts.
func (r *Reader) walk(ctx context.Context, parts []*part, visit visitor, listOnly bool) error {
	err := walk{r.shelf, visit, listOnly}.run(ctx, parts)
	missing, isMissing := errors.AsType[missingError](err)
	if !isMissing {
		return err
	}
	cause := missing.refusal
	if cause == nil {
		cause = fmt.Errorf("an object below %s is missing; try an older backup", streamDir(r.series, missing.Shard.Stream))
	}
	return fmt.Errorf("the backup %s lacks the records of %s from offset %d on: %w", r.name, title(r.view, missing.Shard), missing.next, cause)
}

// Records returns how many records the backup has of the shard.
func (s *Shard) Records() uint64 {
	return (&part{Start: s.Start, End: s.End, Holes: s.Holes}).records()
}

// ErrEnough ends the reading of one shard, and is no failure.
var ErrEnough = errors.New("no more batches of the shard are needed")

// ReadShards passes the verified batches of some shards to f, chunk by chunk. It reads each pack once. The shards may come from
// any reader of this backup, and each begins at its offset in from.
//
// f gets a shard's chunks in order, until it returns ErrEnough. Calls for different shards can run at once. A shard's first batch
// may begin before its offset, and before Start. The batches may be decompressed, and share the memory of their pack.
func (r *Reader) ReadShards(ctx context.Context, from map[*Shard]uint64, f func(*Shard, []stream.Batch) error) error {
	var parts []*part
	shards := make(map[*part]*Shard)
	for s, offset := range from {
		if start := max(offset, s.Start); start < s.End {
			rest := *s.part
			rest.Start = start
			parts, shards[&rest] = append(parts, &rest), s
		}
	}
	return r.walk(ctx, parts, func(_ context.Context, p *part, _ object, next uint64, batches []stream.Batch) error {
		err := f(shards[p], batches)
		if errors.Is(err, ErrEnough) {
			p.End, err = next, nil
		}
		return err
	}, false)
}

// Batches is like ReadShards for one shard, batch by batch.
func (s *Shard) Batches(ctx context.Context, from uint64, f func(stream.Batch) error) error {
	return s.reader.ReadShards(ctx, map[*Shard]uint64{s: from}, func(_ *Shard, batches []stream.Batch) error {
		for _, b := range batches {
			if err := f(b); err != nil {
				return err
			}
		}
		return nil
	})
}
