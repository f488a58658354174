package bucket

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"shardstream/internal/durable"
)

// Directory is a server whose buckets are its subdirectories. It creates them on demand.
//
// The directory and its buckets may be symbolic links. Within a bucket, a link must be relative and stay in that
// bucket, because whoever may write to a table chooses the keys that a gateway reads and writes.
type Directory string

// Open needs a name that is one path element and does not begin with a period.
func (d Directory) Open(name, _ string) Store {
	return dirStore{dir: Dir(filepath.Join(string(d), name)), uploads: filepath.Join(string(d), ".uploads")}
}

// dirStore is a bucket of a Directory.
type dirStore struct {
	dir     Dir
	uploads string // unfinished objects are outside the bucket, so that no reader's pattern matches them
}

// maxName is the longest file name on Linux, in bytes.
const maxName = 255

// checkKey refuses a key that no bucket can have, even if the bucket does not exist yet.
func checkKey(key string) error {
	if !filepath.IsLocal(key) {
		return fmt.Errorf("the key %q leaves its bucket: %w", key, fs.ErrPermission)
	}
	for name := range strings.SplitSeq(key, "/") {
		if len(name) > maxName {
			return fmt.Errorf("%w: the bucket is a directory, so each part of a key between slashes can have %d bytes, but one has %d", syscall.ENAMETOOLONG, maxName, len(name))
		}
	}
	return nil
}

// inRoot calls use with the bucket's directory, and with the key's file name in it. It opens the directory for
// each call, because an open directory would block an unmount, and would miss a volume that is mounted later.
func (d dirStore) inRoot(key string, use func(root *os.Root, name string) error) error {
	if err := checkKey(key); err != nil {
		return err
	}
	root, err := os.OpenRoot(string(d.dir))
	if err != nil {
		return err
	}
	defer root.Close()

	err = use(root, filepath.Clean(key))
	failure, ok := errors.AsType[*fs.PathError](err)
	if !ok {
		return err
	}
	// Package os exports no error for an escape from a root. All its other failures here come from the kernel.
	if _, fromKernel := failure.Err.(syscall.Errno); !fromKernel {
		return fmt.Errorf("the key %q leaves its bucket %s through a symbolic link: replace the link with its target: %w", key, d.dir, fs.ErrPermission)
	}
	if !strings.HasPrefix(failure.Path, root.Name()+"/") { // a root's own errors have relative paths
		failure.Path = d.dir.path(failure.Path)
	}
	return err
}

func unlessMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

func (d dirStore) Head(_ context.Context, key string) (head Head, _ error) {
	err := d.inRoot(key, func(root *os.Root, name string) error {
		info, err := root.Stat(name)
		if err == nil {
			head.Size = info.Size()
		}
		return err
	})
	return head, err
}

func (d dirStore) Get(_ context.Context, key string) (content []byte, _ error) {
	err := d.inRoot(key, func(root *os.Root, name string) (err error) {
		content, err = root.ReadFile(name)
		return err
	})
	return content, err
}

// open opens an object for reading.
func (d dirStore) open(key string) (file io.ReadCloser, _ error) {
	err := d.inRoot(key, func(root *os.Root, name string) error {
		opened, err := root.Open(name)
		if err == nil {
			file = opened
		}
		return err
	})
	return file, err
}

// Delete leaves the directories of the key, because they may be the user's.
func (d dirStore) Delete(_ context.Context, key string) error {
	return unlessMissing(d.inRoot(key, (*os.Root).Remove))
}

// checkPrefix fails if the directory of a prefix lies outside the bucket. A listing enters no link below that directory.
func (d dirStore) checkPrefix(prefix string) error {
	_, err := d.Head(context.Background(), path.Dir(prefix))
	return unlessMissing(err)
}

func (d dirStore) List(ctx context.Context, prefix string) ([]Object, error) {
	if err := d.checkPrefix(prefix); err != nil {
		return nil, err
	}
	return d.dir.List(ctx, prefix)
}

func (d dirStore) ListAfter(ctx context.Context, prefix, after string) ([]string, error) {
	if err := d.checkPrefix(prefix); err != nil {
		return nil, err
	}
	return d.dir.ListAfter(ctx, prefix, after)
}

func (d dirStore) ListPage(ctx context.Context, prefix, after string) ([]Object, error) {
	if err := d.checkPrefix(prefix); err != nil {
		return nil, err
	}
	return d.dir.ListPage(ctx, prefix, after)
}

// prepare creates the bucket, and fails if the bucket can't hold the key.
func (d dirStore) prepare(key string) error {
	if err := errors.Join(checkKey(key), durable.MkdirAll(string(d.dir))); err != nil {
		return err
	}
	return d.checkPrefix(key)
}

// syncParent makes an object's directory entry durable.
func (d dirStore) syncParent(key string) error {
	return d.inRoot(key, func(root *os.Root, name string) error { return durable.SyncDirIn(root, filepath.Dir(name)) })
}

func (d dirStore) Put(ctx context.Context, key string, content []byte) error {
	u := d.Upload(ctx, key, Options{})
	defer u.Close()
	if _, err := u.Write(content); err != nil {
		return err
	}
	return u.Commit(true)
}

func (d dirStore) Upload(_ context.Context, key string, _ Options) Upload {
	u := &dirUpload{store: d, key: key, err: checkKey(key)}
	if u.err == nil {
		u.err = durable.MkdirAll(d.uploads)
	}
	if u.err == nil {
		d.removeAbandoned()
		u.file, u.err = os.CreateTemp(d.uploads, "")
		u.buffer = bufio.NewWriterSize(u.file, 64<<10)
	}
	return u
}

// removeAbandoned removes the temporary files of killed processes. It takes a file for abandoned after an hour without a write.
func (d dirStore) removeAbandoned() {
	entries, _ := os.ReadDir(d.uploads)
	for _, e := range entries {
		if info, err := e.Info(); err == nil && time.Since(info.ModTime()) > time.Hour {
			_ = os.Remove(filepath.Join(d.uploads, e.Name()))
		}
	}
}

// dirUpload writes an object to a temporary file, to which Commit gives the key's name.
type dirUpload struct {
	store  dirStore
	key    string
	file   *os.File // in store.uploads
	buffer *bufio.Writer
	err    error // the first failure
}

func (u *dirUpload) Write(p []byte) (n int, _ error) {
	if u.err == nil {
		n, u.err = u.buffer.Write(p)
	}
	return n, u.err
}

func (u *dirUpload) Commit(replace bool) error {
	if u.err != nil {
		return u.err
	}
	if err := errors.Join(u.buffer.Flush(), u.file.Sync(), durable.MkdirAll(string(u.store.dir))); err != nil {
		return err
	}
	return u.store.inRoot(u.key, func(root *os.Root, name string) error {
		if err := durable.MkdirAllIn(root, filepath.Dir(name)); err != nil {
			return err
		}
		dir, err := root.Open(filepath.Dir(name))
		if err != nil {
			return err
		}
		defer dir.Close()
		published := u.publish(dir, filepath.Base(name), replace)
		if err := dir.Sync(); err != nil { // also if another writer was first
			return err
		}
		return published
	})
}

// publish gives the temporary file a name in dir. The methods of os.Root can't do that, because the file is outside the root.
// A link fails if the name exists, whereas a rename replaces the file. Both are atomic.
func (u *dirUpload) publish(dir *os.File, name string, replace bool) error {
	from, dirFD := u.file.Name(), int(dir.Fd())
	op, call := "link", func() error { return unix.Linkat(unix.AT_FDCWD, from, dirFD, name, 0) }
	if replace {
		op, call = "rename", func() error { return unix.Renameat(unix.AT_FDCWD, from, dirFD, name) }
	}
	err := call()
	for err == unix.EINTR { // as on FUSE and network file systems
		err = call()
	}
	if err != nil {
		return &os.LinkError{Op: op, Old: from, New: u.store.dir.path(u.key), Err: err}
	}
	return nil
}

func (u *dirUpload) Close() {
	if u.file != nil {
		_ = u.file.Close()
		_ = os.Remove(u.file.Name())
	}
}
