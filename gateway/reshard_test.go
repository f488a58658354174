package gateway

import (
	"bytes"
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"shardstream/gateway/kinesis/token"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
	"shardstream/test/harness/form"
)

const halfKey = "170141183460469231731687303715884105728"

// shapeOf formats a listed shard, such as "s4<s3+s1.". The parents follow "<",
// and a final "." means closed. Shard 0 is "s".
func shapeOf(s any) string {
	sh := s.(m)
	short := func(id any) string { return strings.TrimLeft(id.(string)[8:], "0") }
	out := "s" + short(sh["ShardId"])
	if p := sh["ParentShardId"]; p != nil {
		out += "<s" + short(p)
	}
	if p := sh["AdjacentParentShardId"]; p != nil {
		out += "+s" + short(p)
	}
	if sh["SequenceNumberRange"].(m)["EndingSequenceNumber"] != nil {
		out += "."
	}
	return out
}

func shapesOf(shards any) string {
	var all []string
	for _, s := range shards.([]any) {
		all = append(all, shapeOf(s))
	}
	return strings.Join(all, " ")
}

// shows checks a stream's status and shards in DescribeStream, ListShards and
// DescribeStreamSummary.
func (e *env) shows(name, status, all, latest string, open int) {
	e.t.Helper()
	d := e.ok("DescribeStream", m{"StreamName": name})["StreamDescription"].(m)
	if got := shapesOf(d["Shards"]); got != all || d["StreamStatus"] != status {
		e.t.Errorf("DescribeStream: %v, %s, want %s, %s", d["StreamStatus"], got, status, all)
	}
	if got := shapesOf(e.ok("ListShards", m{"StreamName": name})["Shards"]); got != all {
		e.t.Errorf("ListShards: %s, want %s", got, all)
	}
	if got := shapesOf(e.ok("ListShards", m{"StreamName": name, "ShardFilter": m{"Type": "AT_LATEST"}})["Shards"]); got != latest {
		e.t.Errorf("AT_LATEST: %s, want %s", got, latest)
	}
	s := e.ok("DescribeStreamSummary", m{"StreamName": name})["StreamDescriptionSummary"].(m)
	if s["OpenShardCount"] != json.Number(fmt.Sprint(open)) || s["StreamStatus"] != status {
		e.t.Errorf("summary: %v", s)
	}
}

// TestReshardShows checks that lists show the old shards until all parents of a reshard are closed.
func TestReshardShows(t *testing.T) {
	e := newEnv(t, func(c *Config, f *fakeBroker) {
		c.TransitionDelay = time.Minute
		f.resharding = true
	})
	id := e.create("s", 2)
	over := func(all, latest string, open int) {
		t.Helper()
		if after := e.broker.stream(id).TransitionAfterMs; after != e.clock.now().Add(time.Minute).UnixMilli() {
			t.Errorf("transition after %d", after)
		}
		e.broker.seal(id)
		before := e.broker.stream(id).Reshard
		e.refused("SplitShard", m{"StreamName": "s", "ShardToSplit": "0", "NewStartingHashKey": "2"}, riu,
			"Stream s under account 123456789012 not ACTIVE, instead in state UPDATING")
		if before != e.broker.stream(id).Reshard {
			t.Error("the refused SplitShard changed the reshard")
		}
		e.broker.finish(id)
		e.shows("s", "ACTIVE", all, latest, open)
	}
	if a := e.call("SplitShard", m{"StreamName": "s", "ShardToSplit": "shardId-000000000000", "NewStartingHashKey": "2"}); a.status != 200 || len(a.raw) != 0 {
		t.Fatalf("%d %s", a.status, a.raw)
	}
	e.shows("s", "UPDATING", "s s1", "s s1", 2)
	over("s. s1 s2<s s3<s", "s1 s2<s s3<s", 3)

	if a := e.callCBOR("MergeShards", m{"StreamARN": "arn:aws:kinesis:us-east-1:123456789012:stream/s", "ShardToMerge": "3", "AdjacentShardToMerge": "shard-1"}); a.status != 200 || len(a.raw) != 0 {
		t.Fatalf("%d %s", a.status, a.raw)
	}
	e.shows("s", "UPDATING", "s. s1 s2<s s3<s", "s1 s2<s s3<s", 3)
	over("s. s1. s2<s s3<s. s4<s3+s1", "s2<s s4<s3+s1", 2)

	out := e.ok("UpdateShardCount", m{"StreamName": "s", "TargetShardCount": 3, "ScalingType": "UNIFORM_SCALING"})
	want := m{
		"StreamName": "s", "StreamARN": "arn:aws:kinesis:us-east-1:123456789012:stream/s",
		"CurrentShardCount": json.Number("2"), "TargetShardCount": json.Number("3"),
	}
	if !reflect.DeepEqual(out, want) {
		t.Errorf("%v", out)
	}
	over("s. s1. s2<s. s3<s. s4<s3+s1. s5<s2 s6<s2. s7<s4. s8<s4 s9<s6+s7", "s5<s2 s8<s4 s9<s6+s7", 3)
}

func (f *fakeBroker) refuseNext(r *pb.CommandResult) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.refuse = r
}

func TestReshardRefusals(t *testing.T) {
	e := newEnv(t)
	e.create("s", 2)
	split := m{"StreamName": "s", "ShardToSplit": "shardId-1", "NewStartingHashKey": "7"}
	e.broker.refuseNext(refusal(stream.NotFound))
	e.call("SplitShard", split).mustBe(t, 400, rnf, "Stream s under account 123456789012 not found.")

	e.broker.refuseNext(&pb.CommandResult{Error: pb.ErrorKind(stream.LimitExceeded), Refusal: pb.Refusal_REFUSAL_SHARD_QUOTA, Current: 3, Limit: 4, Additional: 5})
	e.call("SplitShard", split).mustBe(t, 400, lee,
		"This request would exceed the shard limit for the account 123456789012 in us-east-1. Current shard count for the account: 3. Limit: 4. Number of additional shards that would have resulted from this request: 5. Refer to the AWS Service Limits page (http://docs.aws.amazon.com/general/latest/gr/aws_service_limits.html) for current limits and how to request higher limits.")

	// A key of 2^128 or more is outside every shard.
	e.broker.refuseNext(&pb.CommandResult{Error: pb.ErrorKind(stream.Invalid), Refusal: pb.Refusal_REFUSAL_SPLIT_POINT, Shard: 1})
	a := e.call("SplitShard", m{"StreamName": "s", "ShardToSplit": "1", "NewStartingHashKey": "340282366920938463463374607431768211456"})
	if a.status != 400 || !strings.HasPrefix(fmt.Sprint(a.body["message"]), "NewStartingHashKey 340282366920938463463374607431768211456 used in SplitShard() on shard") {
		t.Errorf("%d %s", a.status, a.raw)
	}
	if c := e.broker.proposed; c.SplitAtHi != stream.MaxHashKey.Hi || c.SplitAtLo != stream.MaxHashKey.Lo {
		t.Errorf("proposed %v", c)
	}
}

// TestPassingShards checks that the gateway reads the passing shards of an UpdateShardCount
// without a broker, because they have no replicas.
func TestPassingShards(t *testing.T) {
	e := newEnv(t)
	id := e.create("s", 2)
	e.ok("UpdateShardCount", m{"StreamName": "s", "TargetShardCount": 3, "ScalingType": "UNIFORM_SCALING"})
	e.clock.advance(time.Hour)
	e.broker.onRead = func(s stream.ShardID) stream.Kind {
		t.Errorf("the gateway called a broker for shard %d", s.Number)
		return stream.Offline
	}
	const passing = "shardId-000000000003" // the splits create shards 2 to 5, then 3 and 4 merge into 6
	if s := e.g.service.Metacache.Load().Stream(id).Shard(3); len(s.Replicas) != 0 || s.State != pb.ShardState_SHARD_STATE_CLOSED {
		t.Fatalf("shard 3 is %v", s)
	}
	listed := e.ok("ListShards", m{"StreamName": "s"})["Shards"].([]any)[3].(m)["SequenceNumberRange"].(m)
	for _, r := range []m{
		{"ShardIteratorType": "TRIM_HORIZON"},
		{"ShardIteratorType": "LATEST"},
		{"ShardIteratorType": "AT_TIMESTAMP", "Timestamp": 1},
		{"ShardIteratorType": "AT_SEQUENCE_NUMBER", "StartingSequenceNumber": listed["StartingSequenceNumber"]},
		{"ShardIteratorType": "AFTER_SEQUENCE_NUMBER", "StartingSequenceNumber": listed["EndingSequenceNumber"]},
	} {
		out := e.read(e.iterator("s", passing, r["ShardIteratorType"].(string), r), nil)
		children, _ := out["ChildShards"].([]any)
		if out["NextShardIterator"] != nil || len(out["Records"].([]any)) != 0 || len(children) != 1 {
			t.Fatalf("%v: %v", r, out)
		}
		if c := children[0].(m); c["ShardId"] != "shardId-000000000006" || !reflect.DeepEqual(c["ParentShards"], []any{passing, "shardId-000000000004"}) {
			t.Errorf("%v: %v", r, c)
		}
	}
}

// TestShardListsCoverOnce checks that for any timestamp, the listed shards cover the hash space
// exactly once. That must hold across reshards and expiry, and if the gateway's clock lags.
func TestShardListsCoverOnce(t *testing.T) {
	form.Slow(t)
	e := newEnv(t)
	id := e.create("s", 2)
	start := e.clock.now()
	moments := []int64{start.UnixMilli()}
	for i, target := range []int{3, 4, 2, 3} {
		if i > 0 { // the first reshard happens in the stream's creation second
			e.clock.advance(7 * time.Hour)
		}
		e.ok("UpdateShardCount", m{"StreamName": "s", "TargetShardCount": target, "ScalingType": "UNIFORM_SCALING"})
		for _, s := range e.g.service.Metacache.Load().Stream(id).Shards {
			moments = append(moments, s.CreatedMs, s.ClosedMs)
		}
	}
	covers := func(filter m) {
		t.Helper()
		if at, ok := filter["Timestamp"].(int64); ok {
			filter["Timestamp"] = float64(max(at, 0)) / 1000
		}
		v := e.g.service.Metacache.Load().Stream(id)
		var keys []stream.HashRange
		for _, s := range e.ok("ListShards", m{"StreamName": "s", "ShardFilter": filter})["Shards"].([]any) {
			number, _ := stream.ParseShardName(s.(m)["ShardId"].(string))
			keys = append(keys, metadata.HashRange(v.Shard(number)))
		}
		at, more := stream.HashKey{}, true
		for range keys {
			for _, r := range keys {
				if more && r.Start == at {
					at, more = r.End.Next(), r.End != stream.MaxHashKey
				}
			}
		}
		total := stream.HashKey{}
		for _, r := range keys {
			total = total.Add(r.End.Sub(r.Start)).Next()
		}
		if more || total != (stream.HashKey{}) { // 2^128 wraps to 0
			t.Errorf("%v at %v: %v", filter, e.clock.now(), keys)
		}
	}
	all := func() {
		t.Helper()
		covers(m{"Type": "AT_LATEST"})
		covers(m{"Type": "AT_TRIM_HORIZON"})
		for _, at := range moments {
			for d := int64(-1); d <= 1; d++ {
				covers(m{"Type": "AT_TIMESTAMP", "Timestamp": at + d})
			}
		}
	}
	all()
	// Move the end of the retention across each creation and closing time.
	const day = 24 * time.Hour
	for _, at := range moments {
		for d := int64(-1); d <= 1; d++ {
			if ms := at + d + day.Milliseconds(); ms > e.clock.now().UnixMilli() {
				e.clock.ms.Store(ms)
				all()
			}
		}
	}
	// The metadata expires shards that are still within retention by the
	// gateway's clock.
	e.clock.ms.Store(start.Add(day).UnixMilli())
	for n, s := range e.g.service.Metacache.Load().Stream(id).Shards {
		if s.ClosedMs > 0 && s.ClosedMs < start.Add(8*time.Hour).UnixMilli() {
			e.broker.expire(id, uint32(n))
		}
	}
	all()
	a := e.call("GetShardIterator", m{"StreamName": "s", "ShardId": "0", "ShardIteratorType": "LATEST"})
	a.mustBe(t, 400, rnf, "Shard shardId-000000000000 in stream s under account 123456789012 does not exist")
}

// TestIteratorOfUnknownShard checks that an iterator from a gateway with newer metadata works before
// this gateway knows the shard.
func TestIteratorOfUnknownShard(t *testing.T) {
	e := newEnv(t)
	id := e.create("s", 1)
	e.put("s", "k", "0")
	e.broker.mu.Lock()
	e.broker.lags = true
	e.broker.reshardLocked(&pb.Reshard{StreamId: id, Kind: pb.ReshardKind_RESHARD_KIND_SPLIT, SplitAtLo: 2})
	e.broker.publishLocked(&pb.MetadataEvent{Streams: []*pb.Stream{e.broker.streams[id]}, Shards: e.broker.shards[id]})
	e.broker.mu.Unlock()
	i := token.Iterator{Shard: stream.ShardID{Stream: stream.StreamID(id), Number: 2}, Name: "s"}
	text, failure := e.g.service.Tokens.SealIterator(e.g.service.Metacache.Load(), i)
	if failure != nil {
		t.Fatal(failure)
	}
	if out := e.read(text, nil); out["NextShardIterator"] == nil {
		t.Errorf("%v", out)
	}
}

func (f *fakeBroker) logged(id uint64, number uint32) string {
	f.mu.Lock()
	defer f.mu.Unlock()
	var all []string
	for _, b := range f.logs[stream.ShardID{Stream: stream.StreamID(id), Number: number}].batches {
		b, _ = b.Plain() // the gateway has built it
		for _, r := range b.Records() {
			all = append(all, string(r.Data))
		}
	}
	return strings.Join(all, " ")
}

func (e *env) logs(id uint64, want ...string) {
	e.t.Helper()
	for n, w := range want {
		if got := e.broker.logged(id, uint32(n)); got != w {
			e.t.Errorf("shard %d has %q, want %q", n, got, w)
		}
	}
}

// lowAndHigh returns a PutRecords input whose records alternate between the
// lower and the upper half of the hash space.
func lowAndHigh(data ...string) m {
	records := make([]m, len(data))
	for i, d := range data {
		records[i] = m{"PartitionKey": "k", "Data": []byte(d), "ExplicitHashKey": []string{"0", halfKey}[i%2]}
	}
	return m{"StreamName": "s", "Records": records}
}

// places returns the shard number of each result, one digit per record.
func places(out m) (shards string) {
	for _, r := range out["Records"].([]any) {
		shards += r.(m)["ShardId"].(string)[19:]
	}
	return shards
}

func splitHalf(f *fakeBroker, id uint64) {
	_, e := f.reshardLocked(&pb.Reshard{StreamId: id, Kind: pb.ReshardKind_RESHARD_KIND_SPLIT, SplitAtHi: 1 << 63})
	f.publishLocked(e)
}

// TestPutWaitsForChildren checks that records for a sealing shard wait, and then go to its children.
func TestPutWaitsForChildren(t *testing.T) {
	registry := prometheus.NewRegistry()
	e := newEnv(t, func(c *Config, f *fakeBroker) {
		f.resharding = true
		c.Registerer = registry
		c.OfflineWait = 1 // must not limit the wait for a sealing shard
	})
	id := e.create("s", 1)
	e.ok("PutRecords", lowAndHigh("a", "b"))
	e.ok("SplitShard", m{"StreamName": "s", "ShardToSplit": "0", "NewStartingHashKey": halfKey})
	e.ok("PutRecords", lowAndHigh("c", "d")) // the parent still takes records
	e.broker.seal(id)
	appends := len(e.broker.appends)
	done := make(chan answer)
	go func() { done <- e.call("PutRecords", lowAndHigh("e", "f", "g", "h")) }()
	eventually(t, "the gateway has retried three times", func() bool {
		retries := 0.0
		for _, n := range shown(t, registry, "shardstream_gateway_retries_total") {
			retries += n
		}
		return retries >= 3
	})
	e.broker.mu.Lock()
	if len(e.broker.appends) != appends {
		t.Error("the gateway sent records to a sealing shard")
	}
	e.broker.mu.Unlock()
	e.broker.finish(id)
	if a := <-done; a.status != 200 || places(a.body) != "1212" {
		t.Errorf("%d %s", a.status, a.raw)
	}
	e.logs(id, "a b c d", "e g", "f h")
	for _, b := range e.broker.appends[appends].Batches {
		if b.Repeat {
			t.Error("a first attempt is marked as a repeat")
		}
	}
}

// TestLeaderSealsBeforeTheGatewayKnows checks that records that a sealing leader refused go to the
// children without a FindRepeat.
func TestLeaderSealsBeforeTheGatewayKnows(t *testing.T) {
	e := newEnv(t, func(_ *Config, f *fakeBroker) { f.resharding = true })
	id := e.create("s", 1)
	refusals := 0
	e.broker.onAppend = func(_ string, s stream.ShardID) (stream.Kind, error) {
		if s.Number > 0 {
			return 0, nil
		}
		if refusals++; refusals == 2 {
			splitHalf(e.broker, id)
			e.broker.publishLocked(e.broker.finishLocked(id))
		}
		return stream.Unavailable, nil
	}
	if out := e.ok("PutRecords", lowAndHigh("a", "b")); places(out) != "12" {
		t.Errorf("%v", out)
	}
	e.logs(id, "", "a", "b")
	if len(e.broker.finds) != 0 {
		t.Errorf("FindRepeat calls: %v", e.broker.finds)
	}
	for i, r := range e.broker.appends {
		for _, b := range r.Batches {
			if b.Repeat != (i > 0) {
				t.Errorf("append %d: repeat %v", i, b.Repeat)
			}
		}
	}
}

// TestLostAnswerAndSplit loses an Append's answer and then splits the shard. The children get the
// records only if the parent has not stored them (I22).
func TestLostAnswerAndSplit(t *testing.T) {
	for _, stored := range []bool{true, false} {
		e := newEnv(t)
		id := e.create("s", 1)
		e.put("s", "k", "before")
		e.broker.loses = func(in *pb.AppendRequest) bool {
			e.broker.loses = nil
			if !stored {
				e.broker.logs[stream.ShardID{Stream: stream.StreamID(id)}] = &fakeLog{}
			}
			splitHalf(e.broker, id)
			return true
		}
		silent := 2
		e.broker.onFind = func(stream.ShardID) stream.Kind {
			if silent--; silent >= 0 {
				return []stream.Kind{stream.NotLeader, stream.Unavailable}[silent]
			}
			return 0
		}
		out := e.ok("PutRecords", lowAndHigh("a", "b", "c"))
		if stored {
			if places(out) != "000" {
				t.Errorf("%v", out)
			}
			e.logs(id, "before a b c", "", "")
			// The put's sequence numbers must match those that a read returns.
			read := e.read(e.iterator("s", "0", "TRIM_HORIZON", nil), nil)["Records"].([]any)
			for i, r := range out["Records"].([]any) {
				if r.(m)["SequenceNumber"] != read[i+1].(m)["SequenceNumber"] {
					t.Errorf("record %d: %v, read as %v", i, r, read[i+1])
				}
			}
		} else {
			if places(out) != "121" {
				t.Errorf("%v", out)
			}
			e.logs(id, "", "a c", "b")
		}
		if len(e.broker.finds) != 3 {
			t.Errorf("FindRepeat calls: %v", e.broker.finds)
		}
	}
}

// TestLostAnswerAndMerge loses an Append's answer and then merges two shards. Only one parent has
// stored its records.
func TestLostAnswerAndMerge(t *testing.T) {
	e := newEnv(t)
	id := e.create("s", 2)
	e.broker.onAppend = func(_ string, s stream.ShardID) (stream.Kind, error) {
		if s.Number == 1 {
			return stream.NotLeader, nil // the gateway cannot tell whether the leader appended
		}
		return 0, nil
	}
	e.broker.loses = func(*pb.AppendRequest) bool {
		e.broker.loses = nil
		_, ev := e.broker.reshardLocked(&pb.Reshard{StreamId: id, Kind: pb.ReshardKind_RESHARD_KIND_MERGE, AdjacentShard: 1})
		e.broker.publishLocked(ev)
		return true
	}
	if out := e.ok("PutRecords", lowAndHigh("a", "b", "c", "d")); places(out) != "0202" {
		t.Errorf("%v", out)
	}
	e.logs(id, "a c", "", "b d")
}

// TestSilentParent checks that if a parent cannot answer FindRepeat, its records fail instead of
// going to a child. The request's records for other shards succeed.
func TestSilentParent(t *testing.T) {
	e := newEnv(t, func(c *Config, _ *fakeBroker) { c.RequestTimeout = 500 * time.Millisecond })
	id := e.create("s", 2)
	e.broker.loses = func(*pb.AppendRequest) bool {
		e.broker.loses = nil
		// A retry can arrive before the gateway knows of the split.
		e.broker.onAppend = func(_ string, s stream.ShardID) (stream.Kind, error) {
			return map[uint32]stream.Kind{0: stream.NotLeader}[s.Number], nil
		}
		// Shard 1 does not split, and loses its batch.
		e.broker.logs[stream.ShardID{Stream: stream.StreamID(id), Number: 1}] = &fakeLog{}
		_, ev := e.broker.reshardLocked(&pb.Reshard{StreamId: id, Kind: pb.ReshardKind_RESHARD_KIND_SPLIT, SplitAtLo: 2})
		e.broker.publishLocked(ev)
		return true
	}
	e.broker.onFind = func(stream.ShardID) stream.Kind { return stream.Corrupt }
	out := e.ok("PutRecords", lowAndHigh("a", "b"))["Records"].([]any)
	if out[0].(m)["ErrorCode"] != "InternalFailure" || out[1].(m)["ShardId"] != "shardId-000000000001" {
		t.Errorf("%v", out)
	}
	e.logs(id, "a", "b", "", "")
}

// TestSDKRetryAfterReshard checks that an SDK's retry after two reshards gets the first attempt's
// results. An hour later, the gateway no longer asks the closed shards.
func TestSDKRetryAfterReshard(t *testing.T) {
	e := newEnv(t)
	id := e.create("s", 1)
	put := func(in m, attempt int, invocation string) m {
		t.Helper()
		a := e.call("PutRecords", in, "Amz-Sdk-Invocation-Id", invocation, "Amz-Sdk-Request", fmt.Sprintf("attempt=%d; max=3", attempt))
		if a.status != 200 || a.body["FailedRecordCount"] != json.Number("0") {
			t.Fatalf("%d %s", a.status, a.raw)
		}
		return a.body
	}
	const one, two = "11111111-2222-3333-4444-555555555555", "11111111-2222-3333-4444-666666666666"
	first := put(lowAndHigh("a", "b"), 1, one)
	e.clock.advance(2 * time.Second)
	// Reshard twice. The second reshard has passing shards.
	for _, n := range []int{2, 3} {
		e.ok("UpdateShardCount", m{"StreamName": "s", "TargetShardCount": n, "ScalingType": "UNIFORM_SCALING"})
		e.clock.advance(2 * time.Second)
	}
	if again := put(lowAndHigh("a", "b"), 2, one); !reflect.DeepEqual(again, first) {
		t.Errorf("%v, want %v", again, first)
	}
	if len(e.broker.finds) != 1 { // only shard 0 has records
		t.Errorf("FindRepeat calls: %v", e.broker.finds)
	}
	e.logs(id, "a b", "", "")
	for range 2 { // first attempts share one call for the list of retries
		put(lowAndHigh("c", "d"), 1, two)
	}
	if len(e.broker.finds) != 2 {
		t.Errorf("first attempts asked %v", e.broker.finds[1:])
	}
	put(lowAndHigh("c", "d"), 2, two) // a retry asks the parent again
	e.clock.advance(time.Hour)
	put(lowAndHigh("e", "f"), 2, one)
	if len(e.broker.finds) != 3 {
		t.Errorf("FindRepeat calls: %v", e.broker.finds)
	}
}

// TestPutRecordAcrossReshard checks that a PutRecord whose answer is lost before a split is stored
// once.
func TestPutRecordAcrossReshard(t *testing.T) {
	e := newEnv(t)
	id := e.create("s", 1)
	e.broker.loses = func(*pb.AppendRequest) bool {
		e.broker.loses = nil
		splitHalf(e.broker, id)
		return true
	}
	if out := e.put("s", "k", "a"); out["ShardId"] != "shardId-000000000000" {
		t.Errorf("%v", out)
	}
	var all bytes.Buffer
	for n := range uint32(3) {
		all.WriteString(e.broker.logged(id, n))
	}
	if all.String() != "a" {
		t.Errorf("stored %q", all.String())
	}
}

// TestRefusedPutStoresNothing checks that a record with invalid data fails the whole request, even if
// that record's shard is sealing.
func TestRefusedPutStoresNothing(t *testing.T) {
	e := newEnv(t, func(c *Config, f *fakeBroker) {
		f.resharding = true
		c.RequestTimeout = 500 * time.Millisecond
	})
	id := e.create("s", 2)
	e.ok("SplitShard", m{"StreamName": "s", "ShardToSplit": "0", "NewStartingHashKey": "7"})
	e.broker.seal(id)
	body := `{"StreamName":"s","Records":[{"PartitionKey":"k","ExplicitHashKey":"` + halfKey + `","Data":"AAAA"},` +
		`{"PartitionKey":"k","ExplicitHashKey":"0","Data":"!!!!"}]}`
	a := e.do(e.request("Kinesis_20131202.PutRecords", "application/x-amz-json-1.1", []byte(body)))
	if a.status != 400 || a.body["__type"] != "SerializationException" {
		t.Errorf("%d %s", a.status, a.raw)
	}
	e.logs(id, "", "")
}

// TestRetryWithEscapesAfterReshard_I22 checks that the gateway still asks the parent about a retry
// when the scanner misses a long record's escapes and the exact decoder takes over.
func TestRetryWithEscapesAfterReshard_I22(t *testing.T) {
	e := newEnv(t)
	id := e.create("s", 2)
	long := strings.ReplaceAll(strings.Repeat("////", 80)+strings.Repeat("AAAA", 40), "/", `\/`)
	body := `{"StreamName":"s","Records":[{"PartitionKey":"k","ExplicitHashKey":"0","Data":"YQ=="},` +
		`{"PartitionKey":"k","ExplicitHashKey":"` + halfKey + `","Data":"` + long + `"}]}`
	put := func(attempt string) answer {
		return e.do(e.request("Kinesis_20131202.PutRecords", "application/x-amz-json-1.1", []byte(body),
			"Amz-Sdk-Invocation-Id", "11111111-2222-4333-8444-555555555555", "Amz-Sdk-Request", "attempt="+attempt+"; max=3"))
	}
	first := put("1")
	e.ok("SplitShard", m{"StreamName": "s", "ShardToSplit": "0", "NewStartingHashKey": "7"})
	again := put("2")
	if first.status != 200 || again.status != 200 || places(first.body) != "01" || places(again.body) != "01" {
		t.Errorf("%s, then %s", first.raw, again.raw)
	}
	if got := e.broker.logged(id, 2); got != "" {
		t.Errorf("the child has stored %q again", got)
	}
}

// TestLateFirstAttempt_I22 delivers an SDK's abandoned first attempt after the second attempt is
// stored and the shard has split. The children must not store the records again.
func TestLateFirstAttempt_I22(t *testing.T) {
	e := newEnv(t)
	id := e.create("s", 1)
	put := func(attempt string) answer {
		return e.call("PutRecords", lowAndHigh("a", "b"),
			"Amz-Sdk-Invocation-Id", "11111111-2222-4333-8444-555555555555", "Amz-Sdk-Request", "attempt="+attempt+"; max=3")
	}
	second := put("2")
	e.broker.mu.Lock()
	splitHalf(e.broker, id)
	e.broker.mu.Unlock()
	e.broker.settle()
	if first := put("1"); first.status != 200 || !reflect.DeepEqual(first.body, second.body) {
		t.Errorf("%s, then %s", second.raw, first.raw)
	}
	e.logs(id, "a b", "", "")
}

// TestFirstAttemptsWithoutParent checks that a closed shard that does not answer delays first
// attempts only for OfflineWait.
func TestFirstAttemptsWithoutParent(t *testing.T) {
	e := newEnv(t, func(c *Config, _ *fakeBroker) { c.OfflineWait = 20 * time.Millisecond })
	id := e.create("s", 1)
	e.put("s", "k", "before")
	e.broker.onFind = func(stream.ShardID) stream.Kind { return stream.Unavailable }
	e.broker.mu.Lock()
	splitHalf(e.broker, id)
	e.broker.mu.Unlock()
	e.broker.settle()
	a := e.call("PutRecords", lowAndHigh("a", "b"), "Amz-Sdk-Invocation-Id", "11111111-2222-4333-8444-555555555555", "Amz-Sdk-Request", "attempt=1; max=3")
	if a.status != 200 || places(a.body) != "12" {
		t.Errorf("%d %s", a.status, a.raw)
	}
}

// TestPutAfterManyReshards checks that a put does not follow each of the 2^60 paths that 60 splits
// and merges create between two shards.
func TestPutAfterManyReshards(t *testing.T) {
	e := newEnv(t)
	id := e.create("s", 1)
	e.broker.mu.Lock()
	for i := range 120 {
		r, change := e.broker.reshardLocked(&pb.Reshard{StreamId: id, Kind: pb.ReshardKind_RESHARD_KIND_COUNT, TargetCount: uint32(2 - i%2)})
		if r.Error != 0 {
			t.Fatal(r)
		}
		e.broker.publishLocked(change)
	}
	e.broker.mu.Unlock()
	e.broker.settle()
	a := e.call("PutRecords", lowAndHigh("a", "b"), "Amz-Sdk-Invocation-Id", "11111111-2222-4333-8444-555555555555", "Amz-Sdk-Request", "attempt=1; max=3")
	if a.status != 200 || a.body["FailedRecordCount"] != json.Number("0") {
		t.Errorf("%d %s", a.status, a.raw)
	}
}
