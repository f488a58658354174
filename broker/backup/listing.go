package backup

import (
	"context"
	"fmt"
	"iter"

	"shardstream/internal/bucket"
)

// firstPage is the size of a listing's first page. Most callers need only a few objects.
const firstPage = 32

// list yields the objects with a prefix that come after a key, in order. It holds one page at a time.
func list(ctx context.Context, b bucket.Bucket, prefix, after string) iter.Seq2[bucket.Object, error] {
	return func(yield func(bucket.Object, error) bool) {
		for size := firstPage; ; size = bucket.PageSize {
			page, more, err := bucket.ListSome(ctx, b, prefix, after, size)
			if err != nil {
				yield(bucket.Object{}, err)
				return
			}
			for _, o := range page {
				if !yield(o, nil) {
					return
				}
				after = o.Key
			}
			if !more {
				return
			}
		}
	}
}

// keyBefore returns a key that separates a directory's objects below an offset, or a pack number, from the others.
func keyBefore(dir string, n uint64) string { return fmt.Sprintf("%s%020d", dir, n) }
