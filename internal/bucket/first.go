package bucket

import (
	"context"

	"github.com/aws/aws-sdk-go-v2/service/s3"
)

// ListFirst returns the first keys below a prefix, for a caller that probably needs only n of them. It may
// return more or fewer, but returns none only if there are none. A whole page from S3 has about 300 kB.
func ListFirst(ctx context.Context, from Bucket, prefix string, n int32) (keys []string, _ error) {
	if b, ok := from.(*s3Bucket); ok {
		page, err := b.client.ListObjectsV2(ctx, &s3.ListObjectsV2Input{Bucket: &b.name, Prefix: new(b.prefix + prefix), MaxKeys: &n})
		if err != nil {
			return nil, b.explain("list", prefix, err)
		}
		for _, o := range page.Contents {
			keys = append(keys, b.describe(o).Key)
		}
		if len(keys) > 0 || page.IsTruncated == nil || !*page.IsTruncated {
			return keys, nil
		}
	}
	return from.ListAfter(ctx, prefix, "")
}
