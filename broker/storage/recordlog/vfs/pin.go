package vfs

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"
)

// CheckSameFile returns an error if name no longer leads to the file that was found there. A node must acknowledge only writes
// to files that its next start will read (I28). If found is nil, any file will do. An I/O error proves nothing about the name,
// so CheckSameFile ignores it.
func CheckSameFile(name string, found fs.FileInfo) error {
	if found != nil && surelyAt(name, found) {
		return nil
	}
	switch now, err := os.Stat(name); {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ENOTDIR):
		return fmt.Errorf("%s was removed or moved while the node ran: put it back before the next start", name)
	case err == nil && found != nil && !os.SameFile(found, now):
		return fmt.Errorf("%s was replaced or mounted over while the node ran: put the original back before the next start", name)
	}
	return nil
}

// pinnedFile is a file that was opened with Pinned.
type pinnedFile struct {
	diskFile
	name  string
	found fs.FileInfo
}

func (d Disk) openPinned(name string, mode Mode) (File, error) {
	f, err := d.Open(name, mode&^Pinned)
	if err != nil {
		return nil, err
	}
	found, err := f.(diskFile).Stat()
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return pinnedFile{f.(diskFile), name, found}, nil
}

// Sync checks the name last, so that the bytes were durable while the file had its name.
func (f pinnedFile) Sync() error {
	if err := f.diskFile.Sync(); err != nil {
		return err
	}
	return CheckSameFile(f.name, f.found)
}
