package sdk

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"

	"shardstream/internal/values"
	"shardstream/stream"
)

const (
	// shortPause applies where each check for a gap costs calls. A reader that had caught up at most this long ago, plus its
	// poll interval, skips the check.
	shortPause = 5 * time.Second
	// safeOnAWS is an age below which AWS deletes no record. Its shortest retention is 24 hours.
	safeOnAWS = 23 * time.Hour
)

// awsEndpoint matches AWS's regional, FIPS and VPC endpoints for Kinesis, but no load balancer or instance that AWS hosts.
var awsEndpoint = regexp.MustCompile(`[./]kinesis(-fips)?\.[a-z0-9-]+\.(vpce\.)?(amazonaws\.com|api\.aws)\b`)

// isOnAWS reports whether the tail reads from AWS, which has no trims.
func (t *Tail) isOnAWS() bool {
	endpoint := t.Client.Options().BaseEndpoint
	return endpoint == nil || awsEndpoint.MatchString(*endpoint)
}

// gapCheck detects records that were deleted before a shard's reader reached them, because the Kinesis API skips them silently.
// It has three ways to tell:
//   - Shardstream numbers a shard's records 1, 2, 3, and sequence numbers contain that counter. If a page begins with the
//     successor of the last record read, nothing is missing. This check is free.
//   - Otherwise gapCheck reads the last record again. A stream loses its oldest records first, so if that record still exists,
//     none is missing after it. This check costs calls, so mayHaveMissed limits it.
//   - Before the first record, there is nothing to compare with. gapCheck then relies on the fields that a gateway adds to a
//     page: see recordPage.trim.
type gapCheck struct {
	tail  *Tail
	shard *tailShard
	onAWS bool

	start values.StreamPosition // the user's sequence number, until it is checked
	// due is the ordinal, counted from 1 in the shard, of the first record that the reader must get, or 0 if that is unknown.
	due uint64
	readProgress
}

// readProgress is how far a shard and its ancestors are read. A child's reader starts with the progress of a parent,
// because the child's records can be deleted while it waits.
type readProgress struct {
	last      string     // the sequence number of the last record read
	lastShard *tailShard // of that record
	arrival   time.Time  // of that record
	caughtUp  time.Time  // when the previous page ended at the newest record; zero if it did not
	// sparse means that the counters in the sequence numbers skip values, as on AWS and in its mirrors. Otherwise they show for
	// free that a page continues the previous one.
	sparse bool
}

func (t *Tail) newGapCheck(s *tailShard) *gapCheck {
	g := &gapCheck{tail: t, shard: s, onAWS: t.isOnAWS()}
	// checkStart expects a record with the number of --from. So leave out the numbers that no record has: those of a shard's
	// start, of its end, and of a place between two records.
	n, err := stream.ParseSequence(s.from.Sequence)
	if s.from == t.From && err == nil && !n.Behind && n.Counter != 0 && n.Counter != stream.MaxCounter {
		g.start = s.from
	}
	// The shard was created after the tail began, so the reader must get all of its records.
	if s.isNew && s.from == TrimHorizon {
		g.due = 1
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, index := range s.parents {
		if parent := t.lineage[index]; parent.progress.arrival.After(g.arrival) {
			g.readProgress = parent.progress
		}
	}
	return g
}

// check fails if records are missing before a page that was read from a position. It must see each page of the reader.
func (g *gapCheck) check(ctx context.Context, page *recordPage, from values.StreamPosition) error {
	if g.last == "" && g.hasMissedFirst(page, from) {
		return fmt.Errorf("the result is incomplete, because retention or a trim has overtaken the reader of %s before its first record",
			*g.shard.ShardId)
	}
	g.due = cmp.Or(g.due, page.trim.Ordinal)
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
		if intact, err := g.continues(ctx, g.lastShard, g.last, first); err != nil {
			return err
		} else if !intact {
			return fmt.Errorf("the result is incomplete, because retention or a trim has overtaken the reader of %s after record %s",
				*g.shard.ShardId, g.last)
		}
	}
	if n := len(page.Records); n > 0 {
		g.last, g.lastShard, g.arrival = aws.ToString(page.Records[n-1].SequenceNumber), g.shard, arrivalOf(page.records[n-1])
	}
	// The reader has caught up only at the end of an open shard. If no listing has described the shard, a page with records does
	// not tell whether it is closed. An empty page with a next iterator does.
	isOpen := page.NextShardIterator != nil && !g.shard.isClosed() && (g.shard.SequenceNumberRange != nil || len(page.Records) == 0)
	switch {
	case isBehind || len(page.Records) >= int(g.tail.Limit):
		g.caughtUp = time.Time{}
	case isOpen: // the children of a closed shard have newer records
		g.caughtUp = time.Now()
	}
	return nil
}

// hasMissedFirst reports whether records were deleted before a page, while the reader has no record to compare with.
func (g *gapCheck) hasMissedFirst(page *recordPage, from values.StreamPosition) bool {
	switch {
	case g.due != 0:
		return page.trim.Ordinal > g.due
	// The reader has lost its iterator, and has replaced LATEST with the time at which it began (see dropIterator). A trim
	// beyond that time may have deleted wanted records, unless Ordinal 1 shows that the shard has lost none.
	case g.shard.from == Latest && from != Latest:
		isTrimmedSince := page.trim.Ordinal > 1 && page.trim.BeforeMs > from.At.UnixMilli()
		return page.trim.Skipped || isTrimmedSince
	}
	// Skipped means that records at the iterator were deleted. That is a loss for a reader that began at the newest records. A
	// reader that began at the oldest record has only asked for what is left, and retention often passes its new iterator.
	startsWithNewest := g.shard.from == Latest || g.tail.Last > 0
	return startsWithNewest && page.trim.Skipped
}

// checkStart fails if the shard's first page, which starts with the record first, lacks the record of --from or its successor.
func (g *gapCheck) checkStart(ctx context.Context, first string) (err error) {
	start := g.start
	g.start = values.StreamPosition{}
	intact := start.Sequence == "" || start.Sequence == first
	if start.After {
		intact, err = g.continues(ctx, g.shard, start.Sequence, first)
	}
	if err != nil || intact {
		return err
	}
	return fmt.Errorf("no record has the sequence number of --from, so retention or a trim may have deleted later records too; "+
		"to read what is left, use --from trim-horizon --shard %s", shardOf(start))
}

// mayHaveMissed reports whether the reader must check for a gap before a page. first is the sequence number of the page's first
// record, or "" if it is empty.
//
// A reader that is behind checks every page, unless the records are too young for AWS to delete. A reader that had caught up
// checks no empty page. It checks other pages if that is free, because a trim can delete even the newest records, and otherwise
// only after a long pause.
func (g *gapCheck) mayHaveMissed(first string) bool {
	switch {
	case g.last == "", g.onAWS && time.Since(g.arrival) < safeOnAWS:
		return false
	case g.caughtUp.IsZero():
		return true
	case first == "":
		return false
	}
	isFree := !g.onAWS && !g.sparse
	return isFree || time.Since(g.caughtUp) > shortPause+g.tail.PollInterval
}

// continues reports whether no record was deleted between the records previous and next. next is "" at the end of the shard.
// previous is in the shard of, which is the reader's shard or an ancestor.
func (g *gapCheck) continues(ctx context.Context, of *tailShard, previous, next string) (bool, error) {
	a, errA := stream.ParseSequence(previous)
	b, errB := stream.ParseSequence(next)
	if of != g.shard {
		a.Counter = 0 // each shard counts its records from 1
	}
	if errA == nil && errB == nil && b.Counter == a.Counter+1 {
		return true, nil
	}
	reader := g.tail.newReader(of, values.StreamPosition{Sequence: previous})
	for {
		page, err := reader.next(ctx, 1)
		switch {
		case err != nil:
			return false, err
		case len(page.Records) > 0:
			exists := aws.ToString(page.Records[0].SequenceNumber) == previous
			// Nothing was deleted, and yet the counters were not consecutive. So the free check does not work for this stream.
			if exists && next != "" && of == g.shard {
				g.sparse = true
			}
			return exists, nil
		case page.NextShardIterator == nil || aws.ToInt64(page.MillisBehindLatest) == 0:
			return false, nil
		}
	}
}
