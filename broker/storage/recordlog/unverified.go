package recordlog

// A journal replay verifies the newest records. After a final checkpoint there is no replay, so the next process reads
// the same records from their segments, in the background.

import (
	"errors"
	"path"

	"shardstream/broker/storage/recordlog/vfs"
	"shardstream/stream"
)

// verifyAttempts limits how often a range is read again because a trim, a truncation or the mover has changed its segments.
const verifyAttempts = 5

type replicaRange struct {
	replica *Replica
	stream.OffsetRange
}

// journaledRanges returns the records that recovery would take from the journal.
func (l *Log) journaledRanges() (ranges []replicaRange, _ error) {
	m, _, err := readManifest(l.fs, l.journalDir())
	if m == nil {
		return nil, errors.Join(errors.New("can't read the manifest"), err)
	}
	listed := map[stream.ReplicaKey]replicaMeta{}
	for _, meta := range m.replicas {
		listed[meta.key] = meta
	}
	for _, r := range l.Replicas() {
		meta := listed[r.key]
		from := meta.flushed
		r.mu.Lock()
		if r.lastTruncation > meta.lastTruncation {
			from = min(from, meta.hw) // a truncation keeps the committed records (I7)
		}
		o := stream.OffsetRange{Start: max(from, r.start), End: r.end}
		r.mu.Unlock()
		if o.Start < o.End {
			ranges = append(ranges, replicaRange{r, o})
		}
	}
	return ranges, nil
}

// unverifiedPath returns the file that has a replica's key, a start and an end for each range. The file needs no checksum
// and may be stale, because any range is safe to verify.
func (l *Log) unverifiedPath() string { return path.Join(l.journalDir(), "VERIFY") }

// saveUnverified writes the ranges for the next process to verify. The caller must sync the directory.
func (l *Log) saveUnverified(ranges []replicaRange) error {
	var e encoder
	for _, o := range ranges {
		e.putKey(o.replica.key)
		e.u64(uint64(o.Start))
		e.u64(uint64(o.End))
	}
	f, err := l.fs.Open(l.unverifiedPath(), vfs.Create|vfs.Write)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(e.b, 0)
	return errors.Join(err, f.Truncate(int64(len(e.b))), f.Sync(), f.Close())
}

// verifyNewest verifies the ranges of the last final checkpoint, until the log closes. It leaves the rest in l.unverified.
func (l *Log) verifyNewest() {
	b, _ := readFile(l.fs, l.unverifiedPath()) // without the file, the records wait for the scrub
	for d := (decoder{b: b}); len(d.b) > 0 && !d.bad; {
		r := l.Replica(d.key())
		o := d.offsets()
		if r != nil && !r.verifyRange(o) {
			l.unverified = append(l.unverified, replicaRange{r, o})
		}
	}
}

func (r *Replica) verifyRange(o stream.OffsetRange) (finished bool) {
	for range verifyAttempts {
		if bad, _, ok := r.probe(r.log.stop, o); ok {
			r.log.foundCorruption(r, bad)
			return true
		}
	}
	return false
}
