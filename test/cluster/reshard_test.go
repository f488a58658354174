package cluster

import (
	"context"
	"errors"
	"fmt"
	"math/big"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"
	"github.com/aws/smithy-go"

	"shardstream/test/harness/form"
	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
)

// TestReshard splits, merges and resizes streams while eight writers without retries put, and while
// readers list and consume like the KCL. First no broker fails, and the test measures how long keys
// wait. Then brokers are killed. No acknowledged record may be lost or stored twice, and each key
// must keep its order from parents to children (I21). At every moment, the shards of a filter must
// cover the hash keys exactly once.
func TestReshard(t *testing.T) {
	t.Parallel()
	nodes := t
	c := startCluster(t, 3, patientGateway...)
	rounds := 1
	if form.Long() {
		rounds = 3 // each round has its own stream, because a stream can be resized only ten times a day
	}
	source := rand.New(rand.NewPCG(proctest.Seed(t), 0))
	inPeace := 0
	for round := range rounds {
		t.Run(fmt.Sprintf("InPeace%d", round+1), func(t *testing.T) {
			r := c.startReshards(t, nodes, fmt.Sprintf("peace-%d", round), source)
			r.split(t)
			r.merge(t)
			if form.Long() {
				r.resize(t, 8)
				r.resize(t, 5)
			} else {
				r.resize(t, 6)
			}
			r.resize(t, 3)
			r.finish(t)
			r.load.NoErrors(t)
			inPeace++
		})
	}
	if inPeace != rounds {
		return // the rounds with kills would only obscure the failure
	}
	for round := range rounds {
		t.Run(fmt.Sprintf("Killed%d", round+1), func(t *testing.T) {
			r := c.startReshards(t, nodes, fmt.Sprintf("killed-%d", round), source)
			if form.Long() {
				r.kills = true
				r.split(t)
				r.merge(t)
				r.resize(t, 8)
				r.resize(t, 5)
				r.resize(t, 3)
			} else {
				r.resize(t, 6)
				r.kills = true
				r.resize(t, 3)
			}
			r.finish(t)
		})
	}
}

const (
	reshardWriters = 8
	keysTogether   = 5 // keys per request of a multi-key writer
)

// reshards is a stream that is resharded repeatedly under load.
type reshards struct {
	c      *cluster
	nodes  *testing.T // the parent test, whose cleanup kills the brokers
	k      *kinesis.Client
	stream string
	source *rand.Rand
	kills  bool // kill a broker during each reshard

	history *history.History
	load    *history.Load
	keys    *keyTimes
	open    int // number of open shards
	created time.Time
	acts    int

	stop     context.CancelFunc // stops the readers
	readers  sync.WaitGroup
	consumer *history.Consumer
}

// startReshards creates a stream of four shards, and starts its writers and readers.
func (c *cluster) startReshards(t, nodes *testing.T, stream string, source *rand.Rand) *reshards {
	t.Helper()
	r := &reshards{c: c, nodes: nodes, k: c.client(), stream: stream, source: source, history: history.New(), open: 4}
	c.createStream(t, stream, int32(r.open))
	r.load = r.history.StartLoad(t, c.client(), stream, t.Name(), 0)
	r.keys = &keyTimes{acks: make(map[string][]time.Time)}
	for w := range reshardWriters {
		// One writer puts one key per request, so that only the key's shard can delay it. The
		// other one puts several keys per request, so that requests span shards.
		for keys, pace := range map[int]time.Duration{1: 10 * time.Millisecond, keysTogether: 40 * time.Millisecond} {
			r.startWriter(fmt.Sprintf("w%d-of-%d", w, keys), keys, pace)
		}
	}

	r.created = time.Now()
	reading, stop := context.WithCancel(context.Background())
	r.stop = stop
	r.readers.Go(func() { r.list(reading, t) })
	r.consumer = history.NewConsumer(r.k, stream)
	r.readers.Go(func() { r.consume(reading, t) })
	t.Cleanup(func() { // stop the load first, because the consumer reads until no record is left
		r.load.Stop()
		r.stop()
		r.readers.Wait()
	})
	return r
}

// startWriter starts a writer that puts numbered values under its own keys. After a request whose
// outcome is unknown, the writer uses new keys, because the records may still be stored.
func (r *reshards) startWriter(writer string, keys int, pace time.Duration) {
	life := 0
	r.load.Every(pace, func(n int) {
		entries := make([]types.PutRecordsRequestEntry, keys)
		slots := make([]string, keys)
		for i := range entries {
			slots[i] = fmt.Sprintf("%s-%d", writer, i)
			key := fmt.Sprintf("%s-life%d", slots[i], life)
			entries[i] = types.PutRecordsRequestEntry{PartitionKey: &key, Data: fmt.Appendf(nil, "%s number %d", key, n)}
		}
		if r.load.Put(entries...) == nil {
			r.keys.acknowledged(slots...)
		} else {
			life++
		}
	})
}

// keyTimes holds the times of acknowledgements by key. A key and the keys that replace it after
// failed requests share one entry.
type keyTimes struct {
	mu   sync.Mutex
	acks map[string][]time.Time
}

func (k *keyTimes) acknowledged(keys ...string) {
	now := time.Now()
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, key := range keys {
		k.acks[key] = append(k.acks[key], now)
	}
}

// await waits until every key has n acknowledgements after the given time.
func (k *keyTimes) await(t *testing.T, n int, after time.Time) {
	t.Helper()
	proctest.Eventually(t, func() error {
		k.mu.Lock()
		defer k.mu.Unlock()
		if len(k.acks) != reshardWriters*(1+keysTogether) {
			return fmt.Errorf("%d keys were acknowledged", len(k.acks))
		}
		for key, at := range k.acks {
			if i := len(at) - n; i < 0 || !at[i].After(after) {
				return fmt.Errorf("%s: the last acknowledgement was %s ago", key, time.Since(at[len(at)-1]))
			}
		}
		return nil
	})
}

// pauses finds each key's longest pause between acknowledgements that overlaps the interval, and
// returns the median and the maximum as text. It uses only keys whose names contain kind.
func (k *keyTimes) pauses(kind string, from, to time.Time) string {
	k.mu.Lock()
	defer k.mu.Unlock()
	var all []time.Duration
	for key, at := range k.acks {
		if !strings.Contains(key, kind) {
			continue
		}
		var longest time.Duration
		for i := 1; i < len(at); i++ {
			if at[i].After(from) && at[i-1].Before(to) {
				longest = max(longest, at[i].Sub(at[i-1]))
			}
		}
		all = append(all, longest)
	}
	slices.Sort(all)
	return fmt.Sprintf("median key %s, worst %s", all[len(all)/2].Round(time.Millisecond), all[len(all)-1].Round(time.Millisecond))
}

// act reshards the stream. With r.kills, it also kills a broker.
func (r *reshards) act(t *testing.T, what string, shards int, call func(context.Context) error) {
	t.Helper()
	before := r.c.awaitHealthy(t)
	quiet := time.Now()
	r.keys.await(t, 20, quiet)
	from := time.Now()
	done := make(chan error, 1)
	go func() { done <- callUntilAnswered(t, call) }()
	var victim *broker
	if r.kills {
		victim = r.c.Brokers[r.source.IntN(len(r.c.Brokers))]
		what += ", kill -9 of " + victim.Name
		if before.Raft.Leader == victim.Name {
			what += ", which led the metadata"
		}
		// Kill the broker at a random moment: before, while or after the parents are sealed.
		time.Sleep(time.Duration(r.source.IntN(int(150 * time.Millisecond))))
		victim.Kill(t)
	}
	if err := <-done; err != nil {
		t.Fatalf("%s: %v", what, err)
	}
	// The reshard must finish without the killed broker.
	proctest.AwaitShards(t, r.k, r.stream, int32(shards))
	r.open = shards
	to := time.Now()
	r.keys.await(t, 1, to)
	t.Logf("%s: ACTIVE after %s; longest pauses of a key in its own requests: %s (%s before); of keys in one request: %s (%s before)",
		what, to.Sub(from).Round(time.Millisecond), r.keys.pauses("of-1", from, to), r.keys.pauses("of-1", quiet, from),
		r.keys.pauses("of-5", from, to), r.keys.pauses("of-5", quiet, from))
	if victim != nil {
		victim.Start(r.nodes) // not t, because the broker must outlive this subtest
		victim.AwaitReady(t)
	}
	r.acts++
}

// callUntilAnswered repeats a call until it succeeds or gets a client error. A client error on a
// retry counts as success, because an earlier attempt may have started the reshard.
func callUntilAnswered(t *testing.T, call func(context.Context) error) error {
	for attempt := 1; ; attempt++ {
		err := call(t.Context())
		var api smithy.APIError
		switch {
		case err == nil || t.Context().Err() != nil:
			return err
		case errors.As(err, &api) && api.ErrorFault() == smithy.FaultClient && attempt > 1:
			t.Logf("attempt %d: %v", attempt, err)
			return nil
		case errors.As(err, &api) && api.ErrorFault() == smithy.FaultClient:
			return err
		}
		t.Logf("attempt %d: %v", attempt, err)
	}
}

func (r *reshards) resize(t *testing.T, to int) {
	t.Helper()
	r.act(t, fmt.Sprintf("%d to %d", r.open, to), to, func(ctx context.Context) error {
		_, err := r.k.UpdateShardCount(ctx, &kinesis.UpdateShardCountInput{
			StreamName: &r.stream, TargetShardCount: aws.Int32(int32(to)), ScalingType: types.ScalingTypeUniformScaling,
		})
		return err
	})
}

// split splits a random open shard in the middle.
func (r *reshards) split(t *testing.T) {
	t.Helper()
	open := r.latest(t)
	shard := open[r.source.IntN(len(open))]
	first, last := history.HashRange(shard)
	middle := new(big.Int).Add(first, last)
	middle.Rsh(middle, 1)
	r.act(t, "split of "+*shard.ShardId, r.open+1, func(ctx context.Context) error {
		_, err := r.k.SplitShard(ctx, &kinesis.SplitShardInput{
			StreamName: &r.stream, ShardToSplit: shard.ShardId, NewStartingHashKey: aws.String(middle.String()),
		})
		return err
	})
}

// merge merges a random pair of adjacent open shards.
func (r *reshards) merge(t *testing.T) {
	t.Helper()
	open := r.latest(t)
	i := r.source.IntN(len(open) - 1)
	r.act(t, "merge of "+*open[i].ShardId+" and "+*open[i+1].ShardId, r.open-1, func(ctx context.Context) error {
		_, err := r.k.MergeShards(ctx, &kinesis.MergeShardsInput{
			StreamName: &r.stream, ShardToMerge: open[i].ShardId, AdjacentShardToMerge: open[i+1].ShardId,
		})
		return err
	})
}

// latest returns the open shards in the order of their hash ranges.
func (r *reshards) latest(t *testing.T) []types.Shard {
	t.Helper()
	shards, err := history.Covering(t, r.k, r.stream, types.ShardFilter{Type: types.ShardFilterTypeAtLatest})
	must(t, err)
	return shards
}

// list checks until ctx ends that the shards of each AT_ filter cover the hash keys exactly once.
func (r *reshards) list(ctx context.Context, t *testing.T) {
	lists, failed := 0, map[string]int{}
	defer func() { t.Logf("%s: %d lists of shards, failed %v", r.stream, lists, failed) }()
	for ticks := time.Tick(form.Size(60*time.Millisecond, 10*time.Millisecond)); ctx.Err() == nil; <-ticks {
		now := time.Now()
		then, just := r.created.Add(rand.N(now.Sub(r.created)+1)), now.Add(-rand.N(20*time.Millisecond))
		for _, f := range []types.ShardFilter{
			{Type: types.ShardFilterTypeAtLatest},
			{Type: types.ShardFilterTypeAtTrimHorizon},
			{Type: types.ShardFilterTypeAtTimestamp, Timestamp: &then},
			{Type: types.ShardFilterTypeAtTimestamp, Timestamp: &just},
		} {
			lists++
			if _, err := history.Covering(t, r.k, r.stream, f); err != nil {
				failed[proctest.Code(err)]++
			}
		}
	}
}

// at returns the ids of the shards that AT_TIMESTAMP returns for a time in Unix milliseconds.
func (r *reshards) at(t *testing.T, ms int64) string {
	t.Helper()
	instant := time.UnixMilli(ms)
	var shards []types.Shard
	proctest.Eventually(t, func() (err error) {
		shards, err = history.Covering(t, r.k, r.stream, types.ShardFilter{Type: types.ShardFilterTypeAtTimestamp, Timestamp: &instant})
		return err
	})
	return ids(shards)
}

func ids(shards []types.Shard) string {
	ids := make([]string, len(shards))
	for i, s := range shards {
		ids[i] = *s.ShardId
	}
	return strings.Join(ids, " ")
}

// margin keeps AT_TIMESTAMP queries in the past, because the current list of shards can still change.
const margin = 5 * time.Millisecond

// changes returns each millisecond at which AT_TIMESTAMP begins to return other shards. It searches
// between two times only if their lists differ. That is enough, because shard ids are never reused,
// so the same list can't come back.
func (r *reshards) changes(t *testing.T) (changes []time.Time) {
	t.Helper()
	var search func(low, high int64, atLow, atHigh string)
	search = func(low, high int64, atLow, atHigh string) {
		switch {
		case atLow == atHigh:
		case high == low+1:
			for ms := low - 3; ms <= high+3; ms++ {
				r.at(t, ms)
			}
			changes = append(changes, time.UnixMilli(high))
		default:
			middle := (low + high) / 2
			at := r.at(t, middle)
			search(low, middle, atLow, at)
			search(middle, high, at, atHigh)
		}
	}
	low, high := r.created.UnixMilli(), time.Now().Add(-margin).UnixMilli()
	search(low, high, r.at(t, low), r.at(t, high))
	return changes
}

// consume reads until ctx ends, and then reads the rest.
func (r *reshards) consume(ctx context.Context, t *testing.T) {
	horizon := &types.ShardFilter{Type: types.ShardFilterTypeAtTrimHorizon}
	if err := r.consumer.Begin(context.WithoutCancel(ctx), horizon); err != nil {
		t.Error(err)
		return
	}
	ticks := time.Tick(50 * time.Millisecond)
	for {
		last := ctx.Err() != nil
		idle, err := r.consumer.Round(context.WithoutCancel(ctx))
		if err != nil {
			t.Error(err)
			return
		}
		if last && (idle || t.Failed()) {
			return
		}
		if idle {
			<-ticks
		}
	}
}

// finish ends the load. It compares the records of both readers, during the load and afterwards,
// with the acknowledgements.
func (r *reshards) finish(t *testing.T) {
	t.Helper()
	r.load.Stop()
	t.Logf("%s: %s", r.stream, r.load.Phase())
	r.c.awaitHealthy(t)
	r.stop()
	r.readers.Wait()
	if t.Failed() {
		return
	}
	t.Logf("%s: failed calls of the consumer: %v", r.stream, r.consumer.Failed)
	violations := r.history.Check(r.consumer.Values())
	history.Report(t, "reading along", violations)

	again := r.history.VerifyAsConsumer(t, r.k, r.stream)
	if !slices.Equal(again.Sorted(), r.consumer.Sorted()) {
		t.Errorf("two readers got different records: %d and %d", len(again.Reads), len(r.consumer.Reads))
	}

	// The time of the last reshard may be up to a second late, because sequence numbers contain
	// whole seconds, and a child's must be greater than its parent's.
	proctest.Eventually(t, func() error {
		latest := ids(r.latest(t))
		if now := r.at(t, time.Now().Add(-margin).UnixMilli()); now != latest {
			return fmt.Errorf("AT_TIMESTAMP returns %s, AT_LATEST %s", now, latest)
		}
		return nil
	})
	changes := r.changes(t)
	if len(changes) < r.acts {
		t.Errorf("AT_TIMESTAMP shows changes at %v, after %d reshards", changes, r.acts)
	}
	t.Logf("%s: the list of shards changed %d times in %d reshards", r.stream, len(changes), r.acts)
	for _, change := range changes {
		for ms := -1; ms <= 1; ms++ {
			r.checkSince(t, again.Sorted(), change.Add(time.Duration(ms)*time.Millisecond))
		}
	}
}

// checkSince reads the stream from the time since. The reader must get all records that arrived
// later in shards that were open at that time, and all records of their descendants.
//
// A record's arrival time comes from the shard's leader, and the times of shards from the raft
// leader. Still, no record may have arrived at a time when its shard was not open, because readers
// would miss the record.
func (r *reshards) checkSince(t *testing.T, all []history.Arrival, since time.Time) {
	t.Helper()
	got := history.ReadFrom(t, r.k, r.stream, &types.ShardFilter{Type: types.ShardFilterTypeAtTimestamp, Timestamp: &since})
	open := strings.Fields(r.at(t, since.UnixMilli()))
	var want []history.Arrival
	early, late := 0, 0
	for _, record := range all {
		switch before := record.Arrived.Before(since); {
		case !got.Known[record.ShardID]:
			if !before {
				late++
			}
			continue
		case !before:
		case slices.Contains(open, record.ShardID):
			continue
		default:
			early++
		}
		want = append(want, record)
	}
	if !slices.Equal(got.Sorted(), want) {
		t.Errorf("a reader from %s on gets %d records, want %d", since.Format(time.StampMilli), len(got.Reads), len(want))
	}
	if early+late > 0 {
		t.Errorf("by their times, %d records arrived before %s in shards that were created later, and %d after it in shards that had ended", early, since.Format(time.StampMilli), late)
	}
}
