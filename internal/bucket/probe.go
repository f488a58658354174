package bucket

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"strings"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"shardstream/internal/foreign"
)

// Cold reports whether the listing shows that the object must be thawed before it can be read. Other
// objects may be unreadable too; see Probe.
func (o Object) Cold() bool {
	return o.Class == string(types.ObjectStorageClassGlacier) || o.Class == string(types.ObjectStorageClassDeepArchive)
}

// Refused reports whether the error of a read is about the object, so that a retry would fail too.
func Refused(err error) bool {
	r, answered := errors.AsType[*refusal](err)
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) || (answered && strings.HasPrefix(r.code, "KMS."))
}

// Probe returns the error that a Get of a listed object would return, without a download.
func Probe(ctx context.Context, b Bucket, o Object) error {
	switch b := b.(type) {
	case *s3Bucket:
		return b.probe(ctx, o)
	case Dir:
		f, err := os.Open(b.path(o.Key))
		if err != nil {
			return err
		}
		return f.Close()
	}
	_, err := b.Get(ctx, o.Key)
	return err
}

func (b *s3Bucket) probe(ctx context.Context, o Object) error {
	key := b.prefix + o.Key
	if o.Class == string(types.ObjectStorageClassIntelligentTiering) {
		// Intelligent-Tiering moves objects that nobody reads to tiers from which they must be restored. A GET counts as a read.
		// It would keep the probed object readable, and so hide that the objects around it have moved. A HEAD does not count.
		head, err := b.client.HeadObject(ctx, &s3.HeadObjectInput{Bucket: &b.name, Key: &key})
		if err == nil && head.ArchiveStatus != "" {
			tier := fmt.Errorf("the object is in the tier %w", foreign.Code(string(head.ArchiveStatus)))
			err = &refusal{status: http.StatusForbidden, code: coldCode, message: foreign.Of(tier)}
		}
		return b.explain("read", o.Key, err)
	}
	in := &s3.GetObjectInput{Bucket: &b.name, Key: &key}
	if o.Size > 0 { // an empty object has no first byte
		in.Range = new("bytes=0-0")
	}
	out, err := b.client.GetObject(ctx, in)
	if err == nil {
		_, _ = io.CopyN(io.Discard, out.Body, 2) // so that the connection is used again
		_ = out.Body.Close()
	}
	return b.explain("read", o.Key, err)
}
