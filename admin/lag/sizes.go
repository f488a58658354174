package lag

import (
	"cmp"
	"context"
	"math"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// Size describes one copy of a stream's retained records, on disks and in the archive.
type Size struct {
	Records uint64 `json:"records"`
	Bytes   uint64 `json:"bytes"`             // as stored, with keys and headers; an estimate
	Partial bool   `json:"partial,omitempty"` // the leader of a shard did not answer
	// BlockSavings is how much larger Bytes would be without the brokers' compressed blocks.
	BlockSavings uint64 `json:"blockSavings,omitempty"`
	// CompressionRatio is the bytes of data and partition keys for each byte on the leaders' disks. Headers can make it less
	// than 1. It covers the shards that their leaders have sampled, and is 0 if these have no records.
	CompressionRatio float64 `json:"compressionRatio,omitempty"`
	Reach

	logBytes, putBytes uint64
}

// LimitBytes returns about what a size limit counts.
func (s Size) LimitBytes() uint64 { return s.Bytes + s.BlockSavings }

// MeasureSizes returns the sizes of streams by id. It makes one call for each leader, and reads
// nothing from the archive.
func (c Cluster) MeasureSizes(ctx context.Context, streams ...*metadata.Stream) map[uint64]Size {
	return c.measureSizes(ctx, streams, false)
}

// MeasureSize is like MeasureSizes for one stream. In each mirrored or restored shard, it also reads a record, so that
// the Reach has the original arrival time instead of the time of the copy.
func (c Cluster) MeasureSize(ctx context.Context, s *metadata.Stream) Size {
	return c.measureSizes(ctx, []*metadata.Stream{s}, true)[s.Id]
}

func (c Cluster) measureSizes(ctx context.Context, streams []*metadata.Stream, withOrigins bool) map[uint64]Size {
	all := make(probes)
	for _, s := range streams {
		for _, shard := range listed(s) {
			q := &all.of(shard).query
			askForSize(shard, q)
			q.Sequences = withOrigins && shard.Mirrored
		}
	}
	c.ask(ctx, all, "")
	sizes := make(map[uint64]Size, len(streams))
	for _, s := range streams {
		var size Size
		var reach reachMeter
		for _, shard := range listed(s) {
			size.add(shard, all[shard].answer)
			reach.add(c.Meta, all[shard])
		}
		size.Reach = reach.result(c.Meta, s, size.LimitBytes())
		sizes[s.Id] = size
	}
	return sizes
}

// askForSize makes a query measure the stored bytes of all records after the archived ones. The leader has those on its disk.
func askForSize(shard *pb.Shard, q *pb.ProgressQuery) {
	q.Offsets, q.SpanBytes, q.Stored = []uint64{metadata.ArchivedEnd(shard)}, math.MaxInt64, true
}

// add adds a shard, given the response to askForSize. The leader has measured the bytes of the records after the archive's end.
// The bytes of the other records are an estimate, because a part of the archive may have expired: their number times the average
// size of an archived record, or of a measured record if the metadata lacks the archive's size.
func (s *Size) add(shard *pb.Shard, p *pb.ShardProgress) {
	s.Partial = s.Partial || p.Problem != ""
	if len(p.Readers) == 0 {
		return
	}
	if p.PutBytes > 0 {
		s.logBytes += p.LogBytes
		s.putBytes += p.PutBytes
		s.CompressionRatio = roundRatio(float64(s.putBytes) / float64(s.logBytes))
	}
	span := p.Readers[0]
	from := min(max(p.Start, span.Offset), p.HighWatermark)
	records, spanned := metadata.RecordsIn(shard, p.Start, p.HighWatermark), metadata.RecordsIn(shard, from, span.SpanEnd)
	sampleBytes, sampleRecords := span.SpanBytes, spanned
	if a := shard.Archive; a.GetSize().GetEnd() > a.GetStart() {
		sampleBytes, sampleRecords = a.Size.Bytes, metadata.RecordsIn(shard, a.Start, a.Size.End)
	}
	s.Records += records
	s.BlockSavings += span.BlockSavings
	s.Bytes += span.SpanBytes + uint64(float64(records-spanned)*float64(sampleBytes)/float64(max(1, sampleRecords)))
}

// roundRatio keeps one decimal, or two below 1, where a tenth is a large share.
func roundRatio(ratio float64) float64 {
	if ratio < 1 {
		return max(0.01, math.Round(100*ratio)/100)
	}
	return math.Round(10*ratio) / 10
}

// BytesSince returns a lower bound of what a size limit counts of a stream's records from an arrival time on, in Unix ms.
// Unlike MeasureSizes, it assumes no average size of records. problem says why the bound omits a part, or is empty.
func (c Cluster) BytesSince(ctx context.Context, s *metadata.Stream, ms int64) (bytes int64, problem string) {
	for _, response := range c.Ask(ctx, listed(s), func(_ *pb.Shard, q *pb.ProgressQuery) { q.BytesSinceMs = ms }) {
		bytes += int64(response.BytesSince)
		problem = cmp.Or(problem, response.Problem)
	}
	return bytes, problem
}
