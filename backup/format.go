// Package backup copies a running cluster to a bucket, and restores a new cluster from that copy.
//
// A bucket has two kinds of objects, and neither ever changes:
//
//	backups/TIME                                  a manifest: the metadata, and each shard's offsets
//	records/CLUSTER/STREAM/SHARD.ERA/FROM-TO-LAST-CRC  a chunk: the batches of the offsets [FROM, TO)
//
// Package chunk defines the chunks. A manifest names no chunks: any
// chunks that cover its offsets will do, because committed records never change within an era. So all
// backups share their chunks, and an interrupted backup continues where it stopped.
package backup

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"shardstream/chunk"
	"shardstream/internal/bucket"
	"shardstream/stream"
)

const (
	formatVersion = 1
	manifestsDir  = "backups/"
	recordsDir    = "records/"
	nameLayout    = "20060102T150405.000Z"
	// shardsAtOnce limits the memory: each shard in progress holds about two chunks.
	shardsAtOnce = 8
)

// manifest describes one backup. It is stored as JSON with gzip, which adds a checksum.
type manifest struct {
	Format   int
	Cluster  string
	Origin   string // see metadata.OriginID
	Metadata []byte // a snapshot without the token key
	Parts    []*part
}

// part is what a backup has of one shard: the offsets [Start, End).
type part struct {
	Shard      stream.ShardID
	Era        uint32
	Start, End uint64

	gone bool // the shard has vanished during the backup
}

func (p *part) dir(cluster string) string {
	return fmt.Sprintf("%s%s/%d/%d.%d/", recordsDir, cluster, p.Shard.Stream, p.Shard.Number, p.Era)
}

// Names returns the names of a bucket's backups, the oldest first. A name is the backup's time.
func Names(ctx context.Context, b bucket.Bucket) (names []string, err error) {
	objects, err := b.List(ctx, manifestsDir)
	for _, o := range objects {
		if name := strings.TrimPrefix(o.Key, manifestsDir); !TimeOf(name).IsZero() {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names, err
}

// TimeOf returns the time of a backup, or the zero time for an invalid name. The backup has every
// record that was acknowledged before that time and had not expired.
func TimeOf(name string) time.Time {
	t, _ := time.Parse(nameLayout, name)
	return t
}

func (m *manifest) write(ctx context.Context, b bucket.Bucket, name string) error {
	var content bytes.Buffer
	z := gzip.NewWriter(&content)
	if err := cmp.Or(json.NewEncoder(z).Encode(m), z.Close()); err != nil {
		return err
	}
	return b.Put(ctx, manifestsDir+name, content.Bytes())
}

func readManifest(ctx context.Context, b bucket.Bucket, name string) (*manifest, error) {
	content, err := b.Get(ctx, manifestsDir+name)
	if err != nil {
		return nil, err
	}
	var m manifest
	z, err := gzip.NewReader(bytes.NewReader(content))
	if err == nil {
		content, err = io.ReadAll(z)
	}
	if err == nil {
		err = json.Unmarshal(content, &m)
	}
	switch {
	case err != nil:
		return nil, fmt.Errorf("%s%s is damaged: %w; delete it, and use another backup", manifestsDir, name, err)
	case m.Format > formatVersion:
		return nil, fmt.Errorf("a newer release wrote the backup %s: use that release", name)
	}
	return &m, nil
}

// object is a chunk in the bucket.
type object struct {
	bucket.Object
	chunk.Chunk
}

// inventory has the chunks of each directory, sorted by their first offset.
type inventory map[string][]object

func listChunks(ctx context.Context, b bucket.Bucket, prefix string) (inventory, error) {
	objects, err := b.List(ctx, prefix)
	slices.SortFunc(objects, func(x, y bucket.Object) int { return cmp.Compare(x.Key, y.Key) })
	all := make(inventory)
	for _, o := range objects {
		dir, name := path.Split(o.Key)
		if c, ok := chunk.Parse(name); ok {
			all[dir] = append(all[dir], object{o, c})
		}
	}
	return all, err
}

// cover returns chunks that have the offsets from start on without a gap, and the offset that they
// reach. That offset is at least end if the chunks are complete.
func cover(chunks []object, start, end uint64) (chain []object, reached uint64) {
	reached = start
	for _, c := range chunks {
		if reached < end && c.From <= reached && reached < c.To {
			chain, reached = append(chain, c), c.To
		}
	}
	return chain, reached
}

// read returns a chunk's batches, and verifies all checksums (I14).
func (c object) read(ctx context.Context, b bucket.Bucket) (batches []stream.Batch, err error) {
	content, err := b.Get(ctx, c.Key)
	if err != nil {
		return nil, err
	}
	batches, ok := c.Batches(content)
	if !ok {
		return nil, fmt.Errorf("%s fails its checksum: delete it, and the next backup copies these records again if the cluster still has them", c.Key)
	}
	return batches, nil
}

// Progress counts the records of a running call. Other goroutines may read it.
type Progress struct{ Done, Total, Bytes atomic.Int64 }

// each calls f for the items concurrently. It stops at the first error.
func each[T any](ctx context.Context, items []T, f func(context.Context, T) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var next atomic.Int64
	var workers sync.WaitGroup
	for range shardsAtOnce {
		workers.Go(func() {
			for i := next.Add(1) - 1; i < int64(len(items)) && ctx.Err() == nil; i = next.Add(1) - 1 {
				if err := f(ctx, items[i]); err != nil {
					cancel(err)
				}
			}
		})
	}
	workers.Wait()
	return context.Cause(ctx)
}
