package model

import (
	"maps"
	"slices"

	"shardstream/test/harness/proctest"
)

const resumeFollower = "resume a lineage consumer"

// follower is a consumer that finds its shards as the KCL does with default settings. It learns of a child shard at the end
// of the parents, and starts at LATEST in an open shard that it has not reached that way.
type follower struct {
	leases map[string]string // checkpoints, by shard
	done   set               // the records that it has received, or that are older than its first start
}

// lineage starts a follower on each new stream. Reshards, trims and failovers accumulate until the follower resumes.
func lineage(w *world) {
	if w.seed < firstTrimSeed {
		return
	}
	all := newTable[follower](w)
	has := func(s *stream) bool { return all[s.name] != nil && !s.deleted && w.readable(s) }

	w.offerOn(resumeFollower, 2, has, func(s *stream) { w.resume(s, all[s.name]) })
	w.atEnd(func() {
		for _, s := range w.where(has) {
			w.resume(s, all[s.name])
		}
	})
	w.guarantee("a lineage consumer can start on a new stream", func() {
		for _, s := range w.live() {
			if all[s.name] == nil && w.readable(s) {
				all[s.name] = &follower{leases: map[string]string{}, done: set{}.with(values(s.records)...)}
				w.leaseAtLatest(s, all[s.name])
			}
		}
	})
}

// resume runs a follower until it has caught up. It must receive exactly the retained records that it has not processed.
func (w *world) resume(s *stream, f *follower) {
	f.leases = maps.Clone(f.leases)
	got := w.followLeases(s, f)
	skipped := w.leaseAtLatest(s, f)
	want := s.except(f.done)
	if missed := s.except(f.done.with(got...)); len(missed) > 0 {
		w.failf("a lineage consumer never receives %d of %d retained records, such as %s; it starts at LATEST in %v", len(missed), len(want), missed[0], skipped)
	}
	if len(got) != len(want) {
		w.failf("a lineage consumer receives %v, want %v", got, want)
	}
	w.checkFirstDeliveries(s.filter(func(r record) bool { return !f.done[r.Value] }), got)
	f.done = f.done.with(got...)
	w.meet("lineage", s, got...)
}

// followLeases reads each leased shard, and each child whose parents have all ended. It returns the values in the order of reading.
func (w *world) followLeases(s *stream, f *follower) (got []string) {
	unfinished := func(shard string) bool { return f.leases[shard] != shardEnd }
	for pending := slices.Sorted(maps.Keys(f.leases)); len(pending) > 0; pending = pending[1:] {
		shard := pending[0]
		read := w.readLease(s, shard, f.leases[shard])
		got, f.leases[shard] = append(got, read.values...), read.checkpoint
		for _, child := range read.children {
			if id := *child.ShardId; f.leases[id] == "" && !slices.ContainsFunc(child.ParentShards, unfinished) {
				f.leases[id] = trimHorizon
				pending = append(pending, id)
			}
		}
	}
	return got
}

// leaseAtLatest gives each open shard without a lease a checkpoint after its last record, and returns these shards.
func (w *world) leaseAtLatest(s *stream, f *follower) (shards []string) {
	for _, shard := range shardIDs(w.openShards(s)) {
		if f.leases[shard] == "" {
			f.leases[shard] = w.readLease(s, shard, trimHorizon).checkpoint
			shards = append(shards, shard)
		}
	}
	return shards
}

// readLease reads a shard after a checkpoint. Like the KCL, it treats an unknown shard as one that has ended without children.
func (w *world) readLease(s *stream, shard, checkpoint string) (read shardRead) {
	w.await(func() (err error) {
		read, err = w.readAfter(s, shard, checkpoint)
		if proctest.Code(err) == "ResourceNotFoundException" {
			read, err = shardRead{checkpoint: shardEnd}, nil
		}
		return err
	})
	return read
}
