package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"shardstream/internal/bucket"
	"shardstream/stream"
)

// This file reads the chunks of a backup in the order of their offsets. A part is what the backup has of one
// shard. Its chunks are in the packs of its stream (pack.go), or loose in the shard's directory.

const (
	// streamsAtOnce limits the streams whose packs a walk reads at once.
	streamsAtOnce = 4
	// readAhead is about the most bytes of packs that a walk holds, for each of its parts and in all.
	readAheadPerPart, readAhead = 4 << 20, 64 << 20
)

// shelf is the objects with the records of one backup.
type shelf struct {
	bucket bucket.Bucket
	series string
	packs  map[stream.StreamID]*packSet
}

// visitor gets a part's chunks in order. The chunk has the offset from, and the part has no record between the
// previous chunk and that offset. batches are those of the chunk within [from, p.End), unless the walk only lists.
// A visitor may lower p.End. Calls for different parts can run at once.
type visitor func(ctx context.Context, p *part, c object, from uint64, batches []stream.Batch) error

// walk is one pass over the chunks of some parts. Its memory does not grow with the number of chunks.
type walk struct {
	*shelf
	visit    visitor
	listOnly bool
}

// cursor is the progress of a walk in one part.
type cursor struct {
	*part
	next    uint64 // never within a hole that the part lists
	stuck   bool   // no loose chunk has the offset next
	refusal error  // of a pack that may have had that offset
}

func (c *cursor) moveTo(offset uint64) { c.next, c.stuck = c.Holes.reach(offset), false }

func (c *cursor) isDone() bool { return c.next >= c.End }

// missingError says that no object has a part's records from an offset on.
type missingError struct{ *cursor }

func (e missingError) Error() string {
	return fmt.Sprintf("no object has the records of shard %s from offset %d on", e.Shard, e.next)
}

// run visits the chunks of the parts in three phases. First it reads the loose chunks with which each part begins. Then it reads
// each pack once, for all parts of the pack's stream, and fills the gaps between the packs' chunks with loose chunks. Last it
// reads the remaining loose chunks, and fails with a missingError if they do not complete a part.
func (w walk) run(ctx context.Context, parts []*part) error {
	cursors := make([]*cursor, len(parts))
	packed := make(map[stream.StreamID][]*cursor)
	for i, p := range parts {
		cursors[i] = &cursor{part: p}
		cursors[i].moveTo(p.Start)
		if w.packs[p.Shard.Stream] != nil {
			packed[p.Shard.Stream] = append(packed[p.Shard.Stream], cursors[i])
		}
	}
	err := each(ctx, cursors, func(ctx context.Context, c *cursor) error { return w.readLoose(ctx, c, c.Loose.reach(c.next)) })
	if err != nil {
		return err
	}
	ahead := min(readAhead/max(1, min(len(packed), streamsAtOnce)), readAheadPerPart*len(parts))
	err = eachUpTo(ctx, slices.Collect(maps.Values(packed)), streamsAtOnce, func(ctx context.Context, cursors []*cursor) error {
		return w.readPacks(ctx, cursors, int64(ahead))
	})
	if err != nil {
		return err
	}
	return each(ctx, cursors, func(ctx context.Context, c *cursor) error {
		if err := w.readLoose(ctx, c, c.End); err != nil || c.isDone() {
			return err
		}
		return missingError{c}
	})
}

// readLoose advances a cursor to an offset, as far as the chunks in its shard's directory reach.
// findLoose finds the first chunk, which may begin far before the cursor. One listing from there yields the following chunks. If
// the listing has a gap, the search begins again, and marks the cursor as stuck if it finds nothing.
func (w walk) readLoose(ctx context.Context, c *cursor, to uint64) error {
	dir := c.dir(w.series)
	isBehind := func() bool { return c.next < min(to, c.End) }
	for isBehind() && !c.stuck {
		first, found, err := c.findLoose(ctx, w.bucket, dir, c.next)
		c.stuck = !found
		if err != nil || !found {
			return err
		}
		if err := w.readChunk(ctx, c, first); err != nil || !isBehind() {
			return err
		}
		// The listing shows which chunk is the best for an offset only when it has passed that offset.
		var best *object
		for o, err := range looseChunks(ctx, w.bucket, dir, first.From) {
			if err == nil && best != nil && o.From > c.next {
				err, best = w.readChunk(ctx, c, *best), nil
			}
			if err != nil || !isBehind() {
				return err
			}
			if o.From > c.next {
				break
			}
			if c.next < o.To && c.accepts(o) && (best == nil || c.prefers(o, *best)) {
				best = &o
			}
		}
		if best != nil {
			if err := w.readChunk(ctx, c, *best); err != nil {
				return err
			}
		}
	}
	return nil
}

func (w walk) readChunk(ctx context.Context, c *cursor, o object) (err error) {
	var content []byte
	if !w.listOnly {
		if content, err = o.fetch(ctx, w.bucket); err != nil {
			return err
		}
	}
	return w.deliver(ctx, c, o, content)
}

// deliver visits a chunk that has a cursor's next offset.
func (w walk) deliver(ctx context.Context, c *cursor, o object, content []byte) (err error) {
	var batches []stream.Batch
	if !w.listOnly {
		if batches, err = o.decode(content); err != nil {
			return err
		}
	}
	isOutside := func(b stream.Batch) bool { return uint64(b.End()) <= c.next || uint64(b.End()) > c.End }
	err = w.visit(ctx, c.part, o, c.next, slices.DeleteFunc(batches, isOutside))
	c.moveTo(o.To)
	return err
}

// readPacks advances the cursors of one stream through its packs.
func (w walk) readPacks(ctx context.Context, cursors []*cursor, ahead int64) error {
	id := cursors[0].Shard.Stream
	open := make(map[uint32]*cursor) // by shard number
	for _, c := range cursors {
		if !c.isDone() {
			open[c.Shard.Number] = c
		}
	}
	if len(open) == 0 {
		return nil
	}
	isWanted := func(o piece) bool {
		c := open[o.shard]
		return c != nil && c.next < o.To && o.From < c.End && c.acceptsPacked(o)
	}
	load := func(ctx context.Context, p *pack) error { return w.load(ctx, p, isWanted) }
	for p, err := range (packScan{packsDir(w.series, id), w.packs[id].Numbers, ahead, load}).all(ctx, w.bucket) {
		if err != nil {
			return err
		}
		if errors.Is(p.lost, errCorrupt) {
			return p.lost
		}
		if p.lost != nil { // a later run may have replaced the pack with loose chunks
			for _, c := range open {
				c.refusal = p.lost
			}
		}
		for _, o := range p.pieces {
			if err := w.readPiece(ctx, open[o.shard], p, o); err != nil {
				return err
			}
		}
		for _, o := range p.pieces {
			if c := open[o.shard]; c != nil && c.isDone() {
				delete(open, o.shard)
			}
		}
		if len(open) == 0 {
			break
		}
	}
	return nil
}

// readPiece advances a cursor up to a piece and through it. The cursor is nil if its part is complete.
func (w walk) readPiece(ctx context.Context, c *cursor, p *pack, o piece) error {
	if c == nil {
		return nil
	}
	if err := w.readLoose(ctx, c, o.From); err != nil {
		return err
	}
	if hasNext := o.From <= c.next && c.next < o.To; !hasNext || c.isDone() {
		return nil
	}
	if w.listOnly {
		return w.deliver(ctx, c, o.object, nil)
	}
	return w.deliver(ctx, c, o.object, p.contentOf(o))
}

// load leaves only the wanted pieces in a pack, and downloads them.
func (w walk) load(ctx context.Context, p *pack, isWanted func(piece) bool) error {
	if err := p.readTable(ctx, w.bucket); err != nil {
		return err
	}
	p.pieces = slices.DeleteFunc(p.pieces, func(o piece) bool { return !isWanted(o) })
	if w.listOnly {
		return nil
	}
	return p.readPieces(ctx, w.bucket)
}
