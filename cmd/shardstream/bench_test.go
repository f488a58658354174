package main

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path/filepath"
	"strings"
	"testing"
)

func TestBenchWarnsOfTheStreamsOfOthers(t *testing.T) {
	endpoint := startNode(t, "--stream=orders:2,load,idle").endpoint
	t.Setenv("SHARDSTREAM_ENDPOINT", endpoint)
	put := func(stream, data string) {
		t.Helper()
		if status, body := callKinesis(t, endpoint, "PutRecord", fmt.Sprintf(`{"StreamName":%q,"PartitionKey":"b","Data":%q}`,
			stream, data)); status != 200 {
			t.Fatal(body)
		}
	}
	bench := func(line string, want string) {
		t.Helper()
		var got int
		var stdout, stderr string
		for doublings := range 12 { // a read may not be answered in time
			got, stdout, stderr = runCLI(t, "", strings.Fields(fmt.Sprintf("bench %s -d %dms -c 1", line, 20<<doublings))...)
			if !strings.Contains(stderr, "no request succeeded: none") {
				break
			}
		}
		if got != exitOK || !strings.Contains(stdout+stderr, want) {
			t.Fatalf("%s: status %d, want %q:\n%s%s", line, got, want, stdout, stderr)
		}
	}
	put("orders", strings.Repeat("A", 40)) // as long as the smallest record of bench, and in the last shard
	bench("get --stream orders", "stream orders")
	if _, stdout, _ := runCLI(t, "", "tail", "orders", "--from", "trim-horizon", "--no-follow"); len(stdout) != 31 {
		t.Errorf("orders has %d bytes after bench get", len(stdout))
	}
	for _, mode := range []string{"put", "put-batch", "e2e", "ceiling"} {
		expectCLI(t, "bench "+mode+" --stream orders", exitFailure, "stream orders exists and has other records", "add --yes")
	}
	bench("put --stream orders -y", "stream orders")

	bench("put --stream load --size 30 --rate 100", "stream load")
	bench("put --stream load --size 100 --rate 100", "stream load")
	t.Setenv("SHARDSTREAM_STREAM", "idle")
	expectCLI(t, "bench put", exitFailure, "is empty; its consumers will get bench's random records (the name is from SHARDSTREAM_STREAM")
	t.Setenv("SHARDSTREAM_STREAM", "load")
	bench("put --rate 100", "stream load")
	put("load", "b3JkZXI=")
	expectCLI(t, "bench put", exitFailure, "has other records")
}

// arrivalBenchmarks are the commands that measure the time from a put until its record arrives.
var arrivalBenchmarks = []string{"bench e2e", "bench subscribe --consumers 1"}

func TestBenchBatchSpreadsOverShards(t *testing.T) {
	cli := startNode(t).at(t) // with a transition delay, so that bench must wait for its stream and its consumer
	for i, command := range arrivalBenchmarks {
		// At one record per second, there is time for only one call.
		cli(fmt.Sprintf("%s --batch 100 --rate 1 -d 100ms --size 30 --shards 8 --keep --stream s%d", command, i), exitOK,
			`(e2e|subscribe) of 100: `, `requests +1 `, `\(100 records arrived\)`)
		for shard := range 8 {
			cli(fmt.Sprintf("tail s%d --shard %d --from trim-horizon --no-follow --format json", i, shard), exitOK, `w00000-k`)
		}
	}
}

func TestBenchBatchKeepsRateInRecords(t *testing.T) {
	t.Setenv("SHARDSTREAM_ENDPOINT", startNode(t, "--transition-delay=0s").endpoint)
	for _, command := range arrivalBenchmarks {
		_, stdout, stderr := runCLI(t, "", strings.Fields(command+" --batch 50 --rate 500 -d 450ms --json")...)
		var r struct {
			Batch, Requests, Records int
			Seconds                  float64
			EndToEnd                 struct{ Records int }
		}
		err := json.Unmarshal([]byte(stdout), &r)
		due := 1 + int(r.Seconds*10) // one call every 100 ms; a busy machine may make fewer
		if err != nil || r.Batch != 50 || r.Requests < 1 || r.Requests > due || r.Records != 50*r.Requests || r.EndToEnd.Records != r.Records {
			t.Errorf("%s: %v\n%s%s", command, err, stdout, stderr)
		}
	}
}

func TestBenchBatchVerifies(t *testing.T) {
	cli := startNode(t, "--transition-delay=0s").at(t)
	for _, flags := range []string{"--stream keys", "--stream auto --auto"} {
		cli("bench e2e --batch 500 --rate 1 -d 100ms --verify "+flags, exitOK, "500 acknowledged: none lost")
	}
}

func TestBenchBatchLimits(t *testing.T) {
	cli := startNode(t, "--transition-delay=0s").at(t)
	for i, command := range arrivalBenchmarks {
		command += fmt.Sprintf(" --stream s%d --rate 1 -d 100ms", i)
		for _, batch := range []string{"0", "-1", "501"} {
			cli(command+" --batch="+batch, exitUsage, "--batch "+batch+": want 1 to 500")
		}
		// With its partition key of 14 bytes, a record of 655346 bytes is a sixteenth of the limit.
		cli(command+" --batch 16 --size 655347", exitUsage, "--batch 16: .* limit of 10 MiB")
		cli(command+" --batch 16 --size 655346", exitOK, "16 records arrived")
	}
	cli("bench e2e --auto --rate 1 -d 100ms --batch 16 --size 655360", exitOK, "16 records arrived")
}

// Users of 1.2.0 may have set the variable or the key for other commands, such as put-batch.
func TestBenchIgnoresBatchSettingOfOtherCommands(t *testing.T) {
	cli := startNode(t, "--transition-delay=0s").at(t)
	config := filepath.Join(t.TempDir(), "config.yaml")
	writeFile(t, config, "bench: {batch: 7}")
	for _, command := range arrivalBenchmarks {
		cli(command+" --rate 1 -d 100ms --config "+config, exitOK, `(e2e|subscribe): `, `\(1 records arrived\)`)
	}
	t.Setenv("SHARDSTREAM_BATCH", "7")
	for _, command := range arrivalBenchmarks {
		cli(command+" --rate 1 -d 100ms --json", exitOK, `"size": 1024,\s+"rate": 1,`, `"records": 1,`)
	}
}

func TestBenchBatchFailsIfRecordsDoNotArrive(t *testing.T) {
	node, err := url.Parse(startNode(t, "--transition-delay=0s").endpoint)
	must(t, err)
	proxy := httputil.NewSingleHostReverseProxy(node)
	lossy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasSuffix(r.Header.Get("X-Amz-Target"), ".PutRecords") {
			proxy.ServeHTTP(w, r)
			return
		}
		_, _ = io.WriteString(w, `{"FailedRecordCount":0,"Records":[{"SequenceNumber":"1","ShardId":"shardId-000000000000"}]}`)
	}))
	t.Cleanup(lossy.Close)
	for i, command := range arrivalBenchmarks {
		t.Run(command, func(t *testing.T) {
			t.Parallel() // each waits five seconds for the record
			line := fmt.Sprintf("%s --batch 1 --rate 1 -d 100ms --shards 1 --stream s%d --endpoint %s", command, i, lossy.URL)
			expectCLI(t, line, exitFailure, "of 1 records put only 0 arrived|0 records arrived, not 1")
		})
	}
}
