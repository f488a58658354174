package backup

import (
	"cmp"
	"slices"
	"sync"

	"shardstream/stream"
)

// This file tracks what the bucket has during a run, so that the run copies only the rest. Two copies of a
// cluster can write different chunks for the same offsets. So a backup pins its newest chunks by their checksums,
// and the next run compares the last record of each shard's last chunk, its tip, with the cluster.

const (
	// earlierPins is how many chunks of earlier runs a part pins. A slow run of a copy of the cluster can
	// still add rivals to those chunks.
	earlierPins = 8
	// tipsCompared limits the reads with which a run compares a shard with its chunks.
	tipsCompared = 3
)

// stock is what the bucket has of one shard in one era, as far as a run knows.
type stock struct {
	previous part  // in the series' last backup; empty if that has none
	held     spans // the offsets that need no copy
	loose    spans // those of held whose chunks are in the shard's directory
	holes    spans // those of held without records
	// pins has all of this cluster's packed chunks that end after pinnedFrom.
	pins       []pin
	pinnedFrom uint64
	tips       []tip // the last chunks that no other chunk follows, the highest first. There are several if runs have overlapped
}

type pin struct {
	crc uint32
	end uint64
}

// tip describes the end of a chunk.
type tip struct {
	End    uint64
	LastMs int64
	Hole   bool `json:",omitempty"`
}

func tipOf(c object) tip { return tip{c.To, c.LastMs, c.isHole()} }

// stockOf returns what a backup says that the bucket has.
func stockOf(p *part) *stock {
	s := &stock{previous: *p, held: p.Beyond.with(p.Start, p.End), loose: p.Loose, holes: p.Holes, pinnedFrom: p.PinnedFrom}
	for i, crc := range p.Pins {
		end := p.End
		if i < len(p.PinEnds) {
			end = p.PinEnds[i]
		}
		s.pins = append(s.pins, pin{crc, end})
	}
	if p.Tip.End > 0 {
		s.tips = []tip{p.Tip}
	}
	s.dropOldPins()
	return s
}

// dropOldPins keeps the earlierPins pins with the highest ends. It raises pinnedFrom to the end of the dropped ones, so that
// their chunks count without a pin.
func (s *stock) dropOldPins() {
	slices.SortStableFunc(s.pins, func(x, y pin) int { return cmp.Compare(x.end, y.end) })
	if n := len(s.pins) - earlierPins; n > 0 {
		s.pinnedFrom = max(s.pinnedFrom, s.pins[n-1].end)
		s.pins = slices.Delete(s.pins, 0, n)
	}
}

// see notes a chunk's tip for the comparison with the cluster. It replaces the tip of the chunk that this one continues, and
// keeps only the highest tipsCompared tips.
func (s *stock) see(c object) {
	s.tips = slices.DeleteFunc(s.tips, func(t tip) bool { return t.End == c.From || t == tipOf(c) })
	s.tips = append(s.tips, tipOf(c))
	slices.SortStableFunc(s.tips, func(x, y tip) int { return cmp.Compare(y.End, x.End) })
	s.tips = s.tips[:min(len(s.tips), tipsCompared)]
}

// add notes that the backup may use a chunk from an offset on.
func (s *stock) add(c object, from uint64, isLoose bool) {
	if c.isHole() {
		s.holes = s.holes.plus(spans{{from, c.To}}.minus(s.held))
	} else {
		s.holes = s.holes.without(from, c.To)
	}
	s.held = s.held.with(from, c.To)
	if isLoose {
		s.loose = s.loose.with(from, c.To)
	}
	s.pins = append(s.pins, pin{c.CRC, c.To})
	s.see(c)
}

// forget makes the run copy some offsets again.
func (s *stock) forget(lost spans) {
	s.held = s.held.minus(lost)
	s.loose = s.loose.minus(lost)
	s.holes = s.holes.minus(lost)
}

// describe completes a part whose copy has ended.
func (s *stock) describe(p *part) {
	p.Holes = s.holes.within(p.Start, p.End)
	p.Beyond = s.held.within(p.End, unbounded).minus(s.holes)
	p.Loose = s.loose.within(p.Start, p.End).plus(s.loose.within(p.End, unbounded).minus(s.holes))
	p.Pins, p.PinEnds = nil, nil
	p.PinnedFrom = s.pinnedFrom
	for _, x := range s.pins {
		p.Pins, p.PinEnds = append(p.Pins, x.crc), append(p.PinEnds, x.end)
	}
	if len(s.tips) > 0 {
		p.Tip = s.tips[0]
	}
}

// inventory is what the bucket has of a series, as far as a run knows.
type inventory struct {
	// mu guards the maps. One goroutine at a time works on a shard's stock. A stream's packSet has the lock of its packer.
	mu     sync.Mutex
	stocks map[shardEra]*stock
	packs  map[stream.StreamID]*packSet
}

type shardEra struct {
	shard stream.ShardID
	era   uint32
}

// newInventory returns what a backup says that the bucket has. last may be nil. It omits a part that has records but no pins.
// Such a part comes from a release that did not list holes, so the run must find its chunks in the bucket.
func newInventory(last *manifest) *inventory {
	v := &inventory{stocks: make(map[shardEra]*stock), packs: make(map[stream.StreamID]*packSet)}
	if last == nil {
		return v
	}
	for _, p := range last.Parts {
		if mayHideHoles := len(p.Pins) == 0 && p.Start < p.End; !mayHideHoles {
			v.stocks[shardEra{p.Shard, p.Era}] = stockOf(p)
		}
	}
	for id, set := range last.Packs {
		v.packs[id] = new(*set)
	}
	return v
}

func (v *inventory) of(p *part) *stock {
	v.mu.Lock()
	defer v.mu.Unlock()
	key := shardEra{p.Shard, p.Era}
	if v.stocks[key] == nil {
		v.stocks[key] = new(stock)
	}
	return v.stocks[key]
}

func (v *inventory) packsOf(id stream.StreamID) *packSet {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.packs[id] == nil {
		v.packs[id] = new(packSet)
	}
	return v.packs[id]
}
