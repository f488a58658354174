package bucket

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"shardstream/internal/durable"
)

// Server opens buckets by name. It makes no call until a bucket is used.
type Server interface {
	// Open returns a bucket. If owner is not empty, the store must confirm that this account owns it.
	Open(name, owner string) Store
}

// Store is a bucket that also takes objects of unknown length.
//
// An error matches fs.ErrNotExist if the bucket or the object is missing, and fs.ErrPermission if the
// store refuses the caller. Any other error may pass by itself.
type Store interface {
	Bucket
	Head(ctx context.Context, key string) (Head, error)
	// Upload begins an object. ctx applies to all calls of the upload. The caller must call Close.
	Upload(ctx context.Context, key string, o Options) Upload
}

// Options are the properties of a new object. A directory ignores them.
type Options struct {
	StorageClass string
	KMSKey       string // for SSE-KMS; empty: the bucket's default encryption
	Metadata     map[string]string
}

type Head struct {
	Size int64
	KMS  bool // the store has encrypted the object with a KMS key
}

// Upload writes one object, and holds at most PartSize bytes in memory. It is not safe for
// concurrent use, but several uploads may have the same key.
type Upload interface {
	io.Writer
	// Commit makes the object durable and visible. If replace is false and the key exists, it returns
	// an error that matches fs.ErrExist. After any other error, the object may or may not exist.
	Commit(replace bool) error
	// Close discards what has not been committed.
	Close()
}

// PartSize is the size of the largest object that is sent in one request.
const PartSize = 8 << 20

// Directory is a server whose buckets are its subdirectories. It creates them on demand.
type Directory string

// Open needs a name that is one path element and does not begin with a period.
func (d Directory) Open(name, _ string) Store {
	return dirStore{Dir(filepath.Join(string(d), name)), filepath.Join(string(d), ".uploads")}
}

type dirStore struct {
	Dir
	uploads string // unfinished objects are outside the bucket, so that no reader's pattern matches them
}

// maxName is the longest file name on Linux, in bytes.
const maxName = 255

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

func (d dirStore) Head(_ context.Context, key string) (Head, error) {
	if err := checkKey(key); err != nil {
		return Head{}, err
	}
	info, err := os.Stat(d.path(key))
	if err != nil {
		return Head{}, err
	}
	return Head{Size: info.Size()}, nil
}

func (d dirStore) Get(ctx context.Context, key string) ([]byte, error) {
	if err := checkKey(key); err != nil {
		return nil, err
	}
	return d.Dir.Get(ctx, key)
}

func (d dirStore) Delete(_ context.Context, key string) error {
	if err := checkKey(key); err != nil {
		return err
	}
	return d.deleteFile(key) // the directories may be the user's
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
	u := &dirUpload{path: d.path(key), err: checkKey(key)}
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

// removeAbandoned removes what killed processes have left.
func (d dirStore) removeAbandoned() {
	entries, _ := os.ReadDir(d.uploads)
	for _, e := range entries {
		if info, err := e.Info(); err == nil && time.Since(info.ModTime()) > time.Hour {
			_ = os.Remove(filepath.Join(d.uploads, e.Name()))
		}
	}
}

type dirUpload struct {
	path   string
	file   *os.File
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
	dir := filepath.Dir(u.path)
	if err := errors.Join(u.buffer.Flush(), u.file.Sync(), durable.MkdirAll(dir)); err != nil {
		return err
	}
	publish := os.Link
	if replace {
		publish = os.Rename
	}
	published := publish(u.file.Name(), u.path)
	if err := durable.SyncDir(dir); err != nil { // also if another writer was first
		return err
	}
	return published
}

func (u *dirUpload) Close() {
	if u.file != nil {
		_ = u.file.Close()
		_ = os.Remove(u.file.Name())
	}
}
