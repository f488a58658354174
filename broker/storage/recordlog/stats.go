package recordlog

import (
	"sync/atomic"
	"time"
)

// Stats holds the log's gauges, and its counters since Open.
type Stats struct {
	Appends       int64
	AppendBytes   int64
	Throttled     int64 // appends refused because too many bytes waited for the disk
	Frames        int64
	Fdatasyncs    int64 // syncs of journal frames
	Checkpoints   int64
	Spills        int64 // writes to segments and shared files
	ScrubbedBytes int64
	Corruption    int64 // damaged ranges found since Open

	Replicas     int64
	OpenSegments int64
	RecentBytes  int64 // size of all batches in memory
	JournalSize  int64 // bytes in the files that recovery would read
	SharedBytes  int64 // size of the shared files
	UntriedBytes int64 // size of the plain batches that may shrink in blocks
	DiskFree     int64
	DiskFull     bool

	BackgroundWindow int // bytes of background I/O that may be in flight
	BackgroundWait   time.Duration
}

type counters struct {
	appends, appendBytes, throttled, frames        atomic.Int64
	checkpoints, spills, scrubbedBytes, corruption atomic.Int64
}

// AppendedBytes returns Stats().AppendBytes. It takes no lock.
func (l *Log) AppendedBytes() int64 { return l.counters.appendBytes.Load() }

func (l *Log) Stats() Stats {
	c := &l.counters
	l.mu.RLock()
	replicas := len(l.replicas)
	l.mu.RUnlock()
	return Stats{
		Appends: c.appends.Load(), AppendBytes: c.appendBytes.Load(), Throttled: c.throttled.Load(),
		Frames: c.frames.Load(), Fdatasyncs: c.frames.Load(), Checkpoints: c.checkpoints.Load(), Spills: c.spills.Load(),
		ScrubbedBytes: c.scrubbedBytes.Load(), Corruption: c.corruption.Load(),
		Replicas: int64(replicas), OpenSegments: int64(l.cache.size()), RecentBytes: l.recentBytes.Load(),
		JournalSize: l.journal.liveBytes(), SharedBytes: l.shared.bytes.Load(), DiskFree: l.leastFree(), DiskFull: l.DiskFull(),
		BackgroundWindow: l.io.Window(), BackgroundWait: l.io.Waited(), UntriedBytes: l.compression.pending.Load(),
	}
}
