package archive

import (
	"context"
	"sync"

	"shardstream/broker/replication/archive/chunk"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// The origins of copied records do not count towards a size limit, so that a mirror keeps what its source keeps. In a
// log, each origin has a fixed size. In a chunk, origins are compressed with the records, so a sample gives their size.

// These limit a sample.
const (
	sampleRecords = 4096
	sampleBytes   = 1 << 20
)

// Origins describes the origins in a shard. The zero value means that there are none.
type Origins struct {
	End  stream.Offset // the records below this offset have origins
	Size float64       // the bytes that each origin adds to the stored size of its record
}

// subtractFrom returns the size of the offsets [from, to) without their origins.
func (o Origins) subtractFrom(bytes uint64, sh *pb.Shard, from, to uint64) uint64 {
	copies := metadata.RecordsIn(sh, from, min(to, uint64(o.End)))
	return bytes - min(bytes, uint64(o.Size*float64(copies)))
}

// OriginSample remembers how well a shard's origins compress. The zero value is empty. It is valid until the shard's next recovery.
type OriginSample struct {
	mu   sync.Mutex
	last Origins
}

// Origins describes the origins of a shard whose copied records lie below an offset. After an error, their size can be too high.
func (a *Archive) Origins(ctx context.Context, s Shard, end stream.Offset, sample *OriginSample) (Origins, error) {
	sh := a.shardOf(s.Key().Shard)
	origins := Origins{End: end, Size: stream.OriginSize}
	if sh.GetArchive().GetSize() == nil && !a.Uploads(a.control.Meta.State().Stream(sh.GetStreamId())) {
		return origins, nil
	}
	start, err := a.Start(s)
	end = min(end, s.Log.End())
	if err != nil || start >= end {
		return origins, err
	}
	sample.mu.Lock()
	defer sample.mu.Unlock()
	if middle := start + (end-start)/2; sample.last.End <= middle { // half of the copies are newer than the sample
		var size float64
		size, err = a.sampleOrigins(ctx, s, end-min(end-start, sampleRecords))
		if size > 0 {
			sample.last = Origins{End: end, Size: size}
		}
	}
	if sample.last.End > 0 {
		origins.Size = sample.last.Size
	}
	return origins, err
}

// sampleOrigins returns the bytes that an origin adds to a chunk that begins at an offset, or 0 if that chunk has no origins.
func (a *Archive) sampleOrigins(ctx context.Context, s Shard, from stream.Offset) (float64, error) {
	r, err := a.Read(ctx, s, from, sampleRecords, sampleBytes)
	if err != nil {
		return 0, err
	}
	select {
	case a.encoding <- struct{}{}:
		defer func() { <-a.encoding }()
	case <-ctx.Done():
		return 0, ctx.Err()
	}
	var with, without []stream.Batch
	records := 0
	for _, b := range r.Batches {
		if b.HasOrigins() {
			with, without = append(with, b), append(without, b.WithoutOrigins())
			records += b.Count()
		}
	}
	if records == 0 {
		return 0, nil
	}
	_, larger := chunk.Encode(0, 0, with, true)
	_, smaller := chunk.Encode(0, 0, without, true)
	return float64(max(1, len(larger)-len(smaller))) / float64(records), nil
}
