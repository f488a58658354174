package main

import (
	"crypto/md5"
	"encoding/base64"
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"shardstream/internal/payload"
	"shardstream/internal/wait"
)

// startFunction returns the flags of a node with the function charge, which fails with a text that a terminal would run.
func startFunction(t *testing.T) []string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("X-Amz-Function-Error", "Unhandled")
		fmt.Fprint(w, `{"errorType": "Error", "errorMessage": "boom\u001b[2J"}`)
	}))
	t.Cleanup(server.Close)
	return []string{"--function", "charge=" + server.URL, "--transition-delay=0s", "--stream", "orders:1", "--stream", "other:1"}
}

// until repeats a command until it prints a match of the pattern, and returns its output.
func (n *devNode) until(line, pattern string) string {
	n.t.Helper()
	for {
		_, out, errs := runCLI(n.t, "", strings.Fields(line+" --endpoint "+n.endpoint)...)
		if regexp.MustCompile(pattern).MatchString(out) {
			return strings.TrimSpace(out)
		}
		if deadline, ok := n.t.Deadline(); ok && time.Until(deadline) < 10*time.Second || wait.For(n.t.Context(), 20*time.Millisecond) != nil {
			n.t.Fatalf("%s prints %s%s, want %s", line, out, errs, pattern)
		}
	}
}

func TestMappingCommands(t *testing.T) {
	t.Parallel()
	n := startNode(t, append(startFunction(t), "--keep-deleted=1h")...)
	cli := n.at(t)
	n.expect("", "POST kinesis/PutRecord", `{"StreamName":"orders","PartitionKey":"k","Data":"e30="}`, "200")
	cli("mapping list", exitOK, "no mappings")
	cli("mapping create typo orders", exitFailure, "--function typo=URL")
	cli("mapping create charge orders --max-age 5s", exitUsage, "--max-age 5s: want")
	cli("mapping create charge orders --on-failure s3://b/prefix", exitUsage, "without a path")
	cli("mapping create charge orders --filter nonsense", exitFailure, "Invalid filter pattern")
	id := n.until(`mapping create charge orders --from 1h --retries 0 --bisect --partial-failures --on-failure other `+
		`--filter {"partitionKey":["k","l"]}`, ".")
	out := n.until("mapping describe charge", "failure record .*RetryAttemptsExhausted")
	for _, want := range []string{
		"at most 0, with bisection, with partial failures", `{"partitionKey":["k","l"]}`, ":sqs:us-east-1:000000000000:other",
		"1 discarded", "boom",
	} {
		if !strings.Contains(out, want) || strings.Contains(out, "\x1b") {
			t.Errorf("want %q, and no control character: %q", want, out)
		}
	}

	rewind := "consumers rewind " + id + " --to trim-horizon --yes"
	cli(rewind, exitFailure, "shardstream mapping pause "+id)
	cli("mapping pause "+id, exitOK, "paused")
	n.until(rewind, "mapping resume "+id)
	cli("mapping list --stream orders", exitOK, id+" +charge +orders +Disabled +0 +1 +1 ")
	cli("mapping list --stream other --json", exitOK, `"mappings": \[\]`)
	expectCLI(t, "consumers describe "+id+" --broker "+n.broker, exitOK, `mapping \(charge, paused\) +orders +0 +1 `, "failure record")

	cli("stream delete orders", exitFailure, `and its 1 mapping \(charge\)`)
	cli("stream delete orders --yes", exitOK, "deleted stream orders and its 1 mapping")
	cli("mapping describe "+id, exitFailure, "there is no mapping")
	expectCLI(t, "stream undelete orders --broker "+n.broker, exitOK, "is back, with its records and its 1 mapping")
	cli("mapping resume charge --json", exitOK, `"state": "Enabled"`)
	n.until("mapping describe "+id, "2 discarded")
	cli("mapping delete charge --yes", exitOK, "mapping "+id+" deleted")
	cli("mapping pause charge", exitFailure, "there is no mapping charge")
}

func TestMappingCommandsWorkWithoutTheConsole(t *testing.T) {
	t.Parallel()
	cli := startNode(t, append(startFunction(t), "--console=off")...).at(t)
	cli("mapping create charge orders --paused --batch-size 7", exitOK)
	cli("mapping describe charge", exitOK, "Disabled", "up to 7 records", "lag and totals are unknown")
	cli("mapping list", exitOK, "Disabled +- +- +- +- +none")
}

func TestKeysSeeAndRewindOnlyMappingsOfTheirStreams(t *testing.T) {
	keys := withKeys(t, nodeKeys+`- {access-key: WATCHER, secret-key: s, streams: [orders], actions: ["lambda:Get*"]}
- {access-key: FOREIGN, secret-key: s, user: "arn:aws:iam::111111111111:user/x"}
`)
	n := startNode(t, append(startFunction(t), append(keys, "--audit-log=-")...)...)
	useKey(t, "ADMIN")
	id := n.until("mapping create charge orders --paused", ".")
	for key, want := range map[string][2]string{
		"APP": {"200", "200"}, "WATCHER": {"200", "403"}, "VIEWER": {"404", "403"}, "ELSEWHERE": {"404", "403"}, "FOREIGN": {"404", "403"},
	} {
		n.expect(key, "GET consumers/shards?kind=mapping&stream=orders&name="+id, "", want[0]+" ")
		n.expect(key, "POST consumers/rewind", `{"name":"`+id+`","to":"latest"}`, want[1]+" ")
	}
	n.expect("APP", "GET consumers?fresh=1", "", `"function":"charge"`)
	n.expect("ELSEWHERE", "GET consumers", "", `"consumers":[]`)
	n.expect("ELSEWHERE", "GET consumers/shards?kind=mapping&stream=other&name="+id, "", "404 ")
	n.expect("ELSEWHERE", "POST consumers/rewind", `{"name":"`+id+`","stream":"other","to":"latest"}`, "403 ")
	n.printed(`console:RewindConsumer.*event-source-mapping/` + id)
}

func TestMappingCreateSucceedsAfterARefusal(t *testing.T) {
	t.Parallel()
	cli := startNode(t, startFunction(t)...).at(t)
	for arguments, want := range map[string]string{
		"typo new":                        "--function typo=URL",
		"charge new --filter nonsense":    "Invalid filter pattern",
		"charge new --on-failure missing": "Create that stream first",
	} {
		cli("mapping create --create-stream "+arguments, exitFailure, want)
	}
	cli("mapping create --create-stream charge new --on-failure other", exitOK)
	cli("mapping create --create-stream charge orders", exitOK)
	cli("mapping list", exitOK, "charge +new +Enabled", "charge +orders +Enabled")
}

func TestDiscardAfterASuccessShowsEverywhere(t *testing.T) {
	t.Parallel()
	var broken atomic.Bool
	function := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if broken.Load() {
			w.Header().Set("X-Amz-Function-Error", "Unhandled")
		}
	}))
	t.Cleanup(function.Close)
	n := startNode(t, "--function", "charge="+function.URL, "--transition-delay=0s", "--stream", "orders:1")
	cli, status := n.at(t), "cluster status --broker "+n.broker
	put := func() {
		n.expect("", "POST kinesis/PutRecord", `{"StreamName":"orders","PartitionKey":"k","Data":"e30="}`, "200")
	}
	id := n.until("mapping create charge orders --retries 0", ".")
	put()
	n.until("mapping describe charge", "1 handled")
	expectCLI(t, status+" --consumers", exitOK, ": healthy\n")

	broken.Store(true)
	put()
	n.until("mapping list", "it has discarded 1 record")
	cli("mapping describe charge", exitOK, "last result +PROBLEM: Function call failed")
	expectCLI(t, status+" --consumers", exitFailure, ": healthy\nhealthy, but CONSUMERS NEED ATTENTION\n",
		"mapping "+id+" of stream orders has discarded 1 record")
	expectCLI(t, status, exitOK)

	// The finding's advice delivers the discarded record.
	broken.Store(false)
	cli("mapping pause charge", exitOK)
	n.until("consumers rewind "+id+" --to trim-horizon --yes", "mapping resume")
	cli("mapping resume charge", exitOK)
	n.until("mapping describe charge", "last result +OK\n +records +3 handled")
}

func TestDryRunExplainsFiltersAndCreatesNothing(t *testing.T) {
	keys := withKeys(t, nodeKeys+`- {access-key: BLIND, secret-key: s, actions: ["lambda:*", "kinesis:List*", "kinesis:Describe*"]}`+"\n")
	n := startNode(t, append(startFunction(t), keys...)...)
	useKey(t, "ADMIN")
	const parts = "\x0a\x01k\x1a\x06\x08\x00\x1a\x02{}"
	sum := md5.Sum([]byte(parts))
	for _, data := range []string{
		"ERROR 1", "\x1f\x8b\x08\x00\x00\x00\x00\x00\x00\x03\x03\x00\x00\x00\x00\x00\x00\x00\x00\x00",
		payload.AggregateMagic + parts + string(sum[:]), `{}`, `{"a":{"b":2}}`, `{"a":{"b":3}}`, `{"a":{"b":1}}`,
	} {
		data = base64.StdEncoding.EncodeToString([]byte(data))
		n.expect("ADMIN", "POST kinesis/PutRecord", `{"StreamName":"orders","PartitionKey":"k","Data":"`+data+`"}`, "200")
	}
	cli := n.at(t)
	const filter, text = ` --filter {"data":{"a.b":[1]}}`, ` --filter {"data":[{"prefix":"ERROR"}]}`
	const try = "mapping create charge orders --dry-run"
	cli(try+filter, exitOK, "1 of the newest 7 records of orders would pass", `1 +2 +data.a.b differs +\d{56}`, "1 +1 +data.a.b is missing",
		"1 +1 +the data is not JSON", "1 +1 +the data is gzip", "1 +1 +the data is a KPL aggregate")
	cli(try+filter+text+" --json", exitOK, `"passed": 2,\s+"filtered": 5`, `"warnings": \[\]`,
		`"filter": 2,\s+"cause": "differs",\s+"member": "data",\s+"records": 3`)
	cli(try+filter+" --last 2", exitOK, "1 of the newest 2 records")
	cli(try+" --filter nonsense", exitFailure, "a pattern is a JSON object")
	cli(try+` --filter {"partitionKey":["other"]}`, exitOK, "none of these records")
	cli(try+` --filter {"partitionKey":[7]}`, exitFailure, "always a string")
	cli("mapping create typo other --dry-run", exitOK, "no records to try")
	cli("mapping create charge absent --dry-run --create-stream", exitFailure, "no stream absent")
	cli("mapping create charge orders --last 2", exitUsage, "--dry-run")
	cli("mapping list", exitOK, "no mappings")

	// The mapping does what the dry run has said. Its function fails, so the records that pass are discarded.
	cli("mapping create charge orders --from trim-horizon --retries 0"+filter+text, exitOK)
	n.until("mapping describe charge --json", `(?s)"filtered": 5,.*"discarded": 2,`)
	cli(`mapping create charge other --filter {"partitionKey":{"id":["7"]}}`, exitFailure, "filter 1 .*always a string")

	useKey(t, "BLIND")
	cli(try+filter, exitFailure, "reads the stream's records.*not authorized")
}
