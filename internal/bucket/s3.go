package bucket

import (
	"bytes"
	"cmp"
	"context"
	"crypto/md5"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/smithy-go"
)

const (
	attemptTimeout = 5 * time.Minute
	attempts       = 6
)

type s3Bucket struct {
	client       *s3.Client
	name, prefix string // prefix is empty or ends with a slash
}

func openS3(ctx context.Context, location, endpoint string) (Bucket, error) {
	name, prefix, _ := strings.Cut(strings.TrimRight(location, "/")+"/", "/")
	if name == "" {
		return nil, errors.New("s3:// needs the name of a bucket")
	}
	cfg, err := config.LoadDefaultConfig(ctx, config.WithRetryMaxAttempts(attempts), config.WithHTTPClient(awshttp.NewBuildableClient().WithTimeout(attemptTimeout)))
	if err != nil {
		return nil, fmt.Errorf("cannot read the AWS configuration: %w", err)
	}
	cfg.Region = cmp.Or(cfg.Region, "us-east-1") // the SDK needs a region for signing
	return &s3Bucket{name: name, prefix: prefix, client: s3.NewFromConfig(cfg, func(o *s3.Options) {
		if endpoint != "" {
			o.BaseEndpoint = &endpoint
		}
		o.UsePathStyle = o.BaseEndpoint != nil
		// Many S3-compatible servers refuse the SDK's checksum trailers. All of them verify Content-MD5.
		o.RequestChecksumCalculation, o.ResponseChecksumValidation = aws.RequestChecksumCalculationWhenRequired, aws.ResponseChecksumValidationWhenRequired
	})}, nil
}

// explain shortens the SDK's error to one line for an operator.
func (b *s3Bucket) explain(action, key string, err error) error {
	if err == nil {
		return nil
	}
	if api, ok := errors.AsType[smithy.APIError](err); ok {
		err = fmt.Errorf("%s: %s", api.ErrorCode(), api.ErrorMessage())
	}
	return fmt.Errorf("can't %s s3://%s/%s%s: %w", action, b.name, b.prefix, key, err)
}

func (b *s3Bucket) Put(ctx context.Context, key string, content []byte) error {
	sum := md5.Sum(content)
	_, err := b.client.PutObject(ctx, &s3.PutObjectInput{
		Bucket: &b.name, Key: new(b.prefix + key), Body: bytes.NewReader(content), ContentMD5: new(base64.StdEncoding.EncodeToString(sum[:])),
	})
	return b.explain("write", key, err)
}

func (b *s3Bucket) Get(ctx context.Context, key string) (content []byte, err error) {
	for range attempts { // the SDK does not repeat a call whose body breaks off
		var out *s3.GetObjectOutput
		if out, err = b.client.GetObject(ctx, &s3.GetObjectInput{Bucket: &b.name, Key: new(b.prefix + key)}); err != nil {
			break
		}
		content, err = io.ReadAll(out.Body)
		if _ = out.Body.Close(); err == nil {
			break
		}
	}
	return content, b.explain("read", key, err)
}

func (b *s3Bucket) List(ctx context.Context, prefix string) (objects []Object, err error) {
	for pages := s3.NewListObjectsV2Paginator(b.client, &s3.ListObjectsV2Input{Bucket: &b.name, Prefix: new(b.prefix + prefix)}); pages.HasMorePages(); {
		page, err := pages.NextPage(ctx)
		if err != nil {
			return nil, b.explain("list", prefix, err)
		}
		for _, o := range page.Contents {
			objects = append(objects, Object{strings.TrimPrefix(aws.ToString(o.Key), b.prefix), aws.ToInt64(o.Size), aws.ToTime(o.LastModified)})
		}
	}
	return objects, nil
}

func (b *s3Bucket) Delete(ctx context.Context, key string) error {
	_, err := b.client.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: &b.name, Key: new(b.prefix + key)})
	return b.explain("delete", key, err)
}
