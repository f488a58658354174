package gray

import (
	"cmp"
	"slices"
	"time"

	"shardstream/internal/netpath"
	pb "shardstream/proto/shardstream/v1"
)

// This file finds a broker whose disk is far slower than those of its peers. Each broker reports the median latency
// of its journal's syncs, and the Judge compares those once a second, which is a round. A busy broker would look slow
// beside idle ones, so it is compared only with brokers that write at least half as much.

const (
	// minSlowSync is the least latency of a slow disk. A spinning disk needs about 10 ms.
	minSlowSync = 50 * time.Millisecond
	// syncWindow is the time over which a broker takes the median of its syncs.
	syncWindow = 3 * time.Second
	// diskRounds is how many consecutive rounds must find a disk slow. They span more than syncWindow, so one slow sync is not enough.
	diskRounds = 5
	// lightWrites is a rate, in bytes per second, that is too low to make a healthy disk slow.
	lightWrites = 4 << 20
	// namedPeers is how many faster brokers a new finding needs, and names.
	namedPeers = 2
)

// Disk is this node's disk. Its functions must not wait for the disk.
type Disk struct {
	SyncTime    func(window time.Duration) time.Duration // the median of the syncs in the window; 0 without any
	Written     func() int64                             // bytes of records since the start
	IsSaturated func() bool
	Probe       func() // causes a sync, even if there is nothing to write
}

// measureDisk updates the disk's part of the evidence. Run calls it once a second.
func (d *Detector) measureDisk() {
	written := d.cfg.Disk.Written()
	d.disk.Store(&pb.DiskLatency{
		SyncNs:         int64(d.cfg.Disk.SyncTime(syncWindow)),
		Saturated:      d.cfg.Disk.IsSaturated(),
		LagNs:          int64(d.cfg.Lag()),
		BytesPerSecond: (d.disk.Load().GetBytesPerSecond() + written - d.written) / 2, // a moving average
	})
	d.written = written
	if d.cfg.Verdicts().GetProbeDisks() {
		d.cfg.Disk.Probe()
	}
}

// SyncTime returns the recent latency of this node's disk, or 0 if it is unknown. It takes no lock.
func (d *Detector) SyncTime() time.Duration { return time.Duration(d.disk.Load().GetSyncNs()) }

// syncTimeOf returns a disk's latency without the scheduling delay.
func syncTimeOf(disk *pb.DiskLatency) time.Duration {
	return time.Duration(max(0, disk.GetSyncNs()-disk.GetLagNs()))
}

// reviewDiskLocked counts one round, and returns a finding if a broker's disk has been an outlier for long enough.
func (j *Judge) reviewDiskLocked(node string) *pb.SlowBroker {
	b, faster := j.brokers[node], j.fasterDisksLocked(node)
	isNew := b.verdict == nil // one peer can confirm a verdict, which therefore survives the failure of another
	if len(faster) == 0 || (isNew && len(faster) < namedPeers) {
		b.slowDiskRounds = 0
		return nil
	}
	b.slowDiskRounds++
	if isNew && b.slowDiskRounds < diskRounds {
		return nil
	}
	syncNs := func(node string) int64 { return j.brokers[node].evidence.Disk.SyncNs }
	slices.SortFunc(faster, func(x, y string) int { return cmp.Compare(syncNs(y), syncNs(x)) })
	return &pb.SlowBroker{
		NodeId: node, Signal: pb.SlowSignal_SLOW_SIGNAL_DISK, TookNs: syncNs(node),
		Peers: slices.Sorted(slices.Values(faster[:min(len(faster), namedPeers)])), PeersTookNs: syncNs(faster[0]),
	}
}

// fasterDisksLocked returns the brokers that sync far faster than a broker, if most of those with a comparable load do.
func (j *Judge) fasterDisksLocked(node string) (faster []string) {
	own := j.brokers[node].evidence.GetDisk()
	took := syncTimeOf(own)
	if took < minSlowSync {
		return nil
	}
	peers := j.peersWritingLocked(node, own.BytesPerSecond/2)
	if len(peers) < namedPeers && own.BytesPerSecond <= lightWrites {
		peers = j.peersWritingLocked(node, 0)
	}
	for peer, disk := range peers {
		if netpath.IsFarSlower(took, time.Duration(disk.SyncNs), 0) {
			faster = append(faster, peer)
		}
	}
	if len(faster) <= len(peers)/2 {
		return nil
	}
	return faster
}

// peersWritingLocked returns the disks of the other brokers that have synced recently, and write at least at the given rate.
func (j *Judge) peersWritingLocked(node string, bytesPerSecond int64) map[string]*pb.DiskLatency {
	peers := make(map[string]*pb.DiskLatency)
	for peer, b := range j.brokers {
		if disk := b.evidence.GetDisk(); peer != node && disk.GetSyncNs() > 0 && disk.BytesPerSecond >= bytesPerSecond {
			peers[peer] = disk
		}
	}
	return peers
}
