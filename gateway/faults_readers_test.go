package gateway

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"

	"shardstream/gateway/api/operation/faults"
	"shardstream/gateway/delivery/deliveryroles"
	pb "shardstream/proto/shardstream/v1"
)

// inject injects a fault into a stream at rate 1, until endFaults.
func (e *env) inject(kind faults.Kind, stream string) {
	e.t.Helper()
	e.callFaults(http.MethodPost, fmt.Sprintf(`{"kind":%q,"stream":%q,"rate":1,"delayMs":1,"durationMs":0}`, kind, stream), 200)
}

func (e *env) faultCounts() (counts []int64) {
	for _, f := range e.g.cfg.Faults.Status().Faults {
		counts = append(counts, f.Calls)
	}
	return counts
}

// endFaults checks the counts of the active faults, and ends them.
func (e *env) endFaults(want ...int64) {
	e.t.Helper()
	if got := e.faultCounts(); fmt.Sprint(got) != fmt.Sprint(want) {
		e.t.Errorf("the faults count %v calls, want %v", got, want)
	}
	e.callFaults(http.MethodDelete, "", 200)
}

func TestFaultsReachSubscriptions(t *testing.T) {
	start := func(t *testing.T) (e *env, arn string) {
		e = newEnv(t, allowFaults)
		arn = e.consumer("c", e.create("s", 1))
		e.put("s", "k", strings.Repeat("a", 1000)) // compressed, so that the subscription measures and opens it
		return e, arn
	}
	t.Run("an internal error ends the event stream", func(t *testing.T) {
		e, arn := start(t)
		e.inject(faults.InternalError, "s")
		s := e.subscribe(arn, "0", "TRIM_HORIZON", nil)
		if got := s.frame().Headers.Get(":exception-type"); got == nil || got.String() != "InternalFailureException" {
			t.Fatalf("the first event has the exception %v", got)
		}
		s.over()
		e.endFaults(1)
	})
	t.Run("a throttle refuses the call", func(t *testing.T) {
		e, arn := start(t)
		e.inject(faults.Throttle, "s")
		e.call("SubscribeToShard", subscribeBody(arn, "0", "TRIM_HORIZON", nil)).mustBe(t, 400, "LimitExceededException",
			"Rate exceeded for consumer c of shard shardId-000000000000 in stream s under account "+testAccount+".")
		e.endFaults(1)
	})
	t.Run("a disconnect follows an event", func(t *testing.T) {
		e, arn := start(t)
		e.inject(faults.Latency, "s")
		e.inject(faults.Disconnect, "s")
		s := e.subscribe(arn, "0", "TRIM_HORIZON", nil)
		s.delivers(strings.Repeat("a", 1000))
		s.over()
		e.endFaults(1, 1)
	})
}

func TestFaultsReachQueues(t *testing.T) {
	q := newQueueEnv(t, allowFaults)
	q.store("a")
	q.grant("0/0")
	q.inject(faults.Throttle, "a-1")
	q.receive().mustBe(t, 400, "ThrottlingException", "Rate exceeded.")
	q.endFaults(1)
	q.inject(faults.InternalError, "a-1")
	q.receive().mustBe(t, 500, "InternalFailure", "")
	q.endFaults(1)
	if len(q.asked) > 0 {
		t.Error("a failed receive has taken records")
	}

	q.inject(faults.Latency, "a-1")
	q.inject(faults.Redeliver, "a-1")
	received := q.receive()
	q.delivers(received, "a", "")
	handle := received.body["QueueRecords"].([]any)[0].(m)["ReceiptHandle"]
	for _, want := range []string{"RETURN 0/0", "ACKNOWLEDGE 0/0"} {
		q.ok("AcknowledgeQueueRecords", m{"QueueARN": testQueue, "Entries": []m{{"ReceiptHandle": handle}}})
		q.settled(want)
	}
	q.endFaults(3, 1)
}

func TestFaultsReachMappings(t *testing.T) {
	e := newMappingEnv(t, 0, 10, allowFaults)
	e.inject(faults.Redeliver, "s")
	e.send(2, 1)
	e.sent = append(e.sent, e.sent...)
	e.awaitDelivery()
	e.endFaults(1)

	e.mu.Lock()
	e.resume = make(chan struct{})
	e.mu.Unlock()
	e.send(1, 1)
	delivered := e.awaitDelivery()
	e.send(1, 1) // the mapping reads it only after the invocation that waits
	e.inject(faults.InternalError, "s")
	close(e.resume)
	eventually(t, "the mapping retries its read", func() bool { return e.faultCounts()[0] > 2 })
	e.mu.Lock()
	if e.invocations != delivered {
		t.Error("the function got records although each read has failed")
	}
	e.mu.Unlock()
	e.callFaults(http.MethodDelete, "", 200)
	e.awaitDelivery()
}

func TestRedeliverKeepsTheStateOfATumblingWindow(t *testing.T) {
	var mu sync.Mutex
	var calls []string
	function := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var event struct {
			Records []struct{ Kinesis struct{ Data []byte } }
			State   struct{ Call int }
		}
		if err := json.NewDecoder(r.Body).Decode(&event); err != nil || len(event.Records) != 1 {
			t.Errorf("got %+v, %v; want one record", event, err)
			return
		}
		mu.Lock()
		defer mu.Unlock()
		calls = append(calls, fmt.Sprintf("%s after %d", event.Records[0].Kinesis.Data, event.State.Call))
		fmt.Fprintf(w, `{"state":{"call":%d}}`, len(calls))
	}))
	t.Cleanup(function.Close)
	roles, err := deliveryroles.Directory(t.TempDir()).WithFunctions([]string{"f=" + function.URL}, 0)
	must(t, err)
	e := newEnv(t, allowFaults, func(c *Config, f *fakeBroker) {
		c.DeliverJobs = 1
		f.destinations = func() *deliveryroles.Set { return roles }
	})
	settings := &pb.MappingSettings{Function: "f", Region: "eu-west-1", BatchSize: 1, Lanes: 1, MaxRetries: -1, MaxAgeS: -1, TumblingWindowS: 900}
	e.broker.editStream(e.create("s", 1), func(s *pb.Stream) {
		s.Mappings = []*pb.Mapping{{Id: mappingID, Version: 1, Enabled: true, Settings: settings}}
	})
	e.awaitTails(1)
	e.inject(faults.Redeliver, "s")
	for _, data := range []string{"a", "b", "c"} {
		e.put("s", "k", data)
	}
	want := []string{"a after 0", "a after 0", "b after 1", "b after 1", "c after 3", "c after 3"}
	var got []string
	eventually(t, "the function gets each record twice", func() bool {
		mu.Lock()
		defer mu.Unlock()
		got = slices.Clone(calls)
		return len(got) >= len(want)
	})
	if !slices.Equal(got, want) {
		t.Errorf("the function got %q, want %q", got, want)
	}
}

func TestLeaseErrorsFailOneTableAndChangeNothing(t *testing.T) {
	e := newSignedEnv(t, allowFaults)
	at := e.clock.now()
	e.lease("ADMIN", at, "CreateTable", newTable("app-1"), "ACTIVE")
	e.callFaults(http.MethodPost, `{"kind":"lease-errors","table":"app-1","rate":1}`, 200)
	e.lease("ADMIN", at, "UpdateItem", increment, "#InternalServerError")
	e.lease("ADMIN", at, "CreateTable", newTable("other"), "ACTIVE")
	e.endFaults(1)
	e.lease("ADMIN", at, "Scan", `{"TableName":"app-1"}`, `"Count":0`)
}
