package gateway

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	"shardstream/gateway/access/kms"
	"shardstream/gateway/console/search"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
	"shardstream/test/harness/form"
	"shardstream/test/harness/pack"
)

// searchAnswer is the answer of a step, or its error.
type searchAnswer struct {
	search.Response
	Message string
	status  int
}

func (e *env) searchStep(name string, in search.Request) (out searchAnswer) {
	e.t.Helper()
	body, _ := json.Marshal(in)
	r := e.request("", "application/json", body)
	r.URL.Path = "/_shardstream/api/streams/" + name + "/search"
	a := e.do(r)
	must(e.t, json.Unmarshal(a.raw, &out))
	out.status = a.status
	return out
}

// searchOn repeats steps in stream s until the search is done or must wait. It returns the last
// answer with the records and the expired records of all steps.
func (e *env) searchOn(in *search.Request) (all searchAnswer) {
	e.t.Helper()
	for {
		out := e.searchStep("s", *in)
		if out.status != http.StatusOK || in.Limit > 0 && len(out.Records) > in.Limit {
			e.t.Fatalf("%+v: status %d, %d records: %s", in.Query, out.status, len(out.Records), out.Message)
		}
		out.Records, out.Expired = append(all.Records, out.Records...), all.Expired+out.Expired
		if all, in.Cursor, in.Order = out, out.Cursor, out.Order; out.Done || out.PauseMs > 0 {
			return all
		}
	}
}

func (a searchAnswer) data() string {
	var all []string
	for _, r := range a.Records {
		all = append(all, string(r.Data))
	}
	return strings.Join(all, " ")
}

// finds checks the data of all matches of a query in stream s.
func (e *env) finds(q search.Query, want string) searchAnswer {
	e.t.Helper()
	out := e.searchOn(&search.Request{Query: q})
	if out.data() != want || !out.Done || out.Scanned != out.Total {
		e.t.Errorf("%+v: got %q, want %q; done %v, %+v", q, out.data(), want, out.Done, out.Totals)
	}
	return out
}

func TestSearchFilters(t *testing.T) {
	e := newEnv(t)
	e.create("s", 1)
	const a, b, c, d = `{"id":7,"status":"Failed"}`, `{"id":8,"name":"M\u00fcller"}`, `{"id":9}`, "plain FAILED"
	start := e.clock.now().UnixMilli()
	for _, r := range [][2]string{{"user-1", a}, {"user-2", pack.Gzip(b)}, {"outer", pack.Aggregate("user-1="+pack.Gzip(c), "other="+d)}} {
		e.put("s", r[0], r[1])
		e.clock.advance(time.Second)
	}
	for want, queries := range map[string][]search.Query{
		"":                              {{Key: "user"}, {Key: "outer"}, {Text: "failed", Key: "user-2"}, {Regexp: "failed"}, {FromMs: start + 2001}, {ToMs: new(start - 1)}},
		a:                               {{Pattern: `{"status":["Failed"]}`}, {Text: "FAILED", Where: "id"}, {ToMs: &start}},
		b:                               {{Text: "MÜLLER"}, {Where: "$.id = 8"}, {FromMs: start + 1000, ToMs: new(start + 1999)}},
		a + " " + c:                     {{Key: "user-1"}, {Regexp: `"id":[79]`}},
		a + " " + d:                     {{Text: "fAiled"}},
		a + " " + b + " " + c:           {{Key: "user*"}, {Where: "id > 6"}},
		b + " " + c + " " + d:           {{FromMs: start + 1}},
		a + " " + b + " " + c + " " + d: {{}, {Key: "*"}, {Shards: []uint32{0, 0}}},
	} {
		for _, q := range queries {
			e.finds(q, want)
		}
	}
	// A limit of 1 stops a step inside the aggregate.
	var got []string
	for _, r := range e.searchOn(&search.Request{Limit: 1}).Records {
		part, _ := json.Marshal(r.Part)
		got = append(got, fmt.Sprintf("%s %s %v %d", r.Key, part, r.Gzip, r.Size))
	}
	if want := []string{"user-1 null false 26", "user-2 null true 29", "user-1 0 true 8", "other 1 false 12"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if i := slices.IndexFunc(e.broker.reads, func(r *pb.ReadRequest) bool { return !r.ForQueue }); i >= 0 {
		t.Errorf("a read counts against the shard's limits: %v", e.broker.reads[i])
	}
	e.allReleased()
}

func TestSearchKeepsOrderThroughReshardsAndFailures(t *testing.T) {
	e := newEnv(t)
	e.create("s", 1)
	e.broker.leaderAhead = time.Second
	e.putNumbers(0, 100)
	e.broker.leaderAhead = 0
	e.ok("SplitShard", m{"StreamName": "s", "ShardToSplit": "0", "NewStartingHashKey": halfKey})
	e.putNumbers(100, 200)
	e.ok("MergeShards", m{"StreamName": "s", "ShardToMerge": "1", "AdjacentShardToMerge": "2"})
	e.putNumbers(200, 300)

	in := search.Request{Limit: 70}
	first := e.searchStep("s", in)
	in.Cursor = first.Cursor
	e.putNumbers(300, 310) // after the end of the range
	e.ok("SplitShard", m{"StreamName": "s", "ShardToSplit": "3", "NewStartingHashKey": halfKey})
	e.putNumbers(310, 320)
	e.broker.onRead = func(id stream.ShardID) stream.Kind { return map[uint32]stream.Kind{2: stream.Offline}[id.Number] }
	second := e.searchOn(&in)
	if second.Done || len(second.Records) != 80 || !slices.Equal(second.Unreadable, []uint32{2}) || second.Problem != "The shard is offline." {
		t.Errorf("with an offline parent: %d records, done %v, unreadable %v: %s", len(second.Records), second.Done, second.Unreadable, second.Problem)
	}
	e.broker.onRead = nil
	third := e.searchOn(&in)
	next := []int{0, 1}
	for _, r := range slices.Concat(first.Records, second.Records, third.Records) {
		n, _ := strconv.Atoi(string(r.Data))
		if n != next[n%2] {
			t.Fatalf("got record %d, want %d", n, next[n%2])
		}
		next[n%2] += 2
	}
	if !slices.Equal(next, []int{300, 301}) || !third.Done || first.Total != 300 || third.Scanned != 300 || third.Shards != 4 {
		t.Errorf("the search ended before %v with %+v; its first total was %d", next, third.Totals, first.Total)
	}
}

func TestSearchHasOneOrderWhateverItsSteps(t *testing.T) {
	form.Slow(t)
	e := newEnv(t)
	e.create("s", 8)
	for n := range 300 {
		if n == 150 {
			e.ok("MergeShards", m{"StreamName": "s", "ShardToMerge": "0", "AdjacentShardToMerge": "1"})
		}
		e.put("s", strconv.Itoa(n), strconv.Itoa(n)+strings.Repeat(" ", n%7*5000))
		e.clock.advance(time.Duration(n%3/2) * time.Millisecond) // some records arrive together
	}
	for text, matches := range map[string]int{"": 300, "7": 57} {
		var first string
		for _, limit := range []int{0, 1, 7, 50} {
			out := e.searchOn(&search.Request{Query: search.Query{Text: text}, Limit: limit})
			first = cmp.Or(first, out.data())
			isSorted := slices.IsSortedFunc(out.Records, func(a, b *search.Record) int {
				return cmp.Or(cmp.Compare(a.ArrivalMs, b.ArrivalMs), cmp.Compare(a.Shard, b.Shard))
			})
			if !isSorted || out.data() != first || len(out.Records) != matches || out.Scanned != 300 {
				t.Errorf("text %q, limit %d: sorted %v, %d matches, %+v", text, limit, isSorted, len(out.Records), out.Totals)
			}
		}
	}
	// A script may pass only the cursor.
	var out searchAnswer
	seen := make(map[string]int)
	for !out.Done {
		if out = e.searchStep("s", search.Request{Limit: 7, Cursor: out.Cursor}); out.status != http.StatusOK {
			t.Fatal(out.Message)
		}
		for _, r := range out.Records {
			seen[r.Key]++
		}
	}
	if len(seen) != 300 || slices.Max(slices.Collect(maps.Values(seen))) != 1 {
		t.Errorf("without the order: %v", seen)
	}
}

func TestSearchWarnsOfLateMatches(t *testing.T) {
	e := newEnv(t)
	e.create("s", 2)
	e.putNumbers(0, 4)
	var in search.Request
	e.broker.onRead = func(id stream.ShardID) stream.Kind { return map[uint32]stream.Kind{0: stream.Offline}[id.Number] }
	first := e.searchOn(&in)
	e.broker.onRead = nil
	second := e.searchOn(&in)
	if first.data() != "1 3" || second.data() != "0 2" || !strings.Contains(fmt.Sprint(second.Warnings), "out of order") {
		t.Errorf("got %q, then %q with the warnings %q", first.data(), second.data(), second.Warnings)
	}
}

func TestSearchByKeyReadsAllShards(t *testing.T) {
	e := newEnv(t)
	e.create("s", 2)
	const key = "a" // its hash is in the first shard
	e.put("s", key, "1")
	e.clock.advance(time.Second)
	e.ok("PutRecord", m{"StreamName": "s", "PartitionKey": key, "ExplicitHashKey": halfKey, "Data": []byte("elsewhere")})
	e.finds(search.Query{Key: key}, "1 elsewhere")
	e.finds(search.Query{Key: key, Shards: []uint32{1}}, "elsewhere")
}

func TestSearchHasNoGapBeforeItsFirstRecord(t *testing.T) {
	e := newEnv(t)
	id := e.create("s", 1)
	for i := range 4 {
		e.put("s", "k", strconv.Itoa(i))
	}
	log := e.broker.logs[stream.ShardID{Stream: stream.StreamID(id)}]
	log.start = 1
	var in search.Request
	e.broker.onRead = func(stream.ShardID) stream.Kind { return stream.Offline }
	e.searchOn(&in)
	e.broker.onRead, log.start = nil, 2
	if out := e.searchOn(&in); !out.Done || out.data() != "2 3" || out.Expired != 0 {
		t.Errorf("got %q, %+v", out.data(), out)
	}
}

func TestSearchBySequenceNumber(t *testing.T) {
	e := newEnv(t)
	id := e.create("s", 1)
	created := e.clock.now().Unix()
	var numbers []string
	for _, data := range []string{"old", "one", pack.Aggregate("k=two", "k=parts"), "last"} {
		numbers = append(numbers, e.put("s", "k", data)["SequenceNumber"].(string))
	}
	e.broker.logs[stream.ShardID{Stream: stream.StreamID(id)}].start = 1
	for number, want := range map[string]string{
		numbers[1]: "one", " " + numbers[2] + "\n": "two parts",
		stream.StartSequence(0, created).String():                    "one",
		stream.ContinuationSequence(0, created, 3, created).String(): "last",
	} {
		if out := e.finds(search.Query{Sequence: number}, want); out.Scanned != 1 {
			t.Errorf("%s: scanned %d records", want, out.Scanned)
		}
	}
	e.finds(search.Query{Sequence: numbers[1], ToMs: new(int64(1))}, "")
	e.finds(search.Query{Sequence: numbers[2], Text: "parts"}, "parts")
	for number, want := range map[string]string{
		"12x": "400 \"12x\" is not a sequence number", numbers[0]: "404 The record with this sequence number has expired",
		numbers[1][:40]: "400 \"" + numbers[1][:40] + "\" is not a sequence number", "4711": "400 \"4711\" is not a sequence number",
		stream.RecordSequence(0, created-1, 1, created).String(): "400 The sequence number belongs to another stream",
		stream.RecordSequence(9, created, 1, created).String():   "400 The sequence number belongs to another stream",
		stream.RecordSequence(0, created, 4, created).String():   "404 Shard 0 has no record",
		stream.EndSequence(0, created, created).String():         "404 Shard 0 has no record",
	} {
		if out := e.searchStep("s", search.Request{Query: search.Query{Sequence: number}}); !strings.HasPrefix(fmt.Sprint(out.status, " ", out.Message), want) {
			t.Errorf("%s: %d %s, want %s", number, out.status, out.Message, want)
		}
	}
}

func TestSearchAccountsForEveryRecord(t *testing.T) {
	e := newEnv(t)
	id := e.create("s", 1)
	for i := range 6 {
		e.put("s", "k", strconv.Itoa(i))
	}
	in := search.Request{Limit: 1}
	e.broker.onRead = func(stream.ShardID) stream.Kind { return stream.Offline }
	if out := e.searchOn(&in); out.Done || len(out.Unreadable) != 1 {
		t.Errorf("a shard without a leader: %+v", out)
	}
	e.broker.onRead = nil
	in.Cursor = e.searchStep("s", in).Cursor
	e.broker.logs[stream.ShardID{Stream: stream.StreamID(id)}].start = 2
	e.broker.hide(id, 0, 2)
	if out := e.searchOn(&in); out.Done || out.data() != "2 3" || out.Expired != 1 || len(out.Unreadable) != 1 {
		t.Errorf("a trimmed log with a new leader: %q, %+v", out.data(), out)
	}
	e.ok("SplitShard", m{"StreamName": "s", "ShardToSplit": "0", "NewStartingHashKey": halfKey})
	e.broker.expire(id, 0)
	e.ok("ListShards", m{"StreamName": "s"}) // waits for the metadata
	if out := e.searchOn(&in); !out.Done || out.Expired != 2 || out.Scanned != 3 || out.Total != 6 {
		t.Errorf("an expired shard: %+v", out)
	}
}

// A cursor of 1.0.0 names no era, so only the leader's answer shows the loss.
func TestSearchEndsWhereTheShardNowEnds(t *testing.T) {
	e := newEnv(t)
	log := e.broker.logs[stream.ShardID{Stream: stream.StreamID(e.create("s", 1))}]
	e.put("s", "k", "kept")
	e.put("s", "k", "lost")
	in := search.Request{Cursor: e.searchStep("s", search.Request{Limit: 1}).Cursor}
	log.batches, log.end = log.batches[:1], 1
	if out := e.searchOn(&in); !out.Done || out.Expired != 1 {
		t.Errorf("got %+v", out)
	}
}

func TestSearchDecrypts(t *testing.T) {
	keys := &testProvider{}
	e := newEnv(t, withProvider(keys))
	e.create("s", 1)
	e.encrypt("s", "alias/k")
	e.put("s", "k", "secret")
	keys.set(&kms.Error{Reason: kms.Disabled, Message: "The key is disabled."})
	if out := e.searchOn(&search.Request{}); out.Done || out.Problem != "The key is disabled." {
		t.Errorf("with a disabled key: %+v", out)
	}
	keys.set(nil)
	e.finds(search.Query{Text: "SECRET"}, "secret")
}

func TestSearchBoundsItsAnswers(t *testing.T) {
	e := newEnv(t)
	e.broker.fill(t, e.create("s", 1), 14)
	for whole, want := range map[bool][2]int{false: {12, 64 << 10}, true: {4, 1<<20 - 1}} {
		out := e.searchStep("s", search.Request{Whole: whole})
		if r := out.Records[0]; len(out.Records) > want[0] || len(r.Data) != want[1] || r.Size != 1<<20-1 {
			t.Errorf("whole %v: %d records, the first with %d of %d bytes", whole, len(out.Records), len(r.Data), r.Size)
		}
	}
	e.put("s", "bomb", pack.Gzip(strings.Repeat("needle", 2<<20)))
	if out := e.finds(search.Query{Key: "bomb", Text: strings.Repeat("needle", 9)}, ""); out.Undecoded != 1 {
		t.Errorf("got %+v", out.Totals)
	}
	e.put("s", "outer", pack.Aggregate("inner=needle")+"damage")
	e.put("s", "inner", pack.Gzip(pack.Gzip("needle")))
	for key, want := range map[string]uint64{"inner": 2, "outer": 1} {
		if out := e.finds(search.Query{Key: key, Where: "a"}, ""); out.Undecoded != want {
			t.Errorf("key %s: got %+v", key, out.Totals)
		} else if !out.SawBadAggregate || out.SawBadGzip != (key == "inner") {
			t.Errorf("key %s: bad aggregate %t, bad gzip %t", key, out.SawBadAggregate, out.SawBadGzip)
		}
	}
	e.allReleased()
	if held := e.g.service.ReadMemory.Reads.InUse(); held != 0 {
		t.Errorf("reads still hold %d bytes", held)
	}
}

func TestSearchRefusesBadRequests(t *testing.T) {
	e := newEnv(t)
	e.create("s", 1)
	e.create("other", 1)
	e.putNumbers(0, 2)
	cursor := e.searchStep("s", search.Request{Limit: 1}).Cursor
	changed := bytes.Clone(cursor)
	changed[len(changed)-3]++
	for want, requests := range map[string][]search.Request{
		"another search": {
			{Cursor: cursor, Query: search.Query{Text: "1"}}, {Cursor: changed}, {Cursor: cursor[:5]}, {Cursor: e.searchStep("other", search.Request{}).Cursor},
		},
		"regular expression":            {{Query: search.Query{Regexp: "("}}, {Query: search.Query{Regexp: strings.Repeat(".{1000}", 3)}}},
		"the condition":                 {{Query: search.Query{Where: "a ="}}},
		"the pattern":                   {{Query: search.Query{Pattern: "{"}}},
		"at most 4096 bytes":            {{Query: search.Query{Text: strings.Repeat("x", 5000)}}},
		"has no shard 1":                {{Query: search.Query{Shards: []uint32{1}}}},
		"does not belong to the cursor": {{Cursor: cursor, Order: []byte{0, 0}}, {Cursor: cursor, Order: []byte{0x80}}},
		"ends before":                   {{Query: search.Query{FromMs: 2, ToMs: new(int64(1))}}},
		"limit is negative":             {{Limit: -1}},
	} {
		for i, in := range requests {
			if out := e.searchStep("s", in); out.status != http.StatusBadRequest || !strings.Contains(out.Message, want) {
				t.Errorf("%s, request %d: %d %s", want, i, out.status, out.Message)
			}
		}
	}
	if out := e.searchStep("missing", search.Request{}); out.status != http.StatusNotFound {
		t.Errorf("a missing stream: %d", out.status)
	}
}

func TestSearchNeedsReadRightsInEachStep(t *testing.T) {
	e := newAuthorizingEnv(t)
	for _, c := range []struct {
		key, stream string
		status      int
	}{{"READER", "orders", 200}, {"READER", "other", 403}, {"READER", "missing", 403}, {"WRITER", "orders", 403}} {
		if out := e.as(c.key).searchStep(c.stream, search.Request{}); out.status != c.status {
			t.Errorf("%+v: got status %d", c, out.status)
		}
	}
	in := search.Request{Cursor: e.as("READER").searchStep("orders", search.Request{}).Cursor}
	e.broker.editStream(e.broker.streamID("orders"), func(s *pb.Stream) {
		s.Policy = `{"Statement":{"Effect":"Deny","Principal":"*","Action":"kinesis:GetRecords","Resource":"*"}}`
	})
	e.ok("ListShards", m{"StreamName": "orders"}) // waits for the metadata
	if out := e.as("READER").searchStep("orders", in); out.status != http.StatusForbidden {
		t.Errorf("after a Deny: status %d", out.status)
	}
}

func TestSearchChargesTheTenantForWhatItScans(t *testing.T) {
	admin, _ := newTenantEnv(t, "read-bytes-per-second: 100")
	admin.create("a-1", 1)
	for i := range 3 {
		admin.put("a-1", "k", strings.Repeat(strconv.Itoa(i), 149))
	}
	e, in := admin.as("A"), search.Request{Query: search.Query{Text: "2"}}
	var steps []string
	for range 3 {
		out := e.searchStep("a-1", in)
		in.Cursor = out.Cursor
		steps = append(steps, fmt.Sprint(out.ScannedBytes, len(out.Records), out.PauseMs, e.searchStep("a-1", in).status))
		e.read(e.iterator("a-1", shard0, "LATEST", nil), nil) // consumers keep their own allowance
		e.clock.advance(2 * time.Second)
	}
	if want := []string{"150 0 1000 429", "300 0 1000 429", "450 1 0 429"}; !slices.Equal(steps, want) {
		t.Errorf("got %q, want %q", steps, want)
	}
}

// silentReads is a leader that answers no read of shard 0.
type silentReads struct{ pb.DataClient }

func (d silentReads) Read(ctx context.Context, in *pb.ReadRequest, o ...grpc.CallOption) (*pb.ReadResponse, error) {
	if in.Shard.Shard == 0 {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return d.DataClient.Read(ctx, in, o...)
}

func TestSearchPassesASilentLeader(t *testing.T) {
	e := newEnv(t, func(c *Config, b *fakeBroker) {
		c.Data = func(node, address string) (pb.DataClient, error) {
			data, err := b.data(node, address)
			return silentReads{data}, err
		}
	})
	e.create("s", 2)
	e.putNumbers(0, 2)
	in := search.Request{}
	out := e.searchStep("s", in)
	for len(out.Records) == 0 && out.status == http.StatusOK && !out.Done { // a busy machine can use up a step
		out = e.searchStep("s", search.Request{Cursor: out.Cursor})
	}
	if out.data() != "1" || out.Done {
		t.Errorf("got %q, %+v", out.data(), out)
	}
}
