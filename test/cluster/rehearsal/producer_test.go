//go:build linux

package rehearsal

import (
	"context"
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
	"shardstream/test/harness/testkit"
)

// putPatience is when an application gives up. It leaves the SDK time for all its default retries.
const putPatience = time.Minute

// A producer writes to one stream. It sends each record in only one call of the SDK, so a second copy is a duplicate.
type producer struct {
	stream  string
	shards  []types.Shard // before any reshard
	history *history.History
}

func newProducer(t *testing.T, k *kinesis.Client, stream string, shards int32) *producer {
	proctest.CreateStream(t, k, stream, shards)
	return &producer{stream: stream, shards: proctest.Shards(t, k, stream), history: history.New()}
}

// digest is what the history stores of a record's data.
func digest(data []byte) string { return fmt.Sprintf("%.12x", sha256.Sum256(data)) }

// digested replaces the values of reads with their digests.
func digested(reads []history.Read) []history.Read {
	for i := range reads {
		reads[i].Value = digest([]byte(reads[i].Value))
	}
	return reads
}

func readOf(shard string, r types.Record) history.Read {
	return history.Read{Place: history.Place{ShardID: shard, SequenceNumber: *r.SequenceNumber}, Key: *r.PartitionKey, Value: digest(r.Data)}
}

// put gives each record a random partition key, and fails unless all records were acknowledged.
// The first shard gets a quarter of the records in addition to its share.
func (p *producer) put(ctx context.Context, k *kinesis.Client, records ...[]byte) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), putPatience)
	defer cancel()
	in := &kinesis.PutRecordsInput{StreamName: &p.stream}
	for _, data := range records {
		entry := types.PutRecordsRequestEntry{PartitionKey: new(fmt.Sprintf("%016x", rand.Uint64())), Data: data}
		if rand.IntN(4) == 0 {
			entry.ExplicitHashKey = new("0")
		}
		p.history.Attempt(*entry.PartitionKey, digest(data))
		in.Records = append(in.Records, entry)
	}
	results, err := send(ctx, k, in)
	for i, r := range results {
		if r.ErrorCode != nil {
			err = fmt.Errorf("%s: %s", *r.ErrorCode, *r.ErrorMessage)
			continue
		}
		p.history.Acknowledged(digest(records[i]), history.Place{ShardID: *r.ShardId, SequenceNumber: *r.SequenceNumber})
	}
	return err
}

// send uses PutRecord for a single record.
func send(ctx context.Context, k *kinesis.Client, in *kinesis.PutRecordsInput) ([]types.PutRecordsResultEntry, error) {
	if len(in.Records) > 1 {
		out, err := k.PutRecords(ctx, in)
		if err != nil {
			return nil, err
		}
		return out.Records, nil
	}
	r := in.Records[0]
	out, err := k.PutRecord(ctx, &kinesis.PutRecordInput{
		StreamName: in.StreamName, PartitionKey: r.PartitionKey, ExplicitHashKey: r.ExplicitHashKey, Data: r.Data,
	})
	if err != nil {
		return nil, err
	}
	return []types.PutRecordsResultEntry{{ShardId: out.ShardId, SequenceNumber: out.SequenceNumber}}, nil
}

func (p *producer) oldest(shard types.Shard) *kinesis.GetShardIteratorInput {
	return &kinesis.GetShardIteratorInput{StreamName: &p.stream, ShardId: shard.ShardId, ShardIteratorType: types.ShardIteratorTypeTrimHorizon}
}

// verify compares the whole stream with the history, and returns its records with digests as their values.
func (p *producer) verify(t *testing.T, k *kinesis.Client) (all []history.Read) {
	for _, shard := range p.shards {
		reads, err := history.ReadShard(t.Context(), proctest.Retrying(k), p.oldest(shard))
		testkit.Must(t, err)
		all = append(all, digested(reads)...)
	}
	violations := p.history.Check(all)
	history.Report(t, p.stream, violations)
	acknowledged, _ := p.history.Counts()
	t.Logf("%s: %d records acknowledged, %d stored, %d violations", p.stream, acknowledged, len(all), len(violations))
	return all
}
