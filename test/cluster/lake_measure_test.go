//go:build linux

package cluster

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"
	"golang.org/x/time/rate"

	harness "shardstream/test/harness/cluster"
	"shardstream/test/harness/form"
	"shardstream/test/harness/lake"
	"shardstream/test/harness/proctest"
)

// The measurements in this file run with `make bench ONLY=lake`. Their records have 1 KiB of JSON.

const (
	recordSize     = 1024
	recordsPerCall = 500
)

// lakePeriod returns the length of one measurement.
func lakePeriod() time.Duration { return form.Size(time.Second/2, 6*time.Second) }

// lakeNode is `shardstream dev` with two streams: the test's stream, and "other" for the measured puts.
type lakeNode struct {
	*process
	endpoint string
	sdk      *kinesis.Client
}

func startMeasuredS3(t *testing.T) *lake.Server {
	if os.Getenv("SHARDSTREAM_MEASURE") == "" {
		t.Skip("a measurement: make bench ONLY=lake")
	}
	useLakeKeys(t)
	return lake.StartS3(t, "lake")
}

func startLakeNode(t *testing.T, dir string, shards int32, flags ...string) lakeNode {
	// The records are nearly equal, so compression would flatter the figures.
	dev := harness.New(t, program).Add(harness.Dev, "dev", append([]string{"--transition-delay", "0s", "--compression", "off"}, flags...)...)
	dev.Dir = dir
	dev.StartAndWait(t)
	n := lakeNode{process: dev, endpoint: dev.Endpoint()}
	n.sdk = clientOf(n.endpoint, aws.NopRetryer{})
	proctest.CreateStream(t, n.sdk, stream, shards)
	proctest.CreateStream(t, n.sdk, "other", shards)
	return n
}

func (n lakeNode) run(t *testing.T, args ...string) string {
	t.Helper()
	out, errs, status := proctest.Command(program, nil, append(args, "--endpoint", n.endpoint)...)
	if status != 0 {
		t.Fatal(args, out, errs)
	}
	return out
}

// bench runs `shardstream bench` on the other stream.
func (n lakeNode) bench(t *testing.T, args ...string) (perSecond, p99 float64) {
	t.Helper()
	var r struct {
		RecordsPerSecond float64
		Latency          struct{ P99 float64 }
	}
	if err := json.Unmarshal([]byte(n.run(t, append([]string{"bench", args[0], "--stream", "other", "--yes", "-d", lakePeriod().String(), "--json"}, args[1:]...)...)), &r); err != nil {
		t.Fatal(err)
	}
	return r.RecordsPerSecond, r.Latency.P99
}

func (n lakeNode) send(operation string, body []byte) (*http.Response, error) {
	r, _ := http.NewRequest(http.MethodPost, n.endpoint, bytes.NewReader(body))
	r.Header.Set("Content-Type", "application/x-amz-json-1.1")
	r.Header.Set("X-Amz-Target", "Kinesis_20131202."+operation)
	r.Header.Set("X-Amz-Date", "20260101T000000Z")
	r.Header.Set("Authorization", "AWS4-HMAC-SHA256 Credential=dev/20260101/us-east-1/kinesis/aws4_request, SignedHeaders=host, Signature=0")
	return manyConnections.Do(r)
}

var manyConnections = &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 1000}}

// call is cheaper than the SDK, which would take most of the machine. It leaves the answer in a buffer.
func (n lakeNode) call(operation string, body []byte, answer *bytes.Buffer) error {
	response, err := n.send(operation, body)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	answer.Reset()
	if _, err = io.Copy(answer, response.Body); err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", operation, answer)
	}
	return err
}

// flow runs steps at up to mbps MB/s. Each step returns its number of records. The returned function
// ends the flow, and returns the rate that it reached.
func flow(t *testing.T, mbps float64, steps ...func() int) (stop func() (mbps float64)) {
	ctx, cancel := context.WithCancel(t.Context())
	limit, began := rate.NewLimiter(rate.Limit(mbps*1e6/recordSize), 10_000), time.Now()
	limit.AllowN(began, limit.Burst())
	var records atomic.Int64
	var running sync.WaitGroup
	for _, step := range steps {
		running.Go(func() {
			for n := 0; limit.WaitN(ctx, n) == nil; records.Add(int64(n)) {
				n = step()
			}
		})
	}
	return func() float64 {
		cancel()
		running.Wait()
		return float64(records.Load()) * recordSize / 1e6 / time.Since(began).Seconds()
	}
}

// putter returns a step that puts one batch, and adds the acknowledged records to total.
func (n lakeNode) putter(total *atomic.Int64) func() int {
	var entries []map[string]any
	for i := range recordsPerCall {
		text := fmt.Sprintf(`{"id":%d,"items":[%s{}],"note":"`, i, strings.Repeat(`{"sku":"A-1042","count":3,"price":19.99,"gift":false},`, 16))
		entries = append(entries, map[string]any{"PartitionKey": fmt.Sprint(i), "Data": []byte(text + strings.Repeat("x", recordSize-len(text)-2) + `"}`)})
	}
	body, _ := json.Marshal(map[string]any{"StreamName": stream, "Records": entries})
	var answer bytes.Buffer
	return func() int {
		if n.call("PutRecords", body, &answer) != nil { // a full disk refuses puts until the archive has caught up
			return recordsPerCall
		}
		total.Add(int64(bytes.Count(answer.Bytes(), []byte(`"SequenceNumber"`))))
		return recordsPerCall
	}
}

// reader returns a step that reads the stream's shards one after the other. At the end, it sets done.
func (n lakeNode) reader(t *testing.T, total *atomic.Int64, done *atomic.Bool) func() int {
	var iterators []string
	for _, shard := range proctest.Shards(t, n.sdk, stream) {
		out, err := n.sdk.GetShardIterator(t.Context(), &kinesis.GetShardIteratorInput{StreamName: new(stream), ShardId: shard.ShardId, ShardIteratorType: types.ShardIteratorTypeTrimHorizon})
		must(t, err)
		iterators = append(iterators, *out.ShardIterator)
	}
	var answer bytes.Buffer
	return func() int {
		if len(iterators) == 0 {
			done.Store(true)
			return 0
		}
		if err := n.call("GetRecords", fmt.Appendf(nil, `{"ShardIterator":%q,"Limit":1000}`, iterators[0]), &answer); err != nil {
			t.Error(err)
			iterators = nil
			return 0
		}
		_, rest, _ := bytes.Cut(answer.Bytes(), []byte(`"NextShardIterator":"`))
		next, _, _ := bytes.Cut(rest, []byte(`"`))
		records := bytes.Count(answer.Bytes(), []byte("{")) - 1 // base64 has no braces
		if iterators[0] = string(next); records == 0 {
			iterators = iterators[1:]
		}
		total.Add(int64(records))
		return records
	}
}

func middle(values []float64) float64 { return slices.Sorted(slices.Values(values))[len(values)/2] }

// discard answers like S3 and stores nothing. It stands for a store on another machine.
func discard(w http.ResponseWriter, r *http.Request) {
	// A channel writes only to keys that are free.
	if r.Method == http.MethodHead || r.Method == http.MethodGet && !r.URL.Query().Has("list-type") {
		http.Error(w, "<Error><Code>NoSuchKey</Code></Error>", http.StatusNotFound)
		return
	}
	buffer := make([]byte, 256<<10)
	for err := error(nil); err == nil; {
		_, err = r.Body.Read(buffer)
	}
	w.Header().Set("ETag", "1")
	if r.Method != http.MethodPut {
		_, _ = io.WriteString(w, "<Result><UploadId>1</UploadId><ETag>1</ETag></Result>")
	}
}

// TestMeasureLakeDelivery puts 50 MB/s into a stream: without a channel, with a channel to a store that
// costs almost nothing, and with a channel to versitygw. It prints the processor time for that, and
// the node's whole throughput when other clients also put as fast as they can.
func TestMeasureLakeDelivery(t *testing.T) {
	s3, elsewhere := startMeasuredS3(t), httptest.NewServer(http.HandlerFunc(discard))
	defer elsewhere.Close()
	const role = "- {arn: 'arn:aws:iam::000000000000:role/%s', endpoint: '%s', aws-credentials: true, buckets: [lake]}\n"
	text := fmt.Appendf(nil, "roles:\n"+role+role, "discard", elsewhere.URL, "versitygw", s3.URL)
	roles := filepath.Join(t.TempDir(), "roles.yaml")
	must(t, os.WriteFile(roles, text, 0o600))
	n, store := startLakeNode(t, t.TempDir(), 4, "--delivery-roles", roles), s3
	n.bench(t, "put-batch", "--batch", "500") // creates the journal's files
	stores := []string{"none", "discard", "versitygw"}
	names := []string{"MB/s put at 50 MB/s", "% of a core, node", "% of a core, versitygw", "MB/s put with other clients"}
	figures := make(map[[2]string][]float64)
	var total atomic.Int64
	for round := range len(stores) * form.Size(1, 7) {
		to := stores[round%len(stores)]
		channel := func(args ...string) {
			if to != "none" {
				n.run(t, append([]string{"channel"}, args...)...)
			}
		}
		channel("create", "c", "--stream", stream, "--bucket", "lake", "--role", to, "--freshness", "1s")
		node, server := processorTime(t, n.Process), processorTime(t, store.Process)
		stop := flow(t, 50, n.putter(&total), n.putter(&total))
		time.Sleep(lakePeriod()) // the measured period
		alone := stop()
		channel("status", "c", "--wait")
		node, server = processorTime(t, n.Process)-node, processorTime(t, store.Process)-server

		stop = flow(t, 50, n.putter(&total), n.putter(&total), n.putter(&total), n.putter(&total))
		others, _ := n.bench(t, "put-batch", "--batch", "500")
		for i, value := range []float64{alone, 100 * float64(node) / float64(lakePeriod()), 100 * float64(server) / float64(lakePeriod()), stop() + others*recordSize/1e6} {
			figures[[2]string{names[i], to}] = append(figures[[2]string{names[i], to}], value)
		}
		channel("status", "c", "--wait")
		channel("delete", "c", "--yes")
		_ = os.RemoveAll(filepath.Join(s3.Dir, "lake", "kinesis-channel"))
		for _, name := range []string{stream, "other"} { // a round stores over 1 GB, and more on a faster machine
			n.run(t, "stream", "trim", name, "--before", "now", "--yes")
		}
		syscall.Sync()
	}
	for _, name := range names {
		for _, to := range stores {
			values := figures[[2]string{name, to}]
			t.Logf("%-28s store: %-14s %5.1f, the median of %.0f", name, to, middle(values), values)
		}
	}
}

// smallDisk mounts a file system of a given size.
func smallDisk(t *testing.T, size int64) (dir string) {
	if os.Getuid() != 0 {
		t.Skip("needs root for a loop device")
	}
	dir = t.TempDir()
	script := `truncate -s "$1" "$2" && mkfs.ext4 -q -m 0 -O ^has_journal "$2" && mount -o loop "$2" "$3"`
	if out, err := exec.Command("sh", "-c", script, "sh", fmt.Sprint(size), filepath.Join(t.TempDir(), "image"), dir).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	t.Cleanup(func() { _ = syscall.Unmount(dir, syscall.MNT_DETACH) })
	return dir
}

// fill puts at least size bytes, and returns the number of records.
func (n lakeNode) fill(t *testing.T, size int64) int64 {
	var stored atomic.Int64
	stop := flow(t, 80, n.putter(&stored), n.putter(&stored))
	for tenth := range int64(10) { // each wait has a time limit
		proctest.Eventually(t, func() error {
			if stored.Load()*recordSize < size*(tenth+1)/10 {
				return fmt.Errorf("%d records are stored", stored.Load())
			}
			return nil
		})
	}
	stop()
	syscall.Sync()
	return stored.Load()
}

func archiveFlags(s3 *lake.Server, more ...string) []string {
	return append(more, "--archive", "s3://lake/archive", "--archive-endpoint", s3.URL, "--archive-after", "500ms")
}

// TestMeasureLakeHistory stores 100 times more than the node's disk holds, and prints how fast one reader
// gets that history.
func TestMeasureLakeHistory(t *testing.T) {
	s3 := startMeasuredS3(t)
	disk := int64(proctest.Count(t, "SHARDSTREAM_DISK_MIB", 256)) << 20
	n := startLakeNode(t, filepath.Join(smallDisk(t, disk), "data"), 1, archiveFlags(s3, "--journal-budget", fmt.Sprint(16<<20), "--disk-reserve", fmt.Sprint(32<<20))...)
	stored := n.fill(t, form.Size[int64](2, 100)*disk)
	t.Logf("the stream has %d MB, and the disk holds %d MB", stored*recordSize/1e6, disk/1e6)
	if err := os.WriteFile("/proc/sys/vm/drop_caches", []byte("1"), 0); err != nil {
		t.Log("versitygw may serve from the page cache:", err)
	}

	var read atomic.Int64
	var done atomic.Bool
	stop := flow(t, 1e6, n.reader(t, &read, &done))
	proctest.Eventually(t, func() error {
		if !done.Load() {
			return fmt.Errorf("%d records are read", read.Load())
		}
		return nil
	})
	t.Logf("one reader got %d of %d records from the beginning, at %.0f MB/s", read.Load(), stored, stop())
	if read.Load() < stored {
		t.Error("records are missing")
	}
}

// TestMeasureLakeLatency prints the latency of puts alone, and beside a reader of 105 MB/s. Puts to a node
// that the reader does not use show how much of the difference comes from the shared machine. The test
// uses an ordinary disk, because the syncs of a loop device vary too much.
func TestMeasureLakeLatency(t *testing.T) {
	s3, dir := startMeasuredS3(t), t.TempDir()
	archived, local := startLakeNode(t, dir, 1, archiveFlags(s3)...), startLakeNode(t, t.TempDir(), 1)
	size := form.Size[int64](128<<20, 1<<30)
	archived.fill(t, size)
	local.fill(t, size)
	proctest.Eventually(t, func() error {
		if segments, _ := filepath.Glob(filepath.Join(dir, "shards", "*", "*", "*.seg")); len(segments) > 2 {
			return fmt.Errorf("the disk still has %d segments", len(segments))
		}
		return nil
	})
	cases := []struct {
		name          string
		puts, reads   *lakeNode
		p99s, reached []float64
	}{
		{name: "nothing", puts: &archived},
		{name: "another node's archive", puts: &local, reads: &archived},
		{name: "this node's archive", puts: &archived, reads: &archived},
		{name: "this node's disk", puts: &local, reads: &local},
	}
	for range form.Size(1, 17) { // one round's p99 varies by a factor of ten
		for i := range cases {
			c := &cases[i]
			var readers []func() int
			if c.reads != nil {
				readers = append(readers, c.reads.reader(t, new(atomic.Int64), new(atomic.Bool)))
			}
			syscall.Sync()
			stop := flow(t, 105, readers...)
			_, p99 := c.puts.bench(t, "put", "--rate", "1000", "-d", form.Size("500ms", "3s"))
			c.p99s, c.reached = append(c.p99s, p99), append(c.reached, stop())
		}
	}
	for _, c := range cases {
		t.Logf("while a client reads %-22s at %3.0f MB/s, 1,000 puts/s have a p99 of %.2f ms, the median of %.1f", c.name, middle(c.reached), middle(c.p99s), c.p99s)
	}
}
