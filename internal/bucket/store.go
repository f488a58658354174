package bucket

import (
	"context"
	"io"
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
