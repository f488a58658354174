package sdk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"strings"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"
	"golang.org/x/sync/semaphore"

	"shardstream/cmd/internal/input"
	"shardstream/internal/text"
	"shardstream/internal/wait"
)

// Limits of one PutRecords. AWS accepts 5 MiB per request by default. The margin is for
// partition keys and JSON.
const (
	MaxRecord  = 10 << 20 // bytes
	maxRequest = 4 << 20  // bytes
)

// stopGrace is how long the lanes may still take once the user or a failure has stopped the put. It covers a failover.
const stopGrace = 5 * time.Second

// unlimitedCallTimeout bounds one call or attempt of a put that never gives up.
const unlimitedCallTimeout = 2 * time.Minute

// ErrInterrupted means that the user has stopped a put.
var ErrInterrupted = errors.New("interrupted")

// An Order says which records must be stored in the order of the input.
type Order int

const (
	KeyOrder Order = iota // the records of each partition key
	AnyOrder              // none
)

// Put puts records into a stream. One goroutine reads the input and distributes the records over a fixed number of lanes. A lane
// is a queue with its own goroutine, which has one call in flight (put_lane.go). With KeyOrder, all records of a partition key
// go through the same lane.
//
// A retry keeps the order of the records. It duplicates no record, unless the endpoint has stored one that it reported as
// failed. A record is in doubt if it may or may not be stored, as after a lost response. If a lane can't safely resolve that
// doubt (put_call.go), the put stops, and names the records that are in doubt or not stored (put_report.go).
//
// The queues are bounded: the reader waits for the slowest lane.
type Put struct {
	Client      *kinesis.Client
	Endpoint    string // for messages
	Stream      string // a name or an ARN
	Order       Order
	Batch       int           // maximum number of records in one PutRecords
	Concurrency int           // number of lanes
	GiveUpAfter time.Duration // how long a lane retries its oldest record; 0: no limit
	Progress    io.Writer     // a terminal for the progress line; other writers get nothing
	Problems    io.Writer     // gets a line for each warning and each refused record
	// WaitsForEndpoint makes AwaitStream retry during an outage. Otherwise the user soon hears of a wrong endpoint.
	WaitsForEndpoint bool

	// AwaitStream sets these.
	Auto   bool // the stream's record distribution is AUTO
	Limit  int  // the maximum size of a record's data, in bytes
	Shards int  // the open shards; 0 if the key may not describe the stream

	guarantees guarantees
	lanes      []*lane
	laneSeed   maphash.Seed
	room       *semaphore.Weighted // for large records that are read but not yet put; see weight
	stop       context.CancelFunc  // stops reading the input
	began      time.Time

	// feed is held while a record enters a lane, so that Run can close the lanes although the reader still runs.
	feed        sync.Mutex
	last        queued // the last record that was read, without its data
	read        int64  // records
	sharesLines bool   // some line has had several records, so messages must also give record numbers

	mu    sync.Mutex
	n     PutSummary
	cause error // the first failure of a lane
	ended bool
	// warnedAt is when warnOfRetry has last printed.
	warnedAt time.Time
}

// A queued record has its position in the input.
type queued struct {
	input.Record
	index   int64
	outcome outcome
	wasSent bool
	// hasFailed means that an endpoint without deduplication has reported an internal failure, and may still have the record.
	hasFailed bool
}

// weight returns how many bytes of Put.room a record takes: its size, rounded down to a multiple of 4 KiB. So a small record
// takes none and skips the semaphore. The lengths of the queues bound the memory of such records.
func weight(data []byte) int64 { return int64(len(data)) &^ (4<<10 - 1) }

// address returns the stream as the API takes it: one of the results is nil.
func (p *Put) address() (name, arn *string) {
	if strings.HasPrefix(p.Stream, "arn:") {
		return nil, &p.Stream
	}
	return &p.Stream, nil
}

// withGiveUp returns a context that ends after GiveUpAfter, if that is set.
func (p *Put) withGiveUp(ctx context.Context) (context.Context, context.CancelFunc) {
	if p.GiveUpAfter == 0 {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, p.GiveUpAfter)
}

// AwaitStream waits until the stream accepts records. If the stream does not exist and
// create is not nil, AwaitStream creates it.
func (p *Put) AwaitStream(ctx context.Context, create *kinesis.CreateStreamInput) error {
	ctx, cancel := p.withGiveUp(ctx)
	defer cancel()
	created, began := false, time.Now()
	_, arn := p.address()
	for {
		out, err := p.describe(ctx)
		switch {
		case err == nil:
			p.Auto = out.StreamDescriptionSummary.RecordDistributionStrategy == types.RecordDistributionStrategyAuto
			p.Limit = cmp.Or(int(aws.ToInt32(out.StreamDescriptionSummary.MaxRecordSizeInKiB))<<10, MaxRecord)
			p.Shards = int(aws.ToInt32(out.StreamDescriptionSummary.OpenShardCount))
			status := out.StreamDescriptionSummary.StreamStatus
			if status == types.StreamStatusActive || status == types.StreamStatusUpdating {
				return nil
			}
			if status == types.StreamStatusDeleting {
				return fmt.Errorf("stream %s is being deleted", p.Stream)
			}
		case ErrorCode(err) == "AccessDeniedException" && create == nil: // a producer's key often may only put
			p.Limit = MaxRecord
			return nil
		case ErrorCode(err) == "ResourceNotFoundException" && arn != nil:
			return fmt.Errorf("no stream %s at %s (to create a stream, give its name instead of an ARN)", p.Stream, p.Endpoint)
		case ErrorCode(err) == "ResourceNotFoundException" && create != nil && !created:
			if err := p.createStream(ctx, create); err != nil {
				return err
			}
			created = true
		case ErrorCode(err) == "ResourceNotFoundException" && !created:
			return fmt.Errorf("no stream %s at %s (--create SHARDS creates it, or --create-stream in on-demand mode)", p.Stream, p.Endpoint)
		case ErrorCode(err) != "ResourceNotFoundException":
			return PlainError(err)
		}
		if time.Since(began) > silentAfter {
			p.warnOfRetry(fmt.Errorf("stream %s is not active yet", p.Stream))
		}
		if err := wait.For(ctx, 100*time.Millisecond); err != nil {
			return err
		}
	}
}

// describe returns the stream's summary. With WaitsForEndpoint, it retries until an outage or ctx ends.
func (p *Put) describe(ctx context.Context) (*kinesis.DescribeStreamSummaryOutput, error) {
	name, arn := p.address()
	in := &kinesis.DescribeStreamSummaryInput{StreamName: name, StreamARN: arn}
	o := watch(p.warnOfRetry)
	defer o.end()
	for tries := 0; ; tries++ {
		call, cancel := context.WithTimeout(ctx, cmp.Or(p.GiveUpAfter, unlimitedCallTimeout))
		out, err := p.Client.DescribeStreamSummary(call, in, FewAttempts, p.guarantees.ask)
		hasTimedOut := call.Err() != nil
		cancel()
		if err == nil || !p.WaitsForEndpoint {
			return out, err
		}
		mayPass := hasTimedOut || isOutage(p.Client.Options().Retryer, err)
		if !mayPass || isWrongEndpoint(err, p.Endpoint) {
			return out, err
		}
		if !hasTimedOut {
			o.failed(err)
		}
		if wait.For(ctx, putBackoff.Pause(tries)) != nil {
			return nil, p.gaveUp(o)
		}
	}
}

func (p *Put) createStream(ctx context.Context, in *kinesis.CreateStreamInput) error {
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(p.GiveUpAfter, unlimitedCallTimeout))
	defer cancel()
	if _, err := p.Client.CreateStream(ctx, in); err != nil && ErrorCode(err) != "ResourceInUseException" {
		return PlainError(err)
	}
	return nil
}

// gaveUp returns the error for an outage that has outlasted GiveUpAfter.
func (p *Put) gaveUp(o *outage) error {
	return fmt.Errorf("every attempt at %s failed for %v (--give-up-after): %v", p.Endpoint, p.GiveUpAfter, o.cause)
}

// Run puts every record that read yields, and returns when all are put or have failed. When ctx ends or a lane fails, Run
// stops reading, gives the lanes stopGrace for the records that they have, and fails.
//
// A separate goroutine calls read, because a read from a terminal or pipe can't be interrupted. It may outlive Run.
func (p *Put) Run(ctx context.Context, read func(yield func(input.Record) bool) error) error {
	reading, stop := context.WithCancel(ctx)
	defer stop()
	sending, stopSending := context.WithCancel(context.WithoutCancel(ctx))
	defer stopSending()
	// sending outlives reading by stopGrace, so that the lanes can finish the records that they have.
	defer context.AfterFunc(reading, func() {
		_ = wait.For(sending, stopGrace) // fails if the lanes have ended
		stopSending()
	})()
	p.stop, p.began, p.laneSeed = stop, time.Now(), maphash.MakeSeed()
	// The room holds the largest record, and two requests for each lane: one in flight and the next one.
	p.room = semaphore.NewWeighted(MaxRecord + 2*maxRequest*int64(p.Concurrency))
	defer text.Progress(p.Progress, p.progress)()
	var lanes sync.WaitGroup
	for range p.Concurrency {
		l := &lane{Put: p, in: make(chan queued, 2*p.Batch), keys: map[string]bool{}}
		p.lanes = append(p.lanes, l)
		lanes.Go(func() { l.run(sending) })
	}
	ended := make(chan error, 1)
	go func() { ended <- read(func(r input.Record) bool { return p.enqueue(reading, r) }) }()
	var readErr error
	select {
	case readErr = <-ended:
	case <-reading.Done():
	}
	p.feed.Lock()
	for _, l := range p.lanes {
		close(l.in)
	}
	p.feed.Unlock()
	lanes.Wait()
	p.reportUnfinished()
	if (reading.Err() != nil || readErr != nil) && p.read > 0 {
		p.report("stopped after " + p.places([]queued{p.last})[0])
	}
	return p.result(ctx, readErr)
}

// result returns the error of a put whose lanes have ended. A signal always fails the put, even at the end of the input,
// because it may also have ended the program that wrote the input.
func (p *Put) result(ctx context.Context, readErr error) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.ended = true
	err := readErr
	switch {
	case ctx.Err() != nil && p.cause != nil:
		err = fmt.Errorf("%w, and %w", ErrInterrupted, p.cause)
	case ctx.Err() != nil:
		err = ErrInterrupted
	case p.cause != nil:
		err = errors.Join(fmt.Errorf("gave up: %w", p.cause), readErr)
	case readErr == nil && p.n.Failed > 0:
		return fmt.Errorf("%s of %s could not be put", text.Count(p.n.Failed), text.Plural(p.read, "record"))
	case readErr == nil:
		return nil
	}
	return fmt.Errorf("%w; stored %s", err, text.Plural(p.n.Records, "record"))
}

// enqueue passes a record to its lane, and reports whether the reader should continue.
func (p *Put) enqueue(reading context.Context, r input.Record) bool {
	p.feed.Lock()
	defer p.feed.Unlock()
	if reading.Err() != nil { // the lanes may be closed
		return false
	}
	if r.File == p.last.File && r.Line <= max(p.last.Line, p.last.Last) {
		p.sharesLines = true
	}
	q := queued{Record: r, index: p.read}
	if r.Err != nil {
		p.refuse(r.LineRange, r.Err)
	} else if !p.sendToLane(reading, q) {
		return false
	}
	p.read++
	p.last.LineRange, p.last.index = q.LineRange, q.index
	return true
}

func (p *Put) sendToLane(reading context.Context, r queued) bool {
	if w := weight(r.Data); w > 0 && p.room.Acquire(reading, w) != nil {
		return false
	}
	n := uint64(r.index) / uint64(p.Batch) // records without an order fill one batch after the other
	if p.Order == KeyOrder {
		n = maphash.String(p.laneSeed, r.Key)
	}
	in := p.lanes[n%uint64(len(p.lanes))].in
	if len(in) < cap(in) { // only this goroutine sends, so the send can't block; a select would cost twice as much
		in <- r
		return true
	}
	select {
	case in <- r:
		return true
	case <-reading.Done():
		return false
	}
}

// abort stops reading the input because a lane has failed.
func (p *Put) abort(err error) {
	p.mu.Lock()
	p.cause = cmp.Or(p.cause, err)
	p.mu.Unlock()
	p.stop()
}
