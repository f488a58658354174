package gateway

import (
	"bytes"
	"compress/gzip"
	"crypto/md5"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"shardstream/gateway/console/search"
	"shardstream/internal/payload"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// searchAnswer is the answer of a step, or its error.
type searchAnswer struct {
	search.Answer
	Message string
	status  int
}

func (e *env) searchStep(name string, in search.Request) (out searchAnswer) {
	e.t.Helper()
	body, _ := json.Marshal(in)
	r := e.request("", "application/json", body)
	r.URL.Path = "/_shardstream/api/streams/" + name + "/search"
	a := e.do(r)
	if err := json.Unmarshal(a.raw, &out); err != nil {
		e.t.Fatal(err)
	}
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
		if all, in.Cursor = out, out.Cursor; out.Done || out.PauseMs > 0 {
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

func gzipped(data string) string {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	w.Write([]byte(data))
	w.Close()
	return b.String()
}

// aggregated returns a KPL aggregate of pairs of key and data.
func aggregated(pairs ...string) string {
	field := func(b []byte, n protowire.Number, value []byte) []byte {
		return protowire.AppendBytes(protowire.AppendTag(b, n, protowire.BytesType), value)
	}
	var b []byte
	for i := 0; i < len(pairs); i += 2 {
		b = field(b, 1, []byte(pairs[i]))
		b = field(b, 3, field(protowire.AppendVarint([]byte{8}, uint64(i/2)), 3, []byte(pairs[i+1])))
	}
	sum := md5.Sum(b)
	return payload.AggregateMagic + string(b) + string(sum[:])
}

func TestSearchFilters(t *testing.T) {
	e := newEnv(t)
	e.create("s", 1)
	const a, b, c, d = `{"id":7,"status":"Failed"}`, `{"id":8,"name":"M\u00fcller"}`, `{"id":9}`, "plain FAILED"
	start := e.clock.now().UnixMilli()
	for _, r := range [][2]string{{"user-1", a}, {"user-2", gzipped(b)}, {"outer", aggregated("user-1", gzipped(c), "other", d)}} {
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
