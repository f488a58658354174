package bench

import (
	"context"
	"errors"
	"fmt"
	"time"

	"shardstream/internal/bench/client"
)

// Work measures a new queue of the stream, with records of size bytes.
func (s *Stream) Work(ctx context.Context, w Work, size int) (*Result, error) {
	q, err := s.NewQueue(ctx, size)
	if err != nil {
		return nil, err
	}
	r, err := w.Measure(ctx, q)
	if err != nil {
		return nil, err
	}
	r.Endpoint, r.Stream, r.Shards, r.Size = s.Endpoint, s.Name, len(s.shards), size
	r.Bytes, r.MBPerSecond = r.Records*int64(size), r.RecordsPerSecond*float64(size)/1e6
	return r, nil
}

type kinesisQueue struct {
	stream *Stream
	format *client.Format
}

// NewQueue creates a queue and waits until it is ACTIVE. Call it at most once. Close deletes the queue.
// If Open created the stream, NewQueue first makes it on-demand, as queues require.
func (s *Stream) NewQueue(ctx context.Context, size int) (Queue, error) {
	if s.created {
		if err := s.switchToOnDemand(ctx); err != nil {
			return nil, err
		}
	}
	q := &kinesisQueue{s, client.NewFormat(size)}
	var out struct {
		QueueDescription struct{ QueueARN, QueueStatus string }
	}
	in := object{"QueueName": fmt.Sprintf("bench-%x", q.format.Run), "StreamConfigurationList": []object{{"StreamARN": s.arn}}}
	if err := s.call(ctx, "CreateQueue", in, &out); err != nil {
		return nil, err
	}
	s.queueARN = out.QueueDescription.QueueARN
	return q, await(ctx, func() (bool, error) {
		err := s.call(ctx, "DescribeQueue", object{"QueueARN": s.queueARN}, &out)
		return out.QueueDescription.QueueStatus == "ACTIVE", err
	})
}

// deleteQueue tries to delete the queue, and waits until it is gone, which makes DescribeQueue fail. DeleteStream fails as long
// as the queue exists.
func (s *Stream) deleteQueue(ctx context.Context) {
	in := object{"QueueARN": s.queueARN}
	if s.call(ctx, "DeleteQueue", in, nil) == nil {
		_ = await(ctx, func() (bool, error) { return false, s.call(ctx, "DescribeQueue", in, nil) })
	}
}

func (q *kinesisQueue) Put(ctx context.Context, first, n int) error {
	put := q.stream.Target.NewPut(q.format, q.stream.Name, 0, putBatch, n)
	put.SkipTo(uint64(first))
	put.Next(0)
	answer, err := send(ctx, q.stream.control, put.Request)
	if err == nil && !client.AllStored(answer) {
		return fmt.Errorf("PutRecords: some records failed: %.200s", answer)
	}
	return errors.Join(err, ctx.Err())
}

func (q *kinesisQueue) NewWorker(context.Context) (Worker, error) {
	return &kinesisWorker{kinesisQueue: q, Conn: q.stream.Target.NewConn()}, nil
}

type kinesisWorker struct {
	*kinesisQueue
	*client.Conn
	handles [][]byte // point into the last answer
	body    []byte   // a buffer for requests
}

func (w *kinesisWorker) Receive(ctx context.Context, limit int, wait time.Duration) ([]int, error) {
	w.body = fmt.Appendf(w.body[:0], `{"QueueARN":"%s","Limit":%d,"WaitTimeSeconds":%d}`, w.stream.queueARN, limit, wait/time.Second)
	answer, err := send(ctx, w.Conn, w.stream.Target.NewRequest("ReceiveQueueRecords", w.body))
	if err != nil {
		return nil, err
	}
	numbers := make([]int, 0, limit)
	w.handles = w.handles[:0]
	_, ok := client.ScanGetRecords(answer, func(g client.Got) {
		stamp, ours := w.format.Read(g.Data)
		if !ours || w.format.IsCorrupt(g.Data) {
			err = errors.New("a record is corrupt, or another program puts into the stream")
		}
		numbers, w.handles = append(numbers, int(stamp.Seq)), append(w.handles, g.ReceiptHandle)
	})
	if !ok {
		return nil, fmt.Errorf("ReceiveQueueRecords: a response that can't be read: %.80q", answer)
	}
	return numbers, err
}

func (w *kinesisWorker) Acknowledge(ctx context.Context) error {
	w.body = fmt.Appendf(w.body[:0], `{"QueueARN":"%s","Entries":[`, w.stream.queueARN)
	for _, handle := range w.handles {
		w.body = fmt.Appendf(w.body, `{"ReceiptHandle":"%s"},`, handle)
	}
	w.body = append(w.body[:len(w.body)-1], "]}"...)
	answer, err := send(ctx, w.Conn, w.stream.Target.NewRequest("AcknowledgeQueueRecords", w.body))
	if err == nil && client.CountSuccessful(answer) != len(w.handles) {
		return fmt.Errorf("AcknowledgeQueueRecords: some entries failed: %s", answer)
	}
	return err
}
