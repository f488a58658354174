package gateway

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"shardstream/gateway/transport"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
	"shardstream/test/harness/form"
)

func TestPutRecordAnswer(t *testing.T) {
	e := newEnv(t)
	e.create("s", 3)
	// AWS maps these keys to these shards in a new stream of three shards.
	for key, shard := range map[string]uint32{"a": 0, "b": 1, "e": 2, "f": 1} {
		out := e.put("s", key, "x")
		n, err := stream.ParseSequence(out["SequenceNumber"].(string))
		if err != nil || len(out["SequenceNumber"].(string)) != 56 || n.Shard != shard || n.Created != 1795507200 || n.Arrival != 1795507200 {
			t.Errorf("%s: %v %+v %v", key, out, n, err)
		}
	}
}

// TestOneAppendPerPut checks that a put makes one Append with one batch per shard, in the request's
// order. A put that is too large makes no Append.
func TestOneAppendPerPut(t *testing.T) {
	e := newEnv(t)
	id := e.create("s", 2)
	e.ok("PutRecords", lowAndHigh("a", "b", "c", "d"))
	largest := strings.Repeat("x", 1<<20)
	for want, data := range map[string][]string{"ValidationException": {largest + "x"}, iae: slices.Repeat([]string{largest}, 11)} {
		if a := e.call("PutRecords", lowAndHigh(data...)); a.body["__type"] != want {
			t.Errorf("%d large records: %d %s", len(data), a.status, a.raw)
		}
	}
	if n := len(e.broker.appends); n != 1 || len(e.broker.appends[0].Batches) != 2 {
		t.Errorf("%d appends", n)
	}
	e.logs(id, "a c", "b d")
}

// toMap converts a decoded JSON or CBOR map to an m.
func toMap(v any) m {
	if x, ok := v.(m); ok {
		return x
	}
	out := m{}
	for k, x := range v.(map[any]any) {
		out[k.(string)] = x
	}
	return out
}

// TestPutAfterTheLimitWasRaised checks that a gateway with stale metadata accepts a record that fits
// the new limit.
func TestPutAfterTheLimitWasRaised(t *testing.T) {
	e := newEnv(t)
	id := e.create("s", 1)
	e.broker.mu.Lock()
	e.broker.lags = true
	e.broker.publishLocked(&pb.MetadataEvent{Streams: []*pb.Stream{
		e.broker.editStreamLocked(id, func(s *pb.Stream) { s.MaxRecordKib = 2048 }),
	}})
	e.broker.mu.Unlock()
	e.ok("PutRecord", m{"StreamName": "s", "PartitionKey": "key", "Data": make([]byte, 2<<20-3)})
}

// TestScannedPutsMatchTheExactDecoder sends each put twice, once with an unknown member that forces
// the exact decoder.
func TestScannedPutsMatchTheExactDecoder(t *testing.T) {
	form.Slow(t)
	e := newEnv(t)
	e.create("s", 1)
	const white = 600 << 10 // bytes; with JSON escapes, the text looks larger than the record limit
	data := map[string]string{
		"short": "AAAA",
		"white": strings.ReplaceAll(base64.StdEncoding.EncodeToString(bytes.Repeat([]byte{255}, white)), "/", `\/`),
		"large": strings.Repeat("AAAA", 1<<20/3+1),
		"wrong": strings.Repeat("AAA!", 100),
	}
	for _, name := range []string{"s", "missing"} {
		for first := range data {
			for second := range data {
				body := fmt.Sprintf(`{"StreamName":%q,"Records":[{"PartitionKey":"k","Data":"%s"},{"PartitionKey":"k","Data":"%s"}]`, name, data[first], data[second])
				put := func(end string) string {
					a := e.do(e.request("Kinesis_20131202.PutRecords", "application/x-amz-json-1.1", []byte(body+end)))
					return fmt.Sprint(a.status, " ", a.body["__type"], " ", a.body["message"], " ", a.body["FailedRecordCount"])
				}
				if got, want := put("}"), put(`,"Unknown":0}`); got != want {
					t.Errorf("stream %s, records %s and %s: scanner %s, exact decoder %s", name, first, second, got, want)
				}
			}
		}
	}
}

func TestSequenceNumberForOrdering(t *testing.T) {
	e := newEnv(t)
	e.create("s", 2)
	put := func(number string) answer {
		return e.call("PutRecord", m{"StreamName": "s", "PartitionKey": "a", "Data": []byte("x"), "SequenceNumberForOrdering": number})
	}
	mine := e.put("s", "a", "x")["SequenceNumber"].(string)
	now := e.clock.now().Unix()
	for _, ok := range []string{
		mine,
		stream.StartSequence(1, now).String(), // another shard
		stream.RecordSequence(77, now-5, 3, now).String(),
		stream.RecordSequence(0, now, 3, now+1).String(), // from a leader whose clock is ahead
		(stream.SequenceNumber{}).String(),               // all zero, version 2
		"5",                                              // version 0 in the short layout
	} {
		if a := put(ok); a.status != 200 {
			t.Errorf("%s: %d %s", ok, a.status, a.raw)
		}
	}
	for _, bad := range []string{
		stream.RecordSequence(0, now, 3, now+3).String(),            // arrives in the future
		stream.StartSequence(0, 16025175000).String(),               // huge date
		strings.Repeat("9", 56),                                     // wrong leading digit
		"49674026002850188218576229259473476449429298564223254595",  // version 3
		"99674026002850188218576229259473476449429298564223254594",  // wrong leading digit
		"496740260028501882185762292594734764494292985642232545940", // too long
		"49674026002850188218576229259473476449429298564223254592",  // version 0 in the long layout
	} {
		put(bad).mustBe(t, 400, iae, "ExclusiveMinimumSequenceNumber "+bad+" used in PutRecord on stream s under account 123456789012 is invalid.")
	}
}

func TestPutFailures(t *testing.T) {
	for _, c := range []struct {
		kind           stream.Kind
		status         int
		class, message string // the error of a PutRecord
		code, inRecord string // the record's result in a PutRecords
	}{
		{
			stream.Throttled, 400, "ProvisionedThroughputExceededException", "Rate exceeded for shard shardId-000000000000 in stream s under account 123456789012.",
			"ProvisionedThroughputExceededException", "Rate exceeded for shard shardId-000000000000 in stream s under account 123456789012.",
		},
		{stream.DiskFull, 503, "ServiceUnavailable", "The disk of the broker is almost full.", "InternalFailure", "The disk of the broker is almost full."},
		{stream.Internal, 500, "InternalFailure", "", "InternalFailure", "Internal service failure."},
		{stream.Corrupt, 500, "InternalFailure", "", "InternalFailure", "Internal service failure."},
	} {
		t.Run(c.kind.String(), func(t *testing.T) {
			e := newEnv(t, func(_ *Config, f *fakeBroker) {
				f.onAppend = func(_ string, s stream.ShardID) (stream.Kind, error) {
					if s.Number == 0 {
						return c.kind, nil
					}
					return 0, nil
				}
			})
			e.create("s", 3)
			a := e.call("PutRecord", m{"StreamName": "s", "PartitionKey": "a", "Data": []byte("x")})
			a.mustBe(t, c.status, c.class, c.message)
			out := e.ok("PutRecords", m{"StreamName": "s", "Records": []m{
				{"PartitionKey": "b", "Data": []byte("x")}, {"PartitionKey": "a", "Data": []byte("x")}, {"PartitionKey": "e", "Data": []byte("x")},
			}})
			if out["FailedRecordCount"] != json.Number("1") {
				t.Errorf("%v", out)
			}
			results := out["Records"].([]any)
			if want := (m{"ErrorCode": c.code, "ErrorMessage": c.inRecord}); !reflect.DeepEqual(results[1], want) {
				t.Errorf("failed record: %v, want %v", results[1], want)
			}
			for _, i := range []int{0, 2} {
				if r := results[i].(m); len(r) != 2 || r["SequenceNumber"] == nil || r["ShardId"] == nil {
					t.Errorf("stored record: %v", r)
				}
			}
		})
	}
}

// TestPutWithUnknownOutcome checks that a put whose response is lost fails with an error that SDKs retry.
func TestPutWithUnknownOutcome(t *testing.T) {
	e := newEnv(t, func(_ *Config, f *fakeBroker) {
		f.onAppend = func(string, stream.ShardID) (stream.Kind, error) { return 0, errors.New("wire cut") }
	})
	e.create("s", 2)
	records := []m{{"PartitionKey": "b", "Data": []byte("x")}, {"PartitionKey": "a", "Data": []byte("x")}}
	e.call("PutRecords", m{"StreamName": "s", "Records": records}).mustBe(t, 503, "ServiceUnavailable", "Internal service failure.")
	e.call("PutRecord", m{"StreamName": "s", "PartitionKey": "a", "Data": []byte("x")}).mustBe(t, 500, "InternalFailure", "")
}

// TestPutFollowsTheLeader checks that after NotLeader, the gateway repeats a put at the next leader,
// with the same request id and ordinals (I22).
func TestPutFollowsTheLeader(t *testing.T) {
	var e *env
	var once sync.Once
	var nodes []string
	e = newEnv(t, func(_ *Config, f *fakeBroker) {
		f.onAppend = func(node string, s stream.ShardID) (stream.Kind, error) {
			if s.Number != 0 {
				return 0, nil
			}
			nodes = append(nodes, node)
			if node == "n1" {
				go once.Do(func() {
					f.addNode("n2")
					f.editShard(uint64(s.Stream), 0, func(sh *pb.Shard) {
						sh.Replicas = append(sh.Replicas, &pb.Replica{Id: 50, NodeId: "n2"})
						sh.Leader, sh.Epoch = 50, 2
					})
				})
				return stream.NotLeader, nil
			}
			return 0, nil
		}
	})
	e.create("s", 3)
	out := e.ok("PutRecords", m{"StreamName": "s", "Records": []m{
		{"PartitionKey": "b", "Data": []byte("0")}, {"PartitionKey": "a", "Data": []byte("1")}, {"PartitionKey": "a", "Data": []byte("2")},
	}})
	if out["FailedRecordCount"] != json.Number("0") {
		t.Fatal(out)
	}
	if nodes[0] != "n1" || nodes[len(nodes)-1] != "n2" {
		t.Errorf("asked %v", nodes)
	}
	first, last := e.broker.appends[0], e.broker.appends[len(e.broker.appends)-1]
	if len(first.Batches) != 2 || len(last.Batches) != 1 || last.Batches[0].Shard.Shard != 0 {
		t.Errorf("last append %v", last)
	}
	request := stream.Batch(first.Batches[0].Batch).RequestID()
	if request == ([16]byte{}) || stream.Batch(last.Batches[0].Batch).RequestID() != request {
		t.Errorf("request ids differ")
	}
	e.stored("1 2")
	for o, r := range e.broker.logs[stream.ShardID{Stream: 1, Number: 0}].batches[0].Records() {
		if int(r.Ordinal) != int(o)+1 {
			t.Errorf("record %d has ordinal %d", o, r.Ordinal)
		}
	}
}

// TestPutWaitsForALeader checks that a put waits for an offline shard, but only for OfflineWait.
func TestPutWaitsForALeader(t *testing.T) {
	e := newEnv(t, func(c *Config, _ *fakeBroker) { c.OfflineWait = 20 * time.Millisecond })
	id := e.create("s", 1)
	e.broker.editShard(id, 0, func(s *pb.Shard) {
		s.Leader, s.InSync, s.Replicas[0].State = 0, []uint64{s.Replicas[0].Id}, pb.ReplicaState_REPLICA_STATE_CREATED
	})
	a := e.call("PutRecord", m{"StreamName": "s", "PartitionKey": "a", "Data": []byte("x")})
	const offline = "The shard is offline. The brokers that have all its records are down. An operator can find the remedy with 'shardstream cluster status'."
	a.mustBe(t, 503, "ServiceUnavailable", offline)
	e.call("GetShardIterator", m{"StreamName": "s", "ShardId": "shardId-000000000000", "ShardIteratorType": "LATEST"}).mustBe(t, 503, "ServiceUnavailable", offline)
	if len(e.broker.appends) != 0 {
		t.Error("the gateway sent records to an offline shard")
	}
	a = e.call("PutRecords", m{"StreamName": "s", "Records": []m{{"PartitionKey": "a", "Data": []byte("x")}}})
	a.mustBe(t, 503, "ServiceUnavailable", "Internal service failure. "+offline)

	patient := newEnv(t, func(c *Config, _ *fakeBroker) { c.OfflineWait, c.RequestTimeout = time.Hour, time.Hour })
	id = patient.create("s", 1)
	patient.broker.editShard(id, 0, func(s *pb.Shard) { s.Leader = 0 })
	must(t, patient.g.Ready(t.Context()))
	stored := make(chan answer)
	go func() {
		stored <- patient.call("PutRecord", m{"StreamName": "s", "PartitionKey": "a", "Data": []byte("x")})
	}()
	patient.broker.editShard(id, 0, func(s *pb.Shard) { s.Leader = s.Replicas[0].Id })
	if a := <-stored; a.status != 200 {
		t.Errorf("%d %s", a.status, a.raw)
	}
}

// putInBubble makes one PutRecord to stream s through a new gateway. It uses no network, so it can
// run under synctest.
func putInBubble(t *testing.T, f *fakeBroker, cfg Config) *httptest.ResponseRecorder {
	t.Helper()
	cfg.Cluster, cfg.Data, cfg.WatchSilence = f, f.data, time.Hour
	g, err := New(cfg, nil)
	must(t, err)
	r := httptest.NewRequest(http.MethodPost, "/", strings.NewReader(`{"StreamName":"s","PartitionKey":"k","Data":""}`))
	r.Header.Set("X-Amz-Target", "Kinesis_20131202.PutRecord")
	r.Header.Set("Content-Type", typeJSON)
	a := httptest.NewRecorder()
	g.Handler().ServeHTTP(a, r)
	if err := g.Shutdown(t.Context()); err != nil {
		t.Error(err)
	}
	return a
}

// TestPutWaitsForTwoFailovers checks that OfflineWait restarts with each outage, so a put survives
// two short outages.
func TestPutWaitsForTwoFailovers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeBroker(time.Now)
		f.create("s")
		ready := false
		f.onAppend = func(string, stream.ShardID) (stream.Kind, error) {
			if !ready {
				return stream.NotLeader, nil
			}
			return 0, nil
		}
		lead := func(id uint64) { f.editShard(1, 0, func(s *pb.Shard) { s.Leader = id }) }
		var failovers sync.WaitGroup
		failovers.Go(func() {
			for range 2 {
				lead(0)
				time.Sleep(2 * time.Second)
				lead(1)
				time.Sleep(2 * time.Second)
			}
			f.mu.Lock()
			ready = true
			f.mu.Unlock()
		})
		synctest.Wait()
		a := putInBubble(t, f, Config{})
		if a.Code != http.StatusOK {
			t.Errorf("%d %s", a.Code, a.Body)
		}
		failovers.Wait()
	})
}

// TestPutGivesUpInTime checks that if the leader keeps answering NotLeader, the put fails after
// RequestTimeout.
func TestPutGivesUpInTime(t *testing.T) {
	e := newEnv(t, func(c *Config, f *fakeBroker) {
		c.RequestTimeout = 500 * time.Millisecond
		f.onAppend = func(string, stream.ShardID) (stream.Kind, error) { return stream.NotLeader, nil }
	})
	e.create("s", 1)
	e.call("PutRecord", m{"StreamName": "s", "PartitionKey": "a", "Data": []byte("x")}).
		mustBe(t, 503, "ServiceUnavailable", "The leader of the shard is not known yet.")
	if len(e.broker.appends) < 2 {
		t.Error("the gateway did not retry")
	}
}

// TestPutsAreRepeatedOnlyWithinTheWindow_I22 checks that the gateway stops repeating a put after
// RepeatWindow. The leader would store a later repeat twice.
func TestPutsAreRepeatedOnlyWithinTheWindow_I22(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeBroker(time.Now)
		f.create("s")
		var first, last time.Time
		f.onAppend = func(string, stream.ShardID) (stream.Kind, error) {
			if last = time.Now(); first.IsZero() {
				first = last
			}
			return stream.Timeout, nil
		}
		a := putInBubble(t, f, Config{RequestTimeout: time.Hour})
		if took := last.Sub(first); a.Code != http.StatusInternalServerError || took > stream.RepeatWindow {
			t.Errorf("%d %s after repeats for %v", a.Code, a.Body, took)
		}
	})
}

// TestPutsAreNotRepeatedForEachChange checks that unrelated metadata changes do not make the gateway
// resend a put to an unavailable leader.
func TestPutsAreNotRepeatedForEachChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeBroker(time.Now)
		f.create("s")
		begun, sent := time.Now(), 0
		f.onAppend = func(string, stream.ShardID) (stream.Kind, error) {
			if sent++; sent == 1000 || time.Since(begun) > time.Second {
				return 0, nil
			}
			f.publishLocked(&pb.MetadataEvent{})
			return stream.Unavailable, nil
		}
		a := putInBubble(t, f, Config{})
		if a.Code != http.StatusOK || sent > 30 {
			t.Errorf("sent %d times within %v: %d %s", sent, time.Since(begun), a.Code, a.Body)
		}
	})
}

// TestPutToALeaderThatLags checks that if a lagging leader does not know the shard yet, the gateway
// retries instead of reporting a missing stream.
func TestPutToALeaderThatLags(t *testing.T) {
	asked := 0
	e := newEnv(t, func(_ *Config, f *fakeBroker) {
		f.onAppend = func(string, stream.ShardID) (stream.Kind, error) {
			if asked++; asked < 3 {
				return stream.NotFound, nil
			}
			return 0, nil
		}
	})
	e.create("s", 1)
	e.put("s", "a", "x")
}

// TestPutToDeletedStream checks that if the stream is deleted while a put waits, the put gets
// ResourceNotFound.
func TestPutToDeletedStream(t *testing.T) {
	e := newEnv(t, func(c *Config, f *fakeBroker) { c.RequestTimeout, c.OfflineWait = time.Hour, time.Hour })
	id := e.create("s", 1)
	e.broker.editShard(id, 0, func(s *pb.Shard) { s.Leader = 0 })
	got := make(chan answer)
	go func() { got <- e.call("PutRecord", m{"StreamName": "s", "PartitionKey": "a", "Data": []byte("x")}) }()
	e.broker.remove(id)
	(<-got).mustBe(t, 400, rnf, "Stream s under account 123456789012 not found.")
}

// TestUnknownOutcome checks that if an Append's answer is lost, the gateway repeats the batch and the
// leader stores it once (I22).
func TestUnknownOutcome(t *testing.T) {
	for _, kind := range []string{"JSON", "CBOR"} {
		t.Run(kind, func(t *testing.T) {
			e := newEnv(t)
			e.broker.loses = func(*pb.AppendRequest) bool { return len(e.broker.appends) == 1 }
			e.create("s", 1)
			in := m{"StreamName": "s", "PartitionKey": "a", "Data": []byte("x")}
			call := func(op string, in m) answer { return e.call(op, in) }
			if kind == "CBOR" {
				call = e.callCBOR
			}
			if a := call("PutRecord", in); a.status != 200 {
				t.Fatalf("%d %s", a.status, a.raw)
			}
			if e.broker.repeats != 1 || len(e.broker.appends) != 2 {
				t.Errorf("%d repeats in %d calls", e.broker.repeats, len(e.broker.appends))
			}
			e.stored("x")
		})
	}
}

// TestPutIdentities checks that a batch carries the request id, the invocation id and the attempt.
// The invocation id depends on the body, because some clients reuse one id for all puts (I22).
func TestPutIdentities(t *testing.T) {
	e := newEnv(t)
	e.create("s", 1)
	in := m{"StreamName": "s", "PartitionKey": "a", "Data": []byte("x")}
	put := func(in m) (answer, stream.Batch) {
		a := e.call("PutRecord", in, "amz-sdk-invocation-id", "01234567-89AB-cdef-0123-456789abcdef", "amz-sdk-request", "ttl=20261124T081513Z; attempt=3; max=5")
		return a, stream.Batch(e.broker.appends[len(e.broker.appends)-1].Batches[0].Batch)
	}
	a, b := put(in)
	if got := transport.FormatID(b.RequestID()); got != a.header.Get("X-Amzn-Requestid") {
		t.Errorf("request id %s, the answer says %s", got, a.header.Get("X-Amzn-Requestid"))
	}
	if b.InvocationID() == ([16]byte{}) || b.Attempt() != 3 {
		t.Errorf("invocation %x, attempt %d", b.InvocationID(), b.Attempt())
	}
	if _, again := put(in); again.InvocationID() != b.InvocationID() {
		t.Error("the same request got a different invocation id")
	}
	if _, other := put(m{"StreamName": "s", "PartitionKey": "a", "Data": []byte("y")}); other.InvocationID() == b.InvocationID() {
		t.Error("another request has the same invocation id")
	}
	for _, bad := range []string{"", "x", "01234567-89ab-cdef-0123-456789abcdeg", "0123456789abcdef0123456789abcdef0000"} {
		e.call("PutRecord", in, "amz-sdk-invocation-id", bad, "amz-sdk-request", "attempt=2")
		b := stream.Batch(e.broker.appends[len(e.broker.appends)-1].Batches[0].Batch)
		if b.InvocationID() != ([16]byte{}) || b.Attempt() != 0 {
			t.Errorf("%q: %x %d", bad, b.InvocationID(), b.Attempt())
		}
	}
}

// TestPutsToSeveralNodes checks that a put calls Append once per node, in parallel.
func TestPutsToSeveralNodes(t *testing.T) {
	var arrived sync.WaitGroup
	arrived.Add(2)
	e := newEnv(t, func(c *Config, _ *fakeBroker) { c.NoConsole = true })
	e.broker.addNode("n2")
	id := e.create("s", 4)
	for n := uint32(0); n < 4; n += 2 {
		e.broker.editShard(id, n, func(s *pb.Shard) { s.Replicas[0].NodeId = "n2" })
	}
	// Each node answers only when both have been asked.
	inner := e.g.service.Config.Data
	e.g.service.Config.Data = func(node, address string) (pb.DataClient, error) {
		d, err := inner(node, address)
		return meeting{d, &arrived}, err
	}
	var records []m
	for i := range 4 {
		records = append(records, m{"PartitionKey": "k", "Data": []byte{byte('0' + i)}, "ExplicitHashKey": stream.UniformRanges(4)[i].Start.String()})
	}
	out := e.ok("PutRecords", m{"StreamName": "s", "Records": records})
	if out["FailedRecordCount"] != json.Number("0") || len(e.broker.appends) != 2 {
		t.Errorf("%v in %d appends", out, len(e.broker.appends))
	}
	for i, r := range out["Records"].([]any) {
		if r.(m)["ShardId"] != stream.ShardName(uint32(i)) {
			t.Errorf("record %d: %v", i, r)
		}
	}
}

// TestConcurrentPuts checks that puts do not mix their records through pooled state.
func TestConcurrentPuts(t *testing.T) {
	e := newEnv(t)
	e.create("s", 8)
	var wg sync.WaitGroup
	for w := range 8 {
		wg.Go(func() {
			for i := range 20 {
				var records []m
				for j := range 1 + (w*7+i)%30 {
					records = append(records, m{"PartitionKey": fmt.Sprintf("%d-%d-%d", w, i, j), "Data": fmt.Appendf(nil, "%d-%d-%d", w, i, j)})
				}
				a := e.call("PutRecords", m{"StreamName": "s", "Records": records})
				if a.status != 200 || len(a.body["Records"].([]any)) != len(records) {
					t.Errorf("%d %s", a.status, a.raw)
				}
			}
		})
	}
	wg.Wait()
	seen := 0
	for id, log := range e.broker.logs {
		for _, b := range log.batches {
			b, err := b.Plain()
			must(t, err)
			for _, r := range b.Records() {
				if string(r.Data) != string(r.PartitionKey) {
					t.Fatalf("shard %v: key %s, data %s", id, r.PartitionKey, r.Data)
				}
				seen++
			}
		}
	}
	if want := 8 * 20; seen < want {
		t.Errorf("%d records", seen)
	}
}

func TestRouteMatchesLinearSearch(t *testing.T) {
	e := newEnv(t)
	id := e.create("s", 7)
	must(t, e.g.Ready(t.Context()))
	v := e.g.service.Metacache.Load().Stream(id)
	keys := []stream.HashKey{{}, stream.MaxHashKey}
	for _, r := range stream.UniformRanges(7) {
		keys = append(keys, r.Start, r.End, r.Start.Next())
	}
	for i := range 100 {
		keys = append(keys, stream.HashPartitionKey(fmt.Append(nil, i)))
	}
	for _, k := range keys {
		i := slices.IndexFunc(v.Shards, func(s *pb.Shard) bool { return metadata.HashRange(s).Contains(k) })
		if got := v.Route(k); got == nil || got.Shard != v.Shards[i] {
			t.Errorf("%v: %v, want shard %d", k, got, i)
		}
	}
	e.broker.editShard(id, 3, func(s *pb.Shard) { s.State = pb.ShardState_SHARD_STATE_SEALING })
	if _, err := e.g.service.Metacache.Linearizable(t.Context()); err != nil {
		t.Fatal(err)
	}
	v = e.g.service.Metacache.Load().Stream(id)
	r := stream.UniformRanges(7)[3]
	for k, sealing := range map[stream.HashKey]bool{r.Start: true, r.End: true, r.Start.Prev(): false, r.End.Next(): false} {
		if to := v.Route(k); to == nil || to.Sealing != sealing {
			t.Errorf("%v, around a sealing shard: %+v", k, to)
		}
	}
	if v.OpenShards() != 7 {
		t.Errorf("%d open shards", v.OpenShards())
	}
}
