package broker

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"
	"uuid"

	"shardstream/broker/storage/datadir"
	"shardstream/broker/storage/identity"
	"shardstream/internal/durable"
)

// startAnew gives this disk a new id and removes its raft state. The records stay until their
// shards have enough other copies. Once the new id is saved, a crash is harmless, because the next
// start calls finishRenewal.
func (b *Broker) startAnew() error {
	renewed := b.identity
	renewed.DiskID = uuid.New().String()
	return b.renewAs(renewed)
}

func (b *Broker) renewAs(renewed identity.Identity) error {
	renewed.Renewed = true
	if err := renewed.Save(b.cfg.DataDir); err != nil {
		return err
	}
	b.identity = renewed
	return b.finishRenewal()
}

// finishRenewal removes the files that belong to the disk's previous id.
func (b *Broker) finishRenewal() error {
	trash := filepath.Join(b.cfg.DataDir, "trash")
	if err := datadir.MakeDir(trash); err != nil {
		return err
	}
	aside := filepath.Join(trash, "raft-"+time.Now().UTC().Format("20060102T150405.000"))
	if err := os.Rename(b.raftDir(), aside); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := datadir.DurableStep(aside); err != nil {
		return err
	}
	if err := os.Remove(filepath.Join(b.cfg.DataDir, incarnationFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := errors.Join(durable.SyncDir(b.cfg.DataDir), durable.SyncDir(trash)); err != nil {
		return err
	}
	done := b.identity
	done.Renewed = false
	if err := done.Save(b.cfg.DataDir); err != nil {
		return err
	}
	b.identity = done
	return nil
}
