package recordlog

import (
	"errors"
	"io/fs"
	"path"
	"slices"
	"strings"

	"shardstream/stream"
)

// SetAside removes replicas as Drop does, but keeps all their durable batches in
// trash/ for an operator to inspect. It skips unknown keys. After a crash, a
// second call finishes the work.
//
// Kinds: Unavailable, DiskFull, Internal.
func (l *Log) SetAside(keys []stream.ReplicaKey) error {
	var found []stream.ReplicaKey
	for _, key := range keys {
		if l.Replica(key) != nil && !slices.Contains(found, key) {
			found = append(found, key)
		}
	}
	for _, key := range found {
		if err := l.moveAside(key); err != nil {
			return err
		}
	}
	// Drop the replicas last, because recovery deletes a dropped replica's files.
	return l.Drop(found)
}

func (l *Log) moveAside(key stream.ReplicaKey) error {
	r := l.Replica(key)
	if r == nil {
		return nil
	}
	r.files.Lock()
	defer r.files.Unlock()
	r.mu.Lock()
	r.leaving = true // a shared file with an unreadable piece goes to trash/ as a whole
	r.mu.Unlock()
	dir := l.replicaDir(key)
	err := l.flushFiles(r)
	if err != nil {
		return setAsideError(err)
	}
	err = l.fs.SyncDir(dir) // makes the names of new segments durable
	missing := errors.Is(err, fs.ErrNotExist)
	if err != nil && !missing {
		return setAsideError(l.mustNotFail(err))
	}
	r.mu.Lock()
	r.dropped = true
	segs := slices.Clone(own(r.segs))
	r.mu.Unlock()
	for _, s := range segs {
		l.cache.forget(s.id(key))
	}
	if missing {
		// The replica never had a segment, or an earlier attempt moved the
		// directory. That move may not be durable yet.
		err = l.syncTrash(dir)
	} else {
		err = l.toTrash(dir, asideName(key))
	}
	return setAsideError(l.mustNotFail(err))
}

func asideName(key stream.ReplicaKey) string {
	return "aside-" + strings.ReplaceAll(key.String(), "/", "-")
}

// isAside reports whether SetAside is known to have moved a replica's folder. A start still lists the replica
// if the previous process has ended before the drop.
func (l *Log) isAside(key stream.ReplicaKey) bool {
	return slices.ContainsFunc([]string{"trash", "shards/trash"}, func(trash string) bool {
		_, err := l.fs.Stat(path.Join(l.cfg.Dir, trash, asideName(key)))
		return err == nil
	})
}

func setAsideError(err error) error {
	if errors.Is(err, errFull) {
		return stream.Errorf(stream.DiskFull, "recordlog.SetAside", "%w", err)
	}
	return err
}
