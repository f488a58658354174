package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"shardstream/internal/bucket"
	"shardstream/internal/parallel"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// A sweep is the archive's garbage collection, which the raft leader runs every hour. It deletes the chunks to which
// the metadata no longer refers. Most sweeps list only the directories of shards whose start has moved, or that are
// gone, so idle shards cost no request.

const (
	// grace is how long a chunk stays after the metadata has stopped naming it (T2).
	grace = time.Hour
	// wholeEvery is how often a sweep looks at all chunks, for those that no change of the metadata leads to.
	wholeEvery = 24 * time.Hour
	// callsAtOnce limits the concurrent calls of a sweep.
	callsAtOnce = 32
	// rangesAtOnce is how many ranges a sweep lists before it deletes what it has found.
	rangesAtOnce = 256
	// shardsPerRange divides a sweep of all chunks into ranges.
	shardsPerRange = 100
	// firstKeys is how many keys a sweep asks for first. Few chunks of a shard expire in an hour.
	firstKeys = 64
)

// sweepForever deletes garbage while this node is the raft leader. It decides by metadata that is an
// hour old by the monotonic clock (T2). That is safe, because garbage never becomes needed again.
func (a *Archive) sweepForever(ctx context.Context) {
	var swept *metadata.State // of the last complete sweep; nil makes the next sweep look at all chunks
	var wholeAt time.Time
	for {
		old := a.control.Meta.State()
		if wait.For(ctx, grace) != nil {
			return
		}
		var err error
		if !a.control.Meta.IsLeader() || a.usable() != nil {
			swept = nil
		} else {
			if swept == nil || time.Since(wholeAt) >= wholeEvery {
				swept, wholeAt = nil, time.Now()
			}
			var done bool
			if done, err = a.sweep(ctx, swept, old); err != nil {
				err = fmt.Errorf("can't delete expired chunks: %w", err)
			} else if done {
				swept = old
			}
		}
		if ctx.Err() == nil {
			a.fail(&a.sweepFailure, err)
		}
	}
}

// noteOwnership notes if a successor owns the archive. Both clusters may run, and share the older chunks.
func (a *Archive) noteOwnership(cluster *pb.ClusterInfo, markers []string) {
	if i := slices.IndexFunc(markers, func(key string) bool { return key > ownershipKey(cluster) }); i >= 0 {
		a.fail(&a.rival, fmt.Errorf("%s shows that a recovered cluster has replaced this cluster, so no chunk is deleted: stop this cluster. If the recovery was only a drill, stop the recovered cluster, and delete that object", markers[i]))
	}
}

// mayDelete reports whether no other cluster has lately shown that it may need this cluster's chunks (T2, T4).
func (a *Archive) mayDelete(ctx context.Context, cluster *pb.ClusterInfo) (bool, error) {
	markers, err := a.markers(ctx, cluster)
	if err != nil || len(markers) == 0 {
		return false, err
	}
	a.noteOwnership(cluster, markers)
	if _, err := a.survey(ctx); errors.Is(err, errCopy) {
		return false, nil // the rounds report it
	} else if err != nil {
		return false, err
	}
	rival := a.rival.Load()
	return rival == nil || time.Since(rival.at) >= grace, nil
}

// keyRange is the keys below prefix that are greater than after, and not greater than until.
type keyRange struct{ prefix, after, until string }

func wholeDir(dir string) keyRange { return keyRange{prefix: dir, until: dir + afterAll} }

// allRanges divides the cluster's directory into ranges with about the same number of archived shards.
func allRanges(state *metadata.State) (ranges []keyRange) {
	cluster := state.Cluster().GetId()
	var dirs []string
	for _, s := range state.Streams() {
		for _, sh := range state.Shards(s.Id) {
			if sh.Archive != nil {
				dirs = append(dirs, dirOf(cluster, stream.ShardID{Stream: stream.StreamID(s.Id), Number: sh.Number}, 0))
			}
		}
	}
	slices.Sort(dirs)
	rest := wholeDir(chunksDir + cluster + "/")
	for i := shardsPerRange; i < len(dirs); i += shardsPerRange {
		ranges = append(ranges, keyRange{prefix: rest.prefix, after: rest.after, until: dirs[i]})
		rest.after = dirs[i]
	}
	return append(ranges, rest)
}

// changedRanges returns the directories in which chunks may have become garbage between two states.
func changedRanges(swept, state *metadata.State) (ranges []keyRange) {
	cluster := state.Cluster().GetId()
	addStream := func(id uint64) { ranges = append(ranges, wholeDir(fmt.Sprintf("%s%s/%d/", chunksDir, cluster, id))) }
	for id := swept.Cluster().GetNextStreamId(); id < state.Cluster().GetNextStreamId(); id++ {
		if state.Stream(id) == nil { // neither state has the stream
			addStream(id)
		}
	}
	for _, e := range metadata.Diff(swept, state) {
		for _, id := range e.RemovedStreams {
			addStream(id)
		}
		for _, sh := range e.Shards {
			was := swept.Shard(sh.StreamId, sh.Number)
			if garbageEnd(sh) == garbageEnd(was) {
				continue
			}
			for era := range max(metadata.Era(was), metadata.Era(sh)) + 1 {
				ranges = append(ranges, wholeDir(dirOf(cluster, metadata.ShardID(sh), era)))
			}
		}
	}
	return ranges
}

// sweep deletes the chunks that state does not name, and reports whether it has finished. It deletes only
// this cluster's chunks. If swept is not nil, it looks only where the metadata has changed since swept.
func (a *Archive) sweep(ctx context.Context, swept, state *metadata.State) (bool, error) {
	var ranges []keyRange
	if swept == nil {
		ranges = allRanges(state)
	} else {
		ranges = changedRanges(swept, state)
	}
	for len(ranges) > 0 {
		n := min(len(ranges), rangesAtOnce)
		found, errs := make([][]string, n), make([]error, n)
		parallel.Each(ranges[:n], callsAtOnce, func(i int, _ keyRange) { found[i], errs[i] = a.nextGarbage(ctx, state, &ranges[i]) })
		if err := cmp.Or(errs...); err != nil {
			return false, err
		}
		ranges = slices.DeleteFunc(ranges, func(r keyRange) bool { return r.after >= r.until })
		for gone := range slices.Chunk(slices.Concat(found...), bucket.PageSize) {
			if may, err := a.mayDelete(ctx, state.Cluster()); !may {
				return false, err
			}
			errs := make([]error, len(gone))
			parallel.Each(gone, callsAtOnce, func(i int, key string) {
				if errs[i] = a.delete(ctx, key); errs[i] == nil {
					a.deleted.Add(1)
				}
			})
			if err := cmp.Or(errs...); err != nil {
				return false, err
			}
		}
	}
	return true, nil
}

// nextGarbage lists one page of a range, returns its garbage, and moves the range's start past the page.
func (a *Archive) nextGarbage(ctx context.Context, state *metadata.State, r *keyRange) (gone []string, err error) {
	var keys []string
	if r.after == "" {
		ctx, cancel := bucket.UntilStalled(ctx, callTimeout)
		defer cancel()
		keys, err = bucket.ListFirst(ctx, a.cfg.Bucket, r.prefix, firstKeys)
	} else {
		keys, err = a.list(ctx, r.prefix, r.after)
	}
	if len(keys) == 0 {
		r.after = r.until
	}
	for _, key := range keys {
		if key <= r.after {
			continue
		}
		r.after = key
		if key > r.until {
			break
		}
		if is, dir := garbage(state, key); is {
			gone = append(gone, key)
		} else if dir != "" {
			r.after = dir + afterAll
		}
	}
	return gone, err
}

func (a *Archive) list(ctx context.Context, prefix, after string) ([]string, error) {
	ctx, cancel := bucket.UntilStalled(ctx, callTimeout)
	defer cancel()
	return a.cfg.Bucket.ListAfter(ctx, prefix, after)
}
