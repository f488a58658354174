package model

import (
	"fmt"
	"slices"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"
)

// queue is the model of a stream's queue.
type queue struct {
	name, arn string
	done      set // acknowledged, or older than a queue that began at the latest record
}

// queues gives a stream one queue, and plays its workers.
func queues(w *world) {
	w.GatewayFlags = append(w.GatewayFlags, "--queues-on-provisioned")
	w.queues = newTable[queue](w)
	has := func(s *stream) bool { return w.queues[s.name] != nil && w.readable(s) }

	w.offerOn("create a queue", 3, func(s *stream) bool { return w.queues[s.name] == nil && w.readable(s) }, func(s *stream) {
		q, from := &queue{name: w.newName("queue")}, "trim-horizon"
		if w.chance(4) {
			q.done, from = q.done.with(values(s.records)...), "latest"
		}
		w.note("from %s", from)
		q.arn = w.attach(s, "queue", "create", q.name, s.name, "--from", from, "--visibility", "2m", "--max-receives", "0")
		w.queues[s.name] = q
		s.attached++
	})
	w.offerOn("work on a queue", 4, has, func(s *stream) { w.work(s, w.rand.IntN(10)) })
	w.offerDetach("delete a queue", has, func(s *stream) {
		w.use("queue", "delete", w.queues[s.name].arn, "--yes")
		delete(w.queues, s.name)
		s.attached--
	})
	w.atEnd(func() {
		for _, s := range w.where(has) {
			w.work(s, 0)
		}
	})
	w.guarantee("a queue's lag is its number of unacknowledged records", func() {
		for _, s := range w.where(has) {
			w.awaitLag(s, w.queues[s.name].name, w.queues[s.name].done)
		}
	})
}

// work receives records until at most left are not acknowledged. It returns some to the queue.
func (w *world) work(s *stream, left int) {
	ctx, q := w.t.Context(), w.queues[s.name]
	defer func(before set) {
		w.meet("queues", s, values(s.filter(func(r record) bool { return q.done[r.Value] && !before[r.Value] }))...)
	}(q.done)
	for waiting := s.except(q.done); len(waiting) > left; waiting = s.except(q.done) {
		var got *kinesis.ReceiveQueueRecordsOutput
		w.await(func() (err error) {
			got, err = w.api.ReceiveQueueRecords(ctx, &kinesis.ReceiveQueueRecordsInput{
				QueueARN: &q.arn, Limit: new(int32(min(10, len(waiting)-left))), WaitTimeSeconds: new(int32(1)),
			})
			if err == nil && len(got.QueueRecords) == 0 {
				err = fmt.Errorf("%s does not deliver %d records, such as %s", q.name, len(waiting), waiting[0])
			}
			return err
		})
		ack, release := &kinesis.AcknowledgeQueueRecordsInput{QueueARN: &q.arn}, &kinesis.UpdateQueueRecordsVisibilityInput{QueueARN: &q.arn}
		for _, r := range got.QueueRecords {
			i := slices.Index(waiting, string(r.Data))
			if i < 0 {
				w.failf("%s delivers %s, which is acknowledged, held or not in the stream", q.name, r.Data)
			}
			if step := s.find(waiting[i]).step; !w.isDuring(step, *r.ApproximateArrivalTimestamp) {
				w.failf("%s delivers %s with the arrival time %v, which is not in step %d", q.name, r.Data, r.ApproximateArrivalTimestamp, step)
			}
			if waiting = slices.Delete(waiting, i, i+1); w.chance(8) {
				release.Entries = append(release.Entries, types.UpdateQueueRecordsVisibilityRequestEntry{ReceiptHandle: r.ReceiptHandle, VisibilityTimeoutSeconds: new(int32)})
				continue
			}
			ack.Entries = append(ack.Entries, types.AcknowledgeQueueRecordsRequestEntry{ReceiptHandle: r.ReceiptHandle})
			q.done = q.done.with(string(r.Data))
		}
		w.await(func() error {
			if len(ack.Entries) > 0 {
				if out, err := w.api.AcknowledgeQueueRecords(ctx, ack); err != nil || len(out.Failed) > 0 {
					return fmt.Errorf("an acknowledgement fails: %v %+v", err, out)
				}
			}
			if len(release.Entries) > 0 {
				_, err := w.api.UpdateQueueRecordsVisibility(ctx, release) // if an entry fails, its timeout ends later
				return err
			}
			return nil
		})
	}
}

// awaitLag waits until `consumers describe` shows a consumer's true lag.
func (w *world) awaitLag(s *stream, name string, done set) {
	want, excess := len(s.except(done)), s.uncertain
	if w.archive() != "" {
		excess += len(s.trimmed) // the lag counts them while their chunk has other records
	}
	w.await(func() error {
		var answer struct {
			Consumers []struct {
				Lag     *struct{ Records int }
				Problem string
			}
		}
		if err := w.ask(&answer, "consumers", "describe", name); err != nil {
			return err
		}
		if c := answer.Consumers[0]; c.Lag == nil {
			return fmt.Errorf("the lag of %s is unknown: %s", name, c.Problem)
		} else if c.Lag.Records < want || c.Lag.Records > want+excess {
			return fmt.Errorf("the lag of %s is %d, want %d", name, c.Lag.Records, want)
		}
		return nil
	})
}
