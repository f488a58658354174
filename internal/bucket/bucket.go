// Package bucket stores whole objects by key, in a directory or in an S3-compatible bucket. It has two groups of users:
//   - The archive (tiered storage), backups and restores use a Bucket, at a location that the operator has chosen.
//   - Deliveries, which are channels and event source mappings, use a Store. They open it by name at the Server of a role, which
//     is an entry in the operator's delivery roles file.
//
// In errors and comments, "the store" is the S3-compatible service.
package bucket

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"shardstream/internal/durable"
)

// Bucket is safe for concurrent use. Keys are paths with slashes.
type Bucket interface {
	// Put stores an object durably. Readers see either the whole object or nothing. The caller may reuse content afterwards.
	Put(ctx context.Context, key string, content []byte) error
	Get(ctx context.Context, key string) ([]byte, error)
	// List returns the objects below a prefix, which must end with a slash.
	List(ctx context.Context, prefix string) ([]Object, error)
	// ListAfter returns the first PageSize keys with a prefix that are greater than after, sorted.
	ListAfter(ctx context.Context, prefix, after string) ([]string, error)
	// ListPage is like ListAfter, and describes the objects.
	ListPage(ctx context.Context, prefix, after string) ([]Object, error)
	// Delete succeeds if the object does not exist.
	Delete(ctx context.Context, key string) error
}

type Object struct {
	Key      string
	Size     int64
	Modified time.Time
	Class    string // S3's storage class; empty in a directory
}

// Open returns the bucket at a location: a directory, or s3://BUCKET/PREFIX at this server.
func (c S3Config) Open(ctx context.Context, location string) (Bucket, error) {
	if rest, isS3 := strings.CutPrefix(location, "s3://"); isS3 {
		return openS3(ctx, rest, c)
	}
	if location == "" || strings.Contains(location, "://") || strings.HasPrefix(location, "s3:") {
		return nil, fmt.Errorf("%q is neither a directory nor s3://BUCKET/PREFIX", location)
	}
	return Dir(location), nil
}

// Dir is a directory. Only its owner can read what Put creates there.
//
// Unlike a bucket of a Directory, it uses no os.Root, and follows all symbolic links. It holds a backup or the
// archive, where only the operator writes, and which must stay readable after a part has moved to another disk.
type Dir string

func (d Dir) path(key string) string { return filepath.Join(string(d), filepath.FromSlash(key)) }

func (d Dir) Put(_ context.Context, key string, content []byte) (err error) {
	// A Delete of any process can remove a directory of the key while that directory is still empty. That can happen at each
	// level, so the number of attempts grows with the key's depth.
	for range 2 + strings.Count(key, "/") {
		if err = durable.MkdirAll(filepath.Dir(d.path(key))); err == nil {
			err = durable.WriteFile(d.path(key), content)
		}
		if !errors.Is(err, fs.ErrNotExist) {
			break
		}
	}
	return err
}

func (d Dir) Get(_ context.Context, key string) ([]byte, error) { return os.ReadFile(d.path(key)) }

func (d Dir) List(_ context.Context, prefix string) (objects []Object, err error) {
	root := d.path(prefix)
	err = filepath.WalkDir(root, func(path string, e fs.DirEntry, err error) error {
		var info fs.FileInfo
		if err == nil && !e.IsDir() {
			if info, err = e.Info(); err == nil {
				objects = append(objects, Object{Key: prefix + filepath.ToSlash(strings.TrimPrefix(path, root+"/")), Size: info.Size(), Modified: info.ModTime()})
			}
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	})
	return objects, err
}

// Delete also removes the directories of the key that are then empty.
func (d Dir) Delete(_ context.Context, key string) error {
	if err := unlessMissing(os.Remove(d.path(key))); err != nil {
		return err
	}
	dir := filepath.Dir(key)
	for dir != "." && filepath.IsLocal(dir) && syscall.Rmdir(d.path(dir)) == nil { // os.Remove would also remove a link
		dir = filepath.Dir(dir)
	}
	return nil
}
