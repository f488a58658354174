package cluster

import (
	"encoding/json"
	"fmt"
	"io"
	"math/big"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws/retry"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	harness "shardstream/test/harness/cluster"
	"shardstream/test/harness/form"
	"shardstream/test/harness/proctest"
)

const mappingKeys = 500

// handlers serves two functions. Each record's data is its number, and its key is that number modulo mappingKeys.
// "order" checks the order of first deliveries, and "sum" adds up the numbers of each window.
type handlers struct {
	mu        sync.Mutex
	doomed    int              // how many of the next calls end with a kill of their process
	next      [mappingKeys]int // for each key, how many of its records have come
	first     int
	repeats   int
	disorders int
	windows   map[string]int // the last sum of each shard and window
}

// handlerCommand is the first argument with which this test program is a Lambda handler.
const handlerCommand = "handler"

// relayCalls is a runtime client of Lambda. It passes each event to the handlers at url, which outlive its process.
func relayCalls(url string) error {
	api := "http://" + os.Getenv("AWS_LAMBDA_RUNTIME_API") + "/2018-06-01/runtime/invocation/"
	for {
		event, err := http.Get(api + "next")
		if err != nil {
			return err
		}
		result, err := http.Post(fmt.Sprint(url, "?pid=", os.Getpid()), "application/json", event.Body)
		if err != nil {
			return err
		}
		answer, err := http.Post(api+event.Header.Get("Lambda-Runtime-Aws-Request-Id")+"/response", "application/json", result.Body)
		if err != nil {
			return err
		}
		answer.Body.Close()
	}
}

func (h *handlers) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var event struct {
		Records                []struct{ Kinesis struct{ Data []byte } }
		Window                 struct{ Start string }
		State                  struct{ Sum int }
		ShardID                string
		IsFinalInvokeForWindow bool
	}
	if json.NewDecoder(r.Body).Decode(&event) != nil {
		panic(http.ErrAbortHandler) // its process was killed
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, record := range event.Records {
		var n int
		_, _ = fmt.Sscan(string(record.Kinesis.Data), &n)
		switch next := &h.next[n%mappingKeys]; {
		case event.ShardID != "":
			event.State.Sum += n
		case n/mappingKeys < *next:
			h.repeats++
		case n/mappingKeys > *next:
			h.disorders++
		default:
			*next, h.first = *next+1, h.first+1
		}
	}
	if event.IsFinalInvokeForWindow {
		h.windows[event.ShardID+event.Window.Start] = event.State.Sum
	}
	if pid, _ := strconv.Atoi(r.URL.Query().Get("pid")); h.doomed > 0 && pid > 0 {
		h.doomed--
		_ = syscall.Kill(pid, syscall.SIGKILL) // the records are handled, but the mapping can't know that
	}
	fmt.Fprintf(w, `{"state":{"sum":%d}}`, event.State.Sum)
}

func createMapping(t *testing.T, endpoint, stream, members string) {
	t.Helper()
	answer, err := http.Post(endpoint+"/2015-03-31/event-source-mappings", "application/json", strings.NewReader(
		`{"EventSourceArn":"arn:aws:kinesis:us-east-1:000000000000:stream/`+stream+`","StartingPosition":"TRIM_HORIZON",`+members+`}`))
	must(t, err)
	defer answer.Body.Close()
	if text, _ := io.ReadAll(answer.Body); answer.StatusCode != http.StatusAccepted {
		t.Fatalf("%s: %s", answer.Status, text)
	}
}

// TestMappingsUnderFaults puts records while handlers, gateways and brokers are killed, and shards split and merge.
// Each record must reach the function, first deliveries of a key in order, and the windows must add up (E1, E4).
// The long form has a million records, and kills each kind of process four times.
func TestMappingsUnderFaults(t *testing.T) {
	t.Parallel()
	total, rounds := 20_000, 1
	if form.Long() {
		total, rounds = 1_000_000, 4
	}
	h, addresses := &handlers{windows: map[string]int{}}, proctest.Addresses(t, 2)
	server := httptest.NewServer(h)
	t.Cleanup(server.Close)
	var runners []*process
	flags := slices.Clone(patientGateway)
	for i, name := range []string{"order", "sum"} {
		runner := harness.New(t, program).Add(harness.Other, name,
			"function", "--name", name, "--listen", addresses[i], "-j", "4", "--", os.Args[0], handlerCommand, server.URL)
		runner.Start(t)
		runners = append(runners, runner)
		flags = append(flags, "--function", name+"=http://"+addresses[i])
	}
	c := startCluster(t, 3, append([]string{"--no-deliver"}, flags...)...)
	var gateways [2]*process
	for i := range gateways {
		gateways[i], _ = c.startGateway(t, fmt.Sprint("pump-", i), program, flags...)
	}
	c.createStream(t, "numbers", 4)
	createMapping(t, c.endpoint, "numbers", `"FunctionName":"order","ParallelizationFactor":3`)
	createMapping(t, c.endpoint, "numbers", `"FunctionName":"sum","BatchSize":1000,"TumblingWindowInSeconds":2`)

	// A request has one record of each key. Its retries are stored once (I22).
	k := clientOf(c.endpoint, retry.AddWithMaxAttempts(retry.NewStandard(), 10))
	var sent atomic.Int64
	put := func(upTo int) error {
		for from := int(sent.Load()); from < upTo; from += mappingKeys {
			var records []types.PutRecordsRequestEntry
			for n := from; n < from+mappingKeys; n++ {
				records = append(records, types.PutRecordsRequestEntry{PartitionKey: new(fmt.Sprint(n % mappingKeys)), Data: fmt.Append(nil, n)})
			}
			out, err := k.PutRecords(t.Context(), &kinesis.PutRecordsInput{StreamName: new("numbers"), Records: records})
			if err != nil || *out.FailedRecordCount > 0 {
				return fmt.Errorf("the put of %d has failed: %v, %+v", from, err, out)
			}
			sent.Add(mappingKeys)
		}
		return nil
	}
	source := rand.New(rand.NewPCG(proctest.Seed(t), 0))
	open := func() []types.Shard {
		shards := slices.DeleteFunc(proctest.Shards(t, k, "numbers"), func(s types.Shard) bool { return s.SequenceNumberRange.EndingSequenceNumber != nil })
		slices.SortFunc(shards, func(a, b types.Shard) int {
			return hashKey(a.HashKeyRange.StartingHashKey).Cmp(hashKey(b.HashKeyRange.StartingHashKey))
		})
		return shards[source.IntN(len(shards)-1):]
	}
	faults := []func(){
		func() {
			for _, runner := range runners {
				runner.Kill(t)
			}
			h.mu.Lock()
			h.doomed += 5
			h.mu.Unlock()
			for _, runner := range runners {
				runner.Start(t)
			}
		},
		func() {
			s := open()[0]
			middle := new(big.Int).Add(hashKey(s.HashKeyRange.StartingHashKey), hashKey(s.HashKeyRange.EndingHashKey))
			proctest.Split(t, k, "numbers", *s.ShardId, middle.Rsh(middle, 1).String())
		},
		func() {
			n := c.Brokers[slices.IndexFunc(c.Brokers, func(n *broker) bool { return metric(t, n, "shardstream_shards_leading") > 0 })]
			n.Kill(t)
			n.StartAndWait(t)
			c.awaitHealthy(t)
		},
		func() {
			for _, g := range gateways { // one of them has the assignments
				g.AwaitReady(t)
				g.Kill(t)
				g.StartAndWait(t)
			}
		},
		func() { s := open(); proctest.Merge(t, k, "numbers", *s[0].ShardId, *s[1].ShardId) },
	}
	share := total / rounds / len(faults)
	for i := range rounds * len(faults) {
		done := make(chan error, 1)
		go func() { done <- put((i + 1) * share) }()
		proctest.Eventually(t, func() error { // the fault meets a mapping that is at work
			h.mu.Lock()
			defer h.mu.Unlock()
			if h.first <= i*share && i%len(faults) != 4 {
				return fmt.Errorf("%d of %d records have come", h.first, sent.Load())
			}
			return nil
		})
		faults[i%len(faults)]()
		must(t, <-done)
	}
	proctest.Eventually(t, func() error {
		h.mu.Lock()
		defer h.mu.Unlock()
		sum := 0
		for _, n := range h.windows {
			sum += n
		}
		if h.disorders > 0 {
			t.Fatalf("%d records have come before an earlier one of their key", h.disorders)
		}
		if want := total * (total - 1) / 2; h.first != total || sum != want || h.doomed > 0 {
			return fmt.Errorf("%d of %d records have come; the windows add up to %d of %d; %d kills remain", h.first, total, sum, want, h.doomed)
		}
		t.Logf("%d records, none missing or out of order, %d repeats; %d windows add up", total, h.repeats, len(h.windows))
		return nil
	})
}

func hashKey(decimal *string) *big.Int {
	n, _ := new(big.Int).SetString(*decimal, 10)
	return n
}
