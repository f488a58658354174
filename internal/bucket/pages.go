package bucket

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
)

// PageSize is the most keys that ListAfter returns. It is S3's limit.
const PageSize = 1000

func (d Dir) ListAfter(_ context.Context, prefix, after string) ([]string, error) {
	return d.appendKeys(nil, prefix, after)
}

func (d Dir) ListPage(ctx context.Context, prefix, after string) (objects []Object, _ error) {
	keys, err := d.ListAfter(ctx, prefix, after)
	for _, key := range keys {
		if info, err := os.Stat(d.path(key)); err == nil {
			objects = append(objects, Object{Key: key, Size: info.Size(), Modified: info.ModTime()})
		} else if !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
	return objects, err
}

// appendKeys reads only the directories that can have keys of the page.
func (d Dir) appendKeys(keys []string, prefix, after string) ([]string, error) {
	dir, _ := path.Split(prefix)
	entries, err := os.ReadDir(d.path(dir))
	if errors.Is(err, fs.ErrNotExist) {
		return keys, nil
	}
	var names []string
	for _, e := range entries {
		name := dir + e.Name()
		if !strings.HasPrefix(name, prefix) {
			continue
		}
		if e.IsDir() {
			name += "/"
		}
		if name > after || (e.IsDir() && strings.HasPrefix(after, name)) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	for _, name := range names {
		switch {
		case err != nil || len(keys) == PageSize:
			return keys, err
		case strings.HasSuffix(name, "/"):
			keys, err = d.appendKeys(keys, name, after)
		default:
			keys = append(keys, name)
		}
	}
	return keys, err
}

// ListFirst is like ListAfter from the beginning, for a caller that probably needs only n keys. It may return more.
// A whole page from S3 has about 300 kB.
func ListFirst(ctx context.Context, from Bucket, prefix string, n int) ([]string, error) {
	if b, ok := from.(*s3Bucket); ok {
		return keysOf(b.list(ctx, prefix, "", n))
	}
	return from.ListAfter(ctx, prefix, "")
}

// ListSome returns the first n objects with a prefix whose keys are greater than after, sorted. more is false if no others follow.
func ListSome(ctx context.Context, from Bucket, prefix, after string, n int) (objects []Object, more bool, err error) {
	if b, ok := from.(*s3Bucket); ok {
		objects, err = b.list(ctx, prefix, after, n)
		return objects, len(objects) == n, err
	}
	for more = true; more && len(objects) < n; {
		page, err := from.ListPage(ctx, prefix, after)
		if err != nil || len(page) == 0 {
			return objects, false, err
		}
		objects, after = append(objects, page...), page[len(page)-1].Key
		_, isDir := from.(Dir) // its page lacks the files that were deleted during the listing
		more = len(page) == PageSize || isDir
	}
	return objects[:min(len(objects), n)], len(objects) >= n, nil
}

func (b *s3Bucket) ListAfter(ctx context.Context, prefix, after string) ([]string, error) {
	return keysOf(b.ListPage(ctx, prefix, after))
}

func keysOf(objects []Object, err error) (keys []string, _ error) {
	for _, o := range objects {
		keys = append(keys, o.Key)
	}
	return keys, err
}

func (b *s3Bucket) ListPage(ctx context.Context, prefix, after string) ([]Object, error) {
	return b.list(ctx, prefix, after, PageSize)
}

func (b *s3Bucket) list(ctx context.Context, prefix, after string, limit int) (objects []Object, _ error) {
	in := &s3.ListObjectsV2Input{Bucket: &b.name, Prefix: new(b.prefix + prefix), MaxKeys: new(int32(min(limit, PageSize)))}
	if after != "" {
		in.StartAfter = new(b.prefix + after)
	}
	// A server may return a short or empty page although it has more keys.
	for pages := s3.NewListObjectsV2Paginator(b.client, in); pages.HasMorePages() && len(objects) < limit; {
		page, err := pages.NextPage(ctx)
		if err != nil {
			return nil, b.explain("list", prefix, err)
		}
		for _, o := range page.Contents {
			key := strings.TrimPrefix(aws.ToString(o.Key), b.prefix)
			objects = append(objects, Object{key, aws.ToInt64(o.Size), aws.ToTime(o.LastModified), string(o.StorageClass)})
		}
	}
	return objects[:min(len(objects), limit)], nil
}
