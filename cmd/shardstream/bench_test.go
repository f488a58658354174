package main

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"
)

func TestBenchRefusesAnExistingStream(t *testing.T) {
	t.Setenv("SHARDSTREAM_ENDPOINT", startNode(t, "--stream=orders:2,idle").endpoint)
	outputOf(t, "order\n", "put orders")
	for _, mode := range []string{"put", "put-batch", "e2e", "subscribe", "queue", "ceiling"} {
		for _, stream := range []string{"orders", "idle"} {
			expectError(t, "bench "+mode+" -d 200ms --stream "+stream, exitFailure, "add --yes")
		}
	}
	expectCLI(t, "bench get --stream orders", exitOK, "stream orders")
	expectCLI(t, "tail orders --no-follow", exitOK, "^order\n$")
	expectCLI(t, "bench put -d 200ms --rate 100 --stream orders --yes", exitOK, "stream orders")
	expectCLI(t, "search orders order", exitOK, "(?m)^order$")
}

func TestBenchLeavesNoRecords(t *testing.T) {
	n := startNode(t, "--keep-deleted=1h", "--transition-delay=0s")
	cli := n.at(t)
	cli("bench put -d 200ms --rate 100 --stream load", exitOK)
	expectCLI(t, "stream undelete load --broker "+n.broker, exitOK)
	cli("search load", exitOK, "^0 matches")
}

func TestBenchNamesRecordsThatItCannotErase(t *testing.T) {
	n := startNode(t, "--keep-deleted=1h", "--transition-delay=0s", "--console=off")
	expectError(t, "bench put -d 200ms --rate 100 --stream load --endpoint "+n.endpoint, exitOK, "shardstream stream purge load")
	expectCLI(t, "stream purge load --yes --broker "+n.broker, exitOK, "is purged")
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
