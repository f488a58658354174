package broker

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"uuid"

	"shardstream/broker/storage/datadir"
	"shardstream/broker/storage/identity"
	"shardstream/internal/durable"
)

// erase deletes the node's metadata and records, if Config.Erase asks for that or a crash has
// interrupted it. The node keeps its name, and becomes a new disk of a new cluster. The first write of
// identity.json decides: before it the directory is untouched, and after it each start finishes the job.
func (b *Broker) erase() error {
	dir := b.cfg.DataDir
	if b.cfg.Erase {
		b.identity = identity.Identity{
			ClusterID: uuid.New().String(), NodeID: b.identity.NodeID, DiskID: uuid.New().String(), FormatVersion: identity.NewestFormat,
			Erasing: true, Account: b.cfg.Account,
		}
		if err := b.identity.Save(dir); err != nil {
			return err
		}
	}
	if !b.identity.Erasing {
		return nil
	}
	for _, name := range []string{"raft", "journal", "shards", "removed"} {
		path := filepath.Join(dir, name)
		if err := errors.Join(EmptyDir(path), datadir.DurableStep(path)); err != nil {
			return err
		}
	}
	if err := os.RemoveAll(filepath.Join(dir, incarnationFile)); err != nil {
		return err
	}
	b.identity.Erasing = false
	if err := durable.SyncDir(dir); err != nil {
		return err
	}
	return b.identity.Save(dir)
}

// EmptyDir durably removes the contents of a directory, which may be absent. The directory itself
// stays, because it may be a mount point.
func EmptyDir(dir string) error {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) || (err == nil && len(entries) == 0) {
		return nil
	}
	for _, e := range entries {
		err = errors.Join(err, os.RemoveAll(filepath.Join(dir, e.Name())))
	}
	return errors.Join(err, durable.SyncDir(dir))
}
