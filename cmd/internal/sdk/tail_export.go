package sdk

import (
	"context"
	"fmt"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/admin/mirrorcheck"
	"shardstream/internal/values"
	"shardstream/stream"
)

// Export reads a range of the tail's stream, and passes each record to save as a line of an export. The range comes from the
// comparison of a mirror with its source (package mirrorcheck). Export omits records that have expired since that comparison,
// and fails unless it reaches the end of the range.
func (t *Tail) Export(ctx context.Context, r mirrorcheck.RecordRange, save func(line []byte) error) error {
	from, err := values.SequencePosition(r.First)
	if err != nil {
		return err
	}
	last, hasLast := stream.ParseExactSequence(r.Last)
	shard := &tailShard{Shard: types.Shard{ShardId: new(shardOf(from))}}
	reader := t.newReader(shard, from)
	for left := r.Records; left > 0; {
		page, err := reader.next(ctx, int32(min(left, 10_000)))
		if err != nil {
			return err
		}
		for next := range t.decode(shard, page.records) {
			number, _ := stream.ParseExactSequence(next.sequence)
			if hasLast && number.Compare(last) > 0 {
				return nil
			}
			line, err := next.encode(t.Stream)
			if err == nil {
				err = save(line)
			}
			left--
			if err != nil || left == 0 || next.sequence == r.Last {
				return err
			}
		}
		isAtTip := len(page.Records) == 0 && aws.ToInt64(page.MillisBehindLatest) == 0
		if page.NextShardIterator == nil || isAtTip {
			return fmt.Errorf("%s has fewer records than the comparison has counted", shardOf(from))
		}
	}
	return nil
}
