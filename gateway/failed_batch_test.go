package gateway

import (
	"fmt"
	"net/http"
	"testing"

	"shardstream/gateway/api/operation"
	"shardstream/gateway/api/operation/faults"
	"shardstream/stream"
)

func TestStatusOfFailedBatch(t *testing.T) {
	for _, c := range []struct {
		name    string
		shards  [2]stream.Kind // the outcome at each shard
		message string         // of the 503 response
		failed  int            // FailedRecordCount of the 200 response
	}{
		{name: "all stored"},
		{name: "one stored", shards: [2]stream.Kind{stream.DiskFull, 0}, failed: 1},
		{name: "all throttled", shards: [2]stream.Kind{stream.Throttled, stream.Throttled}, failed: 2},
		{name: "all failed", shards: [2]stream.Kind{stream.Internal, stream.Internal}, message: "Internal service failure."},
		{name: "first throttled", shards: [2]stream.Kind{stream.Throttled, stream.DiskFull}, message: operation.DiskFullMessage},
		{name: "last throttled", shards: [2]stream.Kind{stream.DiskFull, stream.Throttled}, message: operation.DiskFullMessage},
	} {
		t.Run(c.name, func(t *testing.T) {
			e := newEnv(t, func(_ *Config, f *fakeBroker) {
				f.onAppend = func(_ string, s stream.ShardID) (stream.Kind, error) { return c.shards[s.Number], nil }
			})
			e.create("s", 2)
			in := m{"StreamName": "s", "Records": []m{{"PartitionKey": "a", "Data": []byte("x")}, {"PartitionKey": "b", "Data": []byte("x")}}}
			responses := []answer{e.call("PutRecords", in), e.callCBOR("PutRecords", in)}
			in["DryRun"] = false // needs the exact decoder
			responses = append(responses, e.call("PutRecords", in))
			for _, response := range responses {
				if c.message != "" {
					response.mustBe(t, 503, "ServiceUnavailable", c.message)
				} else if response.status != 200 || fmt.Sprint(response.body["FailedRecordCount"]) != fmt.Sprint(c.failed) {
					t.Errorf("got %d %s, want %d failed records", response.status, response.raw, c.failed)
				}
			}
		})
	}
}

// TestFailedBatchGetsPastInjectedFaults also checks that a further attempt stores nothing new (I22).
func TestFailedBatchGetsPastInjectedFaults(t *testing.T) {
	e := newEnv(t, allowFaults)
	e.create("s", 1)
	e.callFaults(http.MethodPost, faultOf(faults.InternalError, 0.7), 200)
	in := m{"StreamName": "s", "Records": []m{{"PartitionKey": "k", "Data": []byte("0")}, {"PartitionKey": "k", "Data": []byte("1")}}}
	retries := 0
	for call := range 20 {
		attempt := 0
		put := func() (sequenceNumbers string) {
			attempt++
			id := fmt.Sprintf("11111111-2222-3333-4444-%012d", call)
			response := e.call("PutRecords", in, "Amz-Sdk-Invocation-Id", id, "Amz-Sdk-Request", fmt.Sprint("attempt=", attempt))
			results, _ := response.body["Records"].([]any)
			for _, result := range results {
				sequenceNumbers += fmt.Sprintln(toMap(result)["SequenceNumber"])
			}
			return sequenceNumbers
		}
		first := put()
		for first == "" {
			if attempt == 50 {
				t.Fatalf("all attempts of call %d fail", call)
			}
			retries++
			first = put()
		}
		if next := put(); next != first {
			t.Errorf("call %d got %q, and then %q", call, first, next)
		}
	}
	if retries == 0 {
		t.Error("no call has failed")
	}
}
