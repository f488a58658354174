//go:build linux

package rehearsal

import (
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/internal/wait"
	"shardstream/test/harness/history"
	"shardstream/test/harness/testkit"
)

const (
	logShards = 32
	logRecord = 16 << 10
	backlog   = 96 << 20
)

// ads is the careless tenant's wide stream of large records. It takes most of the disks.
type ads struct {
	*deployment
	*producer
	log        *logbook
	api, batch *kinesis.Client
	throttled  atomic.Int64 // puts

	mu      sync.Mutex
	replays [][]history.Read // each has the oldest records of one shard
}

// openAds loads the backlog with a key that has no quota.
func openAds(s *deployment, log *logbook) *ads {
	a := &ads{deployment: s, log: log}
	a.api = s.client(s.Endpoint(), s.links.Clients, keyOf("ADS"))
	a.batch = s.client(s.Endpoint(), s.batchHost, keyOf("ADS"))
	a.producer = newProducer(s.t, a.api, "ads-logs", logShards)
	admin := s.client(s.Endpoint(), s.links.Clients, keyOf("ADMIN"))
	const perRequest = 128
	for range backlog / logRecord / perRequest {
		testkit.Must(s.t, a.put(s.t.Context(), admin, incompressible(perRequest, logRecord)...))
	}
	return a
}

func incompressible(count, size int) (records [][]byte) {
	for range count {
		data := make([]byte, size)
		rand.Read(data)
		records = append(records, data)
	}
	return records
}

func (a *ads) send(ctx context.Context, k *kinesis.Client, count int) {
	began := time.Now()
	err := a.put(ctx, k, incompressible(count, logRecord)...)
	throttled := err != nil && strings.Contains(err.Error(), "tenant ads")
	if throttled {
		a.throttled.Add(1)
	}
	a.log.observe(throttledLogs, began, throttled)
	a.log.observe(failingLogs, began, err != nil && !throttled)
}

// shipLogs is the usual traffic.
func (a *ads) shipLogs(ctx context.Context) {
	every(ctx, 250*time.Millisecond, func(int) { a.send(ctx, a.api, 2) })
}

// runAway sends as much as its link carries, and never backs off.
func (a *ads) runAway(ctx context.Context) error {
	reckless := kinesis.New(a.batch.Options(), func(o *kinesis.Options) { o.RetryMaxAttempts = 1 })
	var writers sync.WaitGroup
	for range 16 {
		writers.Go(func() {
			every(ctx, 100*time.Millisecond, func(int) { a.send(ctx, reckless, 16) })
		})
	}
	writers.Wait()
	if a.throttled.Load() == 0 {
		return errors.New("the quota has rejected nothing")
	}
	return nil
}

// replay starts three applications that read all shards from their oldest records, faster than their link allows.
func (a *ads) replay(ctx context.Context) error {
	written := make(map[string]int)
	for _, r := range a.history.Acknowledgements() {
		written[r.ShardID]++
	}
	var readers sync.WaitGroup
	for _, shard := range slices.Repeat(a.shards, 3) {
		readers.Go(func() {
			reads := a.replayShard(ctx, shard)
			if want := written[*shard.ShardId]; ctx.Err() == nil && len(reads) < want {
				a.t.Errorf("a replay of %s reached the end after %d of at least %d records", *shard.ShardId, len(reads), want)
			}
			a.mu.Lock()
			defer a.mu.Unlock()
			a.replays = append(a.replays, reads)
		})
	}
	readers.Wait()
	return nil
}

func (a *ads) replayShard(ctx context.Context, shard types.Shard) (reads []history.Read) {
	var iterator *string
	for wait.For(ctx, time.Second) == nil {
		if iterator == nil {
			if out, err := a.batch.GetShardIterator(ctx, a.oldest(shard)); err == nil {
				iterator = out.ShardIterator
			}
			continue
		}
		out, err := a.batch.GetRecords(ctx, &kinesis.GetRecordsInput{ShardIterator: iterator})
		if ctx.Err() == nil {
			a.log.observe(failingReplay, time.Now(), err != nil)
		}
		if err != nil {
			continue
		}
		for _, r := range out.Records {
			reads = append(reads, readOf(*shard.ShardId, r))
		}
		if *out.MillisBehindLatest == 0 {
			break
		}
		iterator = out.NextShardIterator
	}
	return reads
}

// checkRecords checks the stream, and that no replay has skipped or changed a record.
func (a *ads) checkRecords() {
	stored := make(map[string][]history.Read)
	for _, r := range a.verify(a.t, a.api) {
		stored[r.ShardID] = append(stored[r.ShardID], r)
	}
	replayed := 0
	for _, got := range a.replays {
		if len(got) == 0 {
			continue
		}
		replayed += len(got)
		if want := stored[got[0].ShardID]; !slices.Equal(got, want[:min(len(got), len(want))]) {
			a.t.Errorf("a replay of %s differs from the shard", got[0].ShardID)
		}
	}
	a.t.Logf("%s: %d records replayed", a.stream, replayed)
	if len(a.replays) > 0 && replayed < backlog/logRecord/2 {
		a.t.Error("the replay has read too little to strain the cluster")
	}
}
