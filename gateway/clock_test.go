package gateway

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"shardstream/stream"
)

// TestWrongClock reruns the time-dependent tests on gateways with a wrong local
// clock. Only the cluster's time may matter.
func TestWrongClock(t *testing.T) {
	defer func() { gatewayAhead = 0 }()
	rules := []struct {
		name string
		test func(*testing.T)
	}{
		{"recently issued times", testIssuedTimes},
		{"date of answers", testDateOfAnswers},
		{"iterators", TestIteratorTypes},
		{"ages of iterators", TestIteratorErrors},
		{"end of a shard", TestEndOfShard},
		{"sequence numbers", TestSequenceNumberForOrdering},
		{"transitions", TestTransitionDelay},
		{"tokens", TestListShardsTokens},
		{"filters", TestListShardsFilters},
		{"reshards", TestReshardShows},
		{"retries after a reshard", TestSDKRetryAfterReshard},
		{"subscriptions", TestStartingPositions},
		{"continuations", TestContinuation},
		{"signatures", TestAuthentication},
	}
	for _, ahead := range []time.Duration{10 * time.Millisecond, 20 * time.Second, 10 * 24 * time.Hour} {
		for _, gatewayAhead = range []time.Duration{ahead, -ahead} {
			for _, rule := range rules {
				t.Run(fmt.Sprintf("%v/%s", gatewayAhead, rule.name), rule.test)
			}
		}
	}
}

// testIssuedTimes checks that the gateway accepts sequence numbers and arrival
// times from a leader whose clock is a second ahead.
func testIssuedTimes(t *testing.T) {
	const ahead = time.Second
	e := newEnv(t)
	e.create("s", 1)
	stamp := func() {
		e.broker.mu.Lock()
		defer e.broker.mu.Unlock()
		e.broker.leaderAhead = ahead
	}
	stamp()
	last := e.put("s", "k", "0")["SequenceNumber"]
	for range 20 {
		e.clock.advance(99 * time.Millisecond)
		last = e.ok("PutRecord", m{"StreamName": "s", "PartitionKey": "k", "Data": []byte("1"), "SequenceNumberForOrdering": last})["SequenceNumber"]
	}
	records := e.read(e.iterator("s", "0", "TRIM_HORIZON", nil), nil)["Records"].([]any)
	arrival := records[len(records)-1].(m)["ApproximateArrivalTimestamp"]
	out := e.read(e.iterator("s", "0", "AT_TIMESTAMP", m{"Timestamp": arrival}), nil)
	if dataOf(t, out) != "1" {
		t.Errorf("AT_TIMESTAMP of the last record: %v", out)
	}
}

// TestTimeThatWasAhead runs the leader's clock an hour ahead and then corrects it. Times issued
// meanwhile stay valid, but other future times do not.
func TestTimeThatWasAhead(t *testing.T) {
	e := newEnv(t)
	e.create("s", 2)
	e.put("s", "a", "1")
	ahead := func(d time.Duration) {
		e.broker.mu.Lock()
		defer e.broker.mu.Unlock()
		e.broker.leaderAhead = d
	}
	ahead(time.Hour)
	last := e.put("s", "a", "2")["SequenceNumber"]
	ahead(0)
	shard := "shardId-000000000000"
	records := e.read(e.iterator("s", shard, "TRIM_HORIZON", nil), nil)["Records"].([]any)
	arrival := records[len(records)-1].(m)["ApproximateArrivalTimestamp"]
	if out := e.read(e.iterator("s", shard, "AT_TIMESTAMP", m{"Timestamp": arrival}), nil); dataOf(t, out) != "2" {
		t.Errorf("AT_TIMESTAMP of the last record: %v", out)
	}
	in := m{"StreamName": "s", "PartitionKey": "a", "Data": []byte("3"), "SequenceNumberForOrdering": last}
	e.ok("PutRecord", in)

	later := e.clock.now().Add(2 * time.Hour).Unix()
	n, err := stream.ParseSequence(last.(string))
	must(t, err)
	for _, n := range []stream.SequenceNumber{
		stream.RecordSequence(n.Shard, n.Created, 1, later),       // no record is that late
		stream.RecordSequence(1, n.Created, 1, n.Arrival),         // shard 1 has no record that late
		stream.RecordSequence(n.Shard, n.Created-1, 1, n.Arrival), // the number belongs to another stream
	} {
		in["SequenceNumberForOrdering"] = n.String()
		if a := e.call("PutRecord", in); a.status != 400 {
			t.Errorf("%+v: %d %s", n, a.status, a.raw)
		}
	}
	a := e.call("GetShardIterator", m{"StreamName": "s", "ShardId": shard, "ShardIteratorType": "AT_TIMESTAMP", "Timestamp": later})
	if a.status != 400 {
		t.Errorf("%d %s", a.status, a.raw)
	}
}

// testDateOfAnswers checks that the Date header shows the cluster's time. SDKs
// correct their signing clock with this header.
func testDateOfAnswers(t *testing.T) {
	e := newEnv(t)
	for _, e := range []*env{e, e.overH2C()} {
		if got, want := e.call("ListStreams", m{}).header.Get("Date"), "Tue, 24 Nov 2026 08:00:00 GMT"; got != want {
			t.Errorf("Date: %s, want %s", got, want)
		}
	}
}

// TestOnlyTheClustersTime finds code that reads the local time of day. The
// gateway may use the local clock only for durations.
func TestOnlyTheClustersTime(t *testing.T) {
	unix := []string{"Unix", "UnixMilli", "UnixMicro", "UnixNano"}
	for _, pattern := range []string{"*.go", "api/consumers/*.go", "metrics/*.go", "cluster/metacache/*.go", "api/operation/*.go", "api/records/*.go", "api/resources/*.go", "api/streams/*.go", "transport/*.go"} {
		files, err := filepath.Glob(pattern)
		must(t, err)
		for _, name := range files {
			if strings.HasSuffix(name, "_test.go") || name == "cluster/metacache/clock.go" {
				continue
			}
			set := token.NewFileSet()
			file, err := parser.ParseFile(set, name, nil, parser.SkipObjectResolution)
			must(t, err)
			ast.Inspect(file, func(n ast.Node) bool {
				if call, ok := n.(*ast.CallExpr); ok {
					if s, ok := call.Fun.(*ast.SelectorExpr); ok && len(call.Args) == 0 && slices.Contains(unix, s.Sel.Name) {
						t.Errorf("%s: %s of a time: use Clock.NowMs or Clock.LatestMs", set.Position(n.Pos()), s.Sel.Name)
					}
				}
				if s, ok := n.(*ast.SelectorExpr); ok && s.Sel.Name == "Now" && name != "api/operation/service.go" && name != "api/operation/limits/quotas.go" && name != "cluster/metacache/metacache.go" {
					if x, ok := s.X.(*ast.SelectorExpr); ok && (x.Sel.Name == "cfg" || x.Sel.Name == "Config") {
						t.Errorf("%s: Config.Now is for durations: use Clock.Now", set.Position(n.Pos()))
					}
				}
				return true
			})
		}
	}
}
