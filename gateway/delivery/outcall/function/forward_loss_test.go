package function

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"shardstream/test/harness/pack"
)

func TestOnlyASequenceNumberFinishesAForwardedRecord(t *testing.T) {
	entries := []string{`{}`, `{"ErrorCode":"InternalFailure"}`, `{"SequenceNumber":"1","ErrorCode":"X"}`, `{"SequenceNumber":"1"}`}
	var requests atomic.Int32
	f := serve(t, toOrders, func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `{"FailedRecordCount":0,"Records":[%s]}`, entries[requests.Add(1)-1])
	})
	if check(t, "call", f.Invoke(t.Context(), records("a=1")), Responded, ""); int(requests.Load()) != len(entries) {
		t.Errorf("the record counts as stored after %d requests", requests.Load())
	}
}

func TestForwardingSkipsNoAggregate(t *testing.T) {
	var s remote
	corrupt, large := pack.Aggregate("a=1")+"?", pack.Aggregate("b=2", "c="+strings.Repeat("3", 3<<20), "d=4")
	r := serve(t, toOrders, s.ServeHTTP).Invoke(t.Context(), records("x="+corrupt, "y="+large))
	check(t, "call", r, Failed, "a record of 3145728 bytes")
	if got := strings.Join(s.stored, " "); r.Done != 1 || got != "b=2 x="+corrupt[:8] {
		t.Errorf("%d are done, and the stream has %q", r.Done, got)
	}
}
