package pump

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"regexp"
	"time"

	"github.com/google/uuid"

	"shardstream/gateway/mappings/function"
	buckets "shardstream/internal/bucket"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// This file gives up batches, and writes their failure records.

var destinationARN = regexp.MustCompile(`^arn:aws[-a-z]*:(?:s3:::([\w.-]+)|(?:sqs|sns):[-a-z0-9]*:\d{12}:([\w.-]+))$`)

// ParseDestination returns the bucket, or else the stream, that gets the failure records for an ARN. A
// stream stands in for the queue or the topic of the same name. Both are empty for another ARN.
func ParseDestination(arn string) (bucket, stream string) {
	if found := destinationARN.FindStringSubmatch(arn); found != nil {
		return found[1], found[2]
	}
	return "", ""
}

const (
	failureTime = "2006-01-02T15:04:05.000Z"
	// objectTimeout is how long the upload of a failure record with its event may go without progress.
	objectTimeout = 2 * time.Minute
)

// discard drops a batch. It returns nil only after the mapping's destination has the failure record (E2).
// answer is nil if no call has caused the discard.
func (s *shard) discard(ctx context.Context, b batch, condition string, calls int, answer *function.Result) error {
	now, id := time.UnixMilli(s.cfg.NowMs()).UTC(), uuid.NewString()
	record := s.failureRecord(b, now, map[string]any{
		"requestId": id, "functionArn": FunctionARN(s.settings, s.account), "condition": condition, "approximateInvokeCount": calls,
	}, answer)
	plain, _ := json.Marshal(record) // can't fail for these types
	shard := stream.ShardName(s.number)
	bucket, failures := ParseDestination(s.settings.OnFailure)
	err := s.persist(ctx, "write a failure record to "+s.settings.OnFailure, func() error {
		switch {
		case failures != "":
			return s.cfg.PutRecord(s.finishing, failures, s.id+"/"+shard, plain)
		case bucket != "":
			return s.upload(ctx, b, bucket, "aws/lambda/"+s.id+"/"+shard+now.Format("/2006/01/02/2006-01-02T15.04.05-")+id, record)
		}
		return nil
	})
	if err != nil {
		return err
	}
	s.cfg.Log.Warn("an event source mapping has discarded records", "mapping", s.id, "shard", shard, "records", len(b.entries), "condition", condition)
	s.finish(b.entries, fateDiscarded)
	s.change(func(c *pb.MappingCheckpoint) {
		if c.LastFailureRecord, c.DiscardedMs = string(plain), now.UnixMilli(); b.final {
			s.ledger.loseWindow()
		}
		mend(c)
	})
	return nil
}

// failureRecord describes a batch. The final call of a window stands for all the window's records.
func (s *shard) failureRecord(b batch, now time.Time, request map[string]any, answer *function.Result) map[string]any {
	var first, last entry
	size := len(b.entries)
	if b.final {
		first, last, size = s.window.first, s.window.last, s.window.records
	} else {
		first, last = b.entries[0], b.entries[size-1]
	}
	arrival := func(e entry) string { return time.UnixMilli(e.origin.ArrivalMs).UTC().Format(failureTime) }
	record := map[string]any{
		"requestContext": request, "version": "1.0", "timestamp": now.Format(failureTime),
		"KinesisBatchInfo": map[string]any{
			"shardId": stream.ShardName(s.number), "startSequenceNumber": s.sequence(first).String(), "endSequenceNumber": s.sequence(last).String(),
			"approximateArrivalOfFirstRecord": arrival(first), "approximateArrivalOfLastRecord": arrival(last), "batchSize": size, "streamArn": s.streamARN,
		},
	}
	if answer != nil {
		response := map[string]any{"statusCode": cmp.Or(answer.Status, http.StatusOK), "executedVersion": cmp.Or(answer.Version, "$LATEST"), "functionError": nil}
		if answer.Outcome == function.Failed {
			response["functionError"] = cmp.Or(answer.FunctionError, "Unhandled")
		}
		record["responseContext"] = response
	}
	return record
}

// upload stores a failure record with the batch's event.
func (s *shard) upload(ctx context.Context, b batch, bucket, key string, record map[string]any) error {
	release, err := s.reserve(ctx, 3*s.eventSize(b))
	if err != nil {
		return err
	}
	defer release()
	role := ""
	if f := s.cfg.Function(s.settings.Function); f != nil {
		role = f.Role
	}
	event, _, err := s.event(ctx, b, role)
	if err != nil {
		return err
	}
	record = maps.Clone(record)
	record["payload"] = string(event)
	object, _ := json.Marshal(record) // can't fail for these types
	ctx, cancel := buckets.UntilStalled(s.finishing, objectTimeout)
	defer cancel()
	return s.cfg.PutObject(ctx, s.settings.Function, bucket, key, object)
}
