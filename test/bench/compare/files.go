//go:build linux

package main

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"shardstream/internal/wait"
)

// fileSizes holds the sizes that files had at one time, by path.
type fileSizes map[string]int64

// listFiles returns the non-empty files below dir. If there are extensions, it returns only files with one of them.
func listFiles(dir string, extensions ...string) (fileSizes, error) {
	files := make(fileSizes)
	err := filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		wanted := len(extensions) == 0 || slices.Contains(extensions, filepath.Ext(path))
		if err == nil && wanted && !info.IsDir() && info.Size() > 0 {
			files[path] = info.Size()
		}
		return ignoreDeleted(err)
	})
	return files, err
}

func ignoreDeleted(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

func (files fileSizes) bytes() (sum float64) {
	for _, size := range files {
		sum += float64(size)
	}
	return sum
}

// dropFromCache removes the files from the page cache. It spares what was appended since they were listed,
// because the kernel would write those pages early.
func (files fileSizes) dropFromCache() error {
	for path, size := range files {
		f, err := os.Open(path)
		if err == nil {
			err = errors.Join(unix.Fadvise(int(f.Fd()), 0, size, unix.FADV_DONTNEED), f.Close())
		}
		if ignoreDeleted(err) != nil {
			return err
		}
	}
	return nil
}

// keepOutOfCache calls dropFromCache twice a second, until the first call of stop.
func (files fileSizes) keepOutOfCache(ctx context.Context) (stop func() error) {
	ctx, cancel := context.WithCancel(ctx)
	var dropping errgroup.Group
	dropping.Go(func() (err error) {
		for err == nil && wait.For(ctx, time.Second/2) == nil {
			err = files.dropFromCache()
		}
		return err
	})
	return func() error {
		cancel()
		return dropping.Wait()
	}
}

// emptyDir deletes the content of a directory, which may be a mount point.
func emptyDir(dir string) error {
	entries, err := os.ReadDir(dir)
	for _, entry := range entries {
		err = errors.Join(err, os.RemoveAll(filepath.Join(dir, entry.Name())))
	}
	return err
}
