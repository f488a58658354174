package shards

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"
	"time"

	"shardstream/broker/membership/link"
	"shardstream/broker/storage/recordlog"
	"shardstream/internal/wait"
	"shardstream/placement"
	pb "shardstream/proto/shardstream/v1"
)

// The controller places replicas by the disks' usage, so each node reports its own. If the disk is above its high-water
// mark, the report also asks for an eviction: the shard leaders then move the older records to the archive early.

const (
	// reportEvery is the time between two reports of a disk, and reportOften that time while a disk is filling up.
	reportEvery = time.Second
	reportOften = 250 * time.Millisecond
	// reportCost is added to that time for each replica, so that reports take a fixed share of the CPU.
	reportCost = 200 * time.Microsecond
	// evictionLead is about how long an eviction takes from the request to the free space.
	evictionLead = 3 * time.Second
	// evictionDepth is how far below the high-water mark an eviction takes a disk, and minEviction the least that is worth
	// one. Both are shares of the capacity.
	evictionDepth = 0.10
	minEviction   = 0.01
)

// diskReporter reports this node's disk to the controller, and asks for room if the disk is above its high-water mark.
type diskReporter struct {
	host      *Host
	control   *link.Control
	highWater float64
	last      atomic.Pointer[pb.DiskReport]

	// Owned by run.
	missing  int64 // bytes for copies that wait
	lastUsed int64
	lastAt   time.Duration
}

func (r *diskReporter) run(ctx context.Context) {
	for wait.For(ctx, r.report(ctx)) == nil {
	}
}

// report sends one report, and returns the time until the next.
func (r *diskReporter) report(ctx context.Context) time.Duration {
	usage := r.host.records.Measure()
	disk := placement.Disk{Capacity: usage.Capacity, Used: usage.Used}
	report := &pb.DiskReport{
		ClusterId: r.control.ClusterID(), NodeId: r.control.Node, Incarnation: r.host.incarnation,
		Capacity: usage.Capacity, Used: usage.Used, Replicas: usage.Replicas, BlockSavings: usage.BlockSavings,
		EvictBeforeMs: r.evictBefore(disk),
	}
	r.last.Store(report)
	ctx, cancel := context.WithTimeout(ctx, 2*reportEvery)
	defer cancel()
	response, err := r.control.ReportDisk(ctx, report) // it fails without a raft leader
	r.host.Archive.Evict(response.GetEvictBeforeMs(), r.host.leadingShards)
	r.missing = response.GetMissingBytes()
	pause := reportEvery
	if err == nil && (disk.Usage() > r.highWater/2 || len(response.EvictBeforeMs) > 0) {
		pause = reportOften
	}
	return pause + time.Duration(len(usage.Replicas))*reportCost
}

// evictBefore returns the arrival time before which records should leave this disk for the archive, or 0.
//
// It asks for an eviction if the disk will pass its high-water mark within evictionLead at its present growth, or if the
// controller needs room for copies. The eviction should take the disk evictionDepth below the mark, and free at least what
// the copies lack and twice minEviction. If the disk is almost full, it asks for all records that the archive takes.
func (r *diskReporter) evictBefore(disk placement.Disk) int64 {
	now, soon := r.host.clock.Since(), int64(0)
	if r.lastAt != 0 && now > r.lastAt {
		soon = max(0, int64(float64(disk.Used-r.lastUsed)*float64(evictionLead)/float64(now-r.lastAt)))
		soon = min(soon, disk.Capacity/4) // a burst must not empty the disk
	}
	r.lastUsed, r.lastAt = disk.Used, now
	wanted := max(r.missing, soon-disk.Room(r.highWater-evictionDepth), int64(2*minEviction*float64(disk.Capacity)))
	switch {
	case disk.Fits(soon, r.highWater) && r.missing == 0:
		return 0
	case !disk.Fits(0, placement.AbortLimit): // the oldest records may be in shards that can't be archived now
		wanted = disk.Used
	}
	var periods []recordlog.Period
	state := r.host.meta.State()
	r.host.each(func(s *hosted) {
		if r.host.Archive.Takes(state.Stream(uint64(s.Key().Shard.Stream))) {
			periods = s.log.AppendPeriods(periods)
		}
	})
	ms, bytes := oldest(periods, wanted)
	if float64(bytes) < minEviction*float64(disk.Capacity) {
		return 0
	}
	return ms
}

// oldest returns the earliest time before which the periods have the wanted bytes, or else all their bytes.
func oldest(periods []recordlog.Period, wanted int64) (beforeMs, bytes int64) {
	slices.SortFunc(periods, func(x, y recordlog.Period) int { return cmp.Compare(x.LastMs, y.LastMs) })
	for _, p := range periods {
		if bytes >= wanted {
			break
		}
		beforeMs, bytes = p.LastMs+1, bytes+p.Bytes
	}
	return beforeMs, bytes
}

// DiskUsage returns the share of this node's capacity that its replicas used at the last report, at most 1.
func (h *Host) DiskUsage() float64 {
	r := h.disk.last.Load()
	return min(1, placement.Disk{Capacity: r.GetCapacity(), Used: r.GetUsed()}.Usage())
}
