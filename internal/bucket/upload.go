package bucket

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/base64"
	"errors"
	"io/fs"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
)

// abortTimeout limits the clean-up of an upload, which also runs after its context has ended.
const abortTimeout = 2 * time.Second

var partBuffers = sync.Pool{New: func() any { return new([PartSize]byte) }}

// unsignedBody leaves a body out of the signature, which saves computing its SHA-256. The body is still protected, because the
// signature covers the header Content-MD5.
var unsignedBody = s3.WithAPIOptions(v4.SwapComputePayloadSHA256ForUnsignedPayloadMiddleware)

// contentMD5 returns the checksum that protects a body (D3). Some stores ignore or refuse the faster checksums.
func contentMD5(content []byte) *string {
	sum := md5.Sum(content)
	return new(base64.StdEncoding.EncodeToString(sum[:]))
}

func (b *s3Bucket) Head(ctx context.Context, key string) (Head, error) {
	out, err := b.client.HeadObject(ctx, &s3.HeadObjectInput{Bucket: &b.name, Key: new(b.prefix + key)})
	if err != nil {
		return Head{}, b.explain("find", key, err)
	}
	return Head{Size: aws.ToInt64(out.ContentLength), KMS: out.ServerSideEncryption == types.ServerSideEncryptionAwsKms}, nil
}

func (b *s3Bucket) Upload(ctx context.Context, key string, o Options) Upload {
	u := &s3Upload{ctx: ctx, b: b, key: key, buffer: partBuffers.Get().(*[PartSize]byte)}
	u.put = s3.PutObjectInput{Bucket: &b.name, Key: new(b.prefix + key), Metadata: o.Metadata}
	if o.StorageClass != "STANDARD" { // some stores know no classes
		u.put.StorageClass = types.StorageClass(o.StorageClass)
	}
	if o.KMSKey != "" {
		u.put.ServerSideEncryption, u.put.SSEKMSKeyId = types.ServerSideEncryptionAwsKms, &o.KMSKey
	}
	return u
}

type s3Upload struct {
	ctx    context.Context
	b      *s3Bucket
	key    string
	put    s3.PutObjectInput
	buffer *[PartSize]byte
	used   int
	id     *string // of the unfinished multipart upload
	parts  []types.CompletedPart
	err    error // the first failure
}

func (u *s3Upload) Write(p []byte) (written int, _ error) {
	for u.err == nil && written < len(p) {
		// A full buffer is sent only when more bytes follow. So the last part is never empty, and an object of exactly PartSize
		// needs only one request, which Prediction relies on.
		if u.used == PartSize {
			u.err = u.b.explain("write", u.key, u.sendPart())
			continue
		}
		n := copy(u.buffer[u.used:], p[written:])
		u.used += n
		written += n
	}
	return written, u.err
}

func (u *s3Upload) beginParts() error {
	in := &s3.CreateMultipartUploadInput{
		Bucket: u.put.Bucket, Key: u.put.Key, Metadata: u.put.Metadata, StorageClass: u.put.StorageClass,
		ServerSideEncryption: u.put.ServerSideEncryption, SSEKMSKeyId: u.put.SSEKMSKeyId,
	}
	out, err := u.b.client.CreateMultipartUpload(u.ctx, in)
	if err == nil {
		u.id = out.UploadId
	}
	return err
}

func (u *s3Upload) sendPart() error {
	if u.id == nil {
		if err := u.beginParts(); err != nil {
			return err
		}
	}
	part, number := u.buffer[:u.used], new(int32(len(u.parts)+1))
	out, err := u.b.client.UploadPart(u.ctx, &s3.UploadPartInput{
		Bucket: u.put.Bucket, Key: u.put.Key, UploadId: u.id, PartNumber: number, Body: bytes.NewReader(part), ContentMD5: contentMD5(part),
	}, unsignedBody)
	if err != nil {
		return err
	}
	u.parts, u.used = append(u.parts, types.CompletedPart{PartNumber: number, ETag: out.ETag}), 0
	return nil
}

func (u *s3Upload) Commit(replace bool) error {
	if !replace {
		u.put.IfNoneMatch = new("*")
	}
	if u.err == nil {
		u.err = u.b.explain("write", u.key, u.commit())
	}
	if len(u.parts) > 0 && (u.err == nil || errors.Is(u.err, fs.ErrExist)) {
		u.abortOthers()
	}
	return u.err
}

func (u *s3Upload) commit() error {
	if u.id == nil {
		body := u.buffer[:u.used]
		u.put.Body, u.put.ContentMD5 = bytes.NewReader(body), contentMD5(body)
		_, err := u.b.client.PutObject(u.ctx, &u.put, unsignedBody)
		return err
	}
	if err := u.sendPart(); err != nil {
		return err
	}
	_, err := u.b.client.CompleteMultipartUpload(u.ctx, &s3.CompleteMultipartUploadInput{
		Bucket: u.put.Bucket, Key: u.put.Key, UploadId: u.id, IfNoneMatch: u.put.IfNoneMatch, MultipartUpload: &types.CompletedMultipartUpload{Parts: u.parts},
	})
	if err == nil {
		u.id = nil
	}
	return err
}

// abortOthers removes the parts that killed writers have left for the key. It runs only when the
// object exists, so that two writers can't keep aborting each other.
func (u *s3Upload) abortOthers() {
	ctx, cancel := context.WithTimeout(u.ctx, abortTimeout)
	defer cancel()
	out, err := u.b.client.ListMultipartUploads(ctx, &s3.ListMultipartUploadsInput{Bucket: u.put.Bucket, Prefix: u.put.Key})
	if err != nil {
		return
	}
	for _, other := range out.Uploads {
		if aws.ToString(other.Key) == *u.put.Key {
			u.abort(ctx, other.UploadId)
		}
	}
}

// abort ignores a failure, which only leaves parts for the bucket's lifecycle rule.
func (u *s3Upload) abort(ctx context.Context, id *string) {
	_, _ = u.b.client.AbortMultipartUpload(ctx, &s3.AbortMultipartUploadInput{Bucket: u.put.Bucket, Key: u.put.Key, UploadId: id})
}

func (u *s3Upload) Close() {
	if u.id != nil {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(u.ctx), abortTimeout)
		defer cancel()
		u.abort(ctx, u.id)
	}
	if u.err == nil { // after a failure, the HTTP client may still be reading the buffer
		partBuffers.Put(u.buffer)
	}
	u.id, u.buffer, u.err = nil, nil, fs.ErrClosed
}
