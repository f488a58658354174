package lag

import (
	"context"
	"math"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// Size describes one copy of a stream's retained records, on disks and in the archive.
type Size struct {
	Records uint64 `json:"records"`
	Bytes   uint64 `json:"bytes"`             // an estimate; includes keys and headers
	Partial bool   `json:"partial,omitempty"` // the leader of a shard did not answer
}

// MeasureSizes returns the sizes of streams by id. It makes one call for each leader, and reads
// nothing from the archive.
func (c Cluster) MeasureSizes(ctx context.Context, streams ...*metadata.Stream) map[uint64]Size {
	sizes, probes := make(map[uint64]Size), make(probes)
	for _, s := range streams {
		sizes[s.Id] = Size{}
		for _, shard := range listed(s) {
			q := &probes.of(shard).query
			q.Offsets, q.SpanBytes = []uint64{metadata.ArchivedEnd(shard)}, math.MaxInt64
		}
	}
	c.ask(ctx, probes, "")
	for shard, p := range probes {
		size := sizes[shard.StreamId]
		size.add(shard, p.answer)
		sizes[shard.StreamId] = size
	}
	return sizes
}

// add adds a shard. The leader has measured the span after the archive's end. The average size of a
// record stands for the others, because a part of the archive may have expired.
func (s *Size) add(shard *pb.Shard, p *pb.ShardProgress) {
	s.Partial = s.Partial || p.Problem != ""
	if len(p.Readers) == 0 {
		return
	}
	span := p.Readers[0]
	from := min(max(p.Start, span.Offset), p.HighWatermark)
	records, spanned := metadata.RecordsIn(shard, p.Start, p.HighWatermark), metadata.RecordsIn(shard, from, span.SpanEnd)
	sampleBytes, sampleRecords := span.SpanBytes, spanned
	if a := shard.Archive; a.GetSize().GetEnd() > a.GetStart() {
		sampleBytes, sampleRecords = a.Size.Bytes, metadata.RecordsIn(shard, a.Start, a.Size.End)
	}
	s.Records += records
	s.Bytes += span.SpanBytes + uint64(float64(records-spanned)*float64(sampleBytes)/float64(max(1, sampleRecords)))
}
