package metadata

import (
	"cmp"
	"slices"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// piece is an open or new shard in the plan of a reshard.
type piece struct {
	number  uint32
	keys    stream.HashRange
	parents []uint32
	// intermediate is set if this reshard splits or merges the piece. A new piece that
	// is intermediate never takes a record.
	intermediate bool
	// sourceCreatedS is the piece's second of creation at a mirror's source, or 0.
	sourceCreatedS int64
}

// rescaling collects the pieces that the splits and merges of a reshard create.
type rescaling struct {
	next uint32   // number of the next piece
	made []*piece // sorted by number
}

// rescale returns the pieces that turn the open shards into the target number of shards, for a
// command without EqualRanges. To scale up, it splits every shard in the middle and then merges
// neighbours. To scale down, it only merges neighbours. It merges the narrowest pairs first, and
// never the two halves of one shard.
//
// open must be sorted by hash range. target must be between half and twice len(open).
func rescale(open []*piece, next uint32, target int) []*piece {
	r := rescaling{next: next}
	var pairs [][2]*piece
	if target > len(open) {
		var halves []*piece
		for _, p := range open {
			halves = append(halves, r.split(p)...)
		}
		for i := 1; i+1 < len(halves); i += 2 {
			pairs = append(pairs, [2]*piece{halves[i], halves[i+1]})
		}
		r.mergeSome(pairs, len(halves)-target)
		return r.made
	}
	for i := 0; i+1 < len(open); i += 2 {
		pairs = append(pairs, [2]*piece{open[i], open[i+1]})
	}
	r.mergeSome(pairs, len(open)-target)
	return r.made
}

func (r *rescaling) add(keys stream.HashRange, parents ...*piece) *piece {
	p := &piece{number: r.next, keys: keys}
	for _, parent := range parents {
		parent.intermediate = true
		p.parents = append(p.parents, parent.number)
	}
	r.next++
	r.made = append(r.made, p)
	return p
}

// split splits p in the middle. The lower half gets the smaller number.
func (r *rescaling) split(p *piece) []*piece {
	return r.splitAt(p, middle(p.keys))
}

func (r *rescaling) splitAt(p *piece, at stream.HashKey) []*piece {
	return []*piece{
		r.add(stream.HashRange{Start: p.keys.Start, End: at.Prev()}, p),
		r.add(stream.HashRange{Start: at, End: p.keys.End}, p),
	}
}

func (r *rescaling) merge(low, high *piece) *piece {
	return r.add(stream.HashRange{Start: low.keys.Start, End: high.keys.End}, low, high)
}

// mergeSome merges the n narrowest pairs. The pairs must be disjoint.
func (r *rescaling) mergeSome(pairs [][2]*piece, n int) {
	width := func(p [2]*piece) stream.HashKey { return p[1].keys.End.Sub(p[0].keys.Start) }
	slices.SortStableFunc(pairs, func(x, y [2]*piece) int { return width(x).Compare(width(y)) })
	pairs = pairs[:n]
	slices.SortFunc(pairs, func(x, y [2]*piece) int { return x[0].keys.Start.Compare(y[0].keys.Start) })
	for _, p := range pairs {
		r.merge(p[0], p[1])
	}
}

// middle returns the first key of a range's upper half. If the number of keys
// is odd, the lower half gets the extra key.
func middle(r stream.HashRange) stream.HashKey {
	d := r.End.Sub(r.Start)
	return r.Start.Add(stream.HashKey{Hi: d.Hi >> 1, Lo: d.Lo>>1 | d.Hi<<63}).Next()
}

// openPieces returns the open shards, sorted by hash range.
func openPieces(shards []*pb.Shard) []*piece {
	var open []*piece
	for _, sh := range shards {
		if sh.GetState() == pb.ShardState_SHARD_STATE_OPEN {
			open = append(open, pieceOf(sh))
		}
	}
	slices.SortFunc(open, func(x, y *piece) int {
		return cmp.Or(x.keys.Start.Compare(y.keys.Start), cmp.Compare(x.number, y.number))
	})
	return open
}

func pieceOf(sh *pb.Shard) *piece {
	return &piece{number: sh.GetNumber(), keys: HashRange(sh)}
}
