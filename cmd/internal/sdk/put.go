package sdk

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/internal/text"
	"shardstream/internal/wait"
)

// Limits of one PutRecords. AWS accepts 5 MiB per request by default. The margin is for
// partition keys and JSON.
const (
	MaxBatch   = 500      // records
	MaxRecord  = 10 << 20 // bytes
	maxRequest = 4 << 20  // bytes
)

// Put puts lines into a stream through a fixed number of lanes. All records of a partition
// key go through one lane, and a lane has one call in flight, so these records keep the
// order of their lines. The queues are bounded: the reader waits for the slowest lane.
type Put struct {
	Client      *kinesis.Client
	Endpoint    string // for messages
	Stream      string
	Key         func(line []byte) string // returns the partition key; nil if the records have none
	Batch       int                      // maximum number of records in one PutRecords
	Concurrency int                      // number of lanes
	GiveUpAfter time.Duration            // for one batch
	Progress    io.Writer                // a terminal for the progress line; other writers get nothing

	Auto bool // AwaitStream sets it if the stream's record distribution is AUTO

	lanes []chan types.PutRecordsRequestEntry
	stop  context.CancelCauseFunc // stops reading the input
	began time.Time

	mu    sync.Mutex
	n     putCounts
	cause error // why the put stopped early
}

type putCounts struct {
	read, put, again, failed, disordered int64 // records; again: retried
	bytes                                int64 // of data put
	lastErr                              error
}

// CreateStream creates the stream and waits until it accepts records.
func (p *Put) CreateStream(ctx context.Context, in *kinesis.CreateStreamInput) error {
	ctx, cancel := context.WithTimeout(ctx, p.GiveUpAfter)
	defer cancel()
	if _, err := p.Client.CreateStream(ctx, in, FewAttempts); err != nil {
		return PlainError(err)
	}
	return p.AwaitStream(ctx, 0)
}

// AwaitStream waits until the stream accepts records. If the stream does not exist and
// create is above 0, AwaitStream creates it with that number of shards.
func (p *Put) AwaitStream(ctx context.Context, create int) error {
	ctx, cancel := context.WithTimeout(ctx, p.GiveUpAfter)
	defer cancel()
	created := false
	for {
		out, err := p.Client.DescribeStreamSummary(ctx, &kinesis.DescribeStreamSummaryInput{StreamName: &p.Stream}, FewAttempts)
		switch {
		case err == nil:
			p.Auto = out.StreamDescriptionSummary.RecordDistributionStrategy == types.RecordDistributionStrategyAuto
			status := out.StreamDescriptionSummary.StreamStatus
			if status == types.StreamStatusActive || status == types.StreamStatusUpdating {
				return nil
			}
			if status == types.StreamStatusDeleting {
				return fmt.Errorf("stream %s is being deleted", p.Stream)
			}
		case ErrorCode(err) == "ResourceNotFoundException" && create > 0 && !created:
			_, err := p.Client.CreateStream(ctx, &kinesis.CreateStreamInput{StreamName: &p.Stream, ShardCount: aws.Int32(int32(create))})
			if err != nil && ErrorCode(err) != "ResourceInUseException" {
				return PlainError(err)
			}
			created = true
		case ErrorCode(err) == "ResourceNotFoundException" && !created:
			return fmt.Errorf("no stream %s at %s (--create SHARDS creates it)", p.Stream, p.Endpoint)
		case ErrorCode(err) != "ResourceNotFoundException":
			return PlainError(err)
		}
		if err := wait.For(ctx, 100*time.Millisecond); err != nil {
			return err
		}
	}
}

// Run puts every line of in, and returns when all are put or have failed. When ctx ends, Run stops
// reading and still puts the lines that have reached a lane.
func (p *Put) Run(ctx context.Context, in io.Reader) error {
	reading, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	p.stop, p.began = stop, time.Now()
	for range p.Concurrency {
		p.lanes = append(p.lanes, make(chan types.PutRecordsRequestEntry, 2*p.Batch))
	}
	defer text.Progress(p.Progress, p.progress)()
	var wg sync.WaitGroup
	for _, lane := range p.lanes {
		wg.Go(func() { p.runLane(lane) })
	}
	err := p.read(reading, in)
	for _, lane := range p.lanes {
		close(lane)
	}
	wg.Wait()
	n := p.counts()
	switch {
	case p.fatal() != nil:
		return fmt.Errorf("gave up, %s of the %s records read could not be put: %w", text.Count(n.failed), text.Count(n.read), p.fatal())
	case err == nil && n.failed > 0:
		return fmt.Errorf("%s of %s records could not be put; last error: %w", text.Count(n.failed), text.Count(n.read), n.lastErr)
	}
	return err
}

// read distributes the lines to the lanes. A separate goroutine reads them, because a read
// from a terminal or pipe can't be interrupted. This goroutine may outlive Run,
// blocked in Read.
func (p *Put) read(ctx context.Context, in io.Reader) error {
	lines, failed := make(chan []byte, 256), make(chan error, 1)
	go func() {
		defer close(lines)
		failed <- readLines(in, func(line []byte) bool {
			select {
			case lines <- line:
				return true
			case <-ctx.Done():
				return false
			}
		})
	}()
	for i := 0; ; i++ {
		select {
		case <-ctx.Done():
			return nil
		case line, more := <-lines:
			if !more {
				return <-failed
			}
			p.add(func(n *putCounts) { n.read++ })
			if len(line) > MaxRecord {
				p.fail(1, fmt.Errorf("a line of %s bytes is longer than a record may be", text.Count(len(line))))
				continue
			}
			r, to := types.PutRecordsRequestEntry{Data: line}, i/p.Batch%len(p.lanes) // keyless lines fill one batch after the other
			if p.Key != nil {
				key := p.Key(line)
				r.PartitionKey, to = &key, lane(key, len(p.lanes))
			}
			select {
			case p.lanes[to] <- r:
			case <-ctx.Done():
				return nil
			}
		}
	}
}

// readLines calls yield with each line, without its "\n" or "\r\n". The last line needs
// no line end. yield may keep the line's bytes.
func readLines(in io.Reader, yield func([]byte) bool) error {
	r := bufio.NewReaderSize(in, 256<<10)
	for {
		line, err := r.ReadBytes('\n')
		if err != nil && !errors.Is(err, io.EOF) {
			return fmt.Errorf("reading stdin: %w", err)
		}
		if len(line) == 0 {
			return nil
		}
		line = bytes.TrimSuffix(line, []byte("\n"))
		line = bytes.TrimSuffix(line, []byte("\r"))
		if !yield(line) {
			return nil
		}
	}
}

// runLane puts the records of a lane in batches until the lane closes. A batch takes the
// records that are waiting, and never waits for more.
func (p *Put) runLane(in <-chan types.PutRecordsRequestEntry) {
	var held *types.PutRecordsRequestEntry // did not fit into the previous batch
	for {
		var batch []types.PutRecordsRequestEntry
		size := 0
		if held != nil {
			batch, size, held = append(batch, *held), entrySize(held), nil
		} else {
			r, more := <-in
			if !more {
				return
			}
			batch, size = append(batch, r), entrySize(&r)
		}
	gather:
		for len(batch) < p.Batch {
			select {
			case r, more := <-in:
				if !more {
					break gather
				}
				if size += entrySize(&r); size > maxRequest {
					held = &r
					break gather
				}
				batch = append(batch, r)
			default:
				break gather
			}
		}
		p.put(batch)
	}
}

func entrySize(r *types.PutRecordsRequestEntry) int {
	return len(r.Data) + len(aws.ToString(r.PartitionKey))
}

// put puts a batch and retries the records that failed, until all are put or the time is up. The
// lane waits meanwhile, so that later batches can't overtake these records.
//
// Kinesis may refuse one record of a key and accept a later one in the same request. No
// client can restore the order after that, so put counts such records and the summary
// reports them.
func (p *Put) put(batch []types.PutRecordsRequestEntry) {
	ctx, cancel := context.WithTimeout(context.Background(), p.GiveUpAfter)
	defer cancel()
	backoff := 50 * time.Millisecond
	for {
		if p.fatal() != nil {
			p.fail(len(batch), p.fatal())
			return
		}
		out, err := p.Client.PutRecords(ctx, &kinesis.PutRecordsInput{StreamName: &p.Stream, Records: batch})
		if err != nil {
			// The SDK has retried until the time was up, or the error is permanent.
			// Later records would fail for the same reason.
			err = PlainError(err)
			if ctx.Err() != nil {
				err = fmt.Errorf("every attempt at %s failed for %v (--give-up-after)", p.Endpoint, p.GiveUpAfter)
			}
			p.abort(err)
			p.fail(len(batch), err)
			return
		}
		batch, err = p.failedOf(batch, out.Records)
		if len(batch) == 0 {
			return
		}
		p.add(func(n *putCounts) { n.lastErr = err })
		if wait.For(ctx, backoff) != nil {
			p.abort(err)
			p.fail(len(batch), err)
			return
		}
		backoff = min(2*backoff, 2*time.Second)
		p.add(func(n *putCounts) { n.again += int64(len(batch)) })
	}
}

// failedOf counts the stored records, and returns the failed records in order, with the last error.
func (p *Put) failedOf(batch []types.PutRecordsRequestEntry, results []types.PutRecordsResultEntry) (failed []types.PutRecordsRequestEntry, err error) {
	if len(results) != len(batch) {
		err := fmt.Errorf("%d results for %d records", len(results), len(batch))
		p.abort(err)
		return nil, err
	}
	var put putCounts
	broken := map[string]bool{} // keys with a failed record
	for i := range batch {
		if code := aws.ToString(results[i].ErrorCode); code != "" {
			broken[aws.ToString(batch[i].PartitionKey)] = true
			failed = append(failed, batch[i])
			err = fmt.Errorf("%s: %s", code, aws.ToString(results[i].ErrorMessage))
			continue
		}
		put.put++
		put.bytes += int64(len(batch[i].Data))
		if !p.Auto && broken[*batch[i].PartitionKey] {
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

func (p *Put) fail(records int, err error) {
	p.add(func(n *putCounts) { n.failed += int64(records); n.lastErr = err })
}

// abort stops reading the input and makes all later batches fail with err.
func (p *Put) abort(err error) {
	p.mu.Lock()
	if p.cause == nil {
		p.cause = err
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

func (p *Put) Summary() string {
	n, took := p.counts(), time.Since(p.began)
	s := fmt.Sprintf("%s (%s) put into %s in %s, %s/s", text.Plural(n.put, "record"), text.Bytes(n.bytes), p.Stream,
		took.Round(time.Millisecond), text.Count(text.PerSecond(n.put, took)))
	if n.again > 0 {
		s += fmt.Sprintf("; %s retried", text.Count(n.again))
	}
	if n.failed > 0 {
		s += fmt.Sprintf("; %s FAILED", text.Count(n.failed))
	}
	if n.disordered > 0 {
		s += fmt.Sprintf("; %s were stored before an earlier record with their key", text.Count(n.disordered))
	}
	return s
}

// lane maps a partition key to one of n lanes.
func lane(key string, n int) int {
	h := fnv.New32a()
	_, _ = h.Write([]byte(key))
	return int(h.Sum32() % uint32(n))
}
