package recordlog

import "path"

// foldersAtOnce limits the folders that one checkpoint removes, because puts may wait for the next checkpoint.
const foldersAtOnce = 1000

// makeFolder creates the folder of a replica, and that of its stream.
func (l *Log) makeFolder(dir string) error {
	l.foldersMu.Lock()
	defer l.foldersMu.Unlock()
	for _, d := range []string{path.Dir(dir), dir} {
		if err := l.fs.Mkdir(d); err != nil {
			return err
		}
		// Sync even if the directory existed: the previous process may have died
		// before it synced the directory.
		l.syncLater(path.Dir(d))
	}
	return nil
}

// removeEmptyFolders removes the empty folders of streams without a replica in the durable manifest m. Links and
// mounts stay. After an error, the next checkpoint tries again.
func (l *Log) removeEmptyFolders(m *manifest) {
	needed := make(map[string]bool)
	for i := range m.replicas {
		needed[path.Dir(l.replicaDir(m.replicas[i].key))] = true
	}
	dirs, _ := listStreams(l.fs, l.cfg.Dir)
	removed := 0
	for _, dir := range dirs {
		if needed[dir] || removed == foldersAtOnce {
			continue
		}
		l.foldersMu.Lock()
		if l.fs.Remove(dir) == nil {
			l.syncLater(path.Dir(dir)) // instead of a sync of dir that may still be due
			removed++
		}
		l.foldersMu.Unlock()
	}
}
