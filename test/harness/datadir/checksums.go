package datadir

import (
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
)

// Checksums returns a checksum for each file of a stopped broker, by path. It omits the lock file.
func Checksums(t *testing.T, dir string) map[string]uint32 {
	t.Helper()
	sums := make(map[string]uint32)
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || d.Name() == "LOCK" {
			return err
		}
		content, err := os.ReadFile(path)
		sums[path] = crc32.ChecksumIEEE(content)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return sums
}
