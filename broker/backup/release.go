package backup

import (
	"context"
	"hash/fnv"
	"slices"
	"strconv"
	"time"

	"shardstream/metadata"
)

// A pack is an object with chunks of several shards of one stream (pack.go). It stays in the bucket while any
// backup lists it. This file takes a pack out of new backups once its records have expired or were trimmed.

// maxLinger is how long a shared pack may keep a chunk that has left the stream, for the sake of its other chunks.
const maxLinger = 2 * time.Hour

// releasePacks removes the packs of a stream that the new backup does not need from the inventory, so that Prune can delete them
// with the earlier backups. It does nothing if no part's start or era has changed since the last run.
//
// A chunk is obsolete if it lies before its part's start, or belongs to an earlier era. A pack with only obsolete chunks is
// released. If a pack has both a chunk that has left the stream and one that stays beyond maxLinger, its remaining chunks become
// loose chunks, and the pack is released too.
//
// A pack's base is the backup that its run has continued (pack.go). Packs become obsolete in the order of their bases, so the
// scan stops after the first base of which it keeps a pack.
func (c *creator) releasePacks(ctx context.Context, view *metadata.View, parts []*part) error {
	id := parts[0].Shard.Stream
	set, starts := c.have.packsOf(id), fingerprint(parts)
	if set.Released == starts {
		return nil
	}
	byNumber := make(map[uint32]*part)
	for _, p := range parts {
		byNumber[p.Shard.Number] = p
	}
	hasLeft := func(o piece) bool { p := byNumber[o.shard]; return p == nil || o.To <= p.Start }
	isObsolete := func(o piece) bool { return hasLeft(o) || o.era != byNumber[o.shard].Era }
	s := view.Stream(uint64(id)).Stream
	expiringSoon := metadata.RetainedSince(view.Cluster, s, view.Cluster.GetNowMs()) + maxLinger.Milliseconds()
	// A size limit soon deletes the other chunks too, whenever they would expire.
	staysLong := func(o piece) bool { return !isObsolete(o) && o.LastMs > expiringSoon && s.MaxBytes == 0 }

	var keptBase string
	isBeyond := func(p *pack) bool { return keptBase != "" && p.base != keptBase }
	load := func(ctx context.Context, p *pack) error {
		if isBeyond(p) {
			return nil
		}
		return p.readTable(ctx, c.bucket)
	}
	var kept, released spans // overlapping runs use the same numbers
	for p, err := range (packScan{packsDir(c.series, id), set.Numbers, readAhead, load}).all(ctx, c.bucket) {
		if err != nil {
			return err
		}
		if isBeyond(p) {
			kept = kept.with(p.number, unbounded)
			break
		}
		isNeeded := slices.ContainsFunc(p.pieces, func(o piece) bool { return !isObsolete(o) })
		if slices.ContainsFunc(p.pieces, hasLeft) && slices.ContainsFunc(p.pieces, staysLong) {
			p.pieces = slices.DeleteFunc(p.pieces, isObsolete)
			p.lost = c.unpack(ctx, p, byNumber)
			if unlessLost(p.lost) != nil {
				return p.lost
			}
			isNeeded = false
		}
		switch {
		case p.lost != nil:
			c.losePacks(id, spans{{p.number, p.number + 1}})
		case isNeeded:
			kept, keptBase = kept.with(p.number, p.number+1), p.base
		default:
			released = released.with(p.number, p.number+1)
		}
	}
	set.Numbers, set.Released = set.Numbers.minus(released.minus(kept)), starts
	return nil
}

// unpack stores the pieces of a pack as loose chunks. It skips a piece that needs a pin and has none, because the backup does not
// use that piece (see acceptsPacked).
func (c *creator) unpack(ctx context.Context, p *pack, byNumber map[uint32]*part) error {
	if err := p.readPieces(ctx, c.bucket); err != nil {
		return err
	}
	return each(ctx, p.pieces, func(ctx context.Context, o piece) error { // a shared pack has one piece of a shard
		part := byNumber[o.shard]
		s := c.have.of(part)
		if o.To > s.pinnedFrom && !slices.Contains(s.pins, pin{o.CRC, o.To}) {
			return nil
		}
		if _, err := o.decode(p.contentOf(o)); err != nil {
			return err
		}
		err := c.put(ctx, part.dir(c.series)+o.Name(), p.contentOf(o))
		if err == nil {
			s.loose = s.loose.plus(s.held.within(o.From, o.To))
		}
		return err
	})
}

// fingerprint returns a number that changes if a part's start or era changes, or the set of parts.
func fingerprint(parts []*part) uint64 {
	h := fnv.New64a()
	for _, p := range parts {
		for _, n := range []uint64{uint64(p.Shard.Number), uint64(p.Era), p.Start} {
			_, _ = h.Write(strconv.AppendUint([]byte{' '}, n, 10)) // never fails
		}
	}
	return h.Sum64()
}
