package backup

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"path"
	"slices"
	"sync"

	"shardstream/broker/archive/chunk"
	"shardstream/internal/bucket"
	"shardstream/stream"
)

// object is a chunk in the bucket.
type object struct {
	bucket.Object
	chunk.Chunk
}

// isHole reports whether the chunk has no records.
func (c object) isHole() bool { return c.Size == 0 && c.CRC == 0 }

// batchBytes returns about the size of the chunk's batches, as the brokers had stored them.
func (c object) batchBytes() int64 { return cmp.Or(int64(c.BatchBytes), c.Size) }

// inventory has the chunks of each directory, sorted by their first offset.
type inventory map[string][]object

func listChunks(ctx context.Context, b bucket.Bucket, series string) (inventory, error) {
	return listChunksBelow(ctx, b, recordsDir+series+"/")
}

func listChunksBelow(ctx context.Context, b bucket.Bucket, prefix string) (inventory, error) {
	objects, err := b.List(ctx, prefix)
	slices.SortFunc(objects, func(x, y bucket.Object) int { return cmp.Compare(x.Key, y.Key) })
	all := make(inventory)
	for _, o := range objects {
		dir, name := path.Split(o.Key)
		if c, ok := chunk.Parse(name); ok {
			all[dir] = append(all[dir], object{o, c})
		}
	}
	return all, err
}

func (v inventory) dropCold() {
	for dir, chunks := range v {
		v[dir] = slices.DeleteFunc(chunks, object.Cold)
	}
}

// dropUnreadable removes the chunks that a restore could not read. A request for every chunk would be too
// slow. So it tries each shard's first and last chunk and a random one, and all if one is refused.
func (v inventory) dropUnreadable(ctx context.Context, b bucket.Bucket) error {
	v.dropCold()
	var refused sync.Map // by key
	probe := func(ctx context.Context, c object) error {
		err := bucket.Probe(ctx, b, c.Object)
		if bucket.Refused(err) {
			refused.Store(c.Key, true)
			return nil
		}
		return err
	}
	isRefused := func(c object) bool { _, found := refused.Load(c.Key); return found }
	var samples, suspects []object
	for _, chunks := range v {
		if n := len(chunks); n <= 3 {
			samples = append(samples, chunks...)
		} else {
			samples = append(samples, chunks[0], chunks[1+rand.IntN(n-2)], chunks[n-1])
		}
	}
	if err := each(ctx, samples, probe); err != nil {
		return err
	}
	for _, chunks := range v {
		if slices.ContainsFunc(chunks, isRefused) {
			suspects = append(suspects, chunks...)
		}
	}
	err := each(ctx, suspects, probe)
	for dir, chunks := range v {
		v[dir] = slices.DeleteFunc(chunks, isRefused)
	}
	return err
}

// cover returns chunks that have the part's offsets from its start on without a gap, and the offset
// that they reach. That offset is at least the part's end if the chunks are complete.
func (p *part) cover(chunks []object) (chain []object, reached uint64) {
	for reached = p.Start; reached < p.End; {
		for len(chunks) > 0 && chunks[0].To <= reached {
			chunks = chunks[1:]
		}
		var best *object
		for i := 0; i < len(chunks) && chunks[i].From <= reached; i++ {
			if c := &chunks[i]; reached < c.To && p.accepts(c, reached) && (best == nil || p.prefers(c, best)) {
				best = c
			}
		}
		if best == nil {
			break
		}
		chain, reached = append(chain, *best), best.To
	}
	return chain, reached
}

// accepts reports whether the part may use a chunk from an offset on. A later run stores an empty chunk if
// the cluster has lost records whose chunk is unreadable. That must not hide these records from this part.
func (p *part) accepts(c *object, from uint64) bool {
	return !c.isHole() || len(p.Pins) == 0 ||
		slices.ContainsFunc(p.Holes, func(h Hole) bool { return h.Start <= from && min(c.To, p.End) <= h.End })
}

// holesIn returns the part's ranges for which a result of cover has empty chunks.
func (p *part) holesIn(chain []object) (holes []Hole) {
	from := p.Start
	for _, c := range chain {
		to := min(c.To, p.End)
		if n := len(holes); c.isHole() && n > 0 && holes[n-1].End == from {
			holes[n-1].End = to
		} else if c.isHole() {
			holes = append(holes, Hole{from, to})
		}
		from = to
	}
	return holes
}

// prefers reports whether x is a better chunk than y for an offset that both have. A newer chunk is
// usually the replacement of an unreadable one.
func (p *part) prefers(x, y *object) bool {
	if x.isHole() != y.isHole() { // a part that lists a hole has found the other chunk unreadable
		return x.isHole() == (len(p.Pins) > 0)
	}
	if x.Cold() != y.Cold() {
		return y.Cold()
	}
	if pinned := slices.Contains(p.Pins, x.CRC); pinned != slices.Contains(p.Pins, y.CRC) {
		return pinned
	}
	return cmp.Or(x.Modified.Compare(y.Modified), cmp.Compare(x.To, y.To)) > 0
}

// read returns a chunk's batches, and verifies all checksums (I14).
func (c object) read(ctx context.Context, b bucket.Bucket) (batches []stream.Batch, err error) {
	content, err := b.Get(ctx, c.Key)
	if err != nil {
		return nil, err
	}
	batches, ok := c.Batches(content)
	if !ok {
		return nil, fmt.Errorf("%s fails its checksum: delete it, and the next backup copies these records again if the cluster still has them", c.Key)
	}
	return batches, nil
}
