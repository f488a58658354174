package lag

import (
	"context"
	"fmt"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// FoundRecord is the first visible record from a position on. If there is none, Offset equals End.
type FoundRecord struct {
	Offset stream.Offset
	Number stream.SequenceNumber
	End    stream.Offset // the shard's high watermark
}

// RecordFromOffset returns a shard's first record at or after an offset. The stream may be soft-deleted.
func (c Cluster) RecordFromOffset(ctx context.Context, shard *pb.Shard, o stream.Offset) (FoundRecord, error) {
	return c.firstRecord(ctx, shard, uint64(o), nil)
}

// RecordFromNumber is like RecordFromOffset, for a record's sequence number. The number of another stream's record can lead to any record.
// It searches from the continuation number that lies directly before the record, whose counter is the record's offset.
func (c Cluster) RecordFromNumber(ctx context.Context, shard *pb.Shard, n stream.SequenceNumber) (FoundRecord, error) {
	before := stream.ContinuationSequence(n.Shard, n.Created, stream.Offset(max(n.Counter, 1)-1), n.Created)
	if shard.Mirrored { // its counters are not offsets
		return c.firstRecord(ctx, shard, 0, map[uint32]string{0: before.String()})
	}
	return c.firstRecord(ctx, shard, before.Counter, nil)
}

func (c Cluster) firstRecord(ctx context.Context, shard *pb.Shard, offset uint64, checkpoints map[uint32]string) (FoundRecord, error) {
	all := make(probes)
	p := all.of(shard)
	p.query.Offsets = []uint64{offset}
	p.query.Checkpoints = checkpoints
	p.query.Sequences = true
	if err := c.askAll(ctx, all); err != nil {
		return FoundRecord{}, err
	}
	if len(p.answer.Readers) == 0 { // the shard was closed without a record
		return FoundRecord{}, nil
	}
	reader, end := p.answer.Readers[0], p.answer.HighWatermark
	offset = min(max(reader.Offset, p.answer.Start), end)
	number, ok := stream.ParseExactSequence(reader.Sequence)
	if !ok && offset < end {
		return FoundRecord{}, fmt.Errorf("the leader of shard %d could not read a record in time", shard.Number)
	}
	return FoundRecord{stream.Offset(offset), number, stream.Offset(end)}, nil
}
