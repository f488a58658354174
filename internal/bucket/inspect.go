package bucket

import (
	"bytes"
	"context"
	"crypto/md5"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"net/http"
	"os"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
)

// Found describes an object to a writer that must not replace it.
type Found struct {
	Size int64
	ETag string // without quotes; empty if the store has none
}

// Find describes a durable object. Unlike Head, it also works for a caller that may list but not read.
func Find(ctx context.Context, s Store, key string) (Found, error) {
	if b, ok := s.(*s3Bucket); ok {
		return b.find(ctx, key)
	}
	head, err := s.Head(ctx, key)
	if d, ok := s.(dirStore); ok && err == nil {
		err = d.syncParent(key) // the writer may have died before it did that
	}
	return Found{Size: head.Size}, err
}

func (b *s3Bucket) find(ctx context.Context, key string) (Found, error) {
	head, err := b.client.HeadObject(ctx, &s3.HeadObjectInput{Bucket: &b.name, Key: new(b.prefix + key)})
	if err == nil {
		return Found{aws.ToInt64(head.ContentLength), strings.Trim(aws.ToString(head.ETag), `"`)}, nil
	}
	if err = b.explain("find", key, err); !errors.Is(err, fs.ErrPermission) {
		return Found{}, err
	}
	page, err := b.client.ListObjectsV2(ctx, &s3.ListObjectsV2Input{Bucket: &b.name, Prefix: new(b.prefix + key)})
	if err != nil {
		return Found{}, b.explain("list", key, err)
	}
	for _, o := range page.Contents {
		if aws.ToString(o.Key) == b.prefix+key {
			return Found{aws.ToInt64(o.Size), strings.Trim(aws.ToString(o.ETag), `"`)}, nil
		}
	}
	return Found{}, b.explain("find", key, fs.ErrNotExist)
}

// Read opens an object. Unlike Get, it does not hold the object in memory.
func Read(ctx context.Context, s Store, key string) (io.ReadCloser, error) {
	switch s := s.(type) {
	case *s3Bucket:
		d, err := s.download(ctx, key)
		if err != nil {
			return nil, err
		}
		return d, nil
	case dirStore:
		return s.open(key)
	}
	content, err := s.Get(ctx, key)
	return io.NopCloser(bytes.NewReader(content)), err
}

// LacksConditions reports whether an error of Commit(false) means that the store can't commit on a condition.
func LacksConditions(err error) bool {
	if r, ok := errors.AsType[*refusal](err); ok {
		return r.status == http.StatusNotImplemented || r.code == "NotImplemented"
	}
	link, ok := errors.AsType[*os.LinkError](err) // some file systems have no hard links
	return ok && (errors.Is(link, errors.ErrUnsupported) || errors.Is(link, fs.ErrPermission))
}

// Prediction computes what Find returns after an Upload of the same bytes, if the store's ETags are MD5 sums.
//
// The ETag of an object that was sent in one request is then its MD5 sum. That of a multipart upload is the MD5 sum of the parts'
// concatenated sums, followed by a hyphen and the number of parts.
type Prediction struct {
	size  int64
	part  hash.Hash
	parts []byte // the sums of the previous parts
}

func NewPrediction() *Prediction { return &Prediction{part: md5.New()} }

func (p *Prediction) Write(b []byte) (int, error) {
	for rest := b; len(rest) > 0; {
		used := int(p.size % PartSize)
		if used == 0 && p.size > 0 {
			p.parts = p.part.Sum(p.parts)
			p.part.Reset()
		}
		n, _ := p.part.Write(rest[:min(len(rest), PartSize-used)])
		p.size, rest = p.size+int64(n), rest[n:]
	}
	return len(b), nil
}

func (p *Prediction) Found() Found {
	sums := p.part.Sum(p.parts)
	if len(sums) == md5.Size {
		return Found{p.size, fmt.Sprintf("%x", sums)}
	}
	return Found{p.size, fmt.Sprintf("%x-%d", md5.Sum(sums), len(sums)/md5.Size)}
}

// HasPredictableETags reports whether Prediction holds for objects of a size. It stores a tiny test object under key, in the
// same way as such objects: Google's ETags are MD5 sums only for uploads in one request.
func HasPredictableETags(ctx context.Context, s Store, key string, o Options, size int64) (bool, error) {
	upload, want := s.Upload(ctx, key, o), NewPrediction().Found()
	defer upload.Close()
	if u, ok := upload.(*s3Upload); ok && size > PartSize {
		// Force a multipart upload, whose only part has one byte.
		part := []byte{'\n'}
		sum := md5.Sum(part)
		want = Found{1, fmt.Sprintf("%x-1", md5.Sum(sum[:]))}
		_, _ = u.Write(part) // it stays in the buffer
		u.err = u.b.explain("write", key, u.beginParts())
	}
	if err := upload.Commit(true); err != nil {
		return false, err
	}
	found, err := Find(ctx, s, key)
	return found == want, err
}
