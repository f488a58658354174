package realclients

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/test/history"
)

// load puts records until it is stopped. Their values differ, and their keys
// spread them over all shards.
type load struct {
	history *history.History
	cancel  context.CancelFunc
	wg      sync.WaitGroup
	err     error // why the load stopped early; may be read after wg.Wait

	mu    sync.Mutex
	reads map[string]history.Read // the acknowledged records, by value
}

// read returns the acknowledged record that has the value.
func (l *load) read(value string) (history.Read, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	r, ok := l.reads[value]
	return r, ok
}

// acknowledged records where a value was stored.
func (l *load) acknowledged(r history.Read) {
	l.history.Acknowledged(r.Value, r.Place)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.reads[r.Value] = r
}

// The load puts batchSize records and then waits batchPause: at most 200 records a second. The
// tests check that consumers miss nothing, not that they are fast.
const (
	batchSize  = 40
	batchPause = 200 * time.Millisecond
)

// startLoad starts a load that runs until stop is called or the test ends.
func startLoad(t *testing.T, c *kinesis.Client, stream string) *load {
	ctx, cancel := context.WithCancel(t.Context())
	l := &load{history: history.New(), cancel: cancel, reads: map[string]history.Read{}}
	l.wg.Go(func() { l.err = l.run(ctx, c, stream) })
	t.Cleanup(func() { cancel(); l.wg.Wait() })
	return l
}

func (l *load) run(ctx context.Context, c *kinesis.Client, stream string) error {
	for batch := 0; ctx.Err() == nil; batch++ {
		entries := make([]types.PutRecordsRequestEntry, batchSize)
		for i := range entries {
			key, value := fmt.Sprintf("key-%d-%d", batch%5, i), fmt.Sprintf("value-%d-%d", batch, i)
			entries[i] = types.PutRecordsRequestEntry{PartitionKey: aws.String(key), Data: []byte(value)}
			l.history.Attempt(key, value)
		}
		// The call goes on when ctx ends, so that the test knows whether the last records were stored.
		out, err := c.PutRecords(context.WithoutCancel(ctx), &kinesis.PutRecordsInput{StreamName: &stream, Records: entries})
		if err != nil {
			return err
		}
		for i, r := range out.Records {
			if r.ErrorCode != nil {
				return fmt.Errorf("PutRecords: %s: %s", *r.ErrorCode, *r.ErrorMessage)
			}
			l.acknowledged(history.Read{
				Place: history.Place{ShardID: *r.ShardId, SequenceNumber: *r.SequenceNumber},
				Key:   *entries[i].PartitionKey, Value: string(entries[i].Data),
			})
		}
		select {
		case <-ctx.Done():
		case <-time.After(batchPause):
		}
	}
	return nil
}

// stop stops the load and returns how many records it has put.
func (l *load) stop(t *testing.T) int {
	t.Helper()
	l.cancel()
	l.wg.Wait()
	if l.err != nil {
		t.Fatalf("the load: %v", l.err)
	}
	return l.count()
}

func (l *load) count() int {
	acknowledged, _ := l.history.Counts()
	return acknowledged
}
