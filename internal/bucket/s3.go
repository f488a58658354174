package bucket

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/smithy-go/middleware"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"shardstream/internal/awsconfig"
)

const (
	// credentialsTimeout limits a call to STS or another source of credentials.
	credentialsTimeout = time.Minute
	// maxStoreGet limits what a Store reads into memory, because clients can write to its bucket.
	maxStoreGet = 64 << 20
)

type s3Bucket struct {
	s3Server
	name, prefix string // prefix is empty or ends with a slash
	owner        string // the expected account, or empty
	maxGet       int64  // in bytes
}

func openS3(ctx context.Context, location string, c S3Config) (Bucket, error) {
	name, prefix, _ := strings.Cut(strings.TrimRight(location, "/")+"/", "/")
	if name == "" {
		return nil, errors.New("s3:// needs the name of a bucket")
	}
	server, err := newServer(ctx, c, archivePolicy)
	if err != nil {
		return nil, err
	}
	return &s3Bucket{s3Server: server, name: name, prefix: prefix, maxGet: math.MaxInt64 - 1}, nil
}

// S3Config names an S3-compatible server. Empty fields come from AWS's variables and profiles.
type S3Config struct {
	Endpoint, Region     string
	AccessKey, SecretKey string
	VirtualHosts         bool // the bucket's name goes into the host name of Endpoint, and not into the path
	// Flags is the prefix of the flags that set these fields, such as --s3-, for errors. It is empty for a role.
	Flags string
}

// NewS3 returns a server for callers that have their own backoff.
func NewS3(ctx context.Context, c S3Config) (Server, error) {
	return newServer(ctx, c, deliveryPolicy)
}

type s3Server struct {
	client *s3.Client
	config S3Config
	keys   *awsconfig.Credentials
}

func (s s3Server) Open(name, owner string) Store {
	b := &s3Bucket{s3Server: s, name: name, owner: owner, maxGet: maxStoreGet}
	if owner != "" {
		b.client = s3.New(s.client.Options(), s3.WithAPIOptions(smithyhttp.SetHeaderValue("X-Amz-Expected-Bucket-Owner", owner)))
	}
	return b
}

// AWS returns the region and the credentials with which the server's requests are signed.
func (c S3Config) AWS(ctx context.Context) (aws.Config, error) {
	client := awsconfig.HTTPClient().WithTimeout(credentialsTimeout)
	options := []func(*config.LoadOptions) error{
		config.WithHTTPClient(client), config.WithRegion(c.Region),
		config.WithDefaultRegion("us-east-1"), // the SDK needs a region for signing, and to find STS
	}
	if c.AccessKey != "" {
		options = append(options, config.WithCredentialsProvider(credentials.NewStaticCredentialsProvider(c.AccessKey, c.SecretKey, "")))
	}
	cfg, err := awsconfig.Load(ctx, options...)
	if err != nil {
		return cfg, fmt.Errorf("cannot read the AWS configuration: %w", err)
	}
	return cfg, nil
}

func newServer(ctx context.Context, c S3Config, p policy) (s3Server, error) {
	cfg, err := c.AWS(ctx)
	if err != nil {
		return s3Server{}, err
	}
	s := s3Server{config: c, keys: cfg.Credentials.(*awsconfig.Credentials)}
	s.client = s3.NewFromConfig(cfg, func(o *s3.Options) {
		o.HTTPClient = newTransfers(cfg.HTTPClient.(*awshttp.BuildableClient).GetTransport(), p.use)
		o.Retryer, o.RetryMaxAttempts = newRetryer(p, s.keys), 0
		if c.Endpoint != "" {
			o.BaseEndpoint = &c.Endpoint
		}
		o.UsePathStyle = o.BaseEndpoint != nil && !c.VirtualHosts
		o.APIOptions = append(o.APIOptions, unsignedEncoding, confirmUploads)
		// Many S3-compatible servers refuse the SDK's checksum trailers. All of them verify Content-MD5.
		o.RequestChecksumCalculation, o.ResponseChecksumValidation = aws.RequestChecksumCalculationWhenRequired, aws.ResponseChecksumValidationWhenRequired
	})
	return s, nil
}

func confirmUploads(stack *middleware.Stack) error {
	return stack.Deserialize.Add(requireETag, middleware.Before)
}

// unsignedEncoding sets Accept-Encoding after the signature, because Google's front end rewrites that header.
func unsignedEncoding(stack *middleware.Stack) error {
	if disable, err := stack.Finalize.Remove("DisableAcceptEncodingGzip"); err == nil {
		return stack.Finalize.Add(disable, middleware.After)
	}
	return nil
}

func (b *s3Bucket) Put(ctx context.Context, key string, content []byte) error {
	_, err := b.client.PutObject(ctx, &s3.PutObjectInput{Bucket: &b.name, Key: new(b.prefix + key), Body: bytes.NewReader(content), ContentMD5: contentMD5(content)})
	return b.explain("write", key, err)
}

func (b *s3Bucket) List(ctx context.Context, prefix string) ([]Object, error) {
	return b.list(ctx, prefix, "", math.MaxInt)
}

func (b *s3Bucket) Delete(ctx context.Context, key string) error {
	_, err := b.client.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: &b.name, Key: new(b.prefix + key)})
	err = b.explain("delete", key, err)
	if r, ok := errors.AsType[*refusal](err); ok && r.code == "NoSuchKey" { // Google's response for a missing object
		return nil
	}
	return err
}
