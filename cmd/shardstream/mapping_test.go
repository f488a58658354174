package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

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
	id := n.until(`mapping create charge orders --from 1h --retries 0 --bisect --partial-failures --on-failure other --filter {"partitionKey":["k","l"]}`, ".")
	out := n.until("mapping describe charge", "failure record .*RetryAttemptsExhausted")
	for _, want := range []string{"at most 0, with bisection, with partial failures", `{"partitionKey":["k","l"]}`, ":sqs:us-east-1:000000000000:other", "1 discarded", "boom"} {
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
	cli("mapping delete charge", exitOK, "mapping "+id+" deleted")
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
	path := filepath.Join(t.TempDir(), "keys.yaml")
	writeFile(t, path, nodeKeys+`- {access-key: WATCHER, secret-key: s, streams: [orders], actions: ["lambda:Get*"]}
- {access-key: FOREIGN, secret-key: s, user: "arn:aws:iam::111111111111:user/x"}
`)
	n := startNode(t, append(startFunction(t), "--auth=sigv4", "--credentials", path, "--audit-log=-")...)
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

func TestRefusedMappingCreatesNoStream(t *testing.T) {
	t.Parallel()
	cli := startNode(t, startFunction(t)...).at(t)
	for arguments, want := range map[string]string{
		"typo new":                        "--function typo=URL",
		"charge new --filter nonsense":    "Invalid filter pattern",
		"charge new --on-failure missing": "Create that stream first",
	} {
		cli("mapping create --create-stream "+arguments, exitFailure, want)
		cli("mapping create charge new", exitFailure, "there is no stream new")
	}
	cli("mapping create --create-stream charge new --on-failure other", exitOK)
	cli("mapping create --create-stream charge orders", exitOK)
	cli("mapping list", exitOK, "charge +new +Enabled", "charge +orders +Enabled")
}
