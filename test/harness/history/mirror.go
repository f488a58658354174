package history

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"reflect"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/test/harness/proctest"
)

// CompareMirror reads a stream at its source and at a mirror with the same name. It returns the number of
// records, or the first difference in shards, sequence numbers, keys, arrival times or data (M1, M2).
// from is the mirror's --from, or zero. No shard may have closed before it.
func CompareMirror(ctx context.Context, source, mirror *kinesis.Client, stream string, from time.Time) (records int, _ error) {
	source, mirror = proctest.Retrying(source), proctest.Retrying(mirror)
	want, sourceErr := source.ListShards(ctx, &kinesis.ListShardsInput{StreamName: &stream})
	got, mirrorErr := mirror.ListShards(ctx, &kinesis.ListShardsInput{StreamName: &stream})
	if err := cmp.Or(sourceErr, mirrorErr); err != nil {
		return 0, err
	}
	if err := differ("shard", want.Shards, got.Shards, equalShards); err != nil {
		return 0, err
	}
	for _, shard := range want.Shards {
		start := &kinesis.GetShardIteratorInput{StreamName: &stream, ShardId: shard.ShardId, ShardIteratorType: types.ShardIteratorTypeTrimHorizon}
		got, mirrorErr := readRecords(ctx, mirror, start)
		if !from.IsZero() {
			start.ShardIteratorType, start.Timestamp = types.ShardIteratorTypeAtTimestamp, &from
		}
		want, sourceErr := readRecords(ctx, source, start)
		if err := cmp.Or(sourceErr, mirrorErr, differ("record", want, got, equalRecords)); err != nil {
			return 0, fmt.Errorf("%s: %w", *shard.ShardId, err)
		}
		records += len(want)
	}
	return records, nil
}

func equalShards(a, b types.Shard) bool { return reflect.DeepEqual(a, b) }

// equalRecords ignores the encryption, which each site chooses.
func equalRecords(a, b types.Record) bool {
	return *a.SequenceNumber == *b.SequenceNumber && aws.ToString(a.PartitionKey) == aws.ToString(b.PartitionKey) &&
		a.ApproximateArrivalTimestamp.Equal(*b.ApproximateArrivalTimestamp) && bytes.Equal(a.Data, b.Data)
}

func differ[T any](what string, source, mirror []T, equal func(a, b T) bool) error {
	for i := range min(len(source), len(mirror)) {
		if !equal(source[i], mirror[i]) {
			want, _ := json.Marshal(source[i])
			got, _ := json.Marshal(mirror[i])
			return fmt.Errorf("%s %d differs:\nsource %.2000s\nmirror %.2000s", what, i, want, got)
		}
	}
	if len(source) != len(mirror) {
		return fmt.Errorf("the source has %d %ss, and the mirror %d", len(source), what, len(mirror))
	}
	return nil
}
