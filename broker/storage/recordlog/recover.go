package recordlog

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"path"
	"slices"

	"shardstream/broker/storage/recordlog/vfs"
	"shardstream/stream"
)

// RecoveryReport describes what Open found in the journal.
type RecoveryReport struct {
	// These fields describe an incomplete last frame. Recovery cannot distinguish
	// an unfinished write from damage there, so it removes and reports the frame.
	TornFrames int
	TornBytes  int64
	TornFile   string
	TornPos    int64
	Torn       []string // replica and offsets of each unreadable batch in the frame

	CorruptFrames  int // durable frames that are partly or wholly unreadable
	RepairedFrames int // frames with a damaged head that recovery read through their tail
	Corruption     []Corruption
	ManifestCopies []string // paths of damaged copies of the manifest

	corruptFiles []uint64
	lostRecords  stream.Offset // how many records fit into the destroyed frames
}

// Recovery returns what Open found. For damage found since then, see Corruption.
func (l *Log) Recovery() RecoveryReport { return l.recovery }

// recover rebuilds the log's state, or begins a new log. It first reads the manifest and the journal (load), and may still
// refuse to start. Only then does it prepare the journal for writing, remove stale files, and load the journal's batches into
// memory.
func (l *Log) recover() error {
	if err := l.mkdirDurably(l.cfg.Dir); err != nil {
		return err
	}
	for _, dir := range []string{l.journalDir(), path.Join(l.cfg.Dir, "shards")} {
		if err := l.fs.Mkdir(dir); err != nil {
			return err
		}
	}
	// Sync even if the directories existed: the previous process may have died
	// before it synced them.
	if err := l.fs.SyncDir(l.cfg.Dir); err != nil {
		return err
	}
	// The names of the last journal file and of the manifest may be unsynced too.
	if err := l.fs.SyncDir(l.journalDir()); err != nil {
		return err
	}
	if err := l.countRemoved(); err != nil {
		return err
	}
	s, err := l.load()
	if err != nil {
		return err
	}
	if s == nil {
		return l.begin()
	}
	defer func() { _ = s.scan.close() }() // the scan writes nothing
	if err := mendManifest(l.fs, l.journalDir(), s.manifest.stored); err != nil {
		return err
	}
	if err := l.takeStandbys(); err != nil {
		return err
	}
	l.lastLost = s.lastLost
	l.compression.allowed.Store(s.manifest.version >= blocksVersion)
	if err := l.continueJournal(s); err != nil {
		return err
	}
	keys := slices.SortedFunc(maps.Keys(s.replicas), compareKeys)
	for _, key := range keys {
		r := s.replicas[key]
		r.pending = s.reconcile(r)
	}
	// Remove stale segment files before takeReplica creates new segments.
	if err := l.sweep(s); err != nil {
		return err
	}
	if err := l.takeShared(s); err != nil {
		return err
	}
	for _, key := range keys {
		r := s.replicas[key]
		if err := l.takeReplica(s, r, r.pending); err != nil {
			return err
		}
		r.pending = nil
		if l.full.Load() {
			continue
		}
		if err := l.makeRoom(); err != nil && !errors.Is(err, errFull) {
			return err
		}
		l.evict()
	}
	l.recovery = s.report
	l.recovery.lostRecords = s.unnamed.suspectAt.Range.End
	l.logRecovery()
	return nil
}

func (l *Log) logRecovery() {
	r := &l.recovery
	if r.TornFrames > 0 {
		l.logger.Warn("removed the journal's incomplete last frame; it was never acknowledged, unless the disk corrupted it",
			slog.String("file", r.TornFile), slog.Int64("pos", r.TornPos), slog.Int64("bytes", r.TornBytes), slog.Any("records", r.Torn))
	}
	for _, name := range r.ManifestCopies {
		l.logger.Error("a copy of the manifest is corrupt; using the other copy", slog.String("file", name))
	}
	if r.RepairedFrames > 0 {
		l.logger.Error("journal frames have a corrupt head; using the head's second copy", slog.Int("frames", r.RepairedFrames))
	}
	for _, d := range r.Corruption {
		l.logger.Error("stored records are corrupt", slog.String("replica", d.Key.String()), slog.String("records", d.Range.String()),
			slog.String("file", d.File), slog.Int64("pos", d.Pos), slog.String("reason", d.Reason))
	}
}

// takeReplica adds a recovered replica to the log, and loads live, its batches that only the journal has.
func (l *Log) takeReplica(s *state, from *rebuilt, live []pendingBatch) error {
	m := &from.meta
	r := &Replica{
		log: l, key: m.key, epoch: m.epoch, adopting: m.epoch, start: m.start, logged: m.start, durable: m.end, end: m.end,
		startMs: m.startMs, lastMs: m.lastMs, holes: m.holes, corruption: m.corruption, segs: m.segs, lastTruncation: m.lastTruncation, hw: m.hw,
		spilled: m.end,
	}
	first := m.end
	if len(live) > 0 {
		first = live[0].entry.base
		r.spilled = first
	}
	// addLocked adds the epochs of the live batches again.
	for _, e := range m.epochs {
		if e.First < first {
			r.epochs = append(r.epochs, e)
		}
	}
	if last := r.lastOwnLocked(); last != nil {
		r.synced = *last
		if !r.synced.sealed {
			// The file may have unsynced bytes after its end in the manifest, whose batches the journal has. Pretend that a cut
			// of generation 1 is durable, so that truncateFiles removes those bytes before the next write.
			r.gen, r.durableGen, r.overlong = 1, 1, 1
		}
	}
	if from.truncated && m.start >= m.flushed {
		r.startMs = 0
	}
	l.add(r)
	var u unpacker
	for _, p := range live {
		file := &s.scan.files[p.file]
		var failed error
		b, err := u.batch(&p.entry, itemPlace{file.seq, p.pos}, func() []byte {
			stored := make([]byte, p.entry.storedLen())
			failed = vfs.ReadBlocks(file.file, stored, p.pos)
			return stored
		})
		if err != nil {
			return fmt.Errorf("can't read %s again: %w", file.name, cmp.Or(failed, err))
		}
		// addLocked moves the end to that of b, but later batches or damage may follow.
		end := r.end
		r.addLocked(b, file.seq)
		r.end = max(end, r.end)
		if r.unspilled >= l.cfg.spillAt && l.crowded() {
			if err := l.spill(r); err != nil && !errors.Is(err, errFull) {
				return err
			}
			l.evict()
		}
	}
	if len(r.recent) > 0 && r.recent[0].base == r.start {
		r.startMs = r.recent[0].batch.Arrival()
	}
	return nil
}
