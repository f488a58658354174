// Package identity reads and writes identity.json, which names the cluster, the node and the disk of a data directory.
package identity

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
	"uuid"

	"shardstream/broker/storage/datadir"
	"shardstream/broker/storage/recordlog"
	"shardstream/stream"
)

// NewestFormat is the format that a broker gives its data directory: 2 added compressed batches, and 3 merged ones. A program
// refuses a newer format before it opens the record log, because it would take unknown batches for corruption and cut them off.
const NewestFormat = 3

// Identity is the content of identity.json.
type Identity struct {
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

func (id Identity) checksum() string {
	text := fmt.Sprintf("%s\n%s\n%s\n%d\n", id.ClusterID, id.NodeID, id.DiskID, id.FormatVersion)
	return fmt.Sprintf("%08x", crc32.Checksum([]byte(text), crc32.MakeTable(crc32.Castagnoli)))
}

// Load reads identity.json. In an empty directory, it creates the file. explicit is the node id that the operator has set, or
// "", and must match the file. fallback is the id for a new file otherwise. An existing file has priority over fallback,
// because a container's hostname can change. lone means that the node has no peers, so a new file also gets a new cluster id.
func Load(dir string, explicit, fallback stream.NodeID, lone bool) (Identity, error) {
	id, err := read(dir, explicit)
	if errors.Is(err, fs.ErrNotExist) {
		return create(dir, explicit, fallback, lone)
	}
	return id, err
}

// Check returns the error with which Load would refuse the directory. It changes nothing, so the node may be running.
func Check(dir string, explicit stream.NodeID) error {
	_, err := read(dir, explicit)
	if errors.Is(err, fs.ErrNotExist) {
		return checkEmpty(dir)
	}
	return err
}

func read(dir string, explicit stream.NodeID) (id Identity, err error) {
	path := filepath.Join(dir, "identity.json")
	text, err := os.ReadFile(path)
	if err != nil {
		return id, fmt.Errorf("can't read the data directory's identity: %w", err)
	}
	if err := json.Unmarshal(text, &id); err != nil {
		return id, stream.Errorf(stream.Corrupt, "broker.Open", "%s is corrupt: %w; restore it from a backup of this directory", path, err)
	}
	if id.FormatVersion > NewestFormat {
		return id, fmt.Errorf("data directory %s has format %d, but this shardstream only knows formats up to %d: run the newer version", dir, id.FormatVersion, NewestFormat)
	}
	if id.Checksum != id.checksum() {
		return id, stream.Errorf(stream.Corrupt, "broker.Open", "%s is corrupt: checksum %s, stored %s; restore it from a backup of this directory", path, id.checksum(), id.Checksum)
	}
	if explicit != "" && explicit != id.NodeID && asNumber(explicit) != id.NodeID {
		return id, fmt.Errorf("data directory %s belongs to node %q, not to %q: leave --node-id out or use another --data-dir", dir, id.NodeID, explicit)
	}
	return id, nil
}

// checkEmpty returns an error if the directory has data, whose identity.json must then have been lost. This disk must not become
// a new, empty node. An empty folder is a mount point or a link to a new disk.
func checkEmpty(dir string) error {
	noData := []string{"lost+found", datadir.OwnerName, recordlog.MountMarkerName}
	for _, sub := range []string{"journal", "raft", "shards"} {
		entries, err := os.ReadDir(filepath.Join(dir, sub))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("can't check that the data directory is empty: %w", err)
		}
		if slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return !slices.Contains(noData, e.Name()) }) {
			return fmt.Errorf("data directory %s holds data but no identity.json: restore that file, or use an empty directory", dir)
		}
	}
	return nil
}

func create(dir string, explicit, fallback stream.NodeID, lone bool) (Identity, error) {
	if err := checkEmpty(dir); err != nil {
		return Identity{}, err
	}
	id := Identity{NodeID: fallback, DiskID: uuid.New().String(), FormatVersion: NewestFormat}
	if lone { // a node with peers gets its cluster id later
		id.ClusterID = uuid.New().String()
	}
	if explicit != "" {
		id.NodeID = explicit
	}
	if err := id.Save(dir); err != nil {
		return id, fmt.Errorf("can't write the data directory's identity: %w", err)
	}
	return id, nil
}

// Save writes identity.json and updates the checksum.
func (id *Identity) Save(dir string) error {
	id.Checksum = id.checksum()
	text, err := json.MarshalIndent(id, "", "  ")
	if err != nil {
		return err
	}
	return datadir.WriteFile(filepath.Join(dir, "identity.json"), append(text, '\n'))
}

// RaiseFormat raises the format in identity.json, unless id already has at least that format. A node calls it before it stores
// a batch of that format. It leaves id unchanged, because other goroutines read it.
func (id *Identity) RaiseFormat(dir string, format int) error {
	if id.FormatVersion >= format {
		return nil
	}
	raised := *id
	raised.FormatVersion = format
	return raised.Save(dir)
}

// SetCluster saves the id of the node's cluster, which never changes again.
func (id *Identity) SetCluster(dir, cluster string) error {
	changed := *id
	changed.ClusterID = cluster
	if err := changed.Save(dir); err != nil {
		return err
	}
	*id = changed
	return nil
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
