package sdk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/internal/text"
)

// Limits of the API.
const (
	MaxQueueBatch = 10
	MaxWait       = 20 * time.Second
)

// QueueRecord is one delivery of a record.
type QueueRecord = types.QueueRecord

// ErrLost means that the queue refuses a receipt handle. Another worker may hold the record.
var ErrLost = errors.New("the record is no longer held")

// Seconds converts a duration for the API.
func Seconds(d time.Duration) *int32 { return new(int32(d / time.Second)) }

func entryError(code, message *string) error {
	err := fmt.Errorf("%s: %s", *code, aws.ToString(message))
	if Permanent(*code) {
		return fmt.Errorf("%w (%w)", ErrLost, err)
	}
	return err
}

// Receive waits for up to limit records. It hides them for visibility, or for the queue's timeout if
// visibility is 0.
func (q *Queue) Receive(ctx context.Context, limit int, wait, visibility time.Duration) ([]QueueRecord, error) {
	in := &kinesis.ReceiveQueueRecordsInput{QueueARN: q.QueueARN, Limit: new(int32(limit)), WaitTimeSeconds: Seconds(wait)}
	if visibility > 0 {
		in.VisibilityTimeoutSeconds = Seconds(visibility)
	}
	out, err := Call(ctx, q.client.ReceiveQueueRecords, in)
	if err != nil {
		return nil, err
	}
	return out.QueueRecords, nil
}

// Acknowledge removes a record from the queue.
func (q *Queue) Acknowledge(ctx context.Context, r QueueRecord) error {
	out, err := Call(ctx, q.client.AcknowledgeQueueRecords, &kinesis.AcknowledgeQueueRecordsInput{
		QueueARN: q.QueueARN, Entries: []types.AcknowledgeQueueRecordsRequestEntry{{ReceiptHandle: r.ReceiptHandle}},
	})
	if err == nil && len(out.Failed) > 0 {
		return entryError(out.Failed[0].ErrorCode, out.Failed[0].ErrorMessage)
	}
	return err
}

// Hide makes a record's visibility timeout end d from now.
func (q *Queue) Hide(ctx context.Context, r QueueRecord, d time.Duration) error {
	out, err := Call(ctx, q.client.UpdateQueueRecordsVisibility, &kinesis.UpdateQueueRecordsVisibilityInput{
		QueueARN: q.QueueARN,
		Entries:  []types.UpdateQueueRecordsVisibilityRequestEntry{{ReceiptHandle: r.ReceiptHandle, VisibilityTimeoutSeconds: Seconds(d)}},
	})
	if err == nil && len(out.Failed) > 0 {
		return entryError(out.Failed[0].ErrorCode, out.Failed[0].ErrorMessage)
	}
	return err
}

const (
	// scanHold is how long a scan hides the dead letters that it has passed.
	scanHold = 5 * time.Minute
	// MaxScan bounds the dead letters of one scan. It is below a queue's limit of records in flight. At that limit, receives
	// return nothing, which the scan would take for the end.
	MaxScan = 100_000
)

// ScanDeadLetters calls visit once for each visible dead letter until visit returns stop. It restores the dead letters that
// visit selects, and returns their number.
//
// The API can't list dead letters. The scan receives them, which hides them for scanHold, and makes them visible again when it
// ends. An empty response shows that the scan has seen them all. If a dead letter that the scan still holds comes again, its
// hold has expired. The scan might then never get an empty response, so it fails.
func (q *Queue) ScanDeadLetters(ctx context.Context, visit func(QueueRecord) (restore, stop bool)) (restored int, err error) {
	seen := map[string]bool{}    // a restored record can become a dead letter again during the scan
	held := map[string]*string{} // receipt handles by record id
	defer func() { err = cmp.Or(err, q.show(context.WithoutCancel(ctx), slices.Collect(maps.Values(held)))) }()
	for stop, expired := false, false; !stop; {
		if expired || len(seen) >= MaxScan {
			return restored, fmt.Errorf("stopped after %s, and there may be more", text.Plural(len(seen), "dead letter"))
		}
		got, err := Call(ctx, q.client.ReceiveDeadLetterQueueRecords, &kinesis.ReceiveDeadLetterQueueRecordsInput{
			QueueARN: q.QueueARN, WaitTimeSeconds: Seconds(time.Second), VisibilityTimeoutSeconds: Seconds(scanHold),
		})
		if err != nil || len(got.QueueRecords) == 0 {
			return restored, err
		}
		var selected []QueueRecord
		for _, r := range got.QueueRecords {
			id, restore := *r.RecordId, false
			if !stop && !seen[id] {
				restore, stop = visit(r)
			}
			if restore {
				selected = append(selected, r)
			}
			expired = expired || held[id] != nil
			seen[id], held[id] = true, r.ReceiptHandle
		}
		n, err := q.restore(ctx, selected)
		restored += n
		if err != nil {
			return restored, err
		}
		for _, r := range selected {
			delete(held, *r.RecordId)
		}
	}
	return restored, nil
}

func (q *Queue) restore(ctx context.Context, records []QueueRecord) (restored int, err error) {
	if len(records) == 0 {
		return 0, nil
	}
	in := &kinesis.RestoreDeadLetterQueueRecordsInput{QueueARN: q.QueueARN}
	for _, r := range records {
		in.Entries = append(in.Entries, types.RestoreDeadLetterQueueRecordsRequestEntry{ReceiptHandle: r.ReceiptHandle})
	}
	out, err := Call(ctx, q.client.RestoreDeadLetterQueueRecords, in)
	if err != nil {
		return 0, err
	}
	if len(out.Failed) > 0 {
		err = entryError(out.Failed[0].ErrorCode, out.Failed[0].ErrorMessage)
	}
	return len(out.Successful), err
}

// show makes dead letters visible.
func (q *Queue) show(ctx context.Context, handles []*string) error {
	for batch := range slices.Chunk(handles, MaxQueueBatch) {
		in := &kinesis.UpdateDeadLetterQueueRecordsVisibilityInput{QueueARN: q.QueueARN}
		for _, h := range batch {
			in.Entries = append(in.Entries, types.UpdateDeadLetterQueueRecordsVisibilityRequestEntry{ReceiptHandle: h, VisibilityTimeoutSeconds: Seconds(0)})
		}
		out, err := Call(ctx, q.client.UpdateDeadLetterQueueRecordsVisibility, in)
		if err == nil && len(out.Failed) > 0 {
			err = entryError(out.Failed[0].ErrorCode, out.Failed[0].ErrorMessage)
		}
		if err != nil && !errors.Is(err, ErrLost) {
			return fmt.Errorf("some dead letters stay hidden for up to %v: %w", scanHold, err)
		}
	}
	return nil
}
