package iceberg

import (
	"context"
	"fmt"
	"io/fs"
	"strings"

	"shardstream/gateway/delivery/channels/delivery"
	"shardstream/gateway/delivery/channels/iceberg/manifest"
	"shardstream/internal/bucket"
)

// store reads and writes the files of a table by their URLs.
type store struct {
	open    func(context.Context, string) (bucket.Store, error)
	buckets map[string]bucket.Store
	kmsKey  string
}

func (s store) locate(ctx context.Context, url string) (b bucket.Store, key string, err error) {
	scheme, rest, _ := strings.Cut(url, "://")
	name, key, _ := strings.Cut(rest, "/")
	isS3 := scheme == "s3" || scheme == "s3a" || scheme == "s3n"
	if !isS3 || !fs.ValidPath(rest) {
		return nil, "", fmt.Errorf("the catalog names the file %q, but channels support only s3://BUCKET/KEY", url)
	}
	if s.buckets[name] == nil {
		if b, err = s.open(ctx, name); err != nil {
			return nil, "", err
		}
		s.buckets[name] = b
	}
	return s.buckets[name], key, nil
}

func (s store) put(ctx context.Context, url string, content []byte) error {
	b, key, err := s.locate(ctx, url)
	if err != nil {
		return err
	}
	upload := b.Upload(ctx, key, bucket.Options{KMSKey: s.kmsKey})
	defer upload.Close()
	if _, err := upload.Write(content); err != nil {
		return err
	}
	return upload.Commit(true) // the name is new, and the SDK may repeat the request
}

// try makes the calls of a round with a file in each folder of a table's location. A round does not
// need the right to delete.
func (s store) try(ctx context.Context, location, file string) error {
	for folder, trial := range map[string]bucket.Trial{"data": {Multipart: true}, "metadata": {Get: true}} {
		b, key, err := s.locate(ctx, strings.TrimRight(location, "/")+"/"+folder+"/"+file)
		if err != nil {
			return &delivery.Fatal{Reason: "can't use the table's location: " + err.Error()}
		}
		trial.Key, trial.Options.KMSKey = key, s.kmsKey
		if err := bucket.Try(ctx, b, trial); bucket.IsPermanent(err) {
			return delivery.FatalOf(err)
		} else if err != nil {
			return err
		}
	}
	return nil
}

// read gets a file and decodes it.
func read[T any](ctx context.Context, s store, url string, decode func([]byte) (T, error)) (value T, err error) {
	b, key, err := s.locate(ctx, url)
	if err != nil {
		return value, err
	}
	content, err := b.Get(ctx, key)
	if err != nil {
		return value, err
	}
	if value, err = decode(content); err != nil {
		err = fmt.Errorf("can't read %s: %w", url, err)
	}
	return value, err
}

func (s store) list(ctx context.Context, url string) ([]manifest.Manifest, error) {
	return read(ctx, s, url, manifest.ReadList)
}

// delete stops at the first failure. The remaining files are orphans, which do no harm.
func (s store) delete(ctx context.Context, urls []string) {
	for _, url := range urls {
		if b, key, err := s.locate(ctx, url); err != nil || b.Delete(ctx, key) != nil {
			return
		}
	}
}
