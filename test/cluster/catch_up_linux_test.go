package cluster

import (
	"cmp"
	"context"
	crand "crypto/rand"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/internal/wait"
	"shardstream/test/faults/chaos/network"
	harness "shardstream/test/harness/cluster"
	"shardstream/test/harness/proctest"
)

// fallBehindFor is longer than the lag from which a gateway serves a subscription as a replay.
const fallBehindFor = 7 * time.Second

// catchUp is a cluster whose subscribers keep falling behind and catching up.
type catchUp struct {
	*cluster
	t        *testing.T
	seed     uint64
	owner    *kinesis.Client
	links    *harness.Links // nil without root
	readers  *http.Client   // has small socket buffers
	frozen   sync.RWMutex   // locked while all subscribers pause
	keysFile string
	key      atomic.Pointer[string] // the subscribers' current access key
	calm     atomic.Bool            // subscribers no longer pause
	caughtUp atomic.Int64           // how often a subscription went from a replay to live reads
	running  sync.WaitGroup

	mu       sync.Mutex
	stored   map[string][]storedRecord   // by shard
	received map[consumerShard][]receipt // has an entry for each reader that has started
	trims    []trim
}

type consumerShard struct{ arn, shard string }

type storedRecord struct {
	sequence, key string
	putBegan      time.Time
}

type receipt struct {
	sequence, key string
	at            time.Time
}

type trim struct{ before, began time.Time }

// TestSubscribersMoveBetweenLiveReadsAndReplays runs failovers, reshards, trims, revocations, full links and pauses of all clients
// in a random order. No subscriber may repeat or reorder a record, or skip one that was not trimmed. SHARDSTREAM_ROUNDS repeats the events.
func TestSubscribersMoveBetweenLiveReadsAndReplays(t *testing.T) {
	t.Parallel()
	c := startCatchUp(t)
	ctx, cancel := context.WithCancel(t.Context())
	defer c.running.Wait()
	defer cancel()
	for i := range 3 {
		arn := proctest.RegisterConsumer(t, c.owner, stream, fmt.Sprint("app-", i))
		for _, shard := range proctest.Shards(t, c.owner, stream) {
			c.startReader(ctx, consumerShard{arn, *shard.ShardId})
		}
	}
	var writing sync.WaitGroup
	writing.Go(func() { c.write(ctx) })
	random := rand.New(rand.NewPCG(c.seed, 0))
	events := []func(*rand.Rand){c.failOver, c.failOver, c.reshard, c.trim, c.revokeKey, c.fillLinks, c.pauseClients}
	for range proctest.Count(t, "SHARDSTREAM_ROUNDS", 1) {
		for _, i := range random.Perm(len(events)) {
			c.awaitRecords(1000)
			events[i](random)
		}
	}
	proctest.Eventually(t, func() error {
		if c.caughtUp.Load() == 0 {
			return fmt.Errorf("no subscription has gone from a replay to live reads")
		}
		return nil
	})
	c.awaitRecords(200) // no trim affects the last records
	c.calm.Store(true)
	writing.Wait()
	proctest.Eventually(t, c.allHaveTheLastRecords)
	c.check()
}

func startCatchUp(t *testing.T) *catchUp {
	c := &catchUp{
		cluster: newCluster(t, 3, "--leaders", "spread"), t: t, seed: proctest.Seed(t), keysFile: filepath.Join(t.TempDir(), "keys.yaml"),
		stored: make(map[string][]storedRecord), received: make(map[consumerShard][]receipt),
	}
	c.setKey("AKIDFIRST")
	for _, b := range c.Brokers {
		b.Zone = "zone-of-" + b.Name
	}
	c.addGateway(append([]string{"--auth", "sigv4", "--credentials", c.keysFile, "--zone", c.Brokers[0].Zone}, patientGateway...)...)
	c.readers = smallBuffers
	if harness.CanUseLinks() {
		c.links = c.UseLinks(t)
		c.endpoint = c.gateway.Endpoint()
		c.readers = &http.Client{Transport: &http.Transport{DialContext: c.dialWithSmallBuffer}}
	}
	c.up(t)
	c.owner = proctest.Retrying(proctest.Client(c.endpoint, cmp.Or(c.HTTP, smallBuffers), signedBy("AKIDOWNER")))
	proctest.CreateStream(t, c.owner, stream, 2)
	return c
}

func (c *catchUp) dialWithSmallBuffer(ctx context.Context, protocol, address string) (net.Conn, error) {
	conn, err := c.links.Clients.Dial(ctx, protocol, address)
	if err != nil {
		return nil, err
	}
	return conn, conn.(*net.TCPConn).SetReadBuffer(64 << 10)
}

func (c *catchUp) setKey(key string) {
	text := "keys:\n"
	for _, k := range []string{"AKIDOWNER", key} {
		text += "  - {access-key: " + k + ", secret-key: " + twoKeysSecret + k + "}\n"
	}
	must(c.t, os.WriteFile(c.keysFile+".new", []byte(text), 0o600), os.Rename(c.keysFile+".new", c.keysFile))
	c.key.Store(&key)
}

func (c *catchUp) subscriber(key string) *kinesis.Client {
	return proctest.Client(c.endpoint, c.readers, signedBy(key))
}

func (c *catchUp) revokeKey(*rand.Rand) {
	old := c.subscriber(*c.key.Load())
	c.setKey("AKID" + crand.Text())
	proctest.Eventually(c.t, func() error {
		if _, err := old.ListStreams(c.t.Context(), &kinesis.ListStreamsInput{}); err == nil {
			return fmt.Errorf("the revoked key still works")
		}
		return nil
	})
}

func (c *catchUp) failOver(random *rand.Rand) {
	victim, f := c.Brokers[random.IntN(len(c.Brokers))], []fault{killed, paused}[random.IntN(2)]
	f.begin(victim, c.t)
	c.awaitRecords(100)
	f.end(victim, c.t)
	c.awaitHealthy(c.t)
}

// fillLinks limits what the brokers send to the gateway, until the subscribers have received some more records.
func (c *catchUp) fillLinks(random *rand.Rand) {
	if c.links == nil {
		c.t.Log("full links need root and /dev/net/tun")
		return
	}
	rule := network.Rule{Rate: (64 + random.IntN(64)) << 10}
	for _, b := range c.Brokers {
		c.links.Set(c.links.Hosts[b], c.links.Hosts[c.gateway], rule)
	}
	defer c.links.Heal()
	want := c.countReceived() + 2000
	proctest.Eventually(c.t, func() error {
		if got := c.countReceived(); got < want {
			return fmt.Errorf("on full links, %d of %d records have arrived", got, want)
		}
		return nil
	})
}

func (c *catchUp) countReceived() (n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, receipts := range c.received {
		n += len(receipts)
	}
	return n
}

// pauseClients stops all subscribers at once, like a frozen worker.
func (c *catchUp) pauseClients(random *rand.Rand) {
	c.frozen.Lock()
	defer c.frozen.Unlock()
	c.awaitRecords(1000 + random.IntN(3000))
}

func (c *catchUp) reshard(*rand.Rand) {
	count := 5 - *proctest.AwaitActive(c.t, c.owner, stream).OpenShardCount // two and three in turn
	succeed(c.t, c.owner.UpdateShardCount, &kinesis.UpdateShardCountInput{
		StreamName: new(stream), TargetShardCount: &count, ScalingType: types.ScalingTypeUniformScaling,
	})
	proctest.AwaitShards(c.t, c.owner, stream, count)
}

func (c *catchUp) trim(random *rand.Rand) {
	before := time.Now().Add(-time.Duration(random.Int64N(int64(fallBehindFor / 2))))
	c.mu.Lock()
	c.trims = append(c.trims, trim{before: before, began: time.Now()})
	c.mu.Unlock()
	_, err := c.Operate(c.t.Context(), "stream", "trim", stream, "--before", before.UTC().Format(time.RFC3339Nano), "--yes")
	must(c.t, err)
}

// write puts about 1 MB per second, one call after another.
func (c *catchUp) write(ctx context.Context) {
	for !c.calm.Load() && wait.For(ctx, 40*time.Millisecond) == nil {
		entries := make([]types.PutRecordsRequestEntry, 20)
		for i := range entries {
			entries[i] = types.PutRecordsRequestEntry{PartitionKey: new(crand.Text()), Data: make([]byte, 2000)}
			crand.Read(entries[i].Data)
		}
		began := time.Now()
		out, err := c.owner.PutRecords(ctx, &kinesis.PutRecordsInput{StreamName: new(stream), Records: entries})
		if ctx.Err() != nil {
			return
		}
		if err != nil || *out.FailedRecordCount > 0 {
			c.t.Errorf("a put failed: %v", err)
			return
		}
		c.mu.Lock()
		for i, r := range out.Records {
			c.stored[*r.ShardId] = append(c.stored[*r.ShardId], storedRecord{*r.SequenceNumber, *entries[i].PartitionKey, began})
		}
		c.mu.Unlock()
	}
}

func (c *catchUp) countStored() (n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, records := range c.stored {
		n += len(records)
	}
	return n
}

// awaitRecords waits until n more records are stored.
func (c *catchUp) awaitRecords(n int) {
	want := c.countStored() + n
	proctest.Eventually(c.t, func() error {
		if got := c.countStored(); got < want {
			return fmt.Errorf("%d of %d records are stored", got, want)
		}
		return nil
	})
}

// startReader follows a shard and then its children, unless the consumer has done so already.
func (c *catchUp) startReader(ctx context.Context, id consumerShard) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, started := c.received[id]; started {
		return
	}
	c.received[id] = nil
	random := rand.New(rand.NewPCG(c.seed, uint64(len(c.received))))
	c.running.Go(func() {
		position := &types.StartingPosition{Type: types.ShardIteratorTypeTrimHorizon}
		for {
			children := c.subscribeOnce(ctx, id, position, random)
			for _, child := range children {
				c.startReader(ctx, consumerShard{id.arn, *child.ShardId})
			}
			if children != nil || wait.For(ctx, time.Second) != nil {
				return
			}
		}
	})
}

// subscribeOnce advances position until the subscription ends for any reason. It returns the children at the end of the shard.
func (c *catchUp) subscribeOnce(ctx context.Context, id consumerShard, position *types.StartingPosition, random *rand.Rand) []types.ChildShard {
	out, err := c.subscriber(*c.key.Load()).SubscribeToShard(ctx, &kinesis.SubscribeToShardInput{
		ConsumerARN: &id.arn, ShardId: &id.shard, StartingPosition: position,
	})
	if err != nil {
		return nil
	}
	events := out.GetStream()
	defer events.Close()
	wasBehind := false
	for e := range events.Events() {
		event := e.(*types.SubscribeToShardEventStreamMemberSubscribeToShardEvent).Value
		c.frozen.RLock()
		c.mu.Lock()
		for _, r := range event.Records {
			c.received[id] = append(c.received[id], receipt{*r.SequenceNumber, *r.PartitionKey, time.Now()})
		}
		c.mu.Unlock()
		c.frozen.RUnlock()
		if len(event.ChildShards) > 0 {
			return event.ChildShards
		}
		*position = types.StartingPosition{Type: types.ShardIteratorTypeAfterSequenceNumber, SequenceNumber: event.ContinuationSequenceNumber}
		if behind := *event.MillisBehindLatest; behind >= 5000 {
			wasBehind = true
		} else if behind == 0 && wasBehind {
			wasBehind = false
			c.caughtUp.Add(1)
		}
		if !c.calm.Load() && random.IntN(60) == 0 {
			_ = wait.For(ctx, fallBehindFor)
		}
	}
	return nil
}

func (c *catchUp) allHaveTheLastRecords() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for id, received := range c.received {
		stored := c.stored[id.shard]
		if len(stored) == 0 {
			continue
		}
		last := stored[len(stored)-1]
		if (len(received) == 0 || received[len(received)-1].sequence != last.sequence) && !c.wasTrimmed(last, time.Now()) {
			return fmt.Errorf("%s lacks the last record of %s", id.arn, id.shard)
		}
		for shard := range c.stored {
			if _, started := c.received[consumerShard{id.arn, shard}]; !started {
				return fmt.Errorf("%s has not reached %s", id.arn, shard)
			}
		}
	}
	return nil
}

// wasTrimmed reports whether a trim may have removed a record by a certain time.
func (c *catchUp) wasTrimmed(r storedRecord, by time.Time) bool {
	const clockError = 100 * time.Millisecond // of cluster time
	for _, trim := range c.trims {
		if r.putBegan.Before(trim.before.Add(clockError)) && trim.began.Before(by) {
			return true
		}
	}
	return false
}

func (c *catchUp) check() {
	c.mu.Lock()
	defer c.mu.Unlock()
	skipped := 0
	for id, received := range c.received {
		stored := c.stored[id.shard]
		for i, r := range received {
			for len(stored) > 0 && stored[0].sequence != r.sequence && c.wasTrimmed(stored[0], r.at) {
				stored = stored[1:]
				skipped++
			}
			if len(stored) == 0 || stored[0].sequence != r.sequence || stored[0].key != r.key {
				c.t.Errorf("%s, %s: record %d is %v, want %v", id.arn, id.shard, i, r, stored[:min(1, len(stored))])
				break
			}
			stored = stored[1:]
		}
	}
	c.t.Logf("%d readers caught up %d times, and skipped %d trimmed records", len(c.received), c.caughtUp.Load(), skipped)
}
