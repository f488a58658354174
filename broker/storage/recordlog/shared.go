package recordlog

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"sync"
	"sync/atomic"

	"shardstream/broker/storage/recordlog/vfs"
	"shardstream/stream"
)

// A shared file, shards/shared/NUMBER.tails, holds the small unflushed tails of many replicas, so that they cost
// one write and one sync together. It has only batches and blocks, back to back and sorted by replica within each
// write. A write is zero-padded to a whole page. What one write holds of one replica is a piece. Only the
// manifest lists the pieces, and a piece is durable before a replica lists it.
type sharedFiles struct {
	allowed atomic.Bool   // see AllowSharedFiles
	isDue   atomic.Bool   // the compressor asks the mover to empty the files
	changed atomic.Bool   // pieces were added or removed since the mover last counted them
	bytes   atomic.Int64  // size of all files
	current atomic.Uint32 // number of the file that takes the next write; it may not exist yet
	corrupt sync.Map      // numbers of the files that go to trash/ instead of being deleted

	reclaimed int64 // unused bytes at the last reclaim; only the mover uses it

	mu    sync.Mutex // guards files, and is held during a write
	files map[uint32]*sharedFile
}

type sharedFile struct {
	size    int64
	punched int64 // bytes that punchShared has freed
	created int64 // Unix ms; for a file of an earlier process, the arrival time of its oldest batch
}

// AllowSharedFiles lets the log keep small unflushed tails in shared files. From the next checkpoint on, this is
// permanent, and releases without shared files refuse the directory.
func (l *Log) AllowSharedFiles() { l.shared.allowed.Store(true) }

func sharedDir(dataDir string) string { return path.Join(dataDir, "shards", "shared") }

const sharedName = "%010d.tails"

func sharedPath(dataDir string, number uint32) string {
	return path.Join(sharedDir(dataDir), fmt.Sprintf(sharedName, number))
}

// listShared returns the sizes of the shared files by number.
func listShared(fsys vfs.FS, dataDir string) (map[uint32]int64, error) {
	entries, err := fsys.List(sharedDir(dataDir))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	sizes := map[uint32]int64{}
	for _, e := range entries {
		var n uint32
		if _, err := fmt.Sscanf(e.Name, sharedName, &n); err == nil && e.Name == fmt.Sprintf(sharedName, n) {
			sizes[n] = e.Size
		}
	}
	return sizes, err
}

// takeShared adopts the shared files during recovery. New pieces go to a new file. Files that the
// manifest does not mention stay until the next checkpoint.
func (l *Log) takeShared(s *state) error {
	sizes, err := listShared(l.fs, l.cfg.Dir)
	if err != nil {
		return err
	}
	sh, last := &l.shared, uint32(0)
	needed := s.manifest.sharedFiles()
	for n := range needed {
		last = max(last, n)
	}
	corrupt := map[string]bool{}
	for _, r := range s.replicas {
		for _, d := range r.meta.corruption {
			corrupt[d.File] = true
		}
	}
	newestNeeded := last
	for n, size := range sizes {
		now := l.cfg.Now().UnixMilli()
		sh.files[n] = &sharedFile{size: size, created: min(now, cmp.Or(needed[n], now))}
		// What was written after the manifest may be the only copy of records that the journal has lost.
		mayBeOnlyCopy := n >= newestNeeded && s.report.CorruptFrames > 0
		if corrupt[sharedPath(l.cfg.Dir, n)] || mayBeOnlyCopy {
			sh.corrupt.Store(n, nil)
		}
		sh.bytes.Add(size)
		last = max(last, n)
	}
	sh.current.Store(last + 1)
	sh.allowed.Store(s.manifest.version >= sharedVersion)
	sh.changed.Store(true)
	return nil
}

// sharedFiles returns the shared files that the manifest mentions, each with its oldest arrival time.
func (m *manifest) sharedFiles() map[uint32]int64 {
	oldest := map[uint32]int64{}
	for i := range m.replicas {
		segs := m.replicas[i].segs
		for _, s := range segs[len(own(segs)):] {
			if ms, ok := oldest[s.shared]; !ok || s.firstMs < ms {
				oldest[s.shared] = s.firstMs
			}
		}
	}
	return oldest
}

// smallLocked reports whether the replica's unflushed tail is small, and belongs in a shared file. It does not if the replica's
// segment needs a sync anyway, or if a cut has yet to be located. Neither does it once the shared files have three times their
// budget: the mover is then far behind, and the slower spills to segments hold back the puts.
func (r *Replica) smallLocked() bool {
	l := r.log
	return r.unspilled > 0 && r.unspilled < l.cfg.shareBelow && !r.dirty && r.beforeTruncation == nil &&
		l.shared.allowed.Load() && l.shared.bytes.Load() < 3*l.cfg.sharedBudget
}

// newPiece is a piece during its write.
type newPiece struct {
	r       *Replica
	gen     uint32
	spilled stream.Offset // Replica.spilled before the piece
	segment
}

// share writes the small unflushed tails among the replicas to the current shared file. It skips a replica whose
// files or unflushed tail change meanwhile.
func (l *Log) share(replicas []*Replica) error {
	l.shared.mu.Lock()
	defer l.shared.mu.Unlock()
	memory := takeBuffer(int(spillChunk + roundUp(l.cfg.shareBelow)))
	defer memory.release()
	buf := memory.bytes[:0]
	var pieces []newPiece
	var run spillRun
	for i, r := range replicas {
		r.mu.Lock()
		run.batches = run.batches[:0]
		if r.smallLocked() {
			run = r.unspilledDurableLocked(run.batches)
		}
		spilled := r.spilled
		r.mu.Unlock()
		if len(run.batches) > 0 {
			var piece newPiece
			buf, piece = l.appendPiece(buf, r, run, spilled)
			pieces = append(pieces, piece)
		}
		isLast := i == len(replicas)-1
		if len(buf) >= spillChunk || (isLast && len(buf) > 0) {
			if err := l.writePieces(buf, pieces); err != nil {
				return l.mustNotFail(err)
			}
			l.journal.admitWaiting()
			buf, pieces = buf[:0], pieces[:0]
		}
	}
	return nil
}

func (l *Log) appendPiece(buf []byte, r *Replica, run spillRun, spilled stream.Offset) ([]byte, newPiece) {
	first, last := run.batches[0], run.batches[len(run.batches)-1]
	e := l.encode(buf, run.batches, 0, l.mayCompress(r))
	return e.bytes, newPiece{r, run.gen, spilled, segment{
		base: first.Base(), end: last.End(), firstMs: first.Arrival(), lastMs: last.Arrival(),
		pos: uint32(len(buf)), bytes: int64(len(e.bytes)), batchBytes: e.batchBytes, untried: e.untried,
	}}
}

// writePieces appends buf to the current shared file, syncs it, and gives the pieces to their replicas.
// The pieces have their positions in buf. The caller holds sharedFiles.mu.
func (l *Log) writePieces(buf []byte, pieces []newPiece) error {
	number, file, err := l.currentShared()
	if err != nil {
		return err
	}
	f, err := l.cache.get(stream.ReplicaKey{}, segment{shared: number})
	// The current file has disappeared. Continue in a new one. Readers and the scrub will report the missing pieces as damage.
	if errors.Is(err, fs.ErrNotExist) {
		l.shared.current.Add(1)
		return l.writePieces(buf, pieces)
	}
	if err != nil {
		return err
	}
	defer l.cache.release(f)
	padded := buf[:roundUp(int64(len(buf)))]
	clear(padded[len(buf):])
	at := file.size
	if err := l.writeFile(f, padded, at); err != nil {
		return err
	}
	if err := l.syncFile(f); err != nil {
		return err
	}
	file.size += int64(len(padded))
	l.shared.bytes.Add(int64(len(padded)))
	l.counters.spills.Add(1)
	for _, p := range pieces {
		p.shared = number
		p.pos += uint32(at)
		p.bytes += at
		if p.r.addPiece(p) {
			l.addCached(p.r, p.end)
		}
	}
	l.shared.changed.Store(true)
	return nil
}

// currentShared returns the shared file for the next write, which it may create. The caller holds
// sharedFiles.mu.
func (l *Log) currentShared() (uint32, *sharedFile, error) {
	sh := &l.shared
	if f := sh.files[sh.current.Load()]; f != nil && f.size >= min(l.cfg.SegmentSize, 1<<30) { // positions have 32 bits
		sh.current.Add(1)
	}
	number := sh.current.Load()
	if f := sh.files[number]; f != nil {
		return number, f, nil
	}
	dir := sharedDir(l.cfg.Dir)
	if err := l.fs.Mkdir(dir); err != nil {
		return 0, nil, err
	}
	f, err := l.fs.Open(sharedPath(l.cfg.Dir, number), vfs.Create|vfs.Write)
	if err != nil {
		return 0, nil, err
	}
	l.syncLater(path.Dir(dir))
	l.syncLater(dir)
	sh.files[number] = &sharedFile{created: l.cfg.Now().UnixMilli()}
	return number, sh.files[number], f.Close()
}

// addPiece adds a durable piece to the replica's segments. It returns false if a spill, a cut, a trim or a drop has intervened,
// or if another goroutine is changing the replica's files. The piece then stays unused, and its batches stay in the unflushed
// tail.
func (r *Replica) addPiece(p newPiece) bool {
	if !r.files.TryLock() {
		return false
	}
	defer r.files.Unlock()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.gen != p.gen || r.spilled != p.spilled || r.dropped {
		return false
	}
	r.segs = append(r.segs, p.segment)
	r.spilledToLocked(p.end)
	return true
}

// deleteShared deletes the shared files below a number that a durable manifest does not mention.
func (l *Log) deleteShared(m *manifest, below uint32) error {
	needed := m.sharedFiles()
	sh := &l.shared
	sh.mu.Lock()
	defer sh.mu.Unlock()
	for _, n := range slices.Sorted(maps.Keys(sh.files)) {
		if _, ok := needed[n]; ok || n >= below {
			continue
		}
		var err error
		name := sharedPath(l.cfg.Dir, n)
		if _, corrupt := sh.corrupt.Load(n); corrupt {
			err = l.toTrash(name, "shared-"+path.Base(name))
		} else {
			err = l.discard(name)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		l.cache.forget(segID{shared: n})
		sh.bytes.Add(-sh.files[n].size)
		delete(sh.files, n)
	}
	return nil
}
