package sdk

import (
	"context"
	"fmt"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/stream"
)

const (
	// shortPause is the time within which a reader that has caught up need not fear for the records that arrive next.
	shortPause = 5 * time.Second
	// safeOnAWS is an age below which AWS deletes no record.
	safeOnAWS = 23 * time.Hour
)

// gapCheck detects records that were deleted before a shard's reader reached them, because the Kinesis API skips
// them silently. A shard loses its oldest records first, so none is missing after a record that still exists.
type gapCheck struct {
	tail  *Tail
	shard *tailShard

	start    Position  // the user's sequence number, until it is checked
	last     string    // the sequence number of the last record read
	arrival  time.Time // of that record
	caughtUp time.Time // when the previous page ended at the newest record; zero if it did not
}

func (t *Tail) newGapCheck(s *tailShard) *gapCheck {
	g := &gapCheck{tail: t, shard: s}
	// The start and the end of a shard, and the place behind a record, have numbers that no record has.
	n, err := stream.ParseSequence(s.from.sequence)
	if s.from.IsSequence() && err == nil && !n.Behind && n.Counter != 0 && n.Counter != stream.MaxCounter {
		g.start = s.from
	}
	return g
}

// check fails if records are missing before a page. It must see each page of the reader.
func (g *gapCheck) check(ctx context.Context, page *kinesis.GetRecordsOutput) error {
	isBehind := aws.ToInt64(page.MillisBehindLatest) > 0
	if len(page.Records) == 0 && isBehind && page.NextShardIterator != nil { // AWS crosses a pause in empty pages
		return nil
	}
	first := ""
	if len(page.Records) > 0 {
		first = aws.ToString(page.Records[0].SequenceNumber)
	}
	if err := g.checkStart(ctx, first); err != nil {
		return err
	}
	if g.mayHaveMissed(first) {
		if intact, err := g.continues(ctx, g.last, first); err != nil {
			return err
		} else if !intact {
			return fmt.Errorf("the result is incomplete, because retention or a trim has overtaken the reader of %s after record %s",
				*g.shard.ShardId, g.last)
		}
	}
	if n := len(page.Records); n > 0 {
		g.last, g.arrival = aws.ToString(page.Records[n-1].SequenceNumber), arrivalOf(page.Records[n-1])
	}
	g.caughtUp = time.Time{}
	if !isBehind && len(page.Records) < int(g.tail.Limit) {
		g.caughtUp = time.Now()
	}
	return nil
}

// checkStart fails if the shard's first page, which starts with the record first, lacks the record of --from or its successor.
func (g *gapCheck) checkStart(ctx context.Context, first string) (err error) {
	start := g.start
	g.start = Position{}
	intact := !start.IsSequence() || start.sequence == first
	if start.kind == types.ShardIteratorTypeAfterSequenceNumber {
		intact, err = g.continues(ctx, start.sequence, first)
	}
	if err != nil || intact {
		return err
	}
	return fmt.Errorf("no record has the sequence number of --from, so retention or a trim may have deleted later records too; "+
		"to read what is left, use --from trim-horizon --shard %s", start.shard)
}

// mayHaveMissed reports whether the reader was slow enough to lose records before the record first, or before an empty page.
func (g *gapCheck) mayHaveMissed(first string) bool {
	switch {
	case g.last == "", g.tail.Client.Options().BaseEndpoint == nil && time.Since(g.arrival) < safeOnAWS:
		return false
	case g.caughtUp.IsZero():
		return true
	}
	return first != "" && time.Since(g.caughtUp) > shortPause+g.tail.PollInterval
}

// continues reports whether no record was deleted between the records previous and next. next is "" at the end of the shard.
func (g *gapCheck) continues(ctx context.Context, previous, next string) (bool, error) {
	a, errA := stream.ParseSequence(previous)
	b, errB := stream.ParseSequence(next)
	if errA == nil && errB == nil && b.Counter == a.Counter+1 {
		return true, nil
	}
	reader := g.tail.newReader(g.shard, Position{kind: types.ShardIteratorTypeAtSequenceNumber, sequence: previous})
	for {
		page, err := reader.next(ctx, 1)
		switch {
		case err != nil:
			return false, err
		case len(page.Records) > 0:
			return aws.ToString(page.Records[0].SequenceNumber) == previous, nil
		case page.NextShardIterator == nil || aws.ToInt64(page.MillisBehindLatest) == 0:
			return false, nil
		}
	}
}
