package cluster

import (
	"bufio"
	"bytes"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/internal/bucket"
	"shardstream/internal/wait"
	harness "shardstream/test/harness/cluster"
	"shardstream/test/harness/form"
	"shardstream/test/harness/proctest"
)

// A chunk of a replay has 32 batches of four records.
const (
	replayRecord = 65_000
	replayBatch  = 4
	replayChunk  = 32
)

// replay is a broker and a gateway whose stream is nearly all in the archive.
type replay struct {
	*cluster
	api      lakeNode
	shards   []types.Shard
	perShard int // records
}

// startReplay fills each shard with some chunks, which compress to a quarter.
func startReplay(t *testing.T, c *cluster, shards int32, chunks int, gatewayFlags ...string) *replay {
	c.BrokerFlags = append(c.BrokerFlags, "--archive-after", "500ms")
	c.addGateway(append(gatewayFlags, "--compression", "off", "--queues-on-provisioned")...)
	c.up(t)
	r := &replay{cluster: c, api: lakeNode{endpoint: c.endpoint}, perShard: (chunks*replayChunk + 1) * replayBatch}
	c.createStream(t, stream, shards)
	r.shards = proctest.Shards(t, c.client(), stream)
	var bodies [][]byte // more than the window of a chunk's compression
	for range 8 {
		entries := make([]map[string]any, replayBatch)
		for i := range entries {
			data := make([]byte, replayRecord)
			rand.Read(data[:replayRecord/4])
			entries[i] = map[string]any{"PartitionKey": "k", "Data": data, "ExplicitHashKey": "@"}
		}
		body, _ := json.Marshal(map[string]any{"StreamName": stream, "Records": entries})
		bodies = append(bodies, body)
	}
	var response bytes.Buffer
	for _, s := range r.shards {
		for i := range r.perShard / replayBatch {
			body := bytes.ReplaceAll(bodies[i%len(bodies)], []byte("@"), []byte(*s.HashKeyRange.StartingHashKey))
			proctest.Eventually(t, func() error { return r.api.call("PutRecords", body, &response) })
		}
	}
	proctest.Eventually(t, func() error {
		var described struct{ ShardList []struct{ Start int } }
		err := c.Ask(t.Context(), &described, "stream", "describe", stream)
		for _, s := range described.ShardList {
			if s.Start < r.perShard-2*replayBatch {
				return fmt.Errorf("a log begins at %d", s.Start)
			}
		}
		return err
	})
	return r
}

// restart empties the caches, and resets the broker's metrics and peak memory.
func (r *replay) restart(t *testing.T) {
	r.Brokers[0].Kill(t)
	r.Brokers[0].StartAndWait(t)
	r.awaitHealthy(t)
}

func (r *replay) metric(t *testing.T, name string) float64 {
	value, err := r.Brokers[0].Metric(t.Context(), "shardstream_archive_"+name)
	must(t, err)
	return value
}

// peakMemory returns a running node's largest resident size in MiB.
func peakMemory(t *testing.T, n *process) int {
	peak, err := proctest.PeakMemory(n.Cmd.Process.Pid)
	must(t, err)
	return peak >> 20
}

func (r *replay) inEachShard(f func(shard *string)) {
	var readers sync.WaitGroup
	for _, s := range r.shards {
		readers.Go(func() { f(s.ShardId) })
	}
	readers.Wait()
}

// poll reads the first records of all shards at once, with a limit for each call.
func (r *replay) poll(t *testing.T, records, limit int) {
	k := proctest.Retrying(r.client())
	r.inEachShard(func(shard *string) {
		in := &kinesis.GetShardIteratorInput{StreamName: new(stream), ShardId: shard, ShardIteratorType: types.ShardIteratorTypeTrimHorizon}
		iterator := []byte(aws.ToString(succeed(t, k.GetShardIterator, in).ShardIterator))
		var response bytes.Buffer
		for read := 0; read < records; read += bytes.Count(response.Bytes(), []byte("{")) - 1 { // base64 has no braces
			request := fmt.Appendf(nil, `{"ShardIterator":%q,"Limit":%d}`, iterator, limit)
			proctest.Eventually(t, func() error { return r.api.call("GetRecords", request, &response) })
			_, iterator, _ = bytes.Cut(response.Bytes(), []byte(`"NextShardIterator":"`))
			iterator, _, _ = bytes.Cut(iterator, []byte(`"`))
		}
	})
}

// countFields counts the JSON fields with a name, up to a limit.
func countFields(body io.Reader, name string, limit int) (n int) {
	for in := bufio.NewReaderSize(body, 128<<10); n < limit; {
		token, err := in.ReadSlice('"')
		if err != nil {
			break
		}
		if string(token) == name+`"` {
			n++
		}
	}
	return n
}

func (r *replay) subscribe(t *testing.T) {
	arn := proctest.RegisterConsumer(t, r.client(), stream, "app")
	r.inEachShard(func(shard *string) {
		request := fmt.Appendf(nil, `{"ConsumerARN":%q,"ShardId":%q,"StartingPosition":{"Type":"TRIM_HORIZON"}}`, arn, *shard)
		proctest.Eventually(t, func() error {
			response, err := r.api.send("SubscribeToShard", request)
			must(t, err)
			defer response.Body.Close()
			if response.StatusCode >= http.StatusInternalServerError { // the shard waits for its first download
				return errors.New(response.Status)
			}
			if n := countFields(response.Body, "PartitionKey", r.perShard); n != r.perShard {
				t.Errorf("a subscription has ended after %d records, with %s", n, response.Status)
			}
			return nil
		})
	})
}

// awaitAll waits until count returns the number of the stream's records.
func (r *replay) awaitAll(t *testing.T, count func() int) {
	for tenth := 1; tenth <= 10; tenth++ { // each wait has a time limit
		proctest.Eventually(t, func() error {
			if n := count(); n < len(r.shards)*r.perShard*tenth/10 {
				return fmt.Errorf("%d records have arrived", n)
			}
			return nil
		})
	}
}

func (r *replay) receive(t *testing.T) {
	arn := strings.TrimSpace(r.api.run(t, "queue", "create", "q", stream, "--from", "trim-horizon"))
	request, received := fmt.Appendf(nil, `{"QueueARN":%q,"Limit":10,"VisibilityTimeoutSeconds":3600}`, arn), 0
	var response bytes.Buffer
	r.awaitAll(t, func() int {
		for n := 1; n > 0 && received < len(r.shards)*r.perShard && r.api.call("ReceiveQueueRecords", request, &response) == nil; received += n {
			n = countFields(&response, "Data", 10)
		}
		return received
	})
}

func (r *replay) mirror(t *testing.T) {
	other := harness.New(t, program)
	site := other.Add(harness.Dev, "site", "--transition-delay", "0s", "--delivery-roles", proctest.SourceRoles(t, r.endpoint))
	harness.Serve(t, site)
	mustMirror(t, site, "create", "--role", proctest.SourceRole)
	r.awaitAll(t, func() int {
		var described struct{ ShardList []struct{ End int } }
		_ = other.Ask(t.Context(), &described, "stream", "describe", stream) // after an error, the count is 0
		n := 0
		for _, s := range described.ShardList {
			n += s.End
		}
		return n
	})
}

// TestWideReplays reads an archive with each kind of reader, with the default caches.
func TestWideReplays(t *testing.T) {
	form.Alone(t, "test-long", "replays")
	useLakeKeys(t)
	for _, shards := range []int32{48, 480} {
		t.Run(fmt.Sprint(shards), func(t *testing.T) {
			var invoked, delivered atomic.Int64
			sink := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path == "/f" {
					invoked.Add(int64(countFields(r.Body, "partitionKey", 10_000)))
					return
				}
				discard(w, r)
				delivered.Add(r.ContentLength)
			}))
			t.Cleanup(sink.Close)
			dir := t.TempDir()
			chunks := max(1, 96/int(shards)) // with less data, the heap would not reach its steady size
			r := startReplay(t, newCluster(t, 1, "--archive", dir), shards, chunks, "--function", "f=http+"+sink.URL+"/f", "--delivery-endpoint", sink.URL)
			command := func(args ...string) func(*testing.T) {
				return func(t *testing.T) {
					cmd := exec.CommandContext(t.Context(), program, args...)
					cmd.Stderr = t.Output()
					must(t, cmd.Run())
				}
			}
			for name, read := range map[string]func(*testing.T){
				"polling":     func(t *testing.T) { r.poll(t, r.perShard, 10) },
				"large polls": func(t *testing.T) { r.poll(t, r.perShard, 10_000) },
				"fan-out":     r.subscribe,
				"queue":       r.receive,
				"mirror":      r.mirror,
				"tail":        command("tail", stream, "--from", "trim-horizon", "--no-follow", "--endpoint", r.endpoint),
				"search":      command("search", stream, "no such text", "--from", "trim-horizon", "--endpoint", r.endpoint),
				"backup":      command("backup", t.TempDir(), "--broker", r.Addresses()),
				"mapping": func(t *testing.T) {
					r.api.run(t, "mapping", "create", "f", stream, "--from", "trim-horizon")
					r.awaitAll(t, func() int { return int(invoked.Load()) })
				},
				"channel": func(t *testing.T) {
					r.api.run(t, "channel", "create", "c", stream, "--bucket", "lake", "--from", "trim-horizon", "--freshness", "1s", "--format", "byte-array")
					r.awaitAll(t, func() int { return int(delivered.Load() / replayRecord) })
				},
			} {
				r.measure(t, name, bucket.Dir(dir), read)
			}
		})
	}
}

// measure checks what a reader costs.
func (r *replay) measure(outer *testing.T, name string, archive bucket.Dir, read func(*testing.T)) {
	outer.Run(name, func(t *testing.T) {
		r.restart(outer)
		read(t)
		objects, err := archive.List(t.Context(), "chunks/")
		must(t, err)
		var size int64
		for _, o := range objects {
			size += o.Size
		}
		times := r.metric(t, "downloaded_bytes_total") / float64(size)
		t.Logf("downloaded %.2f times the archive's %d MiB; the broker's peak memory is %d MiB", times, size>>20, peakMemory(t, r.Brokers[0]))
		if times < 0.9 || times > 1.5 {
			t.Error("want about one download of each chunk")
		}
	})
}

func TestDiskCacheGivesWayToRecords(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, append([]string{"--archive", t.TempDir(), "--archive-cache", "32MiB"}, harness.TinyDisk...)...)
	c.Brokers[0].LimitDisk(t, 256<<20)
	r := startReplay(t, c, 8, 1)
	r.poll(t, 40, 4)
	if files, repeated := r.metric(t, "disk_cache_bytes"), r.metric(t, "repeated_downloads_total"); files < 32<<20 || repeated > 0 {
		t.Fatalf("the disk cache has %v bytes, after %v repeated downloads", files, repeated)
	}
	// Another program leaves 12 MiB above the reserve, if the cache's space counts as free.
	filler, err := os.Create(c.Brokers[0].Dir + "-filler")
	must(t, err)
	defer filler.Close()
	proctest.Eventually(t, func() error {
		free := int((1 - c.Brokers[0].DiskUsage(t)) * (256 << 20))
		_, err := filler.Write(make([]byte, max(0, free-20<<20)))
		must(t, err)
		if files := r.metric(t, "disk_cache_bytes"); files > 12<<20 {
			return fmt.Errorf("the disk cache keeps %v bytes", files)
		}
		return nil
	})
	succeed(t, c.client().PutRecord, &kinesis.PutRecordInput{StreamName: new(stream), PartitionKey: new("k"), Data: []byte("new")})
	for r.metric(t, "repeated_downloads_total") < 10 {
		r.poll(t, 8, 4)
	}
	c.awaitFinding(t, "its caches are too small", "--archive-disk-cache")
}

// TestMeasureLakeReplay prints the rate of a replay with and without 50 ms before each request to the S3 server.
func TestMeasureLakeReplay(t *testing.T) {
	chunks, rounds := form.Size(16, 128), form.Size(1, 5)
	for _, shards := range []int32{1, 16} {
		t.Run(fmt.Sprint(shards), func(t *testing.T) {
			target, err := url.Parse(startMeasuredS3(t).URL)
			must(t, err)
			var delayMs atomic.Int64
			proxy := httputil.NewSingleHostReverseProxy(target)
			distant := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if wait.For(r.Context(), time.Duration(delayMs.Load())*time.Millisecond) == nil {
					proxy.ServeHTTP(w, r)
				}
			}))
			t.Cleanup(distant.Close)
			r := startReplay(t, newCluster(t, 1, "--archive", "s3://lake/archive", "--archive-endpoint", distant.URL), shards, chunks/int(shards))
			rates := map[int64][]float64{}
			for round := range int64(2 * rounds) {
				r.restart(t)
				ms := round % 2 * 50
				delayMs.Store(ms)
				began := time.Now()
				r.poll(t, r.perShard, 16)
				rates[ms] = append(rates[ms], float64(int(shards)*r.perShard*replayRecord)/1e6/time.Since(began).Seconds())
			}
			t.Logf("MB/s without a delay: %.0f; with 50 ms: %.0f; ratio of the medians: %.2f", rates[0], rates[50], middle(rates[50])/middle(rates[0]))
		})
	}
}
