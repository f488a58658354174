package e2e

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"shardstream/gateway/console/search"
	"shardstream/internal/bench"
	"shardstream/test/harness/form"
	"shardstream/test/harness/proctest"
)

// appendOrder appends JSON of 1 KiB. The order's number comes last, so that a condition must pass all other members.
func appendOrder(b []byte, number int, random *rand.Rand) []byte {
	end := len(b) + 1024
	b = fmt.Appendf(b, `{"status":"Paid","user":{"id":%d,"city":"Rotterdam"},"items":[`, number%100_000)
	for range 8 {
		b = fmt.Appendf(b, `{"sku":"SKU-%06d","title":"Organic Cotton Shirt","price":%d.99},`, random.IntN(1e6), random.IntN(200))
	}
	b = append(b[:len(b)-1], `],"note":"`...)
	last := fmt.Sprintf(`","order":"Order-%08d"}`, number)
	const note = "Please leave the parcel with our neighbour on the ground floor. "
	for room := end - len(last); len(b) < room; {
		b = append(b, note[:min(len(note), room-len(b))]...)
	}
	return append(b, last...)
}

func putOrders(t *testing.T, endpoint string, count int) {
	const writers, batch = 3, 500
	var wg sync.WaitGroup
	for writer := range writers {
		c, random := newCaller(t, endpoint), rand.New(rand.NewPCG(1, uint64(writer)))
		wg.Go(func() {
			var body, data []byte
			for first := writer * batch; first < count && !t.Failed(); first += writers * batch {
				body = append(body[:0], `{"StreamName":"orders","Records":[`...)
				for number := first; number < min(first+batch, count); number++ {
					data, body = appendOrder(data[:0], number, random), fmt.Appendf(body, `{"PartitionKey":"order-%d","Data":"`, number)
					body = append(base64.StdEncoding.AppendEncode(body, data), `"},`...)
				}
				if answer := c.call("PutRecords", string(body[:len(body)-1])+"]}"); !strings.Contains(answer, `"FailedRecordCount":0`) {
					t.Errorf("PutRecords: %.300s", answer)
				}
			}
		})
	}
	wg.Wait()
}

// searchOrders makes one step of a search.
func searchOrders(c *caller, r *search.Request) (out search.Response) {
	body, _ := json.Marshal(r)
	answer := c.call("POST streams/orders/search", string(body))
	if json.Unmarshal([]byte(strings.TrimPrefix(answer, "200 ")), &out) != nil || out.Problem != "" {
		c.t.Errorf("%s: %.300s", body, answer)
		out.Done = true
	}
	r.Cursor, r.Order = out.Cursor, out.Order
	return out
}

// TestMeasureSearch prints the figures of docs/reference/performance.md. `make bench ONLY=dev RUN=Search` runs it.
// It needs 1.1 GB of disk for each million of SHARDSTREAM_RECORDS.
func TestMeasureSearch(t *testing.T) {
	if os.Getenv("SHARDSTREAM_MEASURE") != "1" {
		t.Skip("set SHARDSTREAM_MEASURE=1 to measure")
	}
	count := proctest.Count(t, "SHARDSTREAM_RECORDS", form.Size(50_000, 5_000_000))
	rounds := proctest.Count(t, "SHARDSTREAM_ROUNDS", form.Size(1, 3))
	n := startIn(t, t.TempDir(), "--stream", "orders:4")
	c := newCaller(t, n.endpoint)
	succeeds(t, "stream", "compression", "orders", "off", "--endpoint", n.endpoint)
	putOrders(t, n.endpoint, count)
	measure := func(args ...string) (r bench.Result) {
		must(t, json.Unmarshal([]byte(succeeds(t, append(append([]string{"bench"}, args...), "--json", "--endpoint", n.endpoint)...)), &r))
		return r
	}
	wanted := count * 9 / 10
	order := fmt.Sprintf("Order-%08d", wanted)
	queries := []struct {
		name string
		search.Query
	}{
		{"text", search.Query{Text: strings.ToLower(order)}},
		{"condition", search.Query{Where: "order = " + order}},
		{"pattern", search.Query{Pattern: `{"order":["` + order + `"]}`}},
		{"regexp", search.Query{Regexp: fmt.Sprintf(`Order-0*%d\b`, wanted)}},
		{"key", search.Query{Key: fmt.Sprint("order-", wanted)}},
	}
	// Each round measures everything, so that all figures see the same machine.
	var names []string
	figures := map[string][]float64{}
	note := func(name string, value float64) {
		if figures[name] = append(figures[name], value); len(figures[name]) == 1 {
			names = append(names, name)
		}
	}
	for range rounds {
		drain := measure("get", "--stream", "orders", "--duration", "9m")
		if drain.Records != int64(count) {
			t.Fatalf("the drain has read %d of %d records", drain.Records, count)
		}
		note("drain: seconds", drain.Seconds)
		for _, q := range queries {
			began, matches, r, out := time.Now(), 0, search.Request{Query: q.Query}, search.Response{}
			for !out.Done {
				out = searchOrders(c, &r)
				matches += len(out.Records)
			}
			if matches != 1 || out.Scanned != out.Total || q.Key == "" && out.Total != uint64(count) {
				t.Fatalf("%s: %d matches, %+v", q.name, matches, out.Totals)
			}
			seconds := time.Since(began).Seconds()
			note(fmt.Sprintf("%s: seconds, %d of 4 shards", q.name, out.Shards), seconds)
			note(q.name+": speed as a share of the drain's", float64(out.Scanned)/seconds/drain.RecordsPerSecond)
		}
		began := time.Now()
		if out := searchOrders(c, &search.Request{Query: search.Query{Where: "user.id = 4711"}}); len(out.Records) == 0 {
			t.Error("the first step has no match")
		}
		note("first results, 1 match in 100,000: seconds", time.Since(began).Seconds())

		puts := func() float64 {
			return measure("put", "--rate", "1000", "--duration", form.Size("500ms", "5s")).Latency.P99
		}
		alone := puts()
		note("1,000 puts a second alone: p99 in ms", alone)
		for _, q := range queries[:2] {
			var searcher sync.WaitGroup
			stop := make(chan struct{})
			searcher.Go(func() {
				for r := (search.Request{Query: q.Query}); ; {
					select {
					case <-stop:
						return
					default:
					}
					if searchOrders(c, &r).Done {
						r.Cursor, r.Order = nil, nil
					}
				}
			})
			beside := func() float64 {
				defer searcher.Wait()
				defer close(stop)
				return puts()
			}()
			note("puts beside "+q.name+": p99 in ms", beside)
			note("puts beside "+q.name+": p99 as a multiple", beside/alone)
		}
	}
	for _, name := range names {
		t.Logf("%-50s median %6.2f of %.2f", name, slices.Sorted(slices.Values(figures[name]))[rounds/2], figures[name])
	}
}
