package pump

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"regexp"
	"time"
	"uuid"

	"shardstream/gateway/delivery/outcall/function"
	buckets "shardstream/internal/bucket"
	"shardstream/internal/ownstore/checkpoints"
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
	skippedByOperator = "SkippedByOperator"
	failureTime       = "2006-01-02T15:04:05.000Z"
	// objectTimeout is how long the upload of a failure record with its event may go without progress.
	objectTimeout = 2 * time.Minute
)

// discard drops a batch. It returns nil only after the mapping's destination has the failure record (E2).
// response is nil if no call has caused the discard.
func (s *shard) discard(ctx context.Context, b batch, condition string, calls int, response *function.Result) error {
	now, id := time.UnixMilli(s.cfg.NowMs()).UTC(), uuid.New().String()
	record := s.failureRecord(b, now, map[string]any{
		"requestId": id, "functionArn": FunctionARN(s.job.settings, s.job.account), "condition": condition, "approximateInvokeCount": calls,
	}, response)
	plain, _ := json.Marshal(record) // can't fail for these types
	shard := stream.ShardName(s.number)
	bucket, failures := ParseDestination(s.job.settings.OnFailure)
	err := s.retry(ctx, "write a failure record to "+s.job.settings.OnFailure, func() error {
		switch {
		case failures != "":
			return s.cfg.PutRecord(s.job.finishing, failures, s.worker.id+"/"+shard, plain)
		case bucket != "":
			return s.upload(ctx, b, bucket, "aws/lambda/"+s.worker.id+"/"+shard+now.Format("/2006/01/02/2006-01-02T15.04.05-")+id, record)
		}
		return nil
	})
	if err != nil {
		return err
	}
	s.cfg.Log.Warn("an event source mapping has discarded records",
		"mapping", s.worker.id, "shard", shard, "records", len(b.entries), "condition", condition)
	s.finish(b.entries, outcomeDiscarded)
	s.change(func(c *pb.MappingCheckpoint) {
		c.LastFailureRecord = string(plain)
		checkpoints.NoteDiscard(c, now.UnixMilli(), condition == skippedByOperator)
		if b.final {
			s.progress.loseWindow()
		}
		clearFailures(c)
	})
	return nil
}

// extent returns the bounds and the size of a batch. The final call of a window stands for all the window's records.
func (s *shard) extent(b batch) (first, last entry, records int) {
	if b.final {
		return s.window.first, s.window.last, s.window.records
	}
	return b.entries[0], b.entries[len(b.entries)-1], len(b.entries)
}

// failureRecord describes a batch.
func (s *shard) failureRecord(b batch, now time.Time, request map[string]any, response *function.Result) map[string]any {
	first, last, size := s.extent(b)
	arrival := func(e entry) string { return time.UnixMilli(e.origin.ArrivalMs).UTC().Format(failureTime) }
	record := map[string]any{
		"requestContext": request, "version": "1.0", "timestamp": now.Format(failureTime),
		"KinesisBatchInfo": map[string]any{
			"shardId": stream.ShardName(s.number), "startSequenceNumber": s.sequence(first).String(), "endSequenceNumber": s.sequence(last).String(),
			"approximateArrivalOfFirstRecord": arrival(first), "approximateArrivalOfLastRecord": arrival(last),
			"batchSize": size, "streamArn": s.job.streamARN,
		},
	}
	if response != nil {
		responseContext := map[string]any{
			"statusCode": cmp.Or(response.Status, http.StatusOK), "executedVersion": cmp.Or(response.Version, "$LATEST"), "functionError": nil,
		}
		if response.Outcome == function.Failed {
			responseContext["functionError"] = cmp.Or(response.FunctionError, "Unhandled")
		}
		record["responseContext"] = responseContext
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
	if f := s.cfg.Function(s.job.settings.Function); f != nil {
		role = f.Role
	}
	event, _, err := s.event(ctx, b, role)
	if err != nil {
		return err
	}
	record = maps.Clone(record)
	record["payload"] = string(event)
	object, _ := json.Marshal(record) // can't fail for these types
	ctx, cancel := buckets.UntilStalled(s.job.finishing, objectTimeout)
	defer cancel()
	return s.cfg.PutObject(ctx, s.job.settings.Function, bucket, key, object)
}
