package recordlog

import (
	"cmp"
	"errors"
	"log/slog"
	"maps"
	"math"
	"slices"

	"shardstream/broker/storage/recordlog/vfs"
)

// On a full disk, deleted and expired pieces must free their space at once (I30). The mover can't always do
// that, because it needs room for a copy of the other pieces. So the log punches holes into the shared files.

// reclaim frees the unused parts of the shared files if the disk is full. Only the mover calls it.
func (l *Log) reclaim(stop <-chan struct{}) error {
	if !l.DiskFull() || l.shared.bytes.Load() == 0 {
		return nil
	}
	needed, total, _ := l.countPieces()
	// If the unused bytes have changed since the last attempt, first try the cheap way: on a full disk, a checkpoint punches
	// holes into the closed shared files (see commit).
	if unused := l.shared.bytes.Load() - total; unused != l.shared.reclaimed {
		l.closeShared()
		if err := l.saveManifest(); err != nil {
			return err
		}
		// A checkpoint punches only while the disk is full. If it is not, the attempt does not count, because the disk can
		// become full again when the ballast is refilled.
		if l.DiskFull() {
			l.shared.reclaimed = unused
		}
		return nil // the next check of the free space shows whether that was enough
	}
	// Punching was not enough: pieces are often smaller than a page, and some file systems have no holes. So empty the oldest
	// files. Of the prefixes that the disk has room to copy, choose the one that frees the most bytes beyond its copies.
	var gain, best int64
	var below uint32
	room := l.roomToMove()
	l.shared.mu.Lock()
	for _, n := range slices.Sorted(maps.Keys(l.shared.files)) {
		room -= needed[n]
		if room < 0 {
			break
		}
		file := l.shared.files[n]
		gain += file.size - file.punched - needed[n]
		if gain > best {
			best, below = gain, n+1
		}
	}
	l.shared.mu.Unlock()
	if below == 0 {
		return nil
	}
	return l.moveAll(below, stop)
}

// roomToMove returns the bytes that a round of the mover may write. Until the round deletes the files,
// their pieces are on the disk twice.
func (l *Log) roomToMove() int64 { return l.shardsDisk.free.Load() / 2 }

// closeShared makes new pieces go to a new file, and returns that file's number.
func (l *Log) closeShared() uint32 {
	l.shared.mu.Lock()
	defer l.shared.mu.Unlock()
	if l.shared.files[l.shared.current.Load()] != nil {
		l.shared.current.Add(1)
	}
	return l.shared.current.Load()
}

// saveManifest runs a checkpoint that frees no journal file, and so writes no records.
func (l *Log) saveManifest() error {
	l.checkpointMu.Lock()
	defer l.checkpointMu.Unlock()
	return l.checkpoint(math.MaxInt64)
}

// extent is a range of positions in a file.
type extent struct{ from, to int64 }

// punchShared frees the pages that a durable manifest does not mention, in the shared files below a number.
// It never touches a page with a needed batch, so a crash or an error does no harm.
func (l *Log) punchShared(m *manifest, below uint32) {
	pieces := map[uint32][]extent{}
	for i := range m.replicas {
		segs := m.replicas[i].segs
		for _, s := range segs[len(own(segs)):] {
			pieces[s.shared] = append(pieces[s.shared], extent{int64(s.pos), s.bytes})
		}
	}
	l.shared.mu.Lock()
	defer l.shared.mu.Unlock()
	for n, file := range l.shared.files {
		if _, corrupt := l.shared.corrupt.Load(n); corrupt || n >= below {
			continue
		}
		gaps, size := pagesBetween(pieces[n], file.size)
		if size == file.punched {
			continue
		}
		if err := l.punch(sharedPath(l.cfg.Dir, n), gaps); err == nil {
			file.punched = size
		} else if !errors.Is(err, errors.ErrUnsupported) {
			l.logger.Warn("can't free the unused parts of a shared file", slog.Any("error", err))
		}
	}
}

// pagesBetween returns the whole pages of a file that no piece touches, and their size in bytes.
func pagesBetween(pieces []extent, fileSize int64) (gaps []extent, size int64) {
	slices.SortFunc(pieces, func(a, b extent) int { return cmp.Compare(a.from, b.from) })
	var from int64
	for _, p := range append(pieces, extent{fileSize, fileSize}) {
		if to := min(p.from, fileSize) / pageSize * pageSize; from < to {
			gaps = append(gaps, extent{from, to})
			size += to - from
		}
		from = max(from, roundUp(p.to))
	}
	return gaps, size
}

func (l *Log) punch(name string, gaps []extent) error {
	f, err := l.fs.Open(name, vfs.Write)
	if err != nil {
		return err
	}
	for i := 0; i < len(gaps) && err == nil; i++ {
		// A hole can need a block for the file's list of extents.
		err = l.spend("shards", func() error { return vfs.Punch(f, gaps[i].from, gaps[i].to-gaps[i].from) })
	}
	return errors.Join(err, f.Close())
}
