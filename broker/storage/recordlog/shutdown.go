package recordlog

// The final checkpoint leaves an empty journal, so that the next start has nothing to replay. It runs after Close has made
// everything durable, so giving up at any point is as harmless as a crash during any other checkpoint.

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
)

// finalFileSize limits the journal file that the final checkpoint leaves, because recovery searches all of it for frames.
const finalFileSize = 512 << 10

// FinalCheckpoint closes the log, and empties its journal. It does nothing if the journal has only one file. After an error,
// the next Open replays the journal. When ctx ends, it flushes no further replica.
func (l *Log) FinalCheckpoint(ctx context.Context) error {
	if err := l.Close(); err != nil || len(l.journal.filesNow()) == 1 {
		return err
	}
	defer l.cache.closeAll()
	l.compression.isOffline.Store(true)
	if l.DiskFull() {
		return errFull
	}
	ranges, err := l.journaledRanges()
	if err != nil {
		return err
	}
	if err := l.checkJournalIsRedundant(ranges); err != nil {
		return err
	}
	l.deleteDropped()
	first := l.journal.seq + 1
	if err := l.flushAll(ctx, first); err != nil {
		return err
	}
	if !l.cfg.Replicated { // no other node could repair a segment
		if err := verifySegments(ctx, ranges); err != nil {
			return err
		}
	}
	if err := l.saveUnverified(slices.Concat(l.unverified, ranges)); err != nil {
		return err
	}
	if err := l.syncDirs(); err != nil {
		return err
	}
	if err := l.journal.addEmptyFile(first); err != nil {
		return err
	}
	return l.commit(l.snapshot(first), l.shared.current.Load())
}

// checkJournalIsRedundant returns an error if the journal may still be needed for a repair (I27). An operator can put back
// a corrupt journal file, and a replay rewrites the ranges in their segments.
func (l *Log) checkJournalIsRedundant(ranges []replicaRange) error {
	if slices.ContainsFunc(l.journal.filesNow(), func(f journalFile) bool { return l.journal.keep[f.seq] }) {
		return errors.New("a journal file is corrupt")
	}
	if slices.ContainsFunc(l.Replicas(), (*Replica).hasReadProblems) {
		return errors.New("some stored records can't be read")
	}
	sizes := map[string]int64{}
	for _, o := range ranges {
		for _, s := range o.replica.segments() {
			if s.end > o.Start {
				name := l.pathOf(o.replica.key, s)
				sizes[name] = max(sizes[name], s.bytes)
			}
		}
	}
	for name, size := range sizes {
		info, err := l.fs.Stat(name)
		if err != nil {
			return err
		}
		if info.Size < size {
			return fmt.Errorf("%s is too short", name)
		}
	}
	return nil
}

// verifySegments returns an error unless the ranges are intact in their segments.
func verifySegments(ctx context.Context, ranges []replicaRange) error {
	return inParallel(parallelSyncs, ranges, func(o replicaRange) error {
		if bad, _, ok := o.replica.probe(ctx.Done(), o.OffsetRange); !ok || len(bad) > 0 {
			return fmt.Errorf("can't verify the newest records of replica %s", o.replica.key)
		}
		return nil
	})
}

func (r *Replica) hasReadProblems() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.corruption)+len(r.unreadableRanges) > 0
}

func (r *Replica) segments() []segment {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.segs)
}

// flushAll is unpin for a closed log, in which no truncation can interrupt a flush.
func (l *Log) flushAll(ctx context.Context, first uint64) error {
	if err := l.share(l.Replicas()); err != nil {
		return err
	}
	return inParallel(parallelSyncs, l.Replicas(), func(r *Replica) error {
		if err := ctx.Err(); err != nil || !r.pinnedBelow(first) {
			return err
		}
		if err := l.flushReplica(r); err != nil {
			return err
		}
		if r.pinnedBelow(first) {
			return fmt.Errorf("can't flush replica %s", r.key)
		}
		return nil
	})
}

// addEmptyFile adds a file to a closed journal. The next process continues in that file.
func (j *journal) addEmptyFile(seq uint64) error {
	standby, err := j.createStandby(min(j.log.cfg.JournalFileSize, finalFileSize))
	if err != nil {
		return err
	}
	dir := j.log.journalDir()
	if err := j.log.fs.Rename(path.Join(dir, standby.name), path.Join(dir, journalName(seq))); err != nil {
		return err
	}
	if err := j.log.fs.SyncDir(dir); err != nil {
		return err
	}
	j.mu.Lock()
	j.files = append(j.files, journalFile{seq, standby.size, j.frame + 1})
	j.mu.Unlock()
	return j.markNewest(seq)
}
