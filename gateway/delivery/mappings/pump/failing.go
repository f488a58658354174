package pump

import (
	"context"
	"crypto/rand"
	"slices"
	"strings"
	"time"

	"shardstream/internal/ownstore/assignments"
	"shardstream/internal/wait"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// This file publishes the batches that a shard is retrying, and skips them on request (E11).

const (
	batchIDLength = 12 // 60 random bits
	// keptSkips is how many skips a checkpoint remembers: one for each possible lane.
	keptSkips = 10
	// skipCheckInterval is how often a batch looks for a skip request during its backoff.
	skipCheckInterval = time.Second
	// loggedAttempt is the failed attempt after which the log names a batch.
	loggedAttempt = 3
)

// trackFailing updates the shard's list of failing batches after an attempt has replaced b with the batches in rest. If the
// attempt has failed and rest[0] is a retry of b, it lists rest[0], under an id that a skip request can name. It reports
// whether b was in the list and has left it.
func (s *shard) trackFailing(b batch, rest []batch, failed bool) (ended bool) {
	if failed && rest[0].attempts+rest[0].misses > 0 {
		s.markFailing(&rest[0])
	}
	ended = b.id != "" && (len(rest) == 0 || rest[0].id != b.id)
	if ended {
		s.change(func(c *pb.MappingCheckpoint) {
			s.failing = withoutBatch(s.failing, b.id)
			if len(rest) == 0 {
				clearFailures(c) // storeFailing may have undone the attempt's own call
			}
		})
	}
	return ended
}

func (s *shard) markFailing(b *batch) {
	if b.id == "" {
		b.id = strings.ToLower(rand.Text()[:batchIDLength])
	}
	first, last, records := s.extent(*b)
	failing := &pb.FailingBatch{
		Id: b.id, FirstSequence: s.sequence(first).String(), LastSequence: s.sequence(last).String(),
		FirstArrivalMs: first.origin.ArrivalMs, LastArrivalMs: last.origin.ArrivalMs,
		Records: uint64(records), Span: last.offset - first.offset + 1, EndsWindow: b.final,
	}
	s.change(func(*pb.MappingCheckpoint) { s.failing = append(withoutBatch(s.failing, b.id), failing) })
	if b.attempts == loggedAttempt && b.misses == 0 {
		s.cfg.Log.Warn("an event source mapping keeps failing on a batch", "mapping", s.worker.id, "shard", stream.ShardName(s.number),
			"batch", b.id, "first", failing.FirstSequence, "last", failing.LastSequence)
	}
}

func withoutBatch(all []*pb.FailingBatch, id string) []*pb.FailingBatch {
	return slices.DeleteFunc(slices.Clone(all), func(b *pb.FailingBatch) bool { return b.Id == id })
}

// storeFailing adds the failing batches to a checkpoint. The caller must hold the shard's lock.
func (s *shard) storeFailing(c *pb.MappingCheckpoint) {
	c.Failing, c.FailingVersion = s.failing, 0
	if len(s.failing) == 0 {
		return
	}
	c.FailingVersion = c.Version
	if c.Error != nil { // the success of another lane must not hide this failure
		c.Error.Failures = max(c.Error.Failures, 1)
	}
}

func (s *shard) mustSkip(b batch) bool {
	return b.id != "" && s.worker.assignment.Roster().HasSkip(s.worker.id, b.id)
}

// awaitRetry waits until a batch's backoff has passed, the batch must be skipped, or ctx ends.
func (s *shard) awaitRetry(ctx context.Context, b batch, backoff time.Duration) {
	for left := backoff; left > 0 && !s.mustSkip(b); left -= skipCheckInterval {
		if wait.For(ctx, min(left, skipCheckInterval)) != nil {
			return
		}
	}
}

// skip discards a batch, and notes that for the user who waits for the result.
func (s *shard) skip(ctx context.Context, b batch) error {
	if err := s.discard(ctx, b, skippedByOperator, max(1, b.attempts), nil); err != nil {
		return err
	}
	s.change(func(c *pb.MappingCheckpoint) {
		all := append(slices.Clone(c.SkippedBatches), b.id)
		c.SkippedBatches = all[max(0, len(all)-keptSkips):]
	})
	_ = assignments.Store(s.cfg.Store).DeleteSkip(ctx, s.worker.id, b.id) // otherwise a sweep deletes it
	return nil
}
