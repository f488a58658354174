package sdk

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/internal/payload"
	"shardstream/internal/wait"
	"shardstream/stream"
)

// shardReader reads one shard page by page, through throttling, outages and expired iterators.
type shardReader struct {
	tail     *Tail
	shard    *tailShard
	from     Position // of the next page
	began    time.Time
	iterator *string
}

func (t *Tail) newReader(s *tailShard, from Position) *shardReader {
	return &shardReader{tail: t, shard: s, from: from, began: t.now()}
}

// next returns the next page. It fails only as persist does.
func (r *shardReader) next(ctx context.Context, limit int32) (out *kinesis.GetRecordsOutput, _ error) {
	err := r.tail.persist(ctx, *r.shard.ShardId, func(ctx context.Context) (err error) {
		out, err = r.try(ctx, limit)
		if ErrorCode(err) == "ExpiredIteratorException" {
			r.iterator = nil
		}
		if r.iterator == nil && r.from == Latest {
			r.from = At(r.began) // a new LATEST would skip the records that arrived meanwhile
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	if n := len(out.Records); n > 0 {
		r.from = afterSequence(*out.Records[n-1].SequenceNumber)
	}
	r.iterator = out.NextShardIterator
	return out, nil
}

// persist repeats a call until it succeeds, and warns meanwhile. It fails if ctx ends, if GiveUpAfter
// has passed, or if a retry would fail too. what names the thing that the call reads.
func (t *Tail) persist(ctx context.Context, what string, call func(context.Context) error) error {
	patient, cancel := context.WithTimeout(ctx, cmp.Or(t.GiveUpAfter, math.MaxInt64))
	defer cancel()
	o := watch(func(err error) { t.warn(what, err) })
	defer o.end()
	backoff := wait.Backoff{First: max(50*time.Millisecond, t.PollInterval), Max: 5 * time.Second}
	for pause := time.Duration(0); patient.Err() == nil; {
		switch err := call(patient); {
		case err == nil:
			return nil
		case Permanent(ErrorCode(err)):
			return PlainError(err)
		case patient.Err() == nil: // all other errors can pass, such as throttling, a server that is down, or a disabled key
			o.failed(err)
			pause = backoff.Next(pause)
			_ = wait.For(patient, pause) // the loop checks patient
		}
	}
	if ctx.Err() == nil {
		return fmt.Errorf("can't read %s for %v (--give-up-after), so records may be missing: %v", what, t.GiveUpAfter, o.cause)
	}
	return context.Cause(ctx)
}

// oneAttempt leaves the retries to persist. A gateway can take seconds for each attempt.
func oneAttempt(o *kinesis.Options) { o.RetryMaxAttempts = 1 }

func (r *shardReader) try(ctx context.Context, limit int32) (*kinesis.GetRecordsOutput, error) {
	client := r.tail.Client
	if r.iterator == nil {
		in := &kinesis.GetShardIteratorInput{StreamName: &r.tail.Stream, ShardId: r.shard.ShardId, ShardIteratorType: r.from.kind}
		if r.from.kind == types.ShardIteratorTypeAtTimestamp {
			in.Timestamp = &r.from.at
		} else if r.from.sequence != "" {
			in.StartingSequenceNumber = &r.from.sequence
		}
		out, err := client.GetShardIterator(ctx, in, oneAttempt)
		if err != nil {
			return nil, err
		}
		r.iterator = out.ShardIterator
	}
	return client.GetRecords(ctx, &kinesis.GetRecordsInput{ShardIterator: r.iterator, Limit: &limit}, oneAttempt)
}

// skippedPast reports whether an empty page lies well after a time. AWS crosses a long pause in many
// empty pages, whose MillisBehindLatest shows how far they are.
func (r *shardReader) skippedPast(out *kinesis.GetRecordsOutput, at time.Time) bool {
	behind := time.Duration(aws.ToInt64(out.MillisBehindLatest)) * time.Millisecond
	return len(out.Records) == 0 && !r.shard.isClosed() && behind > time.Minute && r.tail.now().Add(-behind).After(at.Add(time.Minute))
}

// warn reports a temporary error, at most every ten seconds.
func (t *Tail) warn(id string, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if time.Since(t.warned) > warnEvery {
		t.warned = time.Now()
		fmt.Fprintf(t.Log, "shardstream %s: %s: %s\n", cmp.Or(t.Command, "tail"), id, retrying(err))
	}
}

func arrivalOf(r types.Record) time.Time { return aws.ToTime(r.ApproximateArrivalTimestamp) }

// unpack returns the records to print for a page: those that may match by their key, and parts for aggregates.
func (t *Tail) unpack(s *tailShard, page []types.Record) []record {
	records, key := make([]record, 0, len(page)), stream.ParseKeyFilter(t.Key)
	for _, stored := range page {
		r := record{shard: *s.ShardId, sequence: aws.ToString(stored.SequenceNumber), arrival: arrivalOf(stored)}
		if r.key, r.data = aws.ToString(stored.PartitionKey), stored.Data; !t.Deaggregate && t.Key == "" {
			records = append(records, r)
			continue
		}
		content := payload.Open(stream.Record{PartitionKey: []byte(r.key), Data: r.data})
		for i, part := range content.Parts {
			if payload.LooksAggregated(part.Data) {
				t.mu.Lock()
				t.noteUndecodedLocked(r, "a KPL aggregate that is corrupt, or inside another, counts as one record with its outer key")
				t.mu.Unlock()
			}
			if t.Invert || key.Matches(part.PartitionKey) {
				if content.IsAggregate() {
					r.key, r.data, r.part = string(part.PartitionKey), part.Data, new(int(i))
				}
				records = append(records, r)
			}
		}
	}
	return records
}
