package bucket

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
)

// maxBreaks is how many responses in a row may break off without progress.
const maxBreaks = 6

var errReplaced = errors.New("the object was replaced during its download")

func (b *s3Bucket) Get(ctx context.Context, key string) ([]byte, error) {
	d, err := b.download(ctx, key)
	if err != nil {
		return nil, err
	}
	defer d.Close()
	// A buffer of the right size saves readers of the archive a copy, and half of their garbage. The size is only the server's
	// claim, so the first allocation is capped.
	buffer := bytes.NewBuffer(make([]byte, 0, min(max(d.size, 0), 2*PartSize)+bytes.MinRead))
	size, err := buffer.ReadFrom(&pacedReader{Reader: io.LimitReader(d, b.maxGet+1)})
	if size > b.maxGet {
		return nil, b.explain("read", key, fmt.Errorf("the object has more than %d bytes", b.maxGet))
	}
	return buffer.Bytes(), err
}

// GetRange returns size bytes of an object, from a position on. size must be positive. It fails if the object ends earlier.
func GetRange(ctx context.Context, from Bucket, key string, position, size int64) ([]byte, error) {
	var source io.Reader
	switch b := from.(type) {
	case *s3Bucket:
		d := &download{ctx: ctx, b: b, key: key, first: position, pos: position, end: position + size}
		err := d.request()
		if d.body != nil {
			defer d.Close()
		}
		if err != nil {
			return nil, b.explain("read", key, err)
		}
		source = d
	case Dir:
		f, err := os.Open(b.path(key))
		if err != nil {
			return nil, err
		}
		defer f.Close()
		source = io.NewSectionReader(f, position, size)
	default:
		content, err := b.Get(ctx, key)
		if err != nil {
			return nil, err
		}
		source = io.NewSectionReader(bytes.NewReader(content), position, size)
	}
	// Reading up to the end of the response lets the next request use its connection.
	buffer := bytes.NewBuffer(make([]byte, 0, size+bytes.MinRead))
	n, err := buffer.ReadFrom(io.LimitReader(source, size+1))
	if err != nil {
		return nil, err
	}
	if n < size {
		return nil, fmt.Errorf("%s ends before byte %d", key, position+size)
	}
	return buffer.Bytes()[:size], nil
}

// download reads an object, or a range of it. If a response breaks off or stalls, it requests the rest, which the SDK does not do.
type download struct {
	ctx  context.Context
	b    *s3Bucket
	key  string
	etag string // empty if unknown
	size int64  // the position at which the response ends; at most first if unknown

	first, end int64 // the range; end is 0 for the whole object

	body   io.ReadCloser
	began  int64 // the position at the last request
	pos    int64 // of the next byte for the caller
	breaks int   // responses in a row that have ended early without leastProgress
}

func (b *s3Bucket) download(ctx context.Context, key string) (*download, error) {
	d := &download{ctx: ctx, b: b, key: key}
	return d, b.explain("read", key, d.request())
}

// request asks for the bytes from pos on. Until the caller has received a byte, any version of the object will do. After that the
// ETag must stay the same, or the result would mix two versions.
func (d *download) request() error {
	in := &s3.GetObjectInput{Bucket: &d.b.name, Key: new(d.b.prefix + d.key)}
	if d.end > 0 {
		in.Range = new(fmt.Sprintf("bytes=%d-%d", d.pos, d.end-1))
	} else if d.pos > 0 {
		in.Range = new(fmt.Sprintf("bytes=%d-", d.pos))
	}
	out, err := d.b.client.GetObject(withAttempts(d.ctx, d.breaks), in)
	if err != nil {
		return err
	}
	d.body, d.began = out.Body, d.pos
	etag := aws.ToString(out.ETag)
	if d.pos == d.first {
		d.etag, d.size = etag, d.first+aws.ToInt64(out.ContentLength)
	}
	switch {
	case d.etag != "" && etag != d.etag:
		return errReplaced
	case d.pos > 0 && !strings.HasPrefix(aws.ToString(out.ContentRange), fmt.Sprintf("bytes %d-", d.pos)):
		return errors.New("the store has sent another range than the requested one")
	}
	return nil
}

func (d *download) Read(p []byte) (int, error) {
	for {
		n, err := d.body.Read(p)
		d.pos += int64(n)
		if err == nil || (err == io.EOF && d.pos >= d.size) {
			return n, err
		}
		if err := d.resume(err); err != nil || n > 0 {
			return n, d.b.explain("read", d.key, err)
		}
	}
}

// resume requests the rest after a response has ended early with cause.
func (d *download) resume(cause error) error {
	_ = d.body.Close()
	d.breaks++
	if d.pos-d.began >= leastProgress {
		d.breaks = 0
	}
	switch {
	case d.breaks < maxBreaks && d.ctx.Err() == nil:
		return d.request()
	case cause == io.EOF:
		return io.ErrUnexpectedEOF
	}
	return cause
}

func (d *download) Close() error { return d.body.Close() }

// pacedReader pauses for a millisecond before each 512 KiB. Otherwise a chunk from a fast server occupies
// a core for several milliseconds in a row, and puts wait for that core.
type pacedReader struct {
	io.Reader
	left int // bytes until the next pause
}

func (r *pacedReader) Read(p []byte) (int, error) {
	if r.left == 0 {
		r.left = 512 << 10
		time.Sleep(time.Millisecond)
	}
	n, err := r.Reader.Read(p[:min(len(p), r.left)])
	r.left -= n
	return n, err
}
