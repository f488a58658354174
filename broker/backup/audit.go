package backup

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"sync"

	"shardstream/broker/replication/archive/chunk"
	"shardstream/internal/bucket"
	"shardstream/stream"
)

// A run trusts the last manifest about what the bucket has, because a full listing would grow with the bucket.
// The audit checks that trust. Each run lists the next few thousand objects, and copies again what is missing.

// auditedObjects is how many objects an ordinary run lists to notice those that are missing. Tests lower it.
var auditedObjects = 5000

// auditPosition is where the next run continues the audit of a series. It is empty at the beginning.
type auditPosition struct {
	After   string // the last key that was listed
	Reached uint64 // in the directory of that key, the audit has checked the offsets or pack numbers below this
}

// audited is a directory with objects that the run relies on.
type audited struct {
	wanted spans  // offsets, or numbers of packs
	stock  *stock // nil for a directory of packs
	stream stream.StreamID
}

// audit lists the next objects of the series, or all of them, and removes those from the inventory that are missing
// or that a restore could not read.
func (c *creator) audit(ctx context.Context) (err error) {
	dirs := make(map[string]audited)
	for key, s := range c.have.stocks {
		if len(s.loose) > 0 {
			dirs[(&part{Shard: key.shard, Era: key.era}).dir(c.series)] = audited{s.loose, s, key.shard.Stream}
		}
	}
	for id, set := range c.have.packs {
		dirs[packsDir(c.series, id)] = audited{set.Numbers, nil, id}
	}
	for at, isDue := (auditPosition{}), c.AuditAll; isDue; isDue = at.After != "" {
		if at, _, err = c.auditPage(ctx, dirs, at); err != nil {
			return err
		}
	}
	if c.last != nil {
		c.audited = c.last.Audited
	}
	// Every run moves the position on, because Prune finds unused objects in the page.
	c.audited, c.listed, err = c.auditPage(ctx, dirs, c.audited)
	return err
}

// auditPage lists one page of objects after a position, and returns them with the next position. The keys of a directory sort by
// offset or pack number. So in each directory, the page covers the numbers between the two positions, and each wanted number in
// that range without a readable object is missing. After the last page, the next position is empty, and the range has no end.
func (c *creator) auditPage(ctx context.Context, dirs map[string]audited, at auditPosition) (next auditPosition, _ []bucket.Object, _ error) {
	objects, more, err := bucket.ListSome(ctx, c.bucket, recordsDir+c.series+"/", at.After, auditedObjects)
	if err != nil {
		return next, nil, err
	}
	readable, err := c.readable(ctx, objects, dirs)
	if err != nil {
		return next, nil, err
	}
	found := spansIn(readable, dirs)
	if more {
		next = positionAfter(objects[len(objects)-1], found)
	}
	for name, d := range dirs {
		c.noteMissing(name, d, d.wanted.within(at.reachedIn(name, 0), next.reachedIn(name, unbounded)).minus(found[name]))
	}
	return next, objects, nil
}

// reachedIn returns the number below which the audit has checked a directory at this position: all numbers of a directory that
// sorts before the position, and none of a later one. The empty position is both the start and the end of a pass, so the caller
// says with ifEmpty what it means.
func (a auditPosition) reachedIn(dir string, ifEmpty uint64) uint64 {
	switch {
	case a.After == "":
		return ifEmpty
	case strings.HasPrefix(a.After, dir):
		return a.Reached
	case dir < a.After:
		return unbounded
	}
	return 0
}

// positionAfter returns the position after the last object of a page. Later objects can't begin before that object.
func positionAfter(last bucket.Object, found map[string]spans) auditPosition {
	dir, numbers, _ := spanOf(last)
	return auditPosition{last.Key, max(found[dir].end(), numbers.Start)}
}

// spanOf returns the directory of an object, and the offsets of a loose chunk or the number of a pack. The span
// is empty for other objects.
func spanOf(o bucket.Object) (dir string, _ span, isHole bool) {
	dir, name := path.Split(o.Key)
	if path.Base(dir) != "packs" {
		if c, ok := chunk.Parse(name); ok {
			return dir, span{c.From, c.To}, object{Object: o, Chunk: c}.isHole()
		}
	} else if p := parsePack(o); p != nil {
		return dir, span{p.number, p.number + 1}, false
	}
	return dir, span{}, false
}

// spansIn returns what some objects have of each directory. An empty chunk counts only for a known hole.
func spansIn(objects []bucket.Object, dirs map[string]audited) map[string]spans {
	found := make(map[string]spans)
	for _, o := range objects {
		dir, s, isHole := spanOf(o)
		if stock := dirs[dir].stock; isHole && stock != nil {
			found[dir] = found[dir].plus(stock.holes.within(s.Start, s.End))
		} else {
			found[dir] = found[dir].with(s.Start, s.End)
		}
	}
	return found
}

// readable returns the needed objects that a restore could read. A request for every object would be too
// slow. So it tries the first, the last and a random one, and all if one of those is refused.
func (c *creator) readable(ctx context.Context, objects []bucket.Object, dirs map[string]audited) ([]bucket.Object, error) {
	objects = slices.DeleteFunc(slices.Clone(objects), func(o bucket.Object) bool {
		dir, s, _ := spanOf(o)
		return o.Cold() || len(dirs[dir].wanted.within(s.Start, s.End)) == 0
	})
	var refused sync.Map // by key
	probe := func(ctx context.Context, o bucket.Object) error {
		err := bucket.Probe(ctx, c.bucket, o)
		if bucket.Refused(err) {
			refused.Store(o.Key, true)
			return nil
		}
		return err
	}
	isRefused := func(o bucket.Object) bool { _, found := refused.Load(o.Key); return found }
	samples := objects
	if n := len(objects); n > 3 {
		samples = []bucket.Object{objects[0], objects[1+rand.IntN(n-2)], objects[n-1]}
	}
	err := each(ctx, samples, probe)
	if err == nil && slices.ContainsFunc(samples, isRefused) {
		err = each(ctx, objects, probe)
	}
	return slices.DeleteFunc(objects, isRefused), err
}

func (c *creator) noteMissing(dir string, d audited, missing spans) {
	if len(missing) == 0 {
		return
	}
	if d.stock == nil {
		c.losePacks(d.stream, missing)
		return
	}
	d.stock.forget(missing)
	c.damaged.Store(dir, true)
}

// losePacks removes packs from the inventory. forgetLostPacks then finds out which chunks they had.
func (c *creator) losePacks(id stream.StreamID, numbers spans) {
	set := c.have.packsOf(id)
	set.Numbers, set.hasLoss = set.Numbers.minus(numbers), true
	c.damaged.Store(packsDir(c.series, id), true)
}

// forgetLostPacks removes the chunks of a stream's lost packs from the inventory, so that the run copies them again. The manifest
// does not say which chunks a pack had. So the function reads the tables of all remaining packs, and forgets each offset that is
// neither in one of them nor in a loose chunk.
//
// A full audit does this even without a known loss. Overlapping runs can give two packs the same number, so a listing can show a
// number although one of its packs is gone.
func (c *creator) forgetLostPacks(ctx context.Context, parts []*part) error {
	id := parts[0].Shard.Stream
	set := c.have.packsOf(id)
	if !set.hasLoss && !c.AuditAll {
		return nil
	}
	described := make(map[uint32]*part) // by shard number
	for _, p := range parts {
		described[p.Shard.Number] = &part{Shard: p.Shard, Era: p.Era}
		c.have.of(p).describe(described[p.Shard.Number])
	}
	found := make(map[uint32]spans)
	load := func(ctx context.Context, p *pack) error { return p.readTable(ctx, c.bucket) }
	for p, err := range (packScan{packsDir(c.series, id), set.Numbers, readAhead, load}).all(ctx, c.bucket) {
		if err != nil {
			return err
		}
		if p.lost != nil {
			c.losePacks(id, spans{{p.number, p.number + 1}})
		}
		for _, o := range p.pieces {
			if d := described[o.shard]; d != nil && d.acceptsPacked(o) && !p.Cold() {
				// A walk does not return to an earlier pack, so a chunk that fills a gap comes too late.
				found[o.shard] = found[o.shard].with(max(o.From, found[o.shard].end()), o.To)
			}
		}
	}
	for _, p := range parts {
		s := c.have.of(p)
		lost := s.held.minus(s.loose).minus(found[p.Shard.Number])
		s.forget(lost)
		if lost.end() > p.Start {
			c.damaged.Store(packsDir(c.series, id), true)
		}
	}
	return nil
}

// damageWarnings returns a warning if the run has found objects missing.
func (c *creator) damageWarnings() []string {
	dirs := make(map[string]bool)
	for dir := range c.damaged.Range {
		dirs[dir.(string)] = true
	}
	if len(dirs) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("objects are missing or unreadable, for example below %s. This run copies their records again if the cluster "+
		"still has them. Check the bucket's lifecycle rules, and run a backup with --verify", slices.Min(slices.Collect(maps.Keys(dirs))))}
}
