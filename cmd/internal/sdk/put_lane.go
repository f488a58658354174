package sdk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"time"

	"shardstream/internal/wait"
)

// linger is how long an idle lane lets the reader fill a batch.
const linger = 2 * time.Millisecond

var putBackoff = wait.Backoff{First: 50 * time.Millisecond, Max: 2 * time.Second}

// A lane puts its records in their order, with one call in flight. One goroutine owns all fields but in.
type lane struct {
	*Put
	in      chan queued
	pending []queued // taken from in, and not stored yet; at most Batch

	// These are reused by each call.
	batch []*queued // points into pending
	keys  map[string]bool
	body  []byte
}

// run puts records until in closes. After a failure it puts no more, so that no record overtakes a failed one.
func (l *lane) run(ctx context.Context) {
	for l.await(ctx) {
		if err := l.putFirst(ctx); err != nil {
			l.abort(err)
			for r := range l.in {
				l.pending = append(l.pending, r)
			}
			return
		}
	}
}

// await waits until a record is pending. It returns false at the end of the input.
func (l *lane) await(ctx context.Context) bool {
	if len(l.pending) > 0 {
		return true
	}
	r, ok := <-l.in
	if !ok {
		return false
	}
	l.pending = append(l.pending, r)
	if len(l.in) < l.Batch-1 {
		_ = wait.For(ctx, linger) // the call notices the end of ctx
	}
	return true
}

// putFirst makes calls until the first pending record is stored or refused, so GiveUpAfter applies to each record anew. Each
// call takes along the later records that fit.
//
// If the endpoint rejects a whole call because of one invalid record, putFirst reports that record, drops it, and continues with
// the others. It does not do so while a record is in doubt, because the next call could store that record twice. Any other
// failed call ends the lane. Records that a successful call has not stored, as under throttling, stay pending, and the next call
// follows after a backoff.
func (l *lane) putFirst(sending context.Context) error {
	ctx, cancel := l.withGiveUp(sending)
	defer cancel()
	o := watch(l.warnOfRetry)
	defer o.end()
	for first, tries := l.pending[0].index, 0; len(l.pending) > 0 && l.pending[0].index == first; tries++ {
		call, err := l.call(ctx, o)
		overtaker := l.overtaker()
		var invalid *queued
		if i := invalidRecord(err, l.batch); i >= 0 && !call.hasDoubt() {
			invalid = l.batch[i]
			l.refuse(invalid.LineRange, PlainError(err))
		}
		if err != nil && invalid == nil {
			err = l.explain(ctx, call, o, err)
		} else {
			err = overtaker
		}
		l.removeFinished(invalid)
		if err != nil {
			return err
		}
		if call.refusal != nil {
			o.failed(call.refusal)
			// The call has made progress, so the shortest pause suffices.
			if len(l.pending) > 0 && l.pending[0].index != first {
				tries = 0
			}
			_ = wait.For(ctx, putBackoff.Pause(tries)) // the next call notices the end of ctx
		}
	}
	return nil
}

// call sends the next batch, and sets the outcomes of its records.
func (l *lane) call(ctx context.Context, o *outage) (*putCall, error) {
	for len(l.pending) < l.Batch && len(l.in) > 0 {
		l.pending = append(l.pending, <-l.in)
	}
	l.selectBatch()
	call := &putCall{guarantees: &l.guarantees, records: l.batch, isSingle: needsPutRecord(l.batch), timeout: cmp.Or(l.GiveUpAfter, unlimitedCallTimeout)}
	var body []byte
	if isGateway := l.guarantees.deduplicates.Load(); isGateway && !call.isSingle {
		body = appendPutRecords(l.body[:0], l.Put, l.batch)
	}
	err := call.send(ctx, l.Put, body, o)
	// Keep the buffer for the next call only if no request can still refer to it.
	l.body = nil
	if err == nil && call.attempts == 1 { // the transport may still read the body of a failed attempt
		l.body = body
	}
	var again int64
	for _, r := range l.batch {
		if r.wasSent || call.attempts > 1 {
			again++
		}
		r.wasSent = true
	}
	l.add(func(n *PutSummary) { n.Retried += again })
	return call, err
}

// selectBatch chooses the pending records for the next call. Kinesis can store a record although an earlier one of the
// call fails. Unless the endpoint rules that out, a batch has no two records whose order matters.
func (l *lane) selectBatch() {
	l.batch = l.batch[:0]
	clear(l.keys)
	order := l.Order
	if l.guarantees.keepsOrder.Load() {
		order = AnyOrder
	}
	size := 0
	for i := range l.pending {
		r := &l.pending[i]
		if order == KeyOrder {
			if l.keys[r.Key] {
				continue
			}
			l.keys[r.Key] = true
		}
		size += len(r.Data) + len(r.Key)
		if i > 0 && size > maxRequest {
			return
		}
		l.batch = append(l.batch, r)
	}
}

// overtaker returns an error if the last call has stored a record although an earlier one with the same key has failed.
// selectBatch puts such records in one batch only if the endpoint has promised to keep their order. So this happens only if a
// load balancer has passed the call to a gateway without that guarantee.
func (l *lane) overtaker() error {
	if l.Order == AnyOrder {
		return nil
	}
	clear(l.keys)
	for _, r := range l.batch {
		if r.outcome != stored {
			l.keys[r.Key] = true
		} else if l.keys[r.Key] {
			return fmt.Errorf("the endpoint has stored %s before an earlier record with the same partition key", r.LineRange)
		}
	}
	return nil
}

// removeFinished removes the stored records and a refused one, which may be nil. It invalidates the batch.
func (l *lane) removeFinished(refused *queued) {
	var records, empty, size, room int64
	kept := 0
	for i := range l.pending {
		switch r := &l.pending[i]; {
		case r.outcome == stored:
			records, size, room = records+1, size+int64(len(r.Data)), room+weight(r.Data)
			if len(r.Data) == 0 {
				empty++
			}
			if r.hasFailed {
				l.Warn(r.LineRange.String() + ": sent again after an internal failure of the endpoint, which may have stored it twice")
			}
		case r == refused:
			room += weight(r.Data)
		default:
			l.pending[kept] = *r
			kept++
		}
	}
	l.pending = slices.Delete(l.pending, kept, len(l.pending))
	l.room.Release(room)
	l.add(func(n *PutSummary) { n.Records, n.Empty, n.Bytes = n.Records+records, n.Empty+empty, n.Bytes+size })
}

// explain returns the error for a call that has failed. It formats the cause with %v, because a wrapped context.Canceled would
// look like a stop that the user has requested.
func (l *lane) explain(ctx context.Context, call *putCall, o *outage, err error) error {
	switch {
	case errors.Is(ctx.Err(), context.Canceled):
		return fmt.Errorf("a call has not succeeded in the %v after the stop: %v", stopGrace, o.cause)
	case ctx.Err() != nil:
		return l.gaveUp(o)
	case call.hasDoubt() && call.hasExpired():
		return fmt.Errorf("every attempt at %s failed for %v, and a later one could store records twice: %v", l.Endpoint, repeatWithin, o.cause)
	case call.hasDoubt() && !l.guarantees.deduplicates.Load():
		return fmt.Errorf("a retry could store records twice, because %s does not promise to deduplicate it: %v", l.Endpoint, PlainError(err))
	}
	return PlainError(err)
}

// needsPutRecord reports whether a batch is one record that, with its partition key, exceeds the size limit of PutRecords.
func needsPutRecord(batch []*queued) bool {
	return len(batch) == 1 && len(batch[0].Data)+len(batch[0].Key) > MaxRecord
}

// invalidData matches the record that a ValidationException names. Kinesis counts the records from 1.
var invalidData = regexp.MustCompile(`'records\.(\d+)\.member\.data'`)

// invalidRecord returns the index of the record that made Kinesis refuse a whole call, or -1. The other records may succeed
// without it.
func invalidRecord(err error, batch []*queued) int {
	switch code := ErrorCode(err); {
	case needsPutRecord(batch) && (code == "ValidationException" || code == "AccessDeniedException"): // PutRecord has its own permission
		return 0
	case code == "ValidationException":
		if m := invalidData.FindStringSubmatch(err.Error()); m != nil {
			if n, _ := strconv.Atoi(m[1]); n <= len(batch) {
				return n - 1
			}
		}
	}
	return -1
}
