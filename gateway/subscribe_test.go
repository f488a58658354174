package gateway

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aws/smithy-go/eventstream"
	"github.com/prometheus/client_golang/prometheus"

	"shardstream/gateway/transport"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
	"shardstream/test/harness/form"
)

// consumer adds a consumer to the fake's metadata and returns its ARN. The
// default status is ACTIVE.
func (e *env) consumer(name string, id uint64, status ...pb.ConsumerStatus) string {
	e.t.Helper()
	c := &pb.Consumer{Name: name, CreatedMs: e.clock.now().UnixMilli(), Status: pb.ConsumerStatus_CONSUMER_STATUS_ACTIVE}
	if len(status) > 0 {
		c.Status = status[0]
	}
	e.broker.editStream(id, func(s *pb.Stream) { s.Consumers = append(s.Consumers, c) })
	return fmt.Sprintf("arn:aws:kinesis:us-east-1:%s:stream/%s/consumer/%s:%d", testAccount, e.broker.stream(id).Name, name, c.CreatedMs/1000)
}

func subscribeBody(arn, shard, kind string, more m) m {
	position := m{"Type": kind}
	maps.Copy(position, more)
	return m{"ConsumerARN": arn, "ShardId": shard, "StartingPosition": position}
}

type events struct {
	t    testing.TB
	resp *http.Response
	d    *eventstream.Decoder
	stop context.CancelFunc
}

// subscribe starts a subscription, requires status 200, and reads the initial
// response.
func (e *env) subscribe(arn, shard, kind string, more m) *events {
	e.t.Helper()
	body, err := json.Marshal(subscribeBody(arn, shard, kind, more))
	must(e.t, err)
	s := e.stream(e.request("Kinesis_20131202.SubscribeToShard", "application/x-amz-json-1.1", body))
	if first := s.frame(); first.Headers.Get(":event-type").String() != "initial-response" || string(first.Payload) != "{}" {
		e.t.Fatalf("the first frame: %v %s", first.Headers, first.Payload)
	}
	return s
}

func (e *env) stream(r *http.Request) *events {
	e.t.Helper()
	if e.sign != nil {
		e.sign(r)
	}
	ctx, cancel := context.WithCancel(e.t.Context())
	e.t.Cleanup(cancel)
	resp, err := e.http.Do(r.WithContext(ctx))
	must(e.t, err)
	e.t.Cleanup(func() { resp.Body.Close() })
	if resp.StatusCode != 200 || resp.Header.Get("Content-Type") != "application/vnd.amazon.eventstream" || resp.Header.Get("X-Accel-Buffering") != "no" {
		raw, _ := io.ReadAll(resp.Body)
		e.t.Fatalf("%d %s %s", resp.StatusCode, resp.Header, raw)
	}
	return &events{e.t, resp, eventstream.NewDecoder(), cancel}
}

func (s *events) frame() eventstream.Message {
	s.t.Helper()
	f, err := s.d.Decode(s.resp.Body, nil)
	if err != nil {
		s.t.Fatalf("the stream ended: %v", err)
	}
	for _, h := range f.Headers {
		if _, isString := h.Value.(eventstream.StringValue); !isString {
			s.t.Errorf("header %s is not a string", h.Name)
		}
	}
	return f
}

func (s *events) event() map[string]any {
	s.t.Helper()
	f := s.frame()
	if kind := f.Headers.Get(":event-type"); kind == nil || kind.String() != "SubscribeToShardEvent" || f.Headers.Get(":message-type").String() != "event" {
		s.t.Fatalf("%v %s", f.Headers, f.Payload)
	}
	var out map[string]any
	d := json.NewDecoder(bytes.NewReader(f.Payload))
	d.UseNumber()
	must(s.t, d.Decode(&out))
	continues, children := out["ContinuationSequenceNumber"] != nil, out["ChildShards"] != nil
	if continues == children || out["Records"] == nil || out["MillisBehindLatest"] == nil {
		s.t.Fatalf("an event that KCL refuses: %s", f.Payload)
	}
	return out
}

// records reads events until at least n records have arrived. It returns their
// data and the last event.
func (s *events) records(n int) (string, map[string]any) {
	s.t.Helper()
	var all []string
	for {
		e := s.event()
		for _, r := range e["Records"].([]any) {
			b, err := base64.StdEncoding.DecodeString(r.(m)["Data"].(string))
			must(s.t, err)
			all = append(all, string(b))
		}
		if len(all) >= n {
			return strings.Join(all, " "), e
		}
	}
}

// delivers checks the data of the next records. If want is empty, the next event must be empty.
func (s *events) delivers(want string) {
	s.t.Helper()
	if got, _ := s.records(len(strings.Fields(want))); got != want {
		s.t.Fatalf("got records %q, want %q", got, want)
	}
}

// exception reads up to the exception that ends the stream.
func (s *events) exception() (code, message string) {
	s.t.Helper()
	for {
		f := s.frame()
		if f.Headers.Get(":message-type").String() == "event" {
			continue
		}
		var body struct{ Message string }
		must(s.t, json.Unmarshal(f.Payload, &body))
		s.over()
		return f.Headers.Get(":exception-type").String(), body.Message
	}
}

func (s *events) mustFail(code, message string) {
	s.t.Helper()
	if c, m := s.exception(); c != code || m != message {
		s.t.Fatalf("%s %q, want %s %q", c, m, code, message)
	}
}

// over checks that the event stream ends cleanly, with no more data.
func (s *events) over() {
	s.t.Helper()
	if rest, err := io.ReadAll(s.resp.Body); err != nil || len(rest) > 0 {
		s.t.Fatalf("%q, %v after the last frame", rest, err)
	}
}

// overAll runs a test over HTTP/1.1 and HTTP/2.
func overAll(t *testing.T, f func(t *testing.T, e *env), change ...func(*Config, *fakeBroker)) {
	t.Run("HTTP/1.1", func(t *testing.T) { f(t, newEnv(t, change...)) })
	t.Run("h2c", func(t *testing.T) { f(t, newEnv(t, change...).overH2C()) })
}

// quickly makes idle subscriptions send an event every 2 ms.
func quickly(c *Config, _ *fakeBroker) { c.SubscriptionBeat = 2 * time.Millisecond }

func TestFrames(t *testing.T) {
	const first = "0000007200000060ab820d9e0b3a6576656e742d74797065070010696e697469616c2d726573706f6e73650d3a636f6e74656e742d747970650700" +
		"1a6170706c69636174696f6e2f782d616d7a2d6a736f6e2d312e310d3a6d6573736167652d747970650700056576656e747b7dacae6b7d"
	if got := hex.EncodeToString(transport.InitialFrame()); got != first {
		t.Errorf("%s", got)
	}
}

func TestSubscribeToShard(t *testing.T) {
	overAll(t, func(t *testing.T, e *env) {
		id := e.create("s", 1)
		arn := e.consumer("c", id)
		e.put("s", "k", "0")
		s := e.subscribe(arn, shard0, "TRIM_HORIZON", nil)
		got, event := s.records(1)
		record := event["Records"].([]any)[0].(m)
		if got != "0" || record["PartitionKey"] != "k" || record["SequenceNumber"] == nil || record["ApproximateArrivalTimestamp"] == nil || record["EncryptionType"] != nil {
			t.Fatalf("%v", event)
		}
		if event["MillisBehindLatest"] != json.Number("0") {
			t.Errorf("%v behind at the tip", event["MillisBehindLatest"])
		}
		for i := 1; i < 20; i++ { // records must arrive without waiting for the hourly beat
			e.put("s", "k", fmt.Sprint(i))
			s.delivers(fmt.Sprint(i))
		}
		s.stop()
	}, func(c *Config, _ *fakeBroker) { c.SubscriptionBeat = time.Hour })
}

func TestStartingPositions(t *testing.T) {
	overAll(t, func(t *testing.T, e *env) {
		id := e.create("s", 1)
		arn := e.consumer("c", id)
		created := e.clock.now().Unix()
		numbers, times := e.putSpaced(4)
		number := func(n string) m { return m{"SequenceNumber": n} }
		for _, c := range []struct {
			name, kind string
			more       m
			want       string
		}{
			{"oldest", "TRIM_HORIZON", nil, "0 1 2 3"},
			{"newest", "LATEST", nil, ""},
			{"at", "AT_SEQUENCE_NUMBER", number(numbers[1]), "1 2 3"},
			{"after", "AFTER_SEQUENCE_NUMBER", number(numbers[1]), "2 3"},
			{"after the last", "AFTER_SEQUENCE_NUMBER", number(numbers[3]), ""},
			{"at the start of the shard", "AT_SEQUENCE_NUMBER", number(stream.StartSequence(0, created).String()), "0 1 2 3"},
			{"time of a record", "AT_TIMESTAMP", timestampOf(times[2]), "2 3"},
			{"time long past", "AT_TIMESTAMP", m{"Timestamp": 1}, "0 1 2 3"},
		} {
			s := e.subscribe(arn, "0", c.kind, c.more)
			if got, _ := s.records(len(strings.Fields(c.want))); got != c.want {
				t.Errorf("%s: %q", c.name, got)
			}
			s.stop()
		}
	})
}

// TestContinuation checks that a continuation number resumes right after its event, with AT_ and
// AFTER_SEQUENCE_NUMBER, in subscriptions and iterators. It increases with time and with each record.
func TestContinuation(t *testing.T) {
	e := newEnv(t, quickly)
	id := e.create("s", 1)
	arn := e.consumer("c", id)
	s := e.subscribe(arn, shard0, "LATEST", nil)
	type place struct {
		number string
		before int // number of records before this position
	}
	var places []place
	last := ""
	note := func(event map[string]any, records int) {
		n := event["ContinuationSequenceNumber"].(string)
		if len(n) != 56 || n < last {
			t.Fatalf("%s after %s", n, last)
		}
		last = n
		places = append(places, place{n, records})
	}
	rises := func(records int) {
		for before := last; last == before; {
			note(s.event(), records)
			e.clock.advance(time.Second)
		}
	}
	note(s.event(), 0)
	rises(0)
	var numbers []string
	for i := range 3 {
		numbers = append(numbers, e.put("s", "k", fmt.Sprint(i))["SequenceNumber"].(string))
		if last >= numbers[i] {
			t.Errorf("continuation %s is not below the next record %s", last, numbers[i])
		}
		_, event := s.records(1)
		note(event, i+1)
		if last <= numbers[i] {
			t.Errorf("continuation %s is not above its record %s", last, numbers[i])
		}
		rises(i + 1)
	}
	s.stop()
	all := []string{"0", "1", "2"}
	for _, p := range places {
		want := strings.Join(all[p.before:], " ")
		for _, kind := range []string{"AFTER_SEQUENCE_NUMBER", "AT_SEQUENCE_NUMBER"} {
			if got := dataOf(t, e.read(e.iterator("s", shard0, kind, m{"StartingSequenceNumber": p.number}), nil)); got != want {
				t.Errorf("iterator %s after %d records: %q", kind, p.before, got)
			}
			s := e.subscribe(arn, shard0, kind, m{"SequenceNumber": p.number})
			if got, _ := s.records(3 - p.before); got != want {
				t.Errorf("%s after %d records: %q", kind, p.before, got)
			}
			s.stop()
		}
	}
}

func TestSubscribeRefused(t *testing.T) {
	e := newEnv(t)
	id := e.create("s", 1)
	e.consumer("c", id)
	refused := func(in m, code, message string) {
		t.Helper()
		e.refused("SubscribeToShard", in, code, message)
		e.overH2C().refused("SubscribeToShard", in, code, message)
	}
	latest := func(arn, shard string) m { return subscribeBody(arn, shard, "LATEST", nil) }
	const prefix = "arn:aws:kinesis:us-east-1:123456789012:stream/"

	earlier := prefix + "s/consumer/c:1795507100"
	refused(latest(earlier, "0"), rnf, "Consumer "+earlier+", account 123456789012 not found.")
	elsewhere := prefix + "none/consumer/c:1795507200"
	refused(latest(elsewhere, "0"), rnf, "Consumer "+elsewhere+", account 123456789012 not found.")

	for _, status := range []pb.ConsumerStatus{pb.ConsumerStatus_CONSUMER_STATUS_CREATING, pb.ConsumerStatus_CONSUMER_STATUS_DELETING} {
		name := strings.ToLower(status.String())
		refused(latest(e.consumer(name, id, status), "0"), "ResourceInUseException",
			"Consumer "+name+" with creation timestamp 1795507200 under stream: s , account 123456789012 is not in ACTIVE status.")
	}
}

// TestSubscriptionRuleErrors checks that the gateway converts the leader's refusals of a subscription
// to AWS's errors.
func TestSubscriptionRuleErrors(t *testing.T) {
	const text = "Another active subscription exists for this consumer: 123456789012:s:shardId-000000000000:c"
	overAll(t, func(t *testing.T, e *env) {
		id := e.create("s", 1)
		arn := e.consumer("c", id)
		refuse := func(k stream.Kind) {
			e.broker.mu.Lock()
			defer e.broker.mu.Unlock()
			e.broker.onTail = func(string, *pb.TailRequest) stream.Kind { return k }
		}
		refuse(stream.AlreadyExists) // the error arrives as an event, as on AWS
		e.subscribe(arn, shard0, "LATEST", nil).mustFail("ResourceInUseException", text)
		refuse(stream.LimitExceeded)
		e.refused("SubscribeToShard", subscribeBody(arn, shard0, "LATEST", nil), "LimitExceededException",
			"Rate exceeded for consumer c of shard shardId-000000000000 in stream s under account 123456789012.")
		refuse(0)
		s := e.subscribe(arn, shard0, "LATEST", nil)
		s.event()
		e.broker.breakTails(stream.WrongState) // another subscription takes over
		s.mustFail("ResourceInUseException", text)

		e.broker.mu.Lock()
		defer e.broker.mu.Unlock()
		for _, in := range e.broker.tails {
			if sub := in.Subscription; sub.Consumer != "c" || sub.ConsumerCreatedS != e.clock.now().Unix() || len(sub.Id) != 16 || sub.Resumed {
				t.Errorf("the leader got %v", sub)
			}
		}
	})
}

// TestIdleSubscriptionSendsEvents checks that an idle subscription sends empty events, even if the
// leader is silent.
func TestIdleSubscriptionSendsEvents(t *testing.T) {
	for _, silent := range []bool{false, true} {
		overAll(t, func(t *testing.T, e *env) {
			id := e.create("s", 1)
			e.put("s", "k", "x")
			s := e.subscribe(e.consumer("c", id), shard0, "LATEST", nil)
			s.event()
			e.broker.mu.Lock()
			e.broker.silentTails = silent
			e.broker.mu.Unlock()
			for range 3 {
				if got, event := s.records(0); got != "" || event["MillisBehindLatest"] != json.Number("0") {
					t.Fatal(event)
				}
			}
			s.stop()
		}, quickly)
	}
}

// TestLagFallsAfterACatchUp checks that the gateway's own empty events use the lag of a message that the client did not get.
func TestLagFallsAfterACatchUp(t *testing.T) {
	e := newEnv(t, func(c *Config, f *fakeBroker) {
		c.SubscriptionBeat = 300 * time.Millisecond
		f.onEvent = func(event *pb.TailEvent) {
			if len(event.Batches) > 0 {
				event.HighWatermark++
			} else {
				f.silentTails = true
			}
		}
	})
	id := e.create("s", 1)
	e.put("s", "k", "x")
	e.clock.advance(time.Minute)
	s := e.subscribe(e.consumer("c", id), shard0, "TRIM_HORIZON", nil)
	if _, event := s.records(1); event["MillisBehindLatest"] == json.Number("0") {
		t.Fatal("the catch-up has no lag")
	}
	e.broker.breakTails(stream.Unavailable) // the gateway reconnects, and skips the leader's empty message
	for range 3 {
		if s.event()["MillisBehindLatest"] == json.Number("0") {
			return
		}
	}
	t.Error("the idle subscription keeps the lag of its catch-up")
}

// TestSilentLeaderIsAskedAgain checks that if the leader is silent, the gateway opens a new Tail that
// resumes the same subscription.
func TestSilentLeaderIsAskedAgain(t *testing.T) {
	e := newEnv(t, quickly)
	id := e.create("s", 1)
	s := e.subscribe(e.consumer("c", id), shard0, "LATEST", nil)
	s.event()
	e.broker.mu.Lock()
	e.broker.silentTails = true
	e.broker.mu.Unlock()
	for {
		s.event()
		e.broker.mu.Lock()
		tails := slices.Clone(e.broker.tails)
		e.broker.silentTails = len(tails) < 3
		e.broker.mu.Unlock()
		if len(tails) < 3 {
			continue
		}
		for _, in := range tails[1:] {
			if sub := in.Subscription; !sub.Resumed || !bytes.Equal(sub.Id, tails[0].Subscription.Id) || sub.AgeMs == 0 {
				t.Fatalf("%v after %v", sub, tails[0].Subscription)
			}
		}
		break
	}
	e.put("s", "k", "x")
	s.delivers("x")
	s.stop()
}

// TestSubscriptionReachesTheEndOfItsShard checks that a closed shard delivers its records, and then
// an empty event that names the children.
func TestSubscriptionReachesTheEndOfItsShard(t *testing.T) {
	overAll(t, func(t *testing.T, e *env) {
		id := e.create("s", 2)
		arn := e.consumer("c", id)
		e.put("s", "e", "0") // shard 1
		e.ok("PutRecord", m{"StreamName": "s", "PartitionKey": "k", "ExplicitHashKey": "0", "Data": []byte("1")})
		live := e.subscribe(arn, shard0, "TRIM_HORIZON", nil)
		live.records(1)
		e.ok("SplitShard", m{"StreamName": "s", "ShardToSplit": shard0, "NewStartingHashKey": "1000"})
		children := func(event map[string]any) string {
			var all []string
			for _, c := range event["ChildShards"].([]any) {
				if c.(m)["HashKeyRange"] == nil {
					t.Errorf("%v", c)
				}
				all = append(all, fmt.Sprint(c.(m)["ShardId"], c.(m)["ParentShards"]))
			}
			return strings.Join(all, " ")
		}
		last := func(s *events) map[string]any {
			t.Helper()
			for {
				if event := s.event(); event["ChildShards"] != nil {
					if n := len(event["Records"].([]any)); n > 0 {
						t.Errorf("%d records in the last event", n)
					}
					s.over()
					return event
				}
			}
		}
		const ofSplit = "shardId-000000000002[shardId-000000000000] shardId-000000000003[shardId-000000000000]"
		if got := children(last(live)); got != ofSplit {
			t.Fatal(got)
		}
		late := e.subscribe(arn, shard0, "TRIM_HORIZON", nil)
		got, event := late.records(1)
		if got != "1" || children(last(late)) != ofSplit {
			t.Fatal(got)
		}
		for _, s := range []*events{
			e.subscribe(arn, shard0, "LATEST", nil),
			e.subscribe(arn, shard0, "AFTER_SEQUENCE_NUMBER", m{"SequenceNumber": event["ContinuationSequenceNumber"]}),
		} {
			if event := s.event(); event["ChildShards"] == nil || event["MillisBehindLatest"] != json.Number("0") {
				t.Fatal(event)
			}
			s.over()
		}
	})
}

// TestLastEventWaitsForTheMetadata lets the leader report the shard's end before the metadata does.
func TestLastEventWaitsForTheMetadata(t *testing.T) {
	e := newEnv(t, quickly, func(_ *Config, f *fakeBroker) { f.resharding = true })
	id := e.create("s", 1)
	e.put("s", "k", "x")
	s := e.subscribe(e.consumer("c", id), shard0, "TRIM_HORIZON", nil)
	s.records(1)
	e.ok("SplitShard", m{"StreamName": "s", "ShardToSplit": shard0, "NewStartingHashKey": "1000"})
	e.broker.seal(id)
	e.broker.mu.Lock()
	e.broker.lags = true
	e.broker.mu.Unlock()
	var finishing sync.WaitGroup
	finishing.Go(func() { e.broker.finish(id) }) // finish blocks until the gateway sees the change
	for range 3 {
		if event := s.event(); event["ChildShards"] != nil {
			t.Fatal("the event names children before the metadata does")
		}
	}
	if _, err := e.broker.ReadIndex(t.Context(), nil); err != nil { // releases the held-back change
		t.Fatal(err)
	}
	for s.event()["ChildShards"] == nil {
	}
	s.over()
	finishing.Wait()
}

func TestSubscriptionEndsWithConsumerOrStream(t *testing.T) {
	overAll(t, func(t *testing.T, e *env) {
		id := e.create("s", 1)
		arn, other := e.consumer("c", id), e.consumer("d", id)
		s, o := e.subscribe(arn, shard0, "LATEST", nil), e.subscribe(other, shard0, "LATEST", nil)
		s.event()
		o.event()
		e.broker.editStream(id, func(s *pb.Stream) { s.Consumers[0].Status = pb.ConsumerStatus_CONSUMER_STATUS_DELETING })
		s.mustFail(rnf, "Consumer "+arn+", account 123456789012 not found.")
		e.put("s", "k", "x")
		o.delivers("x")
		e.broker.editStream(id, func(s *pb.Stream) { s.Status = pb.StreamStatus_STREAM_STATUS_DELETING })
		o.mustFail(rnf, "Stream s under account 123456789012 not found.")

		id = e.create("t", 1)
		s = e.subscribe(e.consumer("c", id), shard0, "LATEST", nil)
		s.event()
		e.broker.remove(id)
		s.mustFail(rnf, "Stream t under account 123456789012 not found.")
	}, func(c *Config, _ *fakeBroker) { c.SubscriptionBeat = time.Hour })
}

func TestSubscriptionEndsCleanly(t *testing.T) {
	t.Run("after its lifetime", func(t *testing.T) {
		overAll(t, func(t *testing.T, e *env) {
			id := e.create("s", 1)
			s := e.subscribe(e.consumer("c", id), shard0, "LATEST", nil)
			s.event()
			s.over()
		}, func(c *Config, _ *fakeBroker) { c.SubscriptionLife = 50 * time.Millisecond })
	})
	t.Run("at shutdown", func(t *testing.T) {
		overAll(t, func(t *testing.T, e *env) {
			id := e.create("s", 1)
			s := e.subscribe(e.consumer("c", id), shard0, "LATEST", nil)
			s.event()
			must(t, e.g.Shutdown(t.Context()))
			s.over()
		})
	})
}

// TestSubscriberDisconnects checks that the gateway closes the Tail when the client disconnects, even
// if no event is due.
func TestSubscriberDisconnects(t *testing.T) {
	overAll(t, func(t *testing.T, e *env) {
		id := e.create("s", 1)
		s := e.subscribe(e.consumer("c", id), shard0, "LATEST", nil)
		s.event()
		s.stop()
		e.awaitTails(0)
	}, func(c *Config, _ *fakeBroker) { c.SubscriptionBeat = time.Hour })
}

func (e *env) awaitTails(n int) {
	e.t.Helper()
	eventually(e.t, fmt.Sprint(n, " tails are open"), func() bool { return e.broker.openTails() == n })
}

// TestLargeBatchIsSplitIntoEvents checks that the gateway splits a large batch into events of at most
// 1 MiB, in order.
func TestLargeBatchIsSplitIntoEvents(t *testing.T) {
	form.Slow(t)
	overAll(t, func(t *testing.T, e *env) {
		id := e.create("s", 1)
		var records []m
		for i := range 300 {
			records = append(records, m{"PartitionKey": "k", "Data": append(bytes.Repeat([]byte("x"), 30<<10), fmt.Sprint(i)...)})
		}
		e.ok("PutRecords", m{"StreamName": "s", "Records": records})
		e.put("s", "k", "last")
		s := e.subscribe(e.consumer("c", id), shard0, "TRIM_HORIZON", nil)
		for i := 0; i < 301; {
			event := s.event()
			size := 0
			for _, r := range event["Records"].([]any) {
				b, err := base64.StdEncoding.DecodeString(r.(m)["Data"].(string))
				must(t, err)
				want := fmt.Sprint(i)
				if i == 300 {
					want = "last"
				}
				if got := strings.TrimLeft(string(b), "x"); got != want {
					t.Fatalf("%s, want %s", got, want)
				}
				size += len(b)
				i++
			}
			if size > 1<<20 {
				t.Fatalf("an event of %d bytes", size)
			}
			if behind := event["MillisBehindLatest"] != json.Number("0"); behind != (i < 301) {
				t.Errorf("%v behind after %d records", event["MillisBehindLatest"], i)
			}
		}
		s.stop()
	}, func(c *Config, _ *fakeBroker) { c.SubscriptionBeat = time.Hour })
}

// TestSubscribersWaitForRoom checks that while the event budget is exhausted, a subscription sends
// empty events. It delivers the records when memory is free.
func TestSubscribersWaitForRoom(t *testing.T) {
	e := newEnv(t, quickly)
	id := e.create("s", 1)
	must(t, e.g.service.ReadMemory.SmallEvents.Acquire(t.Context(), e.g.service.ReadMemory.SmallEvents.Size))
	e.ok("PutRecord", m{"StreamName": "s", "PartitionKey": "k", "Data": bytes.Repeat([]byte("x"), 100<<10)})
	s := e.subscribe(e.consumer("c", id), shard0, "TRIM_HORIZON", nil)
	for range 3 {
		if event := s.event(); len(event["Records"].([]any)) > 0 || event["MillisBehindLatest"] == json.Number("0") {
			t.Fatal(event)
		}
	}
	e.g.service.ReadMemory.SmallEvents.Release(e.g.service.ReadMemory.SmallEvents.Size)
	if got, _ := s.records(1); len(got) != 100<<10 {
		t.Fatalf("%d bytes", len(got))
	}
	s.stop()
}

func TestLargeEventsTakeNoRoomFromOthers(t *testing.T) {
	e := newEnv(t, quickly)
	id := e.create("s", 1)
	must(t, e.g.service.ReadMemory.LargeEvents.Acquire(t.Context(), e.g.service.ReadMemory.LargeEvents.Size))
	e.ok("PutRecord", m{"StreamName": "s", "PartitionKey": "k", "Data": bytes.Repeat([]byte("x"), 256<<10)})
	s := e.subscribe(e.consumer("c", id), shard0, "TRIM_HORIZON", nil)
	if got, _ := s.records(1); len(got) != 256<<10 {
		t.Fatalf("%d bytes", len(got))
	}
	e.ok("PutRecord", m{"StreamName": "s", "PartitionKey": "k", "Data": bytes.Repeat([]byte("y"), 900<<10)})
	for behind := 0; behind < 3; { // count the empty events that the gateway sends while the record waits
		event := s.event()
		if len(event["Records"].([]any)) > 0 {
			t.Fatal("the gateway sent a large event without free memory")
		}
		if event["MillisBehindLatest"] != json.Number("0") {
			behind++
		}
	}
	e.g.service.ReadMemory.LargeEvents.Release(e.g.service.ReadMemory.LargeEvents.Size)
	if got, _ := s.records(1); len(got) != 900<<10 {
		t.Fatalf("%d bytes", len(got))
	}
	s.stop()
}

func TestNothingAboveTheHighWatermark_I12(t *testing.T) {
	e := newEnv(t, quickly)
	id := e.create("s", 1)
	e.put("s", "k", "0")
	e.put("s", "k", "1")
	e.broker.hide(id, 0, 1)
	s := e.subscribe(e.consumer("c", id), shard0, "TRIM_HORIZON", nil)
	s.delivers("0")
	s.delivers("")
	e.broker.hide(id, 0, 0)
	s.delivers("1")
	s.stop()
}

func TestCorruptBatchIsNotDelivered_I14(t *testing.T) {
	e := newEnv(t)
	id := e.create("s", 1)
	e.put("s", "k", "x")
	e.broker.mu.Lock()
	b := e.broker.logs[stream.ShardID{Stream: stream.StreamID(id)}].batches[0]
	b[len(b)-1] ^= 1
	e.broker.mu.Unlock()
	s := e.subscribe(e.consumer("c", id), shard0, "TRIM_HORIZON", nil)
	if code, _ := s.exception(); code != "InternalFailureException" {
		t.Fatal(code)
	}
}

// TestSubscriptionOutlivesItsLeader checks that a subscription resumes at the next leader, from its
// current offset.
func TestSubscriptionOutlivesItsLeader(t *testing.T) {
	for _, how := range []string{"moved", "killed"} {
		t.Run(how, func(t *testing.T) {
			ce := newCluster(t, 2, func(c *Config, _ *fakeBroker) { c.SubscriptionBeat, c.RequestTimeout = time.Hour, time.Hour })
			id := ce.create("s", 1)
			ce.put("s", "k", "0")
			s := ce.subscribe(ce.consumer("c", id), shard0, "TRIM_HORIZON", nil)
			s.delivers("0")
			if how == "killed" {
				ce.nodes[0].kill()
			}
			ce.lead(id, "n2")
			eventually(t, "the subscription resumes at n2", func() bool {
				ce.broker.mu.Lock()
				defer ce.broker.mu.Unlock()
				return len(ce.broker.tails) > 1
			})
			for i := 1; i < 4; i++ {
				ce.put("s", "k", fmt.Sprint(i))
				s.delivers(fmt.Sprint(i))
			}
			ce.broker.mu.Lock()
			last := ce.broker.tails[len(ce.broker.tails)-1]
			ce.broker.mu.Unlock()
			if !last.Subscription.Resumed || last.Offset != 1 {
				t.Errorf("resumed with %v", last)
			}
			s.stop()
		})
	}
}

// TestSubscriptionToAnOfflineShard checks that a subscription to an offline shard sends empty events,
// and fails after OfflineWait.
func TestSubscriptionToAnOfflineShard(t *testing.T) {
	e := newEnv(t, quickly, func(c *Config, _ *fakeBroker) { c.OfflineWait = 200 * time.Millisecond })
	id := e.create("s", 1)
	s := e.subscribe(e.consumer("c", id), shard0, "LATEST", nil)
	s.event()
	e.broker.editShard(id, 0, func(s *pb.Shard) { s.Leader = 0 })
	for range 3 {
		s.event()
	}
	if code, _ := s.exception(); code != "InternalFailureException" {
		t.Fatal(code)
	}
}

func TestSubscriptionMetrics(t *testing.T) {
	registry := prometheus.NewRegistry()
	e := newEnv(t, func(c *Config, _ *fakeBroker) { c.Registerer = registry })
	id := e.create("s", 1)
	s := e.subscribe(e.consumer("c", id), shard0, "LATEST", nil)
	e.put("s", "kk", "abc")
	s.records(1)
	read := func(name string) (v float64, there bool) {
		v, there = shown(t, registry, "shardstream_gateway_")[name+"{c,s}"]
		return v, there
	}
	// Poll, because the gateway updates the metrics after it writes the event.
	for name, want := range map[string]float64{"subscriptions": 1, "subscribe_total": 1, "subscribe_records_total": 1, "subscribe_bytes_total": 5} {
		eventually(t, fmt.Sprint(name, " is ", want), func() bool { got, _ := read(name); return got == want })
	}
	e.broker.editStream(id, func(s *pb.Stream) { s.Consumers = nil })
	s.exception()
	for _, name := range []string{"subscriptions", "subscribe_records_total", "subscribe_behind_seconds"} {
		eventually(t, name+" is gone with its consumer", func() bool { _, there := read(name); return !there })
	}
}
