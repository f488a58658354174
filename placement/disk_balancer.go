package placement

import (
	"cmp"
	"maps"
	"slices"

	"shardstream/stream"
)

const (
	// littleData is the share of the smallest disk up to which all shards together are too small for their sizes to matter.
	littleData = 0.05
	// lightShard is the share of the average size below which a shard is left to the CountBalancer.
	lightShard = 0.01
)

// A DiskBalancer plans moves by disk usage. It models each disk as it will be when the running moves have ended. Shards that
// are too small to matter are left to the CountBalancer, which evens out their number.
type DiskBalancer struct {
	groups groupIndex
	disks  map[stream.NodeID]*modelDisk // of the groups' brokers
	sets   [][]*modelDisk               // for each group, its disks
	heavy  map[stream.ShardID]*heavyShard
}

type modelDisk struct {
	Disk
	takes bool // the broker may get replicas
	sheds bool // shards may leave the broker because it is above the high-water mark
}

// A heavyShard is large enough that the DiskBalancer places it.
type heavyShard struct {
	Shard
	home  int          // the group that the shard is in or going to, or -1
	on    []*modelDisk // where the model counts the shard
	moved bool         // by the plan
}

// SizesMatter reports whether shards with this total size can make the usages of disks with these capacities differ much.
func SizesMatter(bytes int64, capacities map[string]int64) bool {
	return len(capacities) > 0 && float64(bytes) > littleData*float64(slices.Min(slices.Collect(maps.Values(capacities))))
}

// NewDiskBalancer returns a DiskBalancer for all shards of a cluster. Their replicas must be listed the oldest first. A broker that
// capacities lacks counts with the median.
func NewDiskBalancer(shards []Shard, groups []Group, capacities map[string]int64) *DiskBalancer {
	b := &DiskBalancer{
		groups: indexGroups(groups),
		disks:  make(map[stream.NodeID]*modelDisk),
		heavy:  make(map[stream.ShardID]*heavyShard),
	}
	for node := range b.groups.of {
		b.disks[node] = &modelDisk{Disk: Disk{Capacity: WeightOf(capacities, string(node))}}
	}
	for _, nodes := range groups {
		var set []*modelDisk
		for _, node := range nodes {
			set = append(set, b.disks[node])
		}
		b.sets = append(b.sets, set)
	}
	var total int64
	for _, sh := range shards {
		total += sh.Bytes
	}
	matters := len(groups) > 1 && SizesMatter(total, capacities)
	// First count each shard on all its present brokers. That includes light shards, which take space although they do not move
	// here.
	all := make([]heavyShard, len(shards))
	for i, sh := range shards {
		var on []*modelDisk
		for _, r := range sh.Replicas {
			if d := b.disks[r.Node]; d != nil && !r.Lost {
				on = append(on, d)
			}
		}
		all[i].Shard = sh
		all[i].countOn(on)
	}
	// Then count each shard only on its home. The moving shards that come later still count on both their old and new brokers, so
	// each choice of a home takes those moves into account.
	slices.SortFunc(all, func(x, y heavyShard) int { return compareIDs(x.ID, y.ID) })
	for i := range all {
		sh := &all[i]
		sh.home = b.groups.homeOf(sh.Shard, b.load)
		if sh.home >= 0 && sh.Factor == len(groups[0]) {
			sh.countOn(b.sets[sh.home])
		}
		if matters && sh.Factor == GroupSize && float64(sh.Bytes) >= lightShard*float64(total)/float64(len(all)) {
			b.heavy[sh.ID] = sh
		}
	}
	return b
}

// countOn moves the shard's bytes in the model from its previous disks to these.
func (sh *heavyShard) countOn(disks []*modelDisk) {
	for _, d := range sh.on {
		d.Used -= sh.Bytes
	}
	for _, d := range disks {
		d.Used += sh.Bytes
	}
	sh.on = disks
}

// load returns the sum of the usages of a group's disks.
func (b *DiskBalancer) load(group int) (sum float64) {
	for _, d := range b.sets[group] {
		sum += d.Usage()
	}
	return sum
}

// Decides reports whether the DiskBalancer places a shard.
func (b *DiskBalancer) Decides(id stream.ShardID) bool { return b.heavy[id] != nil }

// Home returns the group that a shard is in or going to, or nil. Decides must be true for the shard.
func (b *DiskBalancer) Home(id stream.ShardID) Group {
	if g := b.heavy[id].home; g >= 0 {
		return b.groups.all[g]
	}
	return nil
}

// Used returns the bytes on each broker of the groups, after the running moves and those of Plan.
func (b *DiskBalancer) Used() map[string]int64 {
	used := make(map[string]int64)
	for node, d := range b.disks {
		used[string(node)] = d.Used
	}
	return used
}

// interleaved returns the shards that may move, in an order that mixes the streams. So each stream moves in
// proportion, and a large one ends up spread.
func (b *DiskBalancer) interleaved(movable func(stream.ShardID) bool) (shards []*heavyShard) {
	for id, sh := range b.heavy {
		if len(sh.Replicas) == sh.Factor && movable(id) {
			shards = append(shards, sh)
		}
	}
	// Multiplying by 2^64 divided by the golden ratio (Fibonacci hashing) scatters consecutive ids evenly and deterministically.
	const goldenRatio = 0x9e3779b97f4a7c15
	rank := func(id stream.ShardID) uint64 { return (uint64(id.Stream)<<20 + uint64(id.Number)) * goldenRatio }
	slices.SortFunc(shards, func(x, y *heavyShard) int { return cmp.Or(cmp.Compare(rank(x.ID), rank(y.ID)), compareIDs(x.ID, y.ID)) })
	return shards
}
