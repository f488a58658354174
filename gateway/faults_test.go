package gateway

import (
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"shardstream/gateway/api/operation/faults"
)

func allowFaults(c *Config, _ *fakeBroker) {
	c.Faults = faults.NewSet(faults.Nodes{}, slog.New(slog.DiscardHandler))
}

// callFaults calls the console's API, and checks the status.
func (e *env) callFaults(method, body string, status int) {
	e.t.Helper()
	r := e.request("", "application/json", []byte(body))
	r.Method, r.URL.Path = method, "/_shardstream/api/faults"
	if a := e.do(r); a.status != status {
		e.t.Fatalf("%s %s: %d %s, want %d", method, body, a.status, a.raw, status)
	}
}

func faultOf(kind faults.Kind, rate float64) string {
	return fmt.Sprintf(`{"kind":%q,"stream":"s","rate":%v,"durationMs":0}`, kind, rate)
}

func TestFaultsNeedAFlagAndAnUnrestrictedKey(t *testing.T) {
	for _, e := range []*env{newEnv(t), newSignedEnv(t, allowFaults).as("ORDERS")} {
		e.callFaults(http.MethodPost, faultOf(faults.Throttle, 1), 403)
		e.callFaults(http.MethodDelete, "", 403)
	}
}

func TestFaultsHaveAWSErrors(t *testing.T) {
	e := newEnv(t, allowFaults)
	e.create("s", 1)
	e.create("other", 1)
	for _, c := range []struct {
		kind          faults.Kind
		status        int
		code, message string
	}{
		{faults.Throttle, 400, exceeded, rateText(0)},
		{faults.InternalError, 500, "InternalFailure", ""},
		{faults.ExpiredIterator, 400, "ExpiredIteratorException", "Iterator expired. The iterator was created at time Tue Nov 24 07:54:59 UTC 2026 " +
			"while right now it is Tue Nov 24 08:00:00 UTC 2026 which is further in the future than the tolerated delay of 300000 milliseconds."},
	} {
		e.callFaults(http.MethodPost, faultOf(c.kind, 1), 200)
		e.call("GetRecords", m{"ShardIterator": e.iterator("s", "0", "LATEST", nil)}).mustBe(t, c.status, c.code, c.message)
		if a := e.call("PutRecord", m{"StreamName": "s", "PartitionKey": "k", "Data": []byte(c.kind)}); c.kind != faults.ExpiredIterator {
			a.mustBe(t, c.status, c.code, c.message)
		}
		e.put("other", "k", "x")
		e.callFaults(http.MethodDelete, "", 200)
	}
	e.stored(string(faults.ExpiredIterator))
}

// TestFaultThrottlesSingleRecords also checks that an SDK's retry gets the same failures.
func TestFaultThrottlesSingleRecords(t *testing.T) {
	registry := prometheus.NewRegistry()
	e := newEnv(t, allowFaults, func(c *Config, _ *fakeBroker) { c.Registerer = registry })
	e.create("s", 1)
	var records []m
	for i := range 400 {
		records = append(records, m{"PartitionKey": "k", "Data": fmt.Append(nil, i)})
	}
	put := func(attempt string) (stored []string) {
		e.callFaults(http.MethodPost, faultOf(faults.Throttle, 0.25), 200)
		defer e.callFaults(http.MethodDelete, "", 200)
		a := e.call("PutRecords", m{"StreamName": "s", "Records": records}, "Amz-Sdk-Invocation-Id", "11111111-2222-3333-4444-555555555555", "Amz-Sdk-Request", attempt)
		for i, r := range a.body["Records"].([]any) {
			if r := toMap(r); r["ErrorCode"] != exceeded || r["ErrorMessage"] != rateText(0) {
				stored = append(stored, fmt.Sprint(i))
			}
		}
		return stored
	}
	stored := put("attempt=1")
	e.stored(strings.Join(stored, " "))
	throttled := shown(t, registry, "shardstream_gateway_")["stream_records_total{PutRecords,throttled,s}"]
	if int(throttled) != len(records)-len(stored) || throttled < 70 || throttled > 130 {
		t.Errorf("%d records are stored, and the metric counts %v throttles", len(stored), throttled)
	}
	if again := put("attempt=2"); fmt.Sprint(again) != fmt.Sprint(stored) {
		t.Errorf("the retry stored %v, want %v", again, stored)
	}
}

func TestRetryAcrossTheStartOrEndOfAFault_I22(t *testing.T) {
	for _, methods := range [][]string{{http.MethodPost, http.MethodDelete}, {http.MethodDelete, http.MethodPost}} {
		e := newEnv(t, allowFaults)
		e.create("s", 1)
		data := strings.Split("abcdefghijklmnop", "")
		var last answer
		for i, method := range methods {
			e.callFaults(method, map[string]string{http.MethodPost: faultOf(faults.Throttle, 0.5)}[method], 200)
			last = e.call("PutRecords", lowAndHigh(data...), "Amz-Sdk-Invocation-Id", "11111111-2222-3333-4444-555555555555", "Amz-Sdk-Request", fmt.Sprint("attempt=", i+1))
		}
		e.callFaults(http.MethodDelete, "", 200)
		var acknowledged []string
		for i, r := range last.body["Records"].([]any) {
			if toMap(r)["ErrorCode"] == nil {
				acknowledged = append(acknowledged, data[i])
			}
		}
		e.stored(strings.Join(acknowledged, " "))
	}
}

func TestLostResponseStoresEachAttempt(t *testing.T) {
	e := newEnv(t, allowFaults)
	e.create("s", 1)
	in := m{"StreamName": "s", "Records": []m{{"PartitionKey": "k", "Data": []byte("a")}, {"PartitionKey": "k", "Data": []byte("b")}}}
	put := func(attempt int) answer {
		return e.call("PutRecords", in, "Amz-Sdk-Invocation-Id", "11111111-2222-3333-4444-555555555555", "Amz-Sdk-Request", fmt.Sprint("attempt=", attempt))
	}
	e.inject(faults.LostResponse, "s")
	put(1).mustBe(t, 500, "InternalFailure", "")
	put(2).mustBe(t, 500, "InternalFailure", "")
	e.inject(faults.Throttle, "s") // a put that stores nothing keeps its response, and counts once
	if a := put(3); fmt.Sprint(a.body["FailedRecordCount"]) != "2" {
		t.Errorf("%d %s", a.status, a.raw)
	}
	e.endFaults(2, 1)
	for attempt := 4; attempt <= 5; attempt++ { // without the fault, a retry is deduplicated again
		if a := put(attempt); fmt.Sprint(a.body["FailedRecordCount"]) != "0" {
			t.Errorf("%d %s", a.status, a.raw)
		}
	}
	e.stored("a b a b a b")
}

func TestLatencyDelaysEachCallToTheStream(t *testing.T) {
	e := newEnv(t, allowFaults)
	e.create("s", 1)
	e.callFaults(http.MethodPost, `{"kind":"latency","stream":"s","rate":1,"delayMs":50,"durationMs":0}`, 200)
	began := time.Now()
	e.put("s", "k", "a")
	e.stored("a")
	if took := time.Since(began); took < 150*time.Millisecond { // a slow machine only adds to it
		t.Errorf("three calls took %v", took)
	}
	e.ok("ListStreams", m{})
	e.endFaults(3)
}
