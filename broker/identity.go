package broker

import (
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync/atomic"
	"syscall"

	"github.com/google/uuid"

	"shardstream/broker/archive/spill"
	"shardstream/broker/ballast"
	"shardstream/broker/datadir"
	"shardstream/broker/recordlog"
	"shardstream/internal/durable"
	"shardstream/stream"
)

// identity is the content of identity.json.
type identity struct {
	ClusterID     string        `json:"cluster_id"`
	NodeID        stream.NodeID `json:"node_id"`
	DiskID        string        `json:"disk_id"`
	FormatVersion int           `json:"format_version"`
	Checksum      string        `json:"checksum"` // CRC32C of the fields above
	// Renewed means that the disk has a new id, but raft/ and incarnation.json still belong to the
	// previous id. The node must remove them before it does anything else.
	Renewed bool `json:"renewed,omitempty"`
	// Erasing means that the files of the metadata and the record log belong to the cluster before a reset.
	Erasing bool `json:"erasing,omitempty"`
	// Account is the account of the cluster that a reset creates. A start needs it if a crash has interrupted the reset.
	Account string `json:"account,omitempty"`
	// Successor means that the cluster is the result of a recovery or a restore. Disks of the previous
	// cluster may then answer at the addresses of --join.
	Successor bool `json:"successor,omitempty"`
}

func (id identity) checksum() string {
	text := fmt.Sprintf("%s\n%s\n%s\n%d\n", id.ClusterID, id.NodeID, id.DiskID, id.FormatVersion)
	return fmt.Sprintf("%08x", crc32.Checksum([]byte(text), crc32.MakeTable(crc32.Castagnoli)))
}

// loadIdentity reads identity.json. In an empty directory, it creates the file. The node id
// in the file has priority over fallback, because a container's hostname can change. But it
// must match explicit, if that is set.
func loadIdentity(dir string, explicit, fallback stream.NodeID, lone bool) (id identity, err error) {
	path := filepath.Join(dir, "identity.json")
	text, err := os.ReadFile(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return newIdentity(dir, path, explicit, fallback, lone)
	case err != nil:
		return id, fmt.Errorf("can't read the data directory's identity: %w", err)
	}
	if err := json.Unmarshal(text, &id); err != nil {
		return id, stream.Errorf(stream.Corrupt, "broker.Open", "%s is damaged: %w; restore it from a backup of this directory", path, err)
	}
	if id.FormatVersion > formatVersion {
		return id, fmt.Errorf("data directory %s has format %d, but this shardstream only knows formats up to %d: run the newer version", dir, id.FormatVersion, formatVersion)
	}
	if id.Checksum != id.checksum() {
		return id, stream.Errorf(stream.Corrupt, "broker.Open", "%s is damaged: checksum %s, stored %s; restore it from a backup of this directory", path, id.checksum(), id.Checksum)
	}
	if explicit != "" && explicit != id.NodeID && asNumber(explicit) != id.NodeID {
		return id, fmt.Errorf("data directory %s belongs to node %q, not to %q: leave --node-id out or use another --data-dir", dir, id.NodeID, explicit)
	}
	return id, nil
}

func newIdentity(dir, path string, explicit, fallback stream.NodeID, lone bool) (identity, error) {
	// If there is data without identity.json, the file was lost. This disk must not become
	// a new, empty node. An empty folder is a mount point or a link to a new disk.
	noData := []string{"lost+found", datadir.OwnerName, recordlog.PairedName}
	for _, sub := range []string{"journal", "raft", "shards"} {
		entries, err := os.ReadDir(filepath.Join(dir, sub))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return identity{}, fmt.Errorf("can't check that the data directory is empty: %w", err)
		}
		if slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return !slices.Contains(noData, e.Name()) }) {
			return identity{}, fmt.Errorf("data directory %s holds data but no identity.json: restore that file, or use an empty directory", dir)
		}
	}
	id := identity{NodeID: fallback, DiskID: uuid.NewString(), FormatVersion: plainFormat}
	if lone { // a node with peers gets its cluster id later
		id.ClusterID = uuid.NewString()
	}
	if explicit != "" {
		id.NodeID = explicit
	}
	if err := id.save(dir); err != nil {
		return id, fmt.Errorf("can't write the data directory's identity: %w", err)
	}
	return id, nil
}

// save writes identity.json and updates the checksum.
func (id *identity) save(dir string) error {
	id.Checksum = id.checksum()
	text, err := json.MarshalIndent(id, "", "  ")
	if err != nil {
		return err
	}
	return writeFileDurably(filepath.Join(dir, "identity.json"), append(text, '\n'))
}

// setCluster saves the id of the node's cluster, which never changes again.
func (id *identity) setCluster(dir, cluster string) error {
	changed := *id
	changed.ClusterID = cluster
	if err := changed.save(dir); err != nil {
		return err
	}
	*id = changed
	return nil
}

// makePrivate sets mode 0700 on a data directory that an operator or an older release has created.
// If the directory also has other content, as /tmp has, only the node's own folders get that mode.
func makePrivate(dir string) error {
	entries, err := os.ReadDir(dir)
	info, statErr := os.Stat(dir)
	shared := statErr != nil || info.Mode()&fs.ModeSticky != 0
	for _, e := range entries {
		switch e.Name() {
		case "raft", newRaftDir, "journal", "shards", "removed", "trash", spill.Name:
			err = errors.Join(err, os.Chmod(filepath.Join(dir, e.Name()), 0o700))
		case "LOCK", ballast.Name, "identity.json", "incarnation.json", "promise.json", "peers.json", refoundFile, "keyring.yaml", "tls", "lost+found":
		default:
			shared = true
		}
	}
	if !shared {
		_ = os.Chmod(dir, 0o700) // a mounted volume often belongs to root
	}
	return err
}

// makeDirDurably creates a directory and its parents like os.MkdirAll, and syncs the parents, so
// that a power loss does not remove the directory with everything in it. It also syncs the parent
// of an existing directory, because the process that created it may have been killed before the
// sync. In that case it ignores a parent that it cannot sync, because such a parent is not ours.
func makeDirDurably(dir string) error {
	parent := filepath.Dir(dir)
	err := os.Mkdir(dir, 0o700)
	if errors.Is(err, fs.ErrNotExist) && parent != dir {
		if err := makeDirDurably(parent); err != nil {
			return err
		}
		err = os.Mkdir(dir, 0o700)
	}
	if errors.Is(err, fs.ErrExist) {
		if info, err := os.Stat(dir); err != nil || !info.IsDir() {
			return errors.Join(err, &fs.PathError{Op: "mkdir", Path: dir, Err: syscall.ENOTDIR})
		}
		if err := durable.SyncDir(parent); err != nil && !errors.Is(err, fs.ErrPermission) && !errors.Is(err, syscall.EINVAL) {
			return err
		}
		return nil
	}
	if err != nil {
		return err
	}
	return durable.SyncDir(parent)
}

// onDurableStep runs before and after each writeFileDurably, and after raft/ moves to the trash.
// Tests use it to kill a node at these steps.
var onDurableStep atomic.Pointer[func(path string) error]

func durableStep(path string) error {
	if f := onDurableStep.Load(); f != nil {
		return (*f)(path)
	}
	return nil
}

func writeFileDurably(path string, content []byte) error {
	if err := durableStep(path); err != nil {
		return err
	}
	write := func() error { return durable.WriteFile(path, content) }
	if filepath.Base(path) == recallFile { // it can wait for space, and changes so often that it would use up the ballast
		return errors.Join(write(), durableStep(path))
	}
	return errors.Join(ballast.In(filepath.Dir(path)).Spend(write), durableStep(path))
}

// asNumber returns the name that releases before 1.0.0 stored for an unquoted node-id in a config file: 1 for 01.
func asNumber(name stream.NodeID) stream.NodeID {
	if n, err := strconv.ParseInt(string(name), 0, 64); err == nil {
		return stream.NodeID(fmt.Sprint(n))
	}
	if f, err := strconv.ParseFloat(string(name), 64); err == nil {
		return stream.NodeID(fmt.Sprint(f))
	}
	return name
}
