package sdk

import (
	"context"
	"encoding/json"
	"fmt"
	"math"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/internal/text"
	"shardstream/metadata"
	"shardstream/stream"
)

// timeRangeHeader asks a gateway whether records of a time range were deleted. See gateway/kinesis/time_range.go.
const timeRangeHeader = "Shardstream-Time-Range"

// checkTimeRange fails if the tail starts at a time, and retention or a trim may have deleted records of its range. AWS does not tell.
func (t *Tail) checkTimeRange(ctx context.Context) error {
	if t.From.At.IsZero() || t.isOnAWS() {
		return nil
	}
	r := metadata.TimeRange{FromMs: t.From.At.UnixMilli(), ToMs: math.MaxInt64, Shards: t.Shards}
	if !t.Until.IsZero() {
		r.ToMs = t.Until.UnixMilli()
	}
	if number, ok := stream.ParseShardName(shardOf(t.end)); ok && t.end.Sequence != "" {
		r.Shards = []uint32{number}
	}
	header, _ := json.Marshal(r) // numbers always encode
	var fields struct{ ShardstreamDeletedBeforeMs int64 }
	// The call only carries the header, so one shard is enough.
	in := &kinesis.ListShardsInput{StreamName: &t.Stream, MaxResults: new(int32(1))}
	if _, err := callExtended(ctx, t.Client.ListShards, in, timeRangeHeader, string(header), &fields); err != nil {
		return err
	}
	if ms := fields.ShardstreamDeletedBeforeMs; ms != 0 {
		return fmt.Errorf("%s; to read what is left, use --from trim-horizon", deletedPart(ms))
	}
	return nil
}

// deletedPart explains why the time range of a tail or a search is incomplete.
func deletedPart(beforeMs int64) string {
	return "--from is too old: retention or a trim has deleted the records before " + text.Time(beforeMs)
}
