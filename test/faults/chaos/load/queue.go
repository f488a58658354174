package load

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"path"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/internal/wait"
	"shardstream/test/faults/chaos/judge"
)

const (
	workers     = 8
	deadWorkers = 2  // number of workers that receive dead letters; they mostly wait in long polls
	maxJobs     = 64 // answers that a worker handles at the same time
	maxReceives = 3
	// visibility is the timeout of receives. It is short, because the drain must wait for the records
	// of lost answers.
	visibility = 2 * time.Second
	// extension is a timeout that outlasts failovers. A worker that asks for it repeats its
	// acknowledgement until it succeeds, so the drain never waits that long.
	extension = time.Minute
)

// queue is a queue on the stream, and the history of its workers.
type queue struct {
	arn *string

	mu         sync.Mutex
	deliveries []judge.Delivery
	delivered  judge.Time          // when the last delivery arrived
	empty      map[bool]judge.Time // by Delivery.Dead: when the last empty answer arrived
}

// createQueue creates the queue and waits until it is ACTIVE.
func (l *Load) createQueue(ctx context.Context) error {
	d, err := l.clients[0].DescribeStreamSummary(ctx, &kinesis.DescribeStreamSummaryInput{StreamName: &l.cfg.Stream})
	if err != nil {
		return err
	}
	out, err := l.clients[0].CreateQueue(ctx, &kinesis.CreateQueueInput{
		QueueName:               &l.cfg.Stream,
		StreamConfigurationList: []types.QueueStreamConfiguration{{StreamARN: d.StreamDescriptionSummary.StreamARN}},
		QueueAttributes: &types.QueueAttributes{
			VisibilityTimeoutSeconds: seconds(visibility),
			DeadLetterConfiguration:  &types.DeadLetterConfiguration{TargetType: types.TargetTypeBuiltIn, MaxReceiveCount: aws.Int32(maxReceives)},
		},
	})
	if err != nil {
		return err
	}
	l.queue = &queue{arn: out.QueueDescription.QueueARN, empty: make(map[bool]judge.Time)}
	for {
		out, err := l.clients[0].DescribeQueue(ctx, &kinesis.DescribeQueueInput{QueueARN: l.queue.arn})
		if err == nil && out.QueueDescription.QueueStatus == types.QueueStatusActive {
			return nil
		}
		if wait.For(ctx, 20*time.Millisecond) != nil {
			return fmt.Errorf("the queue is not ACTIVE: %w", errors.Join(ctx.Err(), err))
		}
	}
}

// QueueID returns the id of the queue. It needs Style.Queue.
func (l *Load) QueueID() string { return path.Base(*l.queue.arn) }

// worker receives records, or dead letters, and handles them.
type worker struct {
	*Load
	k    *kinesis.Client
	dead bool
}

// held is a delivery that a worker has.
type held struct {
	index  int // in queue.deliveries
	handle *string
}

// work runs a worker until ctx ends. After writing has ended, the worker acknowledges all that it gets.
// Workers with odd numbers use the SDK's retries.
func (l *Load) work(ctx, writing context.Context, number int) {
	w := worker{l, l.balancedClient(number%2 == 1), number < deadWorkers}
	rnd := rand.New(rand.NewPCG(l.cfg.Seed, 0x90e0e+uint64(number)))
	var jobs sync.WaitGroup
	defer jobs.Wait()
	slots := make(chan struct{}, maxJobs)
	for ctx.Err() == nil {
		patience := 30 * time.Second
		if writing.Err() == nil && !l.cfg.KeysAway && rnd.IntN(50) == 0 {
			patience = time.Duration(rnd.IntN(20_000)) * time.Microsecond // the worker hangs up
		}
		good, poison := w.receive(ctx, patience, !w.dead && writing.Err() == nil)
		fate, share := rnd.IntN(100), rnd.Float64()
		slots <- struct{}{}
		jobs.Go(func() {
			defer func() { <-slots }()
			w.settle(ctx, poison, judge.Hide, 0)
			if len(good) > 0 {
				w.handle(ctx, writing, good, fate, share)
			}
		})
		if len(good)+len(poison) < 10 {
			wait.For(ctx, l.paced(2*writePace)) // larger responses need less CPU time
		}
	}
}

// handle acts on records. fate (0 to 99) selects the action, and share (0 to 1) scales the pauses.
func (w worker) handle(ctx, writing context.Context, records []held, fate int, share float64) {
	pause := func(most time.Duration) { wait.For(writing, time.Duration(share*float64(most))) }
	pause(200 * time.Millisecond) // so that faults come between a receive and its acknowledgement
	if fate%20 == 0 {
		wait.For(writing, visibility) // the worker is late, and another one may hold the records
	}
	switch {
	case writing.Err() != nil:
		w.settle(ctx, records, judge.Acknowledge, 0)
	case fate < 5:
		w.settle(ctx, records, judge.Hide, 0)
	case fate < 7:
		w.settle(ctx, records, judge.Hide, time.Second)
	case fate < 11: // the worker abandons the records
	case fate < 21:
		w.settle(ctx, records, judge.Hide, extension)
		pause(15 * time.Second)
		for !w.settle(ctx, records, judge.Acknowledge, 0) && ctx.Err() == nil {
			wait.For(ctx, 300*time.Millisecond)
		}
	case fate < 50 && w.dead:
		w.settle(ctx, records, judge.Restore, 0)
	default:
		w.settle(ctx, records, judge.Acknowledge, 0)
	}
}

// receive makes one call and records its deliveries. If picky is set, one record in 100 is poison, at
// each of its deliveries.
func (w worker) receive(ctx context.Context, patience time.Duration, picky bool) (good, poison []held) {
	one, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	called := w.Now()
	records, err := w.callReceive(one)
	returned := w.Now()
	if err != nil {
		w.readFailed(ctx, "a receive", err)
		return nil, nil
	}
	q := w.queue
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(records) == 0 {
		q.empty[w.dead] = returned
	}
	for _, r := range records {
		if h := (held{len(q.deliveries), r.ReceiptHandle}); picky && crc32.ChecksumIEEE(r.Data)%100 == 0 {
			poison = append(poison, h)
		} else {
			good = append(good, h)
		}
		q.delivered = returned
		q.deliveries = append(q.deliveries, judge.Delivery{
			ID: *r.RecordId, Key: aws.ToString(r.PartitionKey), Value: shortened(r.Data), Count: int(*r.ReceiveCount), Dead: w.dead,
			ArrivalMs: r.ApproximateArrivalTimestamp.UnixMilli(), FirstReceivedMs: r.FirstReceiveTimestamp.UnixMilli(),
			Called: called, Returned: returned, Visibility: visibility,
		})
	}
	return good, poison
}

// settle makes one call with the handles of records, and records the outcomes. It reports whether all
// outcomes are known.
func (w worker) settle(ctx context.Context, records []held, a judge.Action, hide time.Duration) (known bool) {
	if len(records) == 0 {
		return true
	}
	s := judge.Settlement{Action: a, Visibility: hide, Called: w.Now()}
	failures, err := w.callSettle(ctx, records, a, hide)
	s.Returned = w.Now()
	if err != nil {
		w.readFailed(ctx, string(a), err)
	}
	w.queue.mu.Lock()
	defer w.queue.mu.Unlock()
	known = true
	for _, r := range records {
		switch code, failed := failures[*r.handle]; {
		case err != nil || code == "InternalFailureException" || code == "ThrottlingException":
			s.Outcome, known = judge.Unknown, false
		case !failed:
			s.Outcome = judge.Acknowledged
		default:
			s.Outcome = judge.Refused
			if a != judge.Hide || code != "InvalidArgumentException" {
				w.rec.complain(string(a), "an entry failed with "+code)
			}
		}
		d := &w.queue.deliveries[r.index]
		d.Settlements = append(d.Settlements, s)
	}
	return known
}

// Drain waits until the workers have acknowledged all final records, and the queue has neither records
// nor dead letters one timeout later. Call it after Finish. It does nothing without a queue.
func (l *Load) Drain(ctx context.Context) error {
	q := l.queue
	if q == nil {
		return nil
	}
	for {
		q.mu.Lock()
		empty := min(q.empty[false], q.empty[true]) > q.delivered+visibility
		q.mu.Unlock()
		if empty && l.History().QueueTotals().Open == 0 {
			return nil
		}
		if wait.For(ctx, 100*time.Millisecond) != nil {
			return fmt.Errorf("the queue could not be drained (receives are empty: %t): %w", empty, context.Cause(ctx))
		}
	}
}
