package history

import (
	"context"
	"slices"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"
)

// ReadAll reads every shard of a stream from its oldest record to its end. Parents come before their
// children.
func ReadAll(ctx context.Context, k *kinesis.Client, stream string) ([]Read, error) {
	arrivals, err := ReadArrivals(ctx, k, stream)
	var reads []Read
	for _, a := range arrivals {
		reads = append(reads, a.Read)
	}
	return reads, err
}

// ReadArrivals is like ReadAll, and also returns each record's ApproximateArrivalTimestamp.
func ReadArrivals(ctx context.Context, k *kinesis.Client, stream string) ([]Arrival, error) {
	listed, err := k.ListShards(ctx, &kinesis.ListShardsInput{StreamName: &stream})
	if err != nil {
		return nil, err
	}
	var arrivals []Arrival
	for _, shard := range listed.Shards { // sorted by number, so parents come first
		records, err := readRecords(ctx, k, &kinesis.GetShardIteratorInput{
			StreamName: &stream, ShardId: shard.ShardId, ShardIteratorType: types.ShardIteratorTypeTrimHorizon,
		})
		if err != nil {
			return nil, err
		}
		for _, r := range records {
			arrivals = append(arrivals, Arrival{newRead(*shard.ShardId, r), *r.ApproximateArrivalTimestamp})
		}
	}
	return arrivals, nil
}

func newRead(shard string, r types.Record) Read {
	return Read{Place{shard, *r.SequenceNumber}, *r.PartitionKey, string(r.Data)}
}

// ReadShard reads one shard from a position to its end.
func ReadShard(ctx context.Context, k *kinesis.Client, from *kinesis.GetShardIteratorInput) (reads []Read, _ error) {
	records, err := readRecords(ctx, k, from)
	for _, r := range records {
		reads = append(reads, newRead(*from.ShardId, r))
	}
	return reads, err
}

func readRecords(ctx context.Context, k *kinesis.Client, from *kinesis.GetShardIteratorInput) (records []types.Record, _ error) {
	it, err := k.GetShardIterator(ctx, from)
	if err != nil {
		return nil, err
	}
	for next := it.ShardIterator; next != nil; {
		out, err := k.GetRecords(ctx, &kinesis.GetRecordsInput{ShardIterator: next})
		if err != nil {
			return nil, err
		}
		records, next = append(records, out.Records...), out.NextShardIterator
		if len(out.Records) == 0 && *out.MillisBehindLatest == 0 {
			break
		}
	}
	return records, nil
}

// MustReadAll calls ReadAll, and fails the test after an error.
func MustReadAll(t *testing.T, k *kinesis.Client, stream string) []Read {
	t.Helper()
	reads, err := ReadAll(t.Context(), k, stream)
	if err != nil {
		t.Fatal(err)
	}
	return reads
}

// Verify reads all records twice, and compares the two reads with each other and with the history.
func (h *History) Verify(t *testing.T, k *kinesis.Client, stream string) {
	t.Helper()
	reads := MustReadAll(t, k, stream)
	Report(t, stream, h.Check(reads))
	if again := MustReadAll(t, k, stream); !slices.Equal(reads, again) {
		t.Errorf("two readers got different records: %d and %d", len(reads), len(again))
	}
	acknowledged, unknown := h.Counts()
	t.Logf("%d records acknowledged, %d of unknown outcome, %d read", acknowledged, unknown, len(reads))
	if acknowledged == 0 {
		t.Error("no record was acknowledged, so this test proves nothing")
	}
}

// Report fails the test with the first 20 violations.
func Report(t *testing.T, who string, violations []string) {
	t.Helper()
	for i, v := range violations {
		if i == 20 {
			t.Errorf("%s: and %d more violations", who, len(violations)-i)
			break
		}
		t.Errorf("%s: %s", who, v)
	}
}
