package sdk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"
	"golang.org/x/sync/semaphore"
	"golang.org/x/time/rate"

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

// stopGrace is how long a batch may still take once the user has stopped the put. It covers a failover.
const stopGrace = 5 * time.Second

// ErrInterrupted means that the user has stopped a put that had more to do.
var ErrInterrupted = errors.New("interrupted")

// Put puts records into a stream through a fixed number of lanes. All records of a partition
// key go through one lane, and a lane has one call in flight, so these records keep the
// order of their lines. The queues are bounded: the reader waits for the slowest lane.
type Put struct {
	Client      *kinesis.Client
	Endpoint    string        // for messages
	Stream      string        // a name or an ARN
	Batch       int           // maximum number of records in one PutRecords
	Concurrency int           // number of lanes
	GiveUpAfter time.Duration // for one batch
	Progress    io.Writer     // a terminal for the progress line; other writers get nothing
	Problems    io.Writer     // gets a line for each warning and each refused record

	// AwaitStream sets these.
	Auto   bool // the stream's record distribution is AUTO
	Limit  int  // the maximum size of a record's data, in bytes
	Shards int  // the open shards; 0 if the key may not describe the stream

	lanes    []chan queued
	room     *semaphore.Weighted     // for large records that are read but not yet put; see weight
	stop     context.CancelCauseFunc // stops reading the input
	began    time.Time
	warnings rate.Sometimes

	mu      sync.Mutex
	n       putCounts
	cause   error   // why the put stopped early
	dropped *queued // the first record of the input that failed because of cause
	ended   bool
}

// A queued record has its position in the input.
type queued struct {
	input.Record
	index int64
}

// weight returns the room that a record takes. Small records take none, because the queues' lengths bound them.
func weight(data []byte) int64 { return int64(len(data)) &^ (4<<10 - 1) }

type putCounts struct {
	read, put, again, failed, disordered int64 // records; again: retried
	bytes                                int64 // of data put
}

// address returns the stream as the API takes it: one of the results is nil.
func (p *Put) address() (name, arn *string) {
	if strings.HasPrefix(p.Stream, "arn:") {
		return nil, &p.Stream
	}
	return &p.Stream, nil
}

// AwaitStream waits until the stream accepts records. If the stream does not exist and
// create is not nil, AwaitStream creates it.
func (p *Put) AwaitStream(ctx context.Context, create *kinesis.CreateStreamInput) error {
	ctx, cancel := context.WithTimeout(ctx, p.GiveUpAfter)
	defer cancel()
	created := false
	name, arn := p.address()
	for {
		out, err := p.Client.DescribeStreamSummary(ctx, &kinesis.DescribeStreamSummaryInput{StreamName: name, StreamARN: arn}, FewAttempts)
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
			_, err := p.Client.CreateStream(ctx, create)
			if err != nil && ErrorCode(err) != "ResourceInUseException" {
				return PlainError(err)
			}
			created = true
		case ErrorCode(err) == "ResourceNotFoundException" && !created:
			return fmt.Errorf("no stream %s at %s (--create SHARDS creates it, or --create-stream in on-demand mode)", p.Stream, p.Endpoint)
		case ErrorCode(err) != "ResourceNotFoundException":
			return PlainError(err)
		}
		if err := wait.For(ctx, 100*time.Millisecond); err != nil {
			return err
		}
	}
}

// Run puts every record that read yields, and returns when all are put or have failed. When ctx ends, Run stops
// reading and still puts the records that have reached a lane, each batch within stopGrace. It then fails
// unless all input so far is put.
func (p *Put) Run(ctx context.Context, read func(yield func(input.Record) bool) error) error {
	reading, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	p.stop, p.began, p.warnings.Interval = stop, time.Now(), warnEvery
	p.room = semaphore.NewWeighted(MaxRecord + 2*maxRequest*int64(p.Concurrency))
	for range p.Concurrency {
		p.lanes = append(p.lanes, make(chan queued, 2*p.Batch))
	}
	defer text.Progress(p.Progress, p.progress)()
	var wg sync.WaitGroup
	for _, lane := range p.lanes {
		wg.Go(func() { p.runLane(ctx, lane) })
	}
	last, err := p.distribute(reading, read)
	if ctx.Err() != nil && last.Line > 0 {
		p.report(fmt.Sprintf("stopped after %s", last))
	}
	for _, lane := range p.lanes {
		close(lane)
	}
	wg.Wait()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.ended = true
	switch n := p.n; {
	case p.cause != nil:
		return fmt.Errorf("gave up, %s of the %s records read could not be put, the first at %s: %w",
			text.Count(n.failed), text.Count(n.read), p.dropped.LineRange, p.cause)
	case err == nil && n.failed > 0:
		return fmt.Errorf("%s of %s could not be put", text.Count(n.failed), text.Plural(n.read, "record"))
	}
	return err
}

// distribute sends the records to the lanes, and returns the place of the last one. A separate
// goroutine reads them, because a read from a terminal or pipe can't be interrupted. This
// goroutine may outlive Run, blocked in Read.
func (p *Put) distribute(ctx context.Context, read func(yield func(input.Record) bool) error) (last input.LineRange, err error) {
	records, failed := make(chan input.Record, 256), make(chan error, 1)
	left := fmt.Errorf("%w before the end of the input", ErrInterrupted)
	go func() {
		defer close(records)
		var dropped error
		err := read(func(r input.Record) bool {
			if w := weight(r.Data); w == 0 || p.room.Acquire(ctx, w) == nil {
				select {
				case records <- r:
					return true
				case <-ctx.Done():
				}
			}
			dropped = left
			return false
		})
		failed <- cmp.Or(dropped, err)
	}()
	for i := int64(0); ; i++ {
		select {
		case <-ctx.Done():
			select {
			case _, more := <-records:
				if more {
					return last, left
				}
				return last, <-failed
			case <-time.After(200 * time.Millisecond): // an idle pipe or terminal has nothing to lose
				return last, nil
			}
		case r, more := <-records:
			if !more {
				return last, <-failed
			}
			p.add(func(n *putCounts) { n.read++ })
			if r.Err != nil {
				p.refuse(r.LineRange, r.Err)
				continue
			}
			to := int(i / int64(p.Batch) % int64(len(p.lanes))) // keyless records fill one batch after the other
			if r.Key != "" {
				to = lane(r.Key, len(p.lanes))
			}
			select {
			case p.lanes[to] <- queued{r, i}:
				last = r.LineRange
			case <-ctx.Done():
				return last, left
			}
		}
	}
}

// runLane puts the records of a lane in batches until the lane closes. A batch takes the
// records that are waiting, and never waits for more.
func (p *Put) runLane(ctx context.Context, in <-chan queued) {
	var batch []queued
	size, room := 0, int64(0)
	flush := func() {
		p.put(ctx, batch)
		p.room.Release(room)
		clear(batch)
		batch, size, room = batch[:0], 0, 0
	}
	for r := range in {
		if len(batch) > 0 && size+len(r.Data)+len(r.Key) > maxRequest {
			flush()
		}
		batch, size, room = append(batch, r), size+len(r.Data)+len(r.Key), room+weight(r.Data)
		if len(batch) == p.Batch || len(in) == 0 {
			flush()
		}
	}
}

// put puts a batch and retries the records that failed, until all are put or the time is up. The
// lane waits meanwhile, so that later batches can't overtake these records.
//
// Kinesis may refuse one record of a key and accept a later one in the same request. No
// client can restore the order after that, so put counts such records and the summary
// reports them.
func (p *Put) put(running context.Context, batch []queued) {
	ctx, cancel := context.WithTimeout(context.Background(), p.GiveUpAfter)
	defer cancel()
	defer context.AfterFunc(running, func() {
		_ = wait.For(ctx, stopGrace) // fails if the batch is done
		cancel()
	})()
	o := watch(p.warnOfRetry)
	defer o.end()
	backoff := wait.Backoff{First: 50 * time.Millisecond, Max: 2 * time.Second}
	for pause := backoff.First; len(batch) > 0; {
		if err := p.fatal(); err != nil {
			p.abort(batch, err)
			return
		}
		out, err := p.send(ctx, batch, o.observe)
		switch i := invalidRecord(err); {
		case 0 <= i && i < len(batch):
			p.refuse(batch[i].LineRange, PlainError(err))
			batch = slices.Delete(batch, i, i+1)
		case err != nil && ctx.Err() != nil:
			p.abort(batch, p.timeIsUp(ctx, o.cause))
			return
		case lacksCredentials(err):
			o.failed(fmt.Errorf("got no credentials: %v", PlainError(err)))
			_ = wait.For(ctx, time.Second) // the next call notices the end of ctx
		case err != nil && needsPutRecord(batch): // PutRecords has its own permission, so the other records may succeed
			p.refuse(batch[0].LineRange, PlainError(err))
			return
		case err != nil: // the error is permanent, so later records would fail too
			p.abort(batch, PlainError(err))
			return
		case len(out.Records) != len(batch):
			p.abort(batch, fmt.Errorf("%d results for %d records", len(out.Records), len(batch)))
			return
		default:
			if batch, err = p.failedOf(batch, out.Records); len(batch) == 0 {
				return
			}
			o.failed(err)
			if wait.For(ctx, pause) == nil {
				p.add(func(n *putCounts) { n.again += int64(len(batch)) })
			}
			pause = backoff.Next(pause)
		}
	}
}

// timeIsUp returns the error of a batch whose context has ended. It does not wrap cause, which must not
// pass for a requested stop.
func (p *Put) timeIsUp(ctx context.Context, cause error) error {
	if errors.Is(ctx.Err(), context.Canceled) {
		return fmt.Errorf("%w; records without a response may be stored: %v", ErrInterrupted, cause)
	}
	return fmt.Errorf("every attempt at %s failed for %v (--give-up-after): %v", p.Endpoint, p.GiveUpAfter, cause)
}

// warnOfRetry reports a failure now and then. Throttling only sets the pace of a large put.
func (p *Put) warnOfRetry(err error) {
	if coded, ok := errors.AsType[codedError](err); ok && coded.code == "ProvisionedThroughputExceededException" {
		return
	}
	p.warnings.Do(func() { p.Warn(retrying(err)) })
}

// needsPutRecord reports whether a batch is one record that, with its partition key, exceeds the size limit of PutRecords.
func needsPutRecord(batch []queued) bool {
	return len(batch) == 1 && len(batch[0].Data)+len(batch[0].Key) > MaxRecord
}

// send puts a batch with one call.
func (p *Put) send(ctx context.Context, batch []queued, option func(*kinesis.Options)) (*kinesis.PutRecordsOutput, error) {
	if !needsPutRecord(batch) {
		return p.Client.PutRecords(ctx, p.request(batch), option)
	}
	in := &kinesis.PutRecordInput{Data: batch[0].Data, PartitionKey: &batch[0].Key}
	in.StreamName, in.StreamARN = p.address()
	_, err := p.Client.PutRecord(ctx, in, option)
	return &kinesis.PutRecordsOutput{Records: make([]types.PutRecordsResultEntry, 1)}, err
}

func (p *Put) request(batch []queued) *kinesis.PutRecordsInput {
	in := &kinesis.PutRecordsInput{Records: make([]types.PutRecordsRequestEntry, len(batch))}
	in.StreamName, in.StreamARN = p.address()
	for i := range batch {
		if in.Records[i].Data = batch[i].Data; batch[i].Key != "" {
			in.Records[i].PartitionKey = &batch[i].Key
		}
	}
	return in
}

var invalidData = regexp.MustCompile(`'records\.(\d+)\.member\.data'`)

// invalidRecord returns the index of the record whose data made Kinesis refuse a whole request, or -1.
func invalidRecord(err error) int {
	if ErrorCode(err) == "ValidationException" {
		if m := invalidData.FindStringSubmatch(err.Error()); m != nil {
			n, _ := strconv.Atoi(m[1])
			return n - 1
		}
	}
	return -1
}

// failedOf counts the stored records, and returns the failed records in order, with the last error.
func (p *Put) failedOf(batch []queued, results []types.PutRecordsResultEntry) (failed []queued, err error) {
	var put putCounts
	broken := map[string]bool{} // keys with a failed record
	for i := range batch {
		if code := aws.ToString(results[i].ErrorCode); code != "" {
			broken[batch[i].Key] = true
			failed = append(failed, batch[i])
			err = codedError{code, aws.ToString(results[i].ErrorMessage)}
			continue
		}
		put.put++
		put.bytes += int64(len(batch[i].Data))
		if !p.Auto && broken[batch[i].Key] {
			put.disordered++
		}
	}
	p.add(func(n *putCounts) {
		n.put += put.put
		n.bytes += put.bytes
		n.disordered += put.disordered
	})
	return failed, err
}

// refuse reports a record that can't be put. The other records continue.
func (p *Put) refuse(at input.LineRange, err error) {
	p.add(func(n *putCounts) { n.failed++ })
	p.report(fmt.Sprintf("%s: not put: %v", at, err))
}

// Warn reports a problem of the input that does not stop a record.
func (p *Put) Warn(message string) { p.report("warning: " + message) }

// report prints a line. It prints nothing after Run, which the reading goroutine can outlive.
func (p *Put) report(line string) {
	if text.IsTerminal(p.Progress) {
		line = "\r\x1b[K" + line
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.ended {
		fmt.Fprintln(p.Problems, line)
	}
}

// abort fails a batch, stops reading the input and makes all later batches fail with err.
func (p *Put) abort(batch []queued, err error) {
	p.mu.Lock()
	p.n.failed += int64(len(batch))
	if p.cause == nil {
		p.cause = err
	}
	if p.dropped == nil || batch[0].index < p.dropped.index {
		p.dropped = new(batch[0])
	}
	p.mu.Unlock()
	p.stop(err)
}

func (p *Put) fatal() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.cause
}

func (p *Put) add(f func(*putCounts)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f(&p.n)
}

func (p *Put) counts() putCounts {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.n
}

func (p *Put) progress(time.Duration) string {
	n := p.counts()
	s := fmt.Sprintf("%s, %s, %s/s", text.Plural(n.put, "record"), text.Bytes(n.bytes), text.Count(text.PerSecond(n.put, time.Since(p.began))))
	if n.again > 0 {
		s += fmt.Sprintf(", %s retried", text.Count(n.again))
	}
	return s
}

// A PutSummary is the result of a put. Its counts are records.
type PutSummary struct {
	Stream     string `json:"stream"`
	Records    int64  `json:"records"`
	Bytes      int64  `json:"bytes"`
	TookMs     int64  `json:"tookMs"`
	Retried    int64  `json:"retried"`
	Failed     int64  `json:"failed"`
	Disordered int64  `json:"disordered"`

	WithoutKey       int64 `json:"withoutKey"`
	WithoutSeparator int64 `json:"withoutSeparator"`
	Quoted           int64 `json:"quoted"`
	Empty            int64 `json:"empty"`
	LeftOut          int64 `json:"leftOut"` // lines
}

// Summary returns the result of Run, with the counts of its input.
func (p *Put) Summary(in *input.Counts) PutSummary {
	n := p.counts()
	return PutSummary{
		Stream: p.Stream, Records: n.put, Bytes: n.bytes, TookMs: time.Since(p.began).Milliseconds(),
		Retried: n.again, Failed: n.failed, Disordered: n.disordered,
		WithoutKey: in.WithoutKey.Load(), WithoutSeparator: in.WithoutSeparator.Load(), Quoted: in.Quoted.Load(), Empty: in.Empty.Load(),
		LeftOut: in.LeftOut.Load(),
	}
}

func (s PutSummary) String() string {
	took := time.Duration(max(s.TookMs, 1)) * time.Millisecond
	line := fmt.Sprintf("%s (%s) put into %s in %s, %s/s", text.Plural(s.Records, "record"), text.Bytes(s.Bytes), s.Stream,
		took, text.Count(text.PerSecond(s.Records, took)))
	add := func(n int64, what string) {
		if n > 0 {
			line += "; " + text.Count(n) + " " + what
		}
	}
	add(s.Retried, "retried")
	add(s.Failed, "FAILED")
	add(s.Disordered, "were stored before an earlier record with their key")
	add(s.WithoutKey, "without a key")
	add(s.WithoutSeparator, "without the separator")
	add(s.Quoted, "with quoted fields")
	add(s.Empty, "empty")
	if s.LeftOut > 0 {
		line += "; " + text.Plural(s.LeftOut, "line") + " left out"
	}
	return line
}

// lane maps a partition key to one of n lanes.
func lane(key string, n int) int {
	h := fnv.New32a()
	_, _ = h.Write([]byte(key))
	return int(h.Sum32() % uint32(n))
}
