package recordlog

import (
	"log/slog"
	"sync/atomic"
)

// space is what a Log knows of the free disk space.
type space struct {
	free         atomic.Int64 // free bytes on the disk at the last check
	full         atomic.Bool  // a write found the disk full; checkSpace clears the flag
	spaceChecked bool         // checkSpace has run; after Open, only the flusher uses this field
	inReserve    atomic.Bool  // an append has used the disk reserve since the flusher last checked
}

// DiskFull reports whether the log refuses appends because space is short.
func (l *Log) DiskFull() bool { return l.lacks(l.cfg.DiskReserve) }

func (l *Log) lacks(bytes int64) bool { return l.full.Load() || l.free.Load() < bytes }

// checkSpace measures the free space and updates the result of DiskFull.
func (l *Log) checkSpace() {
	free, err := l.fs.Free(l.cfg.Dir)
	if err != nil {
		l.logger.Error("can't measure the free disk space", slog.Any("error", err))
		return
	}
	was := l.DiskFull()
	if !l.spaceChecked {
		l.spaceChecked, was = true, false
	}
	l.free.Store(free)
	// Retry writes only when there is space for a whole journal file.
	if free > max(l.cfg.DiskReserve, l.cfg.JournalFileSize) {
		l.full.Store(false)
	}
	if is := l.DiskFull(); is && !was {
		l.logger.Warn("the disk is almost full: appends are refused until space is freed", slog.Int64("free", free), slog.Int64("reserve", l.cfg.DiskReserve))
	} else if was && !is {
		l.logger.Info("the disk has space again: appends are accepted", slog.Int64("free", free), slog.Int64("reserve", l.cfg.DiskReserve))
	}
	if !l.DiskFull() {
		signal(l.journal.freed)
		signal(l.journal.prepare)
	}
}

// setFull makes the log refuse appends until checkSpace finds space.
func (l *Log) setFull(err error) {
	if !l.full.Swap(true) {
		l.logger.Warn("the disk is full, appends are refused", slog.Any("error", err))
	}
}

// spaceLeft returns the number of free bytes above the reserve.
func (l *Log) spaceLeft() int64 { return l.free.Load() - l.cfg.DiskReserve }
