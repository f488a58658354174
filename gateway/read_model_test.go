package gateway

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aws/smithy-go/eventstream"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// This model runs two consumers, one with GetRecords and one with
// subscriptions. They read a stream from its start and follow each closed shard
// to its children. Meanwhile the test puts records, reshards, toggles
// encryption, moves leaders, and breaks the metadata watch. Each consumer must
// see every record once, in order per key.

type readWorld struct {
	t       *testing.T
	broker  *fakeBroker
	stream  uint64
	handler http.Handler

	mu     sync.Mutex // protects random
	random *rand.Rand
}

func (w *readWorld) draw(n int) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.random.IntN(n)
}

func (w *readWorld) pause(most time.Duration) { time.Sleep(time.Duration(w.draw(int(most)))) }

// send makes a call and retries it after a 5xx, as an SDK would.
func (w *readWorld) send(op string, in m) *httptest.ResponseRecorder {
	body, err := json.Marshal(in)
	if err != nil {
		w.t.Error(err)
	}
	for {
		r := httptest.NewRequest(http.MethodPost, "/", bytes.NewReader(body))
		r.Header.Set("X-Amz-Target", "Kinesis_20131202."+op)
		r.Header.Set("Content-Type", "application/x-amz-json-1.1")
		a := httptest.NewRecorder()
		w.handler.ServeHTTP(a, r)
		if a.Code < 500 {
			if a.Code != 200 {
				w.t.Errorf("%s %s: %d %s", op, body, a.Code, a.Body)
			}
			return a
		}
		w.pause(100 * time.Millisecond)
	}
}

func (w *readWorld) call(op string, in m) (out m) {
	if a := w.send(op, in); a.Body.Len() > 0 {
		if err := json.Unmarshal(a.Body.Bytes(), &out); err != nil {
			w.t.Error(err)
		}
	}
	return out
}

// write puts records one after another, and returns them by their hash keys.
func (w *readWorld) write(requests int) map[string][]string {
	stored := make(map[string][]string)
	for n := range requests {
		var records []m
		for i := range 1 + w.draw(4) {
			hash := stream.HashKey{Hi: uint64(w.draw(8)) << 61, Lo: 1}.String()
			data := fmt.Sprintf("%d-%d", n, i)
			records = append(records, m{"PartitionKey": hash, "ExplicitHashKey": hash, "Data": []byte(data)})
			stored[hash] = append(stored[hash], data)
		}
		if out := w.call("PutRecords", m{"StreamName": "s", "Records": records}); out["FailedRecordCount"] != 0.0 {
			w.t.Errorf("%v", out)
		}
		w.pause(100 * time.Millisecond)
	}
	return stored
}

// disturb applies one random fault or change to the cluster.
func (w *readWorld) disturb() {
	f := w.broker
	f.mu.Lock()
	shards := f.shards[w.stream]
	f.mu.Unlock()
	number := uint32(w.draw(len(shards)))
	switch w.draw(6) {
	case 0:
		open := 0
		for _, s := range shards {
			if s.State == pb.ShardState_SHARD_STATE_OPEN {
				open++
			}
		}
		least := (open + 1) / 2
		f.mu.Lock()
		_, e := f.reshardLocked(&pb.Reshard{
			StreamId: w.stream, Kind: pb.ReshardKind_RESHARD_KIND_COUNT, TargetCount: uint32(least + w.draw(min(2*open, 5)-least+1)),
		})
		f.publishLocked(e)
		f.mu.Unlock()
	case 1:
		if len(shards[number].Replicas) == 0 {
			return
		}
		f.editShard(w.stream, number, func(s *pb.Shard) {
			s.Epoch++
			s.Replicas = []*pb.Replica{{Id: s.Leader, NodeId: []string{"n1", "n2"}[w.draw(2)]}}
		})
	case 2:
		f.breakTails([]stream.Kind{stream.NotLeader, stream.Unavailable, stream.Timeout, stream.NotFound}[w.draw(4)])
	case 3:
		f.breakWatches()
	case 4: // simulate a new leader whose high watermark is still too low
		f.mu.Lock()
		log := f.logs[stream.ShardID{Stream: stream.StreamID(w.stream), Number: number}]
		f.mu.Unlock()
		if log != nil && log.end > 2 {
			f.hide(w.stream, number, 2)
			w.pause(500 * time.Millisecond)
			f.hide(w.stream, number, 0)
		}
	case 5:
		w.call([]string{"StartStreamEncryption", "StopStreamEncryption"}[w.draw(2)], m{"StreamName": "s", "EncryptionType": "KMS", "KeyId": "k"})
	}
}

// modelConsumer reads all shards, each in a goroutine of its own.
type modelConsumer struct {
	*readWorld
	arn     string // the consumer's ARN, or "" to read with GetRecords
	ended   <-chan struct{}
	running sync.WaitGroup

	mu     sync.Mutex // protects all below
	seen   map[string][]string
	begun  map[string]bool // shards whose reader has started
	closed map[string]bool // shards that were read to their end
}

func (c *modelConsumer) begin(shard string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.begun[shard] {
		return
	}
	c.begun[shard] = true
	c.running.Go(func() {
		var children any
		if c.arn == "" {
			children = c.read(shard)
		} else {
			children = c.subscribe(shard)
		}
		if children == nil {
			return
		}
		c.mu.Lock()
		c.closed[shard] = true
		var next []string
		for _, child := range children.([]any) {
			if !slices.ContainsFunc(child.(m)["ParentShards"].([]any), func(p any) bool { return !c.closed[p.(string)] }) {
				next = append(next, child.(m)["ShardId"].(string))
			}
		}
		c.mu.Unlock()
		for _, s := range next {
			c.begin(s)
		}
	})
}

// take adds the records of an answer or event to c.seen. It returns the last
// record's sequence number, or last if there are no records.
func (c *modelConsumer) take(out m, last string) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, r := range out["Records"].([]any) {
		data, err := base64.StdEncoding.DecodeString(r.(m)["Data"].(string))
		if err != nil {
			c.t.Error(err)
		}
		key := r.(m)["PartitionKey"].(string)
		c.seen[key] = append(c.seen[key], string(data))
		last = r.(m)["SequenceNumber"].(string)
	}
	return last
}

func (c *modelConsumer) isOver() bool {
	select {
	case <-c.ended:
		return true
	default:
		return false
	}
}

// read reads a shard with GetRecords. It returns the shard's children, or nil
// if the test ends first.
func (c *modelConsumer) read(shard string) any {
	at, last := m{"StreamName": "s", "ShardId": shard, "ShardIteratorType": "TRIM_HORIZON"}, ""
	iterator := any(nil)
	for {
		over := c.isOver()
		if iterator == nil {
			iterator = c.call("GetShardIterator", at)["ShardIterator"]
		}
		out := c.call("GetRecords", m{"ShardIterator": iterator, "Limit": 1 + c.draw(10)})
		last = c.take(out, last)
		iterator = out["NextShardIterator"]
		switch {
		case iterator == nil:
			if records := out["Records"].([]any); len(records) > 0 {
				c.t.Errorf("the answer that ends %s has %d records", shard, len(records))
			}
			return out["ChildShards"]
		case over && out["MillisBehindLatest"] == 0.0:
			return nil
		}
		if last != "" && c.draw(4) == 0 { // simulate a restart from a checkpoint
			iterator, at = nil, m{"StreamName": "s", "ShardId": shard, "ShardIteratorType": "AFTER_SEQUENCE_NUMBER", "StartingSequenceNumber": last}
		}
		c.pause(200 * time.Millisecond)
	}
}

// subscribe reads a shard with subscriptions. It returns the shard's children,
// or nil if the test ends first.
func (c *modelConsumer) subscribe(shard string) any {
	at := m{"Type": "TRIM_HORIZON"}
	for {
		over := c.isOver()
		a := c.send("SubscribeToShard", m{"ConsumerARN": c.arn, "ShardId": shard, "StartingPosition": at})
		frames := eventstream.NewDecoder()
		for {
			f, err := frames.Decode(a.Body, nil)
			if err == io.EOF {
				break
			}
			if err != nil {
				c.t.Error(err)
				return nil
			}
			if kind := f.Headers.Get(":event-type"); kind == nil || kind.String() != "SubscribeToShardEvent" {
				continue // the first frame, or an exception
			}
			var out m
			if err := json.Unmarshal(f.Payload, &out); err != nil {
				c.t.Error(err)
			}
			c.take(out, "")
			if children := out["ChildShards"]; children != nil {
				return children
			}
			at = m{"Type": []string{"AT_SEQUENCE_NUMBER", "AFTER_SEQUENCE_NUMBER"}[c.draw(2)], "SequenceNumber": out["ContinuationSequenceNumber"]}
		}
		if over {
			return nil
		}
		c.pause(200 * time.Millisecond)
	}
}

func TestConsumersSeeAllInOrder(t *testing.T) { runSeeds(t, 8, runReadModel) }

func runReadModel(t *testing.T, seed uint64) {
	w := &readWorld{t: t, random: rand.New(rand.NewPCG(seed, 1)), broker: newFakeBroker(time.Now)}
	f := w.broker
	f.addNode("n2")
	fails := func() stream.Kind {
		return []stream.Kind{stream.NotLeader, stream.Unavailable, stream.Offline, stream.Timeout, stream.NotFound, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0}[w.draw(16)]
	}
	f.onRead = func(stream.ShardID) stream.Kind { return fails() }
	f.onTail = func(string, *pb.TailRequest) stream.Kind { return fails() }
	g, err := New(Config{
		Cluster: f, Data: f.data, WatchSilence: time.Hour, KeyProvider: &testProvider{}, NoConsole: true,
		SubscriptionLife: 10 * time.Second, SubscriptionBeat: time.Second, FanOutInterval: 100 * time.Millisecond,
	}, nil)
	must(t, err)
	w.handler = g.Handler()
	w.call("CreateStream", m{"StreamName": "s", "ShardCount": 2})
	w.stream = f.streamID("s")
	now := time.Now()
	f.editStream(w.stream, func(s *pb.Stream) {
		s.Consumers = []*pb.Consumer{{Name: "c", CreatedMs: now.UnixMilli(), Status: pb.ConsumerStatus_CONSUMER_STATUS_ACTIVE}}
	})
	ended := make(chan struct{})
	var consumers []*modelConsumer
	for _, arn := range []string{"", fmt.Sprintf("arn:aws:kinesis:us-east-1:%s:stream/s/consumer/c:%d", testAccount, now.Unix())} {
		c := &modelConsumer{
			readWorld: w, arn: arn, ended: ended,
			seen: make(map[string][]string), begun: make(map[string]bool), closed: make(map[string]bool),
		}
		consumers = append(consumers, c)
		c.begin("shardId-000000000000")
		c.begin("shardId-000000000001")
	}
	var stored map[string][]string
	written := make(chan struct{})
	go func() {
		defer close(written)
		stored = w.write(200)
	}()
	for busy := true; busy; {
		select {
		case <-written:
			busy = false
		case <-time.After(time.Duration(w.draw(int(time.Second)))):
			w.disturb()
		}
	}
	time.Sleep(time.Minute)
	close(ended)
	for _, c := range consumers {
		c.running.Wait()
		for _, key := range slices.Sorted(maps.Keys(stored)) {
			if !slices.Equal(c.seen[key], stored[key]) {
				t.Errorf("consumer %q, key %s:\n%s\nstored:\n%s", c.arn, key, strings.Join(c.seen[key], " "), strings.Join(stored[key], " "))
			}
		}
	}
	if err := g.Shutdown(t.Context()); err != nil {
		t.Error(err)
	}
	t.Logf("%d shards", len(f.shards[w.stream]))
}
