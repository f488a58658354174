package backup

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"path"
	"slices"

	"shardstream/broker/replication/archive/chunk"
	"shardstream/internal/bucket"
	"shardstream/stream"
)

// This file reads chunks, and chooses among those that have the same offsets. A chunk has the batches of a
// range of one shard's offsets. It is loose if it is an object of its own, and otherwise in a pack (pack.go).

// object is a chunk in the bucket. Size is that of the chunk, also if it shares its object.
type object struct {
	bucket.Object
	chunk.Chunk
	shared   bool  // the object has other chunks too
	position int64 // of the chunk in a shared object
}

// isHole reports whether the chunk has no records.
func (c object) isHole() bool { return c.Size == 0 && c.CRC == 0 }

// batchBytes returns about the size of the chunk's batches, as the brokers had stored them.
func (c object) batchBytes() int64 { return cmp.Or(int64(c.BatchBytes), c.Size) }

func (c object) fetch(ctx context.Context, b bucket.Bucket) ([]byte, error) {
	if c.shared {
		return bucket.GetRange(ctx, b, c.Key, c.position, c.Size)
	}
	return b.Get(ctx, c.Key)
}

// decode returns the batches in a chunk's content, and verifies all checksums (I14).
func (c object) decode(content []byte) ([]stream.Batch, error) {
	batches, ok := c.Batches(content)
	if !ok {
		return nil, checksumError(c.Key)
	}
	return batches, nil
}

func (c object) read(ctx context.Context, b bucket.Bucket) ([]stream.Batch, error) {
	content, err := c.fetch(ctx, b)
	if err != nil {
		return nil, err
	}
	return c.decode(content)
}

// checksumError names an object with records that is corrupt.
type checksumError string

func (key checksumError) Error() string {
	return fmt.Sprintf("%s fails its checksum: delete it, and the next backup with --verify copies these records again if the cluster still has them", string(key))
}

func (checksumError) Is(target error) bool { return target == errCorrupt }

// looseChunks yields the chunks in a shard's directory that begin at an offset or later, in order.
func looseChunks(ctx context.Context, b bucket.Bucket, dir string, from uint64) iter.Seq2[object, error] {
	return func(yield func(object, error) bool) {
		for o, err := range list(ctx, b, dir, keyBefore(dir, from)) {
			c, ok := chunk.Parse(path.Base(o.Key))
			if (ok || err != nil) && !yield(object{Object: o, Chunk: c}, err) {
				return
			}
		}
	}
}

// findLoose returns the best chunk in a part's directory that has an offset, and reports whether there is one.
// The chunk may begin far before the offset, so the search goes back in growing steps.
func (p *part) findLoose(ctx context.Context, b bucket.Bucket, dir string, offset uint64) (best object, found bool, _ error) {
	for _, distance := range []uint64{0, 1 << 4, 1 << 8, 1 << 12, 1 << 16, 1 << 20, unbounded} {
		from := offset - min(distance, offset)
		for c, err := range looseChunks(ctx, b, dir, from) {
			if err != nil {
				return object{}, false, err
			}
			if c.From > offset {
				break
			}
			if offset < c.To && p.accepts(c) && (!found || p.prefers(c, best)) {
				best, found = c, true
			}
		}
		if found || from == 0 {
			break
		}
	}
	return best, found, nil
}

// accepts reports whether the part may use a loose chunk outside the holes that it lists. It rejects an empty chunk, which marks
// a hole: a later run stores one if the cluster has lost records whose chunk is unreadable, and that must not hide the records
// from this earlier backup. The exception is a part without pins. It comes from a release that did not list holes, so only the
// empty chunks show them.
func (p *part) accepts(c object) bool { return !c.isHole() || len(p.Pins) == 0 }

// acceptsPacked reports whether the part may use a chunk of a pack. A chunk that ends after PinnedFrom must be pinned, because a
// copy of the cluster may have written another chunk for the same offsets.
func (p *part) acceptsPacked(c piece) bool {
	return c.era == p.Era && (c.To <= p.PinnedFrom || slices.Contains(p.Pins, c.CRC))
}

// prefers reports whether x is a better chunk than y for an offset that both have. In this order, it prefers a chunk that has
// records, that is not in cold storage, that is pinned, that is newer, and that is longer. A newer chunk is usually the
// replacement of an unreadable one.
func (p *part) prefers(x, y object) bool {
	if x.isHole() != y.isHole() {
		return y.isHole()
	}
	if x.Cold() != y.Cold() {
		return y.Cold()
	}
	if pinned := slices.Contains(p.Pins, x.CRC); pinned != slices.Contains(p.Pins, y.CRC) {
		return pinned
	}
	return cmp.Or(x.Modified.Compare(y.Modified), cmp.Compare(x.To, y.To)) > 0
}
