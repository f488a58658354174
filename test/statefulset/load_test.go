//go:build linux

package statefulset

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

	"shardstream/test/history"
	"shardstream/test/proctest"
)

const (
	stream  = "orders"
	writers = 4
	// pace is the time between two requests of a writer. It is short enough that each fault hits
	// some requests, and long enough that the test can read all records at the end.
	pace = 10 * time.Millisecond
)

// kinesis returns a client without retries. So it gets each error that the gateway could not avoid by
// waiting.
func (c *cluster) kinesis() *kinesis.Client {
	return proctest.Client("http://"+c.gateway.at.address+":4567", c.clients.client(proctest.MaxWait))
}

func (c *cluster) createStream(t *testing.T, shards int32) {
	t.Helper()
	proctest.CreateStream(t, c.kinesis(), stream, shards)
}

// load has writers that put until stop.
type load struct {
	k       *kinesis.Client
	history *history.History
	cancel  context.CancelFunc
	running sync.WaitGroup

	mu     sync.Mutex
	took   []time.Duration // of each request
	errors map[string]int  // number of records by code; "" if there was no answer
}

// startLoad starts writers. name makes their keys unique.
func (c *cluster) startLoad(t *testing.T, name string, h *history.History) *load {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	l := &load{k: c.kinesis(), history: h, cancel: cancel, errors: map[string]int{}}
	for w := range writers {
		l.running.Go(func() { l.write(ctx, fmt.Sprintf("%s-w%d", name, w)) })
	}
	t.Cleanup(l.stop)
	return l
}

// stop stops the writers after their current requests.
func (l *load) stop() {
	l.cancel()
	l.running.Wait()
}

func (l *load) write(ctx context.Context, writer string) {
	ticker := time.NewTicker(pace)
	defer ticker.Stop()
	life := 0 // number of unknown outcomes; after each, the writer uses new keys
	for n := 0; ; n++ {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		var entries []types.PutRecordsRequestEntry
		for i := range 8 {
			entries = append(entries, types.PutRecordsRequestEntry{
				PartitionKey: aws.String(fmt.Sprintf("%s-%d-key%d", writer, life, i)),
				Data:         fmt.Appendf(nil, "%s-%d-%d", writer, n, i),
			})
		}
		if !l.put(context.WithoutCancel(ctx), entries) {
			life++
		}
	}
}

// put makes one attempt and records its outcome in the history. It returns false if a record was not
// acknowledged.
func (l *load) put(ctx context.Context, entries []types.PutRecordsRequestEntry) bool {
	for _, e := range entries {
		l.history.Attempt(*e.PartitionKey, string(e.Data))
	}
	started := time.Now()
	out, err := l.k.PutRecords(ctx, &kinesis.PutRecordsInput{StreamName: aws.String(stream), Records: entries})
	l.mu.Lock()
	defer l.mu.Unlock()
	l.took = append(l.took, time.Since(started))
	if err != nil {
		code := err.Error()
		if api := smithy.APIError(nil); errors.As(err, &api) {
			code = api.ErrorCode()
		}
		l.errors[code] += len(entries)
		return false
	}
	all := true
	for i, r := range out.Records {
		if code := aws.ToString(r.ErrorCode); code != "" {
			l.errors[code+": "+aws.ToString(r.ErrorMessage)]++
			all = false // the outcome is unknown, because the gateway may have got a timeout
			continue
		}
		l.history.Acknowledged(string(entries[i].Data), history.Place{ShardID: *r.ShardId, SequenceNumber: *r.SequenceNumber})
	}
	return all
}

// phase describes the latencies since its last call.
func (l *load) phase() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	d := l.took
	l.took = nil
	if len(d) == 0 {
		return "no requests"
	}
	slices.Sort(d)
	at := func(q float64) time.Duration { return d[int(q*float64(len(d)-1))].Round(time.Millisecond / 10) }
	slow := len(d) - 1
	for slow >= 0 && d[slow] > 100*time.Millisecond {
		slow--
	}
	return fmt.Sprintf("%d requests, median %s, p99 %s, p99.9 %s, longest %s, %d above 100 ms", len(d), at(0.5), at(0.99), at(0.999), at(1), len(d)-1-slow)
}

// awaitRequests waits until n requests were answered since the last call of phase.
func (l *load) awaitRequests(t *testing.T, n int) {
	t.Helper()
	proctest.Eventually(t, func() error {
		l.mu.Lock()
		defer l.mu.Unlock()
		if len(l.took) < n {
			return fmt.Errorf("%d of %d requests were answered", len(l.took), n)
		}
		return nil
	})
}

// failures returns the number of failed records by error.
func (l *load) failures() map[string]int {
	l.mu.Lock()
	defer l.mu.Unlock()
	copied := make(map[string]int, len(l.errors))
	for k, v := range l.errors {
		copied[k] = v
	}
	return copied
}

// check reads all records and compares them with the history.
func (c *cluster) check(t *testing.T, h *history.History) {
	t.Helper()
	reads, err := history.ReadAll(t.Context(), c.kinesis(), stream)
	if err != nil {
		t.Fatal(err)
	}
	violations := h.Check(reads)
	for _, v := range violations[:min(20, len(violations))] {
		t.Error(v)
	}
	acknowledged, unknown := h.Counts()
	t.Logf("%d records acknowledged, %d of unknown outcome, %d read, %d violations", acknowledged, unknown, len(reads), len(violations))
	if acknowledged == 0 {
		t.Error("no record was acknowledged, so this test proves nothing")
	}
}
