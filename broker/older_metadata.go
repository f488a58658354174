package broker

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"shardstream/broker/storage/datadir"
	"shardstream/stream"
)

// checkMetadataAge detects a raft/ that is older than the record log, as after a file restore that has missed a journal behind a
// symbolic link. Such metadata would give out epochs and replica IDs a second time (I4, I8). The check applies only to a cluster
// of one broker, because a node with peers gets the newer metadata from them.
//
// There are two signs. If a log has a newer epoch than its shard, the start fails. If a log has a replica ID that the metadata
// has not given out yet, the log moves to trash/, and a note there makes the cluster's status report the loss.
func (b *Broker) checkMetadataAge(ctx context.Context) error {
	logs := b.records.Replicas()
	if len(logs) == 0 || len(b.meta.Servers()) > 1 {
		return nil
	}
	state, err := b.control.Newest(ctx)
	for lacksLeader(ctx, b.logger, err) {
		state, err = b.control.Newest(ctx)
	}
	if err != nil || len(state.Brokers()) != 1 || state.Broker(string(b.identity.NodeID)) == nil {
		return err
	}
	mark, err := loadIncarnation(b.cfg.DataDir)
	if err != nil {
		return err
	}
	known := state.Brokers()[0].Incarnation
	sameDisk := mark.lastIncarnation(known) == known // otherwise the registration declares the replicas lost
	var unknown []stream.ReplicaKey
	for _, log := range logs {
		key := log.Key()
		if shard := state.Shard(uint64(key.Shard.Stream), key.Shard.Number); uint64(key.Replica) >= state.Cluster().GetNextReplicaId() {
			unknown = append(unknown, key)
		} else if sameDisk && shard != nil && uint32(log.Epoch()) > shard.Epoch { // the shard could serve nothing
			return fmt.Errorf("the metadata in %s is older than the records in journal/: put back all directories from the same time, or restore a backup", b.raftDir())
		}
	}
	if len(unknown) == 0 {
		return nil
	}
	b.logger.Error("raft/ is older than the records; moving the shards that it does not know to trash/", "replicas", unknown)
	note := b.forgottenPath()
	if err := os.MkdirAll(filepath.Dir(note), 0o755); err != nil {
		return err
	}
	if err := datadir.WriteFile(note, fmt.Appendf(nil, "raft/ did not know these copies: %v\n", unknown)); err != nil {
		return err
	}
	return b.records.SetAside(unknown)
}

func (b *Broker) forgottenPath() string { return filepath.Join(b.cfg.DataDir, "trash", "FORGOTTEN") }

// forgottenNote returns the path of the note that checkMetadataAge leaves, or "" once an operator has deleted it.
// From then on it does not ask the disk, which may hang.
func (b *Broker) forgottenNote() string {
	if !b.nothingForgotten.Load() {
		_, err := os.Stat(b.forgottenPath())
		if err == nil {
			return strings.ToValidUTF8(b.forgottenPath(), "?")
		}
		b.nothingForgotten.Store(errors.Is(err, fs.ErrNotExist))
	}
	return ""
}
