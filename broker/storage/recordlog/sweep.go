package recordlog

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"

	"shardstream/broker/storage/recordlog/vfs"
	"shardstream/stream"
)

// sweep cleans up shards/ during recovery. It removes dropped replicas and stale
// segments, and moves unknown replicas to trash/ (I16).
func (l *Log) sweep(s *state) error {
	streams, err := listStreams(l.fs, l.cfg.Dir)
	if err != nil {
		return err
	}
	removedFrom := map[string]bool{}
	for key := range s.dropped {
		removedFrom[path.Dir(l.replicaDir(key))] = true
	}
	if len(removedFrom) > 0 {
		l.syncLater(path.Join(l.cfg.Dir, "shards")) // a stream's whole folder may be gone
	}
	for _, streamDir := range streams {
		if removedFrom[streamDir] {
			l.syncLater(streamDir) // the previous process may have ended before the removal was durable
		}
		replicas, err := l.fs.List(streamDir)
		if err != nil {
			return err
		}
		for _, rep := range replicas {
			dir := path.Join(streamDir, rep.Name)
			key, ok := parseReplicaDir(dir)
			switch {
			case ok && s.dropped[key]:
				if err := l.discard(dir); err != nil {
					return err
				}
			case !ok || s.replicas[key] == nil:
				// On a full disk, the directory stays until the next start.
				if err := l.toTrash(dir, "shards-"+path.Base(streamDir)+"-"+rep.Name); err != nil && !vfs.IsNoSpace(err) {
					return err
				}
			default:
				if err := l.sweepReplica(&s.replicas[key].meta, dir); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// listStreams returns the stream directories in shards/. It ignores other
// entries, such as lost+found/.
func listStreams(fsys vfs.FS, dir string) (dirs []string, err error) {
	shards := path.Join(dir, "shards")
	entries, err := fsys.List(shards)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, e := range entries {
		if _, err := strconv.ParseUint(e.Name, 10, 64); err == nil && e.Dir {
			dirs = append(dirs, path.Join(shards, e.Name))
		}
	}
	return dirs, err
}

// sweepReplica removes the files that m does not list, or moves them to trash/ if they may hold lost
// records. Unlisted files are normally trimmed segments, unsynced segments whose batches are in
// the journal, or the other file of a rewrite.
func (l *Log) sweepReplica(m *replicaMeta, dir string) error {
	entries, err := l.fs.List(dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		name := path.Join(dir, e.Name)
		base, version, ok := parseSegmentName(e.Name)
		i := slices.IndexFunc(own(m.segs), func(s segment) bool { return ok && s.base == base && s.version == version })
		switch {
		case ok && i < 0 && (len(m.corruption) == 0 || base < m.start):
			err = l.fs.Remove(name)
		case i < 0:
			// The file may hold the only copy of records that the journal has lost.
			err = l.toTrash(name, strings.ReplaceAll(m.key.String(), "/", "-")+"-"+e.Name)
			if ok && vfs.IsNoSpace(err) {
				err = l.fs.Rename(name, name+".lost") // otherwise a new segment could overwrite the file
				if errors.Is(err, fs.ErrNotExist) {
					err = nil // the move to trash/ succeeded, and only its sync failed
				}
			}
		}
		if err != nil && !vfs.IsNoSpace(err) {
			return err
		}
	}
	return nil
}

func parseReplicaDir(dir string) (key stream.ReplicaKey, ok bool) {
	name := path.Base(path.Dir(dir)) + "/" + path.Base(dir)
	if _, err := fmt.Sscanf(name, "%d/%d-%d", &key.Shard.Stream, &key.Shard.Number, &key.Replica); err != nil {
		return key, false
	}
	return key, key.String() == name
}
