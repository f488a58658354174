package function

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"shardstream/test/harness/pack"
)

// remote is a stream that stores the records of a request in reverse order, as AWS may.
type remote struct {
	mu       sync.Mutex
	requests int
	stored   []string               // KEY=DATA, with up to 8 bytes of the data
	refuses  func(data string) bool // nil: takes all
}

func (s *remote) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var in struct{ Records []part }
	_ = json.NewDecoder(r.Body).Decode(&in)
	s.requests++
	if len(in.Records) > 500 || slices.ContainsFunc(in.Records, func(p part) bool { return p.Data == nil || len(p.Data) > 2<<20 || p.PartitionKey == "" }) {
		http.Error(w, `{"__type":"ValidationException","message":"too large"}`, http.StatusBadRequest)
		return
	}
	out := make([]map[string]string, len(in.Records))
	for i, p := range slices.Backward(in.Records) {
		if out[i] = map[string]string{"ErrorCode": "ProvisionedThroughputExceededException"}; s.refuses == nil || !s.refuses(string(p.Data)) {
			out[i], s.stored = map[string]string{"SequenceNumber": "1"}, append(s.stored, fmt.Sprintf("%s=%.8s", p.PartitionKey, p.Data))
		}
	}
	_ = json.NewEncoder(w).Encode(map[string]any{"Records": out})
}

var toOrders = Config{Protocol: "kinesis", Stream: "orders"}

// records returns a call with a record for each KEY=DATA.
func records(pairs ...string) (c Call) {
	for i, pair := range pairs {
		key, data, _ := strings.Cut(pair, "=")
		c.Records = append(c.Records, Record{PartitionKey: key, SequenceNumber: fmt.Sprint("seq", i), Data: []byte(data)})
	}
	return c
}

func TestForwardingKeepsTheOrderOfEachKey_E4(t *testing.T) {
	var pairs []string
	for i := range 6000 {
		pairs = append(pairs, fmt.Sprintf("k%d=%04d", i%700, i))
	}
	throttled := map[string]bool{"0003": true, "0704": true}
	s := &remote{refuses: func(data string) bool { defer delete(throttled, data); return throttled[data] }}
	check(t, "call", serve(t, toOrders, s.ServeHTTP).Invoke(t.Context(), records(pairs...)), Responded, "")
	byKey := func(a, b string) int { return strings.Compare(a[:len(a)-4], b[:len(b)-4]) }
	slices.SortStableFunc(pairs, byKey)
	if slices.SortStableFunc(s.stored, byKey); !slices.Equal(s.stored, pairs) || s.requests > 15 {
		t.Errorf("%d requests have stored %d records, or in another order", s.requests, len(s.stored))
	}
}

func TestForwardedParts(t *testing.T) {
	unordered := toOrders
	unordered.Unordered = true
	for _, c := range []struct {
		config   Config
		call     Call
		want     string
		requests int
	}{
		{toOrders, records("a=1", "a=2", "a="), "a=1 a=2 a=", 3},
		{unordered, records("a=1", "a=2"), "a=2 a=1", 1},
		{toOrders, Call{Records: []Record{{SequenceNumber: "7"}}}, "7=", 1},
		{toOrders, records("x="+pack.Aggregate("a=1", "b=2", "a=3"), "a=4"), "b=2 a=1 a=3 a=4", 3},
		{toOrders, records("x=" + pack.Aggregate("=1", "=2")), "seq0=2 seq0=1", 1},
		{toOrders, records("x=" + pack.Aggregate("a=1", strings.Repeat("k", 257)+"=2")), "x=" + pack.Aggregate("a=1")[:8], 1},
	} {
		var s remote
		check(t, c.want, serve(t, c.config, s.ServeHTTP).Invoke(t.Context(), c.call), Responded, "")
		if got := strings.Join(s.stored, " "); got != c.want || s.requests != c.requests {
			t.Errorf("got %q in %d requests, want %q in %d", got, s.requests, c.want, c.requests)
		}
	}
}

func TestForwardingReportsFinishedRecords(t *testing.T) {
	config, s := toOrders, &remote{refuses: func(data string) bool { return data == "slow" }}
	var r Result
	for config.Timeout = 90 * time.Millisecond; !strings.Contains(r.Problem, "not taken") && config.Timeout < time.Minute; config.Timeout *= 2 { // for a slow machine
		r = serve(t, config, s.ServeHTTP).Invoke(t.Context(), records("a=1", "x="+pack.Aggregate("b=2", "c=slow"), "d=3", "c=4"))
	}
	if check(t, "throttle", r, NotReached, "ProvisionedThroughputExceededException"); r.Done != 1 || slices.Contains(s.stored, "c=4") {
		t.Errorf("%d are done, and the stream has %q", r.Done, s.stored)
	}
	if !strings.Contains(r.Cause(), "does not take all records") {
		t.Errorf("the cause is %q", r.Cause())
	}

	s = &remote{}
	r = serve(t, toOrders, s.ServeHTTP).Invoke(t.Context(), records("a=1", "b="+strings.Repeat("2", 2<<20), "c=3", "d="+strings.Repeat("4", 3<<20), "e=5"))
	if check(t, "large record", r, Failed, "a record of 3145728 bytes: ValidationException"); r.Done != 3 || len(s.stored) != 3 {
		t.Errorf("%d are done, and the stream has %q", r.Done, s.stored)
	}
}

func TestDestinationsErrorsNeverCount_E5(t *testing.T) {
	for _, c := range []struct {
		status     int
		body, want string
	}{
		{400, `{"__type":"com.amazonaws#ResourceNotFoundException","message":"no stream"}`, "400: ResourceNotFoundException: no stream"},
		{400, `{"__type":"ValidationException"}`, "ValidationException"},
		{400, `{"__type":"InvalidSignatureException","message":"hush"}`, "check the role's keys"},
		{503, "", "503"},
		{200, "welcome", "not that of PutRecords"},
		{200, `{"Records":[]}`, "not that of PutRecords"},
	} {
		r := serve(t, toOrders, func(w http.ResponseWriter, _ *http.Request) { http.Error(w, c.body, c.status) }).Invoke(t.Context(), records("a=1"))
		if check(t, c.body, r, NotReached, c.want); r.Done != 0 {
			t.Errorf("%s: a record is done", c.body)
		}
	}
}

func TestLostAnswerGetsTheSameRequestAgain_I22(t *testing.T) {
	var s remote
	attempts := make(chan string, 10)
	f := serve(t, toOrders, func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if attempts <- r.Header.Get("Amz-Sdk-Invocation-Id") + string(body); strings.HasPrefix(r.Header.Get("Amz-Sdk-Request"), "attempt=1;") {
			panic(http.ErrAbortHandler)
		}
		r.Body = io.NopCloser(bytes.NewReader(body))
		s.ServeHTTP(w, r)
	})
	check(t, "call", f.Invoke(t.Context(), records("a=1", "a=1")), Responded, "")
	if len(attempts) != 4 {
		t.Fatalf("%d attempts", len(attempts))
	}
	if first, again, second := <-attempts, <-attempts, <-attempts; first != again || first == second {
		t.Errorf("got the requests %s, %s and %s", first, again, second)
	}
}
