package recordlog

import (
	"errors"
	"io/fs"
	"path"
	"slices"

	"shardstream/broker/recordlog/vfs"
)

// PairedName is an empty file in shards/ and in journal/. The one in journal/ proves that shards/ is
// not empty, so a start notices a missing mount even if the manifest lists no file there (I27).
const PairedName = "PAIRED"

// markPaired creates the files of PairedName. On a full disk, it leaves that to a later start.
func (l *Log) markPaired() error {
	if l.cfg.Lazy { // the syncs would slow each reset
		return nil
	}
	for _, folder := range []string{"shards", "journal"} {
		dir := path.Join(l.cfg.Dir, folder)
		f, err := l.fs.Open(path.Join(dir, PairedName), vfs.Create)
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

// checkPaired fails if shards/ is empty, although an earlier start has marked it.
func (l *Log) checkPaired() error {
	if _, err := l.fs.Stat(path.Join(l.journalDir(), PairedName)); err != nil {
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
