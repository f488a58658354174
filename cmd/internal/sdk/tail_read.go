package sdk

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/internal/values"
	"shardstream/internal/wait"
)

// shardReader reads one shard page by page, through throttling, outages and expired iterators.
type shardReader struct {
	tail     *Tail
	shard    *tailShard
	from     values.StreamPosition // of the next page
	pageFrom values.StreamPosition // of the previous page
	began    time.Time
	iterator *string // nil if the reader needs a new one
}

func (t *Tail) newReader(s *tailShard, from values.StreamPosition) *shardReader {
	return &shardReader{tail: t, shard: s, from: from, began: t.now()}
}

// next returns the next page, and advances the position.
func (r *shardReader) next(ctx context.Context, limit int32) (*recordPage, error) {
	var page *recordPage
	err := r.tail.retry(ctx, *r.shard.ShardId, func(ctx context.Context) (err error) {
		page, err = r.readOnce(ctx, limit)
		return err
	})
	if err != nil {
		return nil, err
	}
	r.pageFrom = r.from
	if n := len(page.Records); n > 0 {
		r.from = afterSequence(*page.Records[n-1].SequenceNumber)
	}
	r.iterator = page.NextShardIterator
	return page, nil
}

// readOnce makes one attempt to read a page.
func (r *shardReader) readOnce(ctx context.Context, limit int32) (*recordPage, error) {
	if r.iterator == nil {
		iterator, err := r.newIterator(ctx)
		if err != nil {
			r.dropIterator()
			return nil, err
		}
		r.iterator = iterator
	}
	page, err := getPage(ctx, r.tail.Client, r.iterator, limit)
	if ErrorCode(err) == "ExpiredIteratorException" {
		r.dropIterator()
	}
	return page, err
}

// dropIterator makes the next attempt ask for a new iterator.
func (r *shardReader) dropIterator() {
	r.iterator = nil
	if r.from == Latest {
		r.from = values.StreamPosition{At: r.began} // a new LATEST would skip the records that arrived meanwhile
	}
}

func (r *shardReader) newIterator(ctx context.Context) (*string, error) {
	in := &kinesis.GetShardIteratorInput{StreamName: &r.tail.Stream, ShardId: r.shard.ShardId, StartingSequenceNumber: nilIfEmpty(r.from.Sequence)}
	in.ShardIteratorType, in.Timestamp = StartOf(r.from)
	out, err := r.tail.Client.GetShardIterator(ctx, in, oneAttempt)
	if err != nil {
		return nil, err
	}
	return out.ShardIterator, nil
}

// oneAttempt leaves the retries to Tail.retry. A gateway can take seconds for each attempt.
func oneAttempt(o *kinesis.Options) { o.RetryMaxAttempts = 1 }

// skippedPast reports whether an empty page shows that the reader is well past a time. Where a shard has had no records for
// long, AWS returns many empty pages. The present minus MillisBehindLatest is then about the reader's position. That is an
// estimate, so it must exceed the time by a minute.
func (r *shardReader) skippedPast(out *recordPage, at time.Time) bool {
	behind := time.Duration(aws.ToInt64(out.MillisBehindLatest)) * time.Millisecond
	return len(out.Records) == 0 && !r.shard.isClosed() && behind > time.Minute && r.tail.now().Add(-behind).After(at.Add(time.Minute))
}

func arrivalOf(r pageRecord) time.Time { return aws.ToTime(r.ApproximateArrivalTimestamp) }

// retry repeats a call until it succeeds, and warns about the failures. It returns an error if ctx ends, if GiveUpAfter
// has passed, or if a retry would fail too. subject names what the call reads.
func (t *Tail) retry(ctx context.Context, subject string, call func(context.Context) error) error {
	untilGiveUp, cancel := context.WithTimeout(ctx, cmp.Or(t.GiveUpAfter, math.MaxInt64))
	defer cancel()
	outage := watch(func(err error) { t.warn(subject, err) })
	defer outage.end()

	backoff := wait.Backoff{First: max(50*time.Millisecond, t.PollInterval), Max: 5 * time.Second}
	var pause time.Duration
	for untilGiveUp.Err() == nil {
		err := call(untilGiveUp)
		if err == nil {
			return nil
		}
		if Permanent(ErrorCode(err)) {
			return PlainError(err)
		}
		if untilGiveUp.Err() != nil {
			break // err only reports the deadline, and would hide the cause of the outage
		}
		outage.failed(err)
		pause = backoff.Next(pause)
		_ = wait.For(untilGiveUp, pause) // the loop's condition checks the context
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return fmt.Errorf("can't read %s for %v (--give-up-after), so records may be missing: %v", subject, t.GiveUpAfter, outage.cause)
}

// warn reports a temporary error, at most every ten seconds.
func (t *Tail) warn(subject string, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if time.Since(t.warned) > warnEvery {
		t.warned = time.Now()
		fmt.Fprintf(t.Log, "shardstream %s: %s: %s\n", cmp.Or(t.Command, "tail"), subject, retrying(err))
	}
}
