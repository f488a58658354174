package broker

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"shardstream/broker/replication/archive/spill"
	"shardstream/broker/storage/ballast"
)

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
		case "LOCK", ballast.Name, "identity.json", "incarnation.json", "promise.json", "peers.json", successorOrderFile, "keyring.yaml", "tls", "lost+found":
		default:
			shared = true
		}
	}
	if !shared {
		_ = os.Chmod(dir, 0o700) // a mounted volume often belongs to root
	}
	return err
}
