package bucket

import (
	"context"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/smithy-go/middleware"
)

// requireETag fails an upload whose response has no ETag (D3). The status 200 alone proves nothing: S3 sends it before
// it has completed a multipart upload, and a proxy can send it for any request.
var requireETag = middleware.DeserializeMiddlewareFunc("RequireETag",
	func(ctx context.Context, in middleware.DeserializeInput, next middleware.DeserializeHandler) (middleware.DeserializeOutput, middleware.Metadata, error) {
		out, metadata, err := next.HandleDeserialize(ctx, in)
		if err == nil && lacksETag(out.Result) {
			err = unconfirmedError{}
		}
		return out, metadata, err
	})

func lacksETag(result any) bool {
	switch r := result.(type) {
	case *s3.PutObjectOutput:
		return aws.ToString(r.ETag) == ""
	case *s3.CompleteMultipartUploadOutput:
		return aws.ToString(r.ETag) == ""
	}
	return false
}

// unconfirmedError means that an object may or may not exist. The SDK retries after it.
type unconfirmedError struct{}

func (unconfirmedError) Error() string {
	return "the store has not confirmed the upload: its response has no ETag"
}

func (unconfirmedError) RetryableError() bool { return true }
