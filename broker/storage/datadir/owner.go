package datadir

import (
	"fmt"
	"os"
	"path/filepath"

	"shardstream/broker/storage/recordlog/vfs"
	"shardstream/internal/durable"
)

// OwnerName is a file in each linked folder. It has the path of the data directory that last used the
// folder, because a lock does not protect a stopped node from its copies.
const OwnerName = "OWNER"

const copyAdvice = "a copy needs its own directories, as 'cp -aL' makes them"

// CheckOwner returns an error if a folder of dir belongs to another data directory.
func CheckOwner(dir string) error {
	for _, folder := range folders {
		owner, err := otherOwner(dir, folder)
		if err != nil {
			return err
		}
		if owner != "" {
			return fmt.Errorf("%s belongs to the data directory %s: %s; if the node has moved here permanently, remove the link %s",
				filepath.Join(dir, folder), owner, copyAdvice, filepath.Join(owner, folder))
		}
	}
	return nil
}

// otherOwner returns the data directory that last used a folder of dir, if that is another directory
// and still leads to the folder. So a directory that was renamed keeps its folders.
func otherOwner(dir, folder string) (string, error) {
	text, err := os.ReadFile(filepath.Join(dir, folder, OwnerName))
	if err != nil && !os.IsNotExist(err) {
		return "", err
	}
	owner := string(text)
	if owner == "" || same(owner, dir) || !same(filepath.Join(owner, folder), filepath.Join(dir, folder)) {
		return "", nil
	}
	return owner, nil
}

func same(a, b string) bool {
	first, errA := os.Stat(a)
	second, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(first, second)
}

// markOwner makes dir the owner of its linked folders. On a full disk, it leaves that to a later start.
func markOwner(dir string) error {
	for _, folder := range folders {
		if _, err := os.Readlink(filepath.Join(dir, folder)); err != nil {
			continue
		}
		owner, err := filepath.Abs(dir)
		if err == nil {
			owner, err = filepath.EvalSymlinks(owner)
		}
		name := filepath.Join(dir, folder, OwnerName)
		if text, _ := os.ReadFile(name); err == nil && string(text) != owner {
			err = durable.WriteFile(name, []byte(owner))
		}
		if err != nil && !vfs.IsFull(err) {
			return fmt.Errorf("can't write %s: %w", name, err)
		}
	}
	return nil
}
