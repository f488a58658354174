package shards

import (
	"context"

	"shardstream/broker/storage/recordlog"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// A gateway samples a shard's partition keys by reading some of its records. Only the gateway can read the keys, which may be
// encrypted. So the shard leader only divides the log into runs, which are consecutive batches with their numbers of records
// and bytes, and the gateway chooses which runs to read.

const (
	// A run ends once it has runBytes, or runRecords, or its share of usualRuns if that is more.
	runBytes   = 32 << 10
	runRecords = 32
	usualRuns  = 1024
	maxRuns    = 16 * usualRuns

	// maxScanned is about how many stored bytes the runs of one query cover. It exceeds 30 s at a shard's write limit.
	maxScanned = 48 << 20
	scanStep   = 256 << 10
)

// runsOf returns ShardProgress.Runs for the records [from, end). If these exceed maxScanned, it samples them evenly: after
// each read, it skips skipsPerRead times as many records as it has read. It returns nil after an error, when the time is up,
// or beyond maxRuns, because runs from only the beginning would not represent the range.
func (c *progressCall) runsOf(ctx context.Context, log *recordlog.Replica, from, end stream.Offset) (runs []*pb.BatchRun) {
	ctx, cancel := context.WithDeadline(ctx, c.began.Add(maxProgressTime))
	defer cancel()
	_, stored := log.Span(from, end, recordlog.Unlimited)
	skipsPerRead := stream.Offset(stored / maxScanned)
	fullRecords := max(runRecords, uint64(end-from)/usualRuns)
	for from < end {
		batches, err := log.ReadInto(ctx, nil, from, end, scanStep)
		if err != nil || ctx.Err() != nil || len(batches) == 0 || len(runs) > maxRuns {
			return nil
		}
		for _, b := range batches {
			runs = appendToRuns(runs, b, fullRecords)
		}
		next := batches[len(batches)-1].End()
		from = next + skipsPerRead*(next-batches[0].Base())
	}
	return runs
}

func appendToRuns(runs []*pb.BatchRun, b stream.Batch, fullRecords uint64) []*pb.BatchRun {
	isFull := func(r *pb.BatchRun) bool { return r.Bytes >= runBytes || r.Records >= fullRecords }
	added := &pb.BatchRun{Offset: uint64(b.Base()), Records: uint64(b.Count()), Bytes: uint64(b.DataBytes())}
	if len(runs) == 0 || isFull(added) {
		return append(runs, added)
	}
	last := runs[len(runs)-1]
	if isFull(last) || last.Offset+last.Records != added.Offset {
		return append(runs, added)
	}
	last.Records += added.Records
	last.Bytes += added.Bytes
	return runs
}
