package gateway

import (
	"encoding/json"
	"net/http"
	"reflect"
	"slices"
	"strconv"
	"testing"
	"time"

	"shardstream/gateway/console/hotkeys"
	"shardstream/gateway/console/tail"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

func (e *env) pollTail(name string, in tail.Request) (out tail.Response, status int) {
	e.t.Helper()
	body, _ := json.Marshal(in)
	r := e.request("", "application/json", body)
	r.URL.Path = "/_shardstream/api/streams/" + name + "/tail"
	a := e.do(r)
	must(e.t, json.Unmarshal(a.raw, &out))
	return out, a.status
}

// putNumbers puts the numbers [from, to) into stream s. Even and odd numbers each have one hash key.
func (e *env) putNumbers(from, to int) {
	var data []string
	for i := from; i < to; i++ {
		data = append(data, strconv.Itoa(i))
	}
	for chunk := range slices.Chunk(data, 500) {
		e.ok("PutRecords", lowAndHigh(chunk...))
	}
}

// drainTail polls until the tail has caught up, and checks the order of the records of putNumbers.
func (e *env) drainTail(in tail.Request) (next tail.Request, shown, skipped int) {
	e.t.Helper()
	last := []int{-1, -1}
	for {
		out, status := e.pollTail("s", in)
		if status != http.StatusOK || len(out.Records) > 500 {
			e.t.Fatalf("status %d, %d records", status, len(out.Records))
		}
		for _, r := range out.Records {
			n, _ := strconv.Atoi(string(r.Data))
			if n <= last[n%2] {
				e.t.Fatalf("record %d follows record %d", n, last[n%2])
			}
			last[n%2] = n
		}
		in, shown, skipped = tail.Request{Cursor: out.Cursor}, shown+len(out.Records), skipped+int(out.Skipped)
		if out.Behind == 0 || out.Problem != "" {
			return in, shown, skipped
		}
	}
}

func TestTailAccountsForEveryRecord(t *testing.T) {
	e := newEnv(t)
	e.create("s", 1)
	var at tail.Request
	expect := func(what string, wantShown, wantSkipped int) {
		t.Helper()
		e.clock.advance(time.Minute)
		var shown, skipped int
		if at, shown, skipped = e.drainTail(at); shown != wantShown || skipped != wantSkipped {
			t.Fatalf("%s: %d shown and %d skipped, want %d and %d", what, shown, skipped, wantShown, wantSkipped)
		}
	}
	e.putNumbers(0, 300)
	expect("the latest records", 200, 0)
	afterStart := e.clock.now().UnixMilli()
	expect("an idle stream", 0, 0)
	if reads := e.broker.reads; len(reads) != 1 || !reads[0].ForQueue || !reads[0].Counted {
		t.Errorf("want one read outside the shard's limits, got %v", reads)
	}

	e.broker.leaderAhead = time.Second
	e.putNumbers(300, 310)
	e.broker.leaderAhead = 0
	e.ok("SplitShard", m{"StreamName": "s", "ShardToSplit": "0", "NewStartingHashKey": halfKey})
	e.putNumbers(310, 320)
	e.broker.onRead = func(id stream.ShardID) stream.Kind { return []stream.Kind{stream.Offline, 0, 0}[id.Number] }
	expect("children of an unreadable parent", 0, 0)
	e.broker.onRead = nil
	expect("a parent whose clock was ahead", 20, 0)

	e.putNumbers(320, 2000)
	expect("a burst", 1680, 0)
	e.putNumbers(2000, 5000)
	expect("a flood", 500, 2500)
	at = tail.Request{FromMs: &afterStart}
	expect("a replay", 4700, 0)
}

func TestTailStaysLiveWithLargeRecords(t *testing.T) {
	e := newEnv(t)
	e.broker.fill(t, e.create("s", 1), 22)
	first, _ := e.pollTail("s", tail.Request{})
	if next, _ := e.pollTail("s", tail.Request{Cursor: first.Cursor}); next.Skipped != 16 || next.Behind != 4 {
		t.Errorf("%d skipped and %d behind, want 16 and 4", next.Skipped, next.Behind)
	}
}

func TestTailCaps(t *testing.T) {
	e := newEnv(t)
	e.broker.fill(t, e.create("large", 1), 1)
	e.create("idle", 1)
	large, _ := e.pollTail("large", tail.Request{})
	if r := large.Records[0]; len(r.Data) != 64<<10 || r.Size != 1<<20-1 {
		t.Errorf("got %d of %d bytes", len(r.Data), r.Size)
	}
	idle, _ := e.pollTail("idle", tail.Request{})
	for _, cursor := range [][]byte{large.Cursor, append(idle.Cursor, make([]byte, 100_000)...), []byte("L"), []byte("L\xff")} {
		if _, status := e.pollTail("idle", tail.Request{Cursor: cursor}); status != http.StatusBadRequest {
			t.Errorf("cursor %.20q: status %d", cursor, status)
		}
	}
	for name, allowed := range map[string]int{"large": 8, "idle": 20} {
		e.clock.advance(time.Minute)
		for i := range allowed + 1 {
			if _, status := e.pollTail(name, tail.Request{}); (status == http.StatusTooManyRequests) != (i == allowed) {
				t.Errorf("poll %d of stream %s: status %d", i, name, status)
			}
		}
	}
	e.allReleased()
}

func (e *env) sampleKeys(name, shard string) (out hotkeys.Sample, status int) {
	e.t.Helper()
	r := e.request("", "application/json", nil)
	r.Method, r.URL.Path, r.URL.RawQuery = http.MethodGet, "/_shardstream/api/streams/"+name+"/keys", "shard="+shard
	a := e.do(r)
	must(e.t, json.Unmarshal(a.raw, &out))
	return out, a.status
}

// The fake leader lists no runs, like one whose shard is idle.
func TestSampleCountsLatestKeys(t *testing.T) {
	e := newEnv(t)
	e.create("s", 1)
	e.putNumbers(100, 700)
	e.broker.fill(t, e.create("large", 1), 2)
	routed := hotkeys.KeyCount{Key: "k", Hash: stream.HashPartitionKey([]byte("k")).String(), Records: 1, Bytes: 2}
	for name, want := range map[string][]hotkeys.KeyCount{"s": {{Key: "k", Records: 499, Bytes: 499 * 4}, routed}, "large": {routed}} {
		e.ok("PutRecord", m{"StreamName": name, "PartitionKey": "k", "Data": []byte("x")})
		got, status := e.sampleKeys(name, "0")
		for i := range got.Keys {
			got.Keys[i].Share = 0
		}
		if !reflect.DeepEqual(got.Keys, want) || got.Split != nil {
			text, _ := json.Marshal(got)
			t.Errorf("stream %s: status %d, %s", name, status, text)
		}
	}
	for _, shard := range []string{"", "-1", "1"} {
		if _, status := e.sampleKeys("s", shard); status != http.StatusBadRequest {
			t.Errorf("shard %q: status %d", shard, status)
		}
	}
	e.allReleased()
}

func TestSampleOfAQuietShardCountsLatestKeys(t *testing.T) {
	e := newEnv(t, func(_ *Config, b *fakeBroker) {
		b.editProgress = func(p *pb.ShardProgress) {
			p.Runs = []*pb.BatchRun{{Offset: p.Start, Records: p.HighWatermark - p.Start, Bytes: 10}}
		}
	})
	e.create("s", 1)
	e.putNumbers(0, 100)
	e.clock.advance(time.Minute)
	e.putNumbers(100, 101)
	if got, status := e.sampleKeys("s", "0"); got.Records != 101 || got.NoSplit != hotkeys.TooFewRecords {
		t.Errorf("status %d, %+v", status, got)
	}
	e.allReleased()
}

func TestTailNeedsReadRights(t *testing.T) {
	e := newAuthorizingEnv(t)
	for _, c := range []struct {
		key, stream string
		status      int
	}{{"READER", "orders", 200}, {"READER", "other", 403}, {"READER", "missing", 403}, {"WRITER", "orders", 403}} {
		if _, status := e.as(c.key).pollTail(c.stream, tail.Request{}); status != c.status {
			t.Errorf("%+v: got status %d", c, status)
		}
		if _, status := e.as(c.key).sampleKeys(c.stream, "0"); status != c.status {
			t.Errorf("%+v: the sample got status %d", c, status)
		}
	}
}

func TestReplayFromTimeAhead(t *testing.T) {
	e := newEnv(t)
	e.create("s", 1)
	next, _, _ := e.drainTail(tail.Request{FromMs: new(e.clock.now().UnixMilli() + 1000)})
	e.putNumbers(0, 5)
	next, early, _ := e.drainTail(next)
	e.putNumbers(5, 10)
	e.clock.advance(time.Second)
	e.putNumbers(10, 12)
	if _, late, skipped := e.drainTail(next); early != 0 || late != 2 || skipped != 0 {
		t.Errorf("%d records before the time, %d after it, %d skipped; want 0, 2 and 0", early, late, skipped)
	}
}

// TestTailLimitsEachRead checks that an unresponsive leader can't hold a poll for the whole request timeout.
func TestTailLimitsEachRead(t *testing.T) {
	e := newEnv(t, func(c *Config, _ *fakeBroker) { c.RequestTimeout = time.Minute })
	e.broker.fill(t, e.create("s", 1), 1)
	e.pollTail("s", tail.Request{})
	e.broker.mu.Lock()
	defer e.broker.mu.Unlock()
	if deadline := e.broker.readDeadline; deadline.IsZero() || time.Until(deadline) > 10*time.Second {
		t.Errorf("the read may last until %v", deadline)
	}
}
