package objects

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"sync"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"

	"shardstream/internal/bucket"
)

type compressor interface {
	io.WriteCloser
	Reset(io.Writer)
}

// compressors use their fastest levels, because delivery shares the CPU with puts. They start no
// goroutines. Their constructors fail only for invalid options.
var compressors = map[string]*sync.Pool{
	"GZIP": {New: func() any {
		w, _ := gzip.NewWriterLevel(nil, gzip.BestSpeed)
		return w
	}},
	"ZSTD": {New: func() any {
		w, _ := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(1<<20))
		return w
	}},
}

// object is an upload with its compression.
type object struct {
	io.Writer // takes the uncompressed content
	store     bucket.Store
	key       string
	upload    countedUpload
	pool      *sync.Pool // of Writer; nil without compression
}

type countedUpload struct {
	bucket.Upload
	bytes uint64
}

func (u *countedUpload) Write(p []byte) (int, error) {
	u.bytes += uint64(len(p))
	return u.Upload.Write(p)
}

// newObject begins an object. The caller must call close.
func newObject(ctx context.Context, store bucket.Store, key, compression string, options bucket.Options) *object {
	o := &object{store: store, key: key, upload: countedUpload{Upload: store.Upload(ctx, key, options)}, pool: compressors[compression]}
	o.Writer = &o.upload
	if o.pool != nil {
		c := o.pool.Get().(compressor)
		c.Reset(&o.upload)
		o.Writer = c
	}
	return o
}

// commit stores the object. Unless replace is true, it leaves an existing object as it is (D5).
func (o *object) commit(ctx context.Context, replace bool) error {
	if o.pool != nil {
		if err := o.Writer.(compressor).Close(); err != nil {
			return err
		}
	}
	if !replace { // some stores ignore the condition of Commit
		if _, err := o.store.Head(ctx, o.key); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	err := o.upload.Commit(replace)
	if !replace && errors.Is(err, fs.ErrExist) {
		return nil
	}
	return err
}

func (o *object) close() {
	o.upload.Close()
	if o.pool != nil {
		o.Writer.(compressor).Reset(io.Discard)
		o.pool.Put(o.Writer)
	}
}
