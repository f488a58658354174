package metadata

import (
	"slices"

	"shardstream/stream"
)

// equalize returns the pieces that turn the open shards into target shards whose sizes differ by at
// most one key. As AWS does, it goes through the shards in the order of their keys, splits each at the new
// boundaries, and merges the parts of each new range. A shard that has a new range already stays open.
//
// The KCL fails at a shard with a single key, so equalize creates none. If a new boundary is one key
// away from an old one, it merges the parts on both sides first, and then splits the result.
func equalize(open []*piece, next uint32, target int) []*piece {
	r := rescaling{next: next}
	starts := equalStarts(target)
	var parts []*piece // the parts since the last boundary
	for _, p := range open {
		for _, part := range r.splitAtAll(p, starts) {
			parts = append(parts, part)
			// After the last key, Next wraps to the first start.
			if _, ends := slices.BinarySearchFunc(starts, part.keys.End.Next(), stream.HashKey.Compare); ends {
				r.splitAtAll(r.mergeAll(parts), starts)
				parts = nil
			}
		}
	}
	return r.made
}

// equalStarts returns the first keys of n equal ranges: floor(i * 2^128 / n). So the ranges for 2n are
// the halves of the ranges for n. A new stream differs slightly: its last shard has the whole remainder.
func equalStarts(n int) []stream.HashKey {
	ranges := stream.UniformRanges(n)
	remainder := span(ranges[n-1]).Sub(span(ranges[0])).Lo
	starts := make([]stream.HashKey, n)
	for i, keys := range ranges {
		starts[i] = keys.Start.Add(stream.HashKey{Lo: uint64(i) * remainder / uint64(n)})
	}
	return starts
}

// areEqual reports whether the sizes of the open shards differ by at most one key, or are those of a new stream.
func areEqual(open []*piece) bool {
	bySize := func(x, y *piece) int { return span(x.keys).Compare(span(y.keys)) }
	spread := span(slices.MaxFunc(open, bySize).keys).Sub(span(slices.MinFunc(open, bySize).keys))
	return spread.Less(stream.HashKey{Lo: 2}) ||
		slices.EqualFunc(open, stream.UniformRanges(len(open)), func(p *piece, keys stream.HashRange) bool { return p.keys == keys })
}

// span returns the number of keys in a range, minus one.
func span(r stream.HashRange) stream.HashKey { return r.End.Sub(r.Start) }

// splitAtAll splits p at each of the sorted keys that leaves at least two keys on both sides, and returns
// the parts. It begins with the middle key, because consumers follow one generation of shards at a time.
func (r *rescaling) splitAtAll(p *piece, keys []stream.HashKey) []*piece {
	from, _ := slices.BinarySearchFunc(keys, p.keys.Start, stream.HashKey.Compare)
	to, _ := slices.BinarySearchFunc(keys, p.keys.End, stream.HashKey.Compare)
	if from < to && keys[from].Sub(p.keys.Start).Less(stream.HashKey{Lo: 2}) {
		from++
	}
	if from == to {
		return []*piece{p}
	}
	halves := r.splitAt(p, keys[(from+to)/2])
	return append(r.splitAtAll(halves[0], keys), r.splitAtAll(halves[1], keys)...)
}

// mergeAll merges adjacent pieces into one, in as few generations as possible.
func (r *rescaling) mergeAll(parts []*piece) *piece {
	if len(parts) == 1 {
		return parts[0]
	}
	half := len(parts) / 2
	return r.merge(r.mergeAll(parts[:half]), r.mergeAll(parts[half:]))
}
