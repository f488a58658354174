package datadir

import (
	"bytes"
	"os"
	"path/filepath"

	"shardstream/stream"
)

// HasCompressed reports whether the journal or the shards of a data directory have an intact compressed batch.
// The broker may be running.
func HasCompressed(dir string) bool {
	magic := stream.NewBatch(nil, stream.ShardID{}, [16]byte{}, [16]byte{}, 0)[:4]
	for _, pattern := range []string{"journal/J-*.log", "shards/shared/*", "shards/*/*/*.seg"} {
		paths, _ := filepath.Glob(filepath.Join(dir, pattern)) // a bad pattern finds no file
		for _, path := range paths {
			rest, _ := os.ReadFile(path) // files come and go
			for at := bytes.Index(rest, magic); at >= 0; at = bytes.Index(rest, magic) {
				if b, err := stream.CheckBatch(rest[at:]); err == nil && b.Compressed() {
					return true
				}
				rest = rest[at+len(magic):]
			}
		}
	}
	return false
}
