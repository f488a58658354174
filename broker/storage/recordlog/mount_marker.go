package recordlog

import (
	"errors"
	"io/fs"
	"path"
	"slices"

	"shardstream/broker/storage/recordlog/vfs"
)

// MountMarkerName is an empty file in shards/ and in journal/. The one in journal/ proves that shards/ is
// not empty, so a start notices a missing mount even if the manifest lists no file there (I27).
const MountMarkerName = "PAIRED"

// createMountMarkers creates the files of MountMarkerName. On a full disk, it leaves that to a later start.
func (l *Log) createMountMarkers() error {
	if l.cfg.Lazy { // the syncs would slow each reset
		return nil
	}
	for _, folder := range []string{"shards", "journal"} {
		dir := path.Join(l.cfg.Dir, folder)
		f, err := l.fs.Open(path.Join(dir, MountMarkerName), vfs.Create)
		if err == nil {
			err = errors.Join(f.Close(), l.fs.SyncDir(dir))
		}
		if vfs.IsNoSpace(err) {
			return nil
		} else if err != nil {
			return err
		}
	}
	return nil
}

// checkMountMarkers fails if shards/ is empty, although an earlier start has marked it.
func (l *Log) checkMountMarkers() error {
	if _, err := l.fs.Stat(path.Join(l.journalDir(), MountMarkerName)); err != nil {
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	}
	dir := path.Join(l.cfg.Dir, "shards")
	entries, err := l.fs.List(dir)
	if err != nil || slices.ContainsFunc(entries, func(e vfs.Entry) bool { return e.Name != "lost+found" }) {
		return err
	}
	return l.refuseStart(errors.New(dir + " is missing or empty, but this node has used it before"))
}
