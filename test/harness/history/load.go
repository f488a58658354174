package history

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"
	"github.com/aws/smithy-go"

	"shardstream/test/harness/form"
	"shardstream/test/harness/proctest"
)

// PutRecords makes one call and records it. It returns an error for each entry, nil if the entry
// was acknowledged. After an error the outcome counts as unknown, because a put that timed out may
// still be stored.
func (h *History) PutRecords(ctx context.Context, k *kinesis.Client, stream string, entries []types.PutRecordsRequestEntry) []error {
	for _, e := range entries {
		h.Attempt(*e.PartitionKey, string(e.Data))
	}
	out, err := k.PutRecords(ctx, &kinesis.PutRecordsInput{StreamName: &stream, Records: entries})
	errs := slices.Repeat([]error{err}, len(entries))
	if err != nil {
		return errs
	}
	for i, r := range out.Records {
		if r.ErrorCode != nil {
			errs[i] = &smithy.GenericAPIError{Code: *r.ErrorCode, Message: aws.ToString(r.ErrorMessage)}
			continue
		}
		h.Acknowledged(string(entries[i].Data), Place{*r.ShardId, *r.SequenceNumber})
	}
	return errs
}

// PutRecord works like PutRecords, but uses the single-record operation.
func (h *History) PutRecord(ctx context.Context, k *kinesis.Client, stream string, e types.PutRecordsRequestEntry) error {
	h.Attempt(*e.PartitionKey, string(e.Data))
	out, err := k.PutRecord(ctx, &kinesis.PutRecordInput{StreamName: &stream, PartitionKey: e.PartitionKey, ExplicitHashKey: e.ExplicitHashKey, Data: e.Data})
	if err == nil {
		h.Acknowledged(string(e.Data), Place{*out.ShardId, *out.SequenceNumber})
	}
	return err
}

// Load is a group of writers that put until Stop or the end of the test.
type Load struct {
	Stream  string
	History *History

	k       *kinesis.Client
	ctx     context.Context // ends with Stop
	cancel  context.CancelFunc
	writers sync.WaitGroup

	mu      sync.Mutex
	failed  map[string]int // number of failed records by error code; "" means no answer
	lastErr error
	took    []time.Duration // latency of each request since the last call of Phase
}

// pace is the interval at which StartLoad's writers put. It is short enough that faults hit
// requests, and long enough that the test can read all records at the end.
const pace = 10 * time.Millisecond

// StartLoad starts writers. Each writer alternates between PutRecord and PutRecords, one request at
// a time. name makes the keys and values unique.
func (h *History) StartLoad(t *testing.T, k *kinesis.Client, stream, name string, writers int) *Load {
	l := &Load{Stream: stream, History: h, k: k, failed: make(map[string]int)}
	l.ctx, l.cancel = context.WithCancel(t.Context())
	t.Cleanup(l.Stop)
	for w := range writers {
		life := 0 // number of unknown outcomes; after each, the writer uses new keys
		l.Every(pace, func(n int) {
			entries := make([]types.PutRecordsRequestEntry, 1+n%2*7)
			for i := range entries {
				entries[i].PartitionKey = aws.String(fmt.Sprintf("%s-w%d-%d-key%d", name, w, life, i))
				entries[i].Data = fmt.Appendf(nil, "%s-w%d-%d-%d-%0*d", name, w, n, i, 1+n%5*200, 0)
			}
			if l.Put(entries...) != nil {
				life++
			}
		})
	}
	return l
}

// Every starts a writer that calls write once per interval, with n = 0, 1, 2 and so on. Except in the long form, it is
// slower, because the load uses most of a test's processor time.
func (l *Load) Every(interval time.Duration, write func(n int)) {
	l.writers.Go(func() {
		ticks := time.Tick(form.Size(6*interval, interval))
		for n := 0; l.ctx.Err() == nil; n++ {
			write(n)
			<-ticks
		}
	})
}

// Stop stops the writers after their current requests.
func (l *Load) Stop() {
	l.cancel()
	l.writers.Wait()
}

// Put makes one attempt, which Stop does not interrupt. It returns an error if a record was not
// acknowledged.
func (l *Load) Put(entries ...types.PutRecordsRequestEntry) error {
	started := time.Now()
	var errs []error
	if len(entries) == 1 {
		errs = []error{l.History.PutRecord(context.Background(), l.k, l.Stream, entries[0])}
	} else {
		errs = l.History.PutRecords(context.Background(), l.k, l.Stream, entries)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.took = append(l.took, time.Since(started))
	for _, err := range errs {
		if err != nil {
			l.failed[proctest.Code(err)]++
			l.lastErr = err
		}
	}
	return errors.Join(errs...)
}

// Phase describes the latencies since its last call, and all failures so far.
func (l *Load) Phase() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	d := slices.Sorted(slices.Values(l.took))
	l.took = nil
	if len(d) == 0 {
		return "no requests"
	}
	at := func(q float64) time.Duration { return d[int(q*float64(len(d)-1))].Round(time.Millisecond / 10) }
	quick, _ := slices.BinarySearch(d, 100*time.Millisecond)
	return fmt.Sprintf("%d requests, median %s, p99 %s, p99.9 %s, longest %s, %d above 100 ms; failed records: %v",
		len(d), at(0.5), at(0.99), at(0.999), at(1), len(d)-quick, l.failed)
}

// NoErrors stops the writers, and fails the test if a put got an error.
func (l *Load) NoErrors(t *testing.T) {
	t.Helper()
	l.Stop()
	t.Log(l.Phase())
	if l.lastErr != nil {
		t.Errorf("clients got errors: %v; the last one: %v", l.failed, l.lastErr)
	}
}

// AwaitMore waits until the number of acknowledged values has grown by at least more.
func (h *History) AwaitMore(t *testing.T, more int) {
	t.Helper()
	before, _ := h.Counts()
	proctest.Eventually(t, func() error {
		if now, _ := h.Counts(); now < before+more {
			return fmt.Errorf("%d values were acknowledged at first, and %d now", before, now)
		}
		return nil
	})
}
