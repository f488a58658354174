package recordlog

import (
	"cmp"
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"math"
	"path"
	"slices"
	"sync/atomic"

	"shardstream/broker/storage/ballast"
	"shardstream/broker/storage/recordlog/vfs"
	"shardstream/internal/wait"
)

// Disk is a file system that the node writes to.
type Disk struct {
	Folder string // the data directory, or the folder in it that is a mount or a link
	Free   int64  // bytes, less those that unflushed batches will take
}

// disk is a Disk whose free space the flusher measures. Each append and each new journal file lowers
// that figure at once, because producers can write more than the reserve between two checks.
type disk struct {
	folder string
	free   atomic.Int64
}

// space is what a Log knows of the free disk space.
type space struct {
	// The first checkSpace sets these three fields. The pointers are elements of disks.
	disks                   []*disk
	journalDisk, shardsDisk *disk

	full         atomic.Bool  // a write found a disk full; checkSpace clears the flag
	stored       atomic.Int64 // bytes of all replicas at the last Measure
	replicaShare atomic.Int64 // the capacity for each replica at the last Measure; 0 before the first
	inReserve    atomic.Bool  // the journal has grown into the disk reserve since the flusher last checked
	wasFull      atomic.Bool  // the result of DiskFull after the last checkSpace

	writeError atomic.Pointer[error] // see WriteError; the first checkSpace sets it

	// probeBackoff is the number of checks of the free space that skip the probe.
	probeBackoff atomic.Int64

	// outOfFiles is the number of checks of the free space for which OutOfFiles still holds.
	outOfFiles atomic.Int64
}

// DiskFull reports whether the log refuses appends because space is short on any disk.
func (l *Log) DiskFull() bool { return l.lacks(l.cfg.DiskReserve) }

func (l *Log) lacks(bytes int64) bool { return l.full.Load() || l.leastFree() < bytes }

// leastFree returns the free bytes of the fullest disk.
func (l *Log) leastFree() int64 {
	least := int64(math.MaxInt64)
	for _, d := range l.disks {
		least = min(least, d.free.Load())
	}
	return max(0, least)
}

// IsLowOnSpace reports whether the free space above the reserve is less than a quarter of the replicas' size at the last Measure.
func (l *Log) IsLowOnSpace() bool { return l.lacks(l.cfg.DiskReserve + l.stored.Load()/4) }

// Usage is the space of the replicas on the disk that holds their segments, in bytes.
type Usage struct {
	Used     int64
	Capacity int64            // the value of Used at which the log would refuse appends; at least 1
	Replicas map[uint64]int64 // by replica id, without empty replicas
	// BlockSavings has how much larger each replica would be without blocks, if it has any.
	BlockSavings map[uint64]int64
}

// Measure adds up the sizes of all replicas. IsLowOnSpace and the size of new segments follow the result.
func (l *Log) Measure() Usage {
	l.mu.RLock()
	all := slices.Collect(maps.Values(l.replicas))
	l.mu.RUnlock()
	u := Usage{Replicas: make(map[uint64]int64), BlockSavings: make(map[uint64]int64)}
	for _, r := range all {
		bytes, saved := r.Sizes()
		if bytes > 0 {
			u.Replicas[uint64(r.key.Replica)] = bytes
			u.Used += bytes
		}
		if saved > 0 {
			u.BlockSavings[uint64(r.key.Replica)] = saved
		}
	}
	free, err := l.measureFree(l.shardsDisk) // during a copy, the flusher's value is too old
	if err != nil {
		free = l.shardsDisk.free.Load() // checkSpace reports the error
	}
	u.Capacity = max(1, u.Used+free-l.cfg.DiskReserve)
	l.stored.Store(u.Used)
	l.replicaShare.Store(max(1, u.Capacity/int64(max(1, len(all)))))
	return u
}

// measureDisks updates the free space of each disk.
func (l *Log) measureDisks() {
	for _, d := range l.disks {
		free, err := l.measureFree(d)
		if err != nil {
			l.logger.Error("can't measure the free disk space", slog.String("folder", d.folder), slog.Any("error", err))
			continue
		}
		d.free.Store(free)
	}
}

// measureFree returns a new value for d.free.
func (l *Log) measureFree(d *disk) (int64, error) {
	var unflushed int64
	if d == l.shardsDisk {
		unflushed = l.unspilled.Load()
	}
	free, err := l.freeAt(d.folder)
	if errors.Is(err, fs.ErrNotExist) { // if the folder returns, it is on the data directory's disk
		free, err = l.freeAt(l.cfg.Dir)
	}
	return free - unflushed, err
}

// freeAt returns the bytes that the log can still use on a folder's file system.
func (l *Log) freeAt(folder string) (int64, error) {
	free, err := l.fs.Free(folder)
	if l.cfg.Borrowed != nil && free > l.cfg.DiskReserve { // the reserve must really be free
		free += l.cfg.Borrowed(folder)
	}
	return free, err
}

// Disks returns the file systems that the disk reserve protects, the fullest first.
func (l *Log) Disks() []Disk {
	disks := make([]Disk, len(l.disks))
	for i, d := range l.disks {
		disks[i] = Disk{d.folder, max(0, d.free.Load())}
	}
	slices.SortStableFunc(disks, func(a, b Disk) int { return cmp.Compare(a.Free, b.Free) })
	return disks
}

// findDisks looks for other file systems among the folders that the node writes to. That includes
// raft/, because the metadata needs the reserve too. Other entries of the data directory don't count:
// a link to a small volume with certificates must not stop appends.
func (l *Log) findDisks() {
	devices, _ := l.fs.(interface {
		Device(name string) (uint64, error)
	})
	byDevice := map[uint64]*disk{}
	l.disks = []*disk{{folder: l.cfg.Dir}}
	diskOf := func(folder string) *disk {
		if devices == nil {
			return l.disks[0]
		}
		device, err := devices.Device(folder)
		switch {
		case err != nil: // the node will create the folder
			return l.disks[0]
		case folder == l.cfg.Dir:
			byDevice[device] = l.disks[0]
		case byDevice[device] == nil:
			byDevice[device] = &disk{folder: folder}
			l.disks = append(l.disks, byDevice[device])
		}
		return byDevice[device]
	}
	shards, raft := path.Join(l.cfg.Dir, "shards"), path.Join(l.cfg.Dir, "raft")
	diskOf(l.cfg.Dir)
	l.journalDisk, l.shardsDisk = diskOf(l.journalDir()), diskOf(shards)
	for _, dir := range []string{shards, raft} {
		diskOf(dir)
		entries, _ := l.fs.List(dir) // the folder's owner reports errors
		for _, e := range entries {
			diskOf(path.Join(dir, e.Name))
		}
	}
}

// checkSpace measures the free space and updates the result of DiskFull. After Open, only the
// flusher calls it.
func (l *Log) checkSpace() {
	if n := l.outOfFiles.Load(); n > 0 {
		l.outOfFiles.CompareAndSwap(n, n-1)
	}
	was := l.wasFull.Load() || l.full.Load()
	if l.disks == nil {
		l.findDisks()
	}
	l.measureDisks()
	fullest := l.Disks()[0]
	var writeError error
	// Retry writes only when there is space for a whole journal file.
	if fullest.Free > l.cfg.DiskReserve && min(l.journalDisk.free.Load(), l.shardsDisk.free.Load()) > l.cfg.JournalFileSize {
		writeError = l.probeDisks()
	}
	l.setWriteError(writeError)
	// If the journal has a disk of its own, retention frees nothing there. When that disk has no room for another journal file,
	// ask for an early checkpoint.
	if l.journalDisk != l.shardsDisk && l.spaceLeft() < l.cfg.JournalFileSize {
		l.inReserve.Store(true)
	}
	free, reserve := slog.Int64("free", fullest.Free), slog.Int64("reserve", l.cfg.DiskReserve)
	isFull := l.DiskFull()
	l.wasFull.Store(isFull)
	if isFull && !was {
		l.logger.Warn("the disk is almost full: appends are refused until space is freed", slog.String("folder", fullest.Folder), free, reserve)
	} else if was && !isFull {
		l.logger.Info("the disk has space again: appends are accepted", free, reserve)
	}
	if !l.DiskFull() {
		wait.Wake(l.journal.freed)
		wait.Wake(l.journal.prepare)
	}
}

// setFull makes the log refuse appends until checkSpace finds space. If only file descriptors are short,
// appends continue as long as the journal and the memory have room.
func (l *Log) setFull(err error) {
	if vfs.IsOutOfFiles(err) {
		l.cache.closeIdle()
		if l.outOfFiles.Swap(outOfFilesChecks) == 0 {
			l.logger.Warn("the process has too many open files: raise its limit (ulimit -n, LimitNOFILE)", slog.Any("error", err))
		}
		return
	}
	if !l.full.Swap(true) {
		l.logger.Warn("the disk is full, appends are refused", slog.Any("error", err))
	}
}

// spaceLeft returns the number of free bytes above the reserve on the journal's disk.
func (l *Log) spaceLeft() int64 { return l.journalDisk.free.Load() - l.cfg.DiskReserve }

// outOfFilesChecks is the number of checks of the free space, one per tick, for which OutOfFiles stays true after a failure. It
// bridges the pauses between retries, so that the result does not flap.
const outOfFilesChecks = 10

// OutOfFiles reports whether a read or a write has lately failed because the process has too many open files.
func (l *Log) OutOfFiles() bool { return l.outOfFiles.Load() > 0 }

// spend runs a write to a folder of the data directory that must succeed on a full disk (I30). It frees a part of the ballast
// if necessary, and may call write again. Only the real file system has a ballast.
func (l *Log) spend(folder string, write func() error) error {
	if _, onDisk := l.fs.(vfs.Disk); !onDisk {
		return write()
	}
	return ballast.For(l.cfg.Dir, folder).Spend(write)
}
