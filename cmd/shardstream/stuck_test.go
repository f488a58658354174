package main

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
)

const putPoison = `{"StreamName":"orders","PartitionKey":"k","Data":"cG9pc29u"}`

// printedCommand returns the arguments of the command that follows a label in some output.
func printedCommand(t *testing.T, output, label string) string {
	t.Helper()
	found := regexp.MustCompile(label + ` +shardstream (.*)`).FindStringSubmatch(output)
	if found == nil {
		t.Fatalf("no command follows %q in %s", label, output)
	}
	return found[1]
}

func TestMappingUpdateChangesOnlyTheNamedSettings(t *testing.T) {
	t.Parallel()
	cli := startNode(t, startFunction(t)...).at(t)
	cli("mapping create charge orders --paused --batch-size 7", exitOK)
	cli("mapping update charge", exitUsage, "name a setting")
	cli("mapping update charge --clear typo", exitUsage, "want retries")
	cli("mapping update charge --clear retries --retries 1", exitUsage, "together")
	cli("mapping update charge --on-failure missing", exitFailure, "Create that stream first")
	cli(`mapping update charge --retries 0 --max-age 1h --bisect --partial-failures --on-failure other --filter {"partitionKey":["k"]}`,
		exitOK)
	cli("mapping update charge --parallel 2 --batch-window 3s", exitOK, "updated")
	cli("mapping describe charge", exitOK, "Disabled", "up to 7 records, window 3s, 2 at a time", "partitionKey", ":other",
		"at most 0, up to an age of 1h0m0s, with bisection, with partial failures")
	cli("mapping update charge --no-bisect --no-partial-failures --clear retries,max-age,filter,on-failure --json", exitOK,
		`"TumblingWindowInSeconds": 0\s+}`)
	cli("mapping describe charge", exitOK, "each shard\n +retries +no limit\n +last result")
}

func TestCommandsAcceptEachNameOfAMapping(t *testing.T) {
	t.Parallel()
	n := startNode(t, startFunction(t)...)
	cli := n.at(t)
	id := n.until("mapping create charge:live orders --paused", ".")
	const arn = "arn:aws:lambda:us-east-1:000000000000:"
	for _, name := range []string{id, "charge", "charge:live", arn + "function:charge:live", arn + "event-source-mapping:" + id} {
		cli("mapping pause "+name, exitOK, id)
		expectCLI(t, "consumers describe "+name+" --broker "+n.broker, exitOK, id)
		expectCLI(t, "consumers rewind "+name+" --to latest --yes --broker "+n.broker, exitOK, id)
	}
	for _, command := range []string{"mapping pause", "mapping describe", "consumers describe", "consumers rewind --to latest --yes"} {
		for name, wantsNote := range map[string]bool{"charge": true, arn + "function:charge": true, "charge:live": false, id: false} {
			_, _, errs := runCLI(t, "", append(strings.Fields(command), name, "--endpoint", n.endpoint)...)
			if strings.Contains(errs, "uses mapping "+id+" of charge:live") != wantsNote {
				t.Errorf("%s %s: stderr is %q", command, name, errs)
			}
		}
	}
	cli("mapping delete charge", exitFailure, "there is a mapping charge:live")
	second := n.until("mapping create charge:live other --paused", ".")
	cli("consumers describe charge", exitOK, id, second)
	cli("consumers rewind charge --to latest --yes", exitFailure, "has 2 mappings")
	cli("consumers rewind charge --to latest --yes --stream other", exitOK, second)
}

func TestSkipNeedsConfirmationAndPermissionsAndIsAudited(t *testing.T) {
	keys := withKeys(t, nodeKeys+`- {access-key: BLIND, secret-key: s, actions: ["lambda:*"]}
- {access-key: READER, secret-key: s, actions: ["lambda:Get*", "kinesis:*"]}
`)
	n := startNode(t, append(startFunction(t), append(keys, "--audit-log=-")...)...)
	useKey(t, "ADMIN")
	cli := n.at(t)
	id := n.until("mapping create charge orders", ".")
	cli("mapping skip charge --yes", exitFailure, "no failing batch")
	n.expect("ADMIN", "POST kinesis/PutRecord", putPoison, "200")
	skip := printedCommand(t, n.until("mapping describe charge", "skip it"), "skip it")
	cli(skip, exitFailure, "discards 1 record", "no on-failure destination", "add --yes")
	cli("mapping skip charge --yes --batch other", exitFailure, "nothing was skipped")
	for key, status := range map[string]string{"BLIND": "403 ", "READER": "403 ", "ELSEWHERE": "404 ", "APP": "409 "} {
		n.expect(key, "POST consumers/skip", `{"name":"`+id+`","shard":0,"batch":"other"}`, status)
	}
	n.expect("ELSEWHERE", "GET consumers/batch?shard=0&batch=other&name="+id, "", "404 ")
	cli(skip+" --yes", exitOK, "skipped 1 record")
	cli("mapping describe charge", exitOK, "1 discarded", "SkippedByOperator")
	if described := n.until("mapping describe charge", "1 discarded"); strings.Contains(described, "PROBLEM") {
		t.Errorf("the skip has not ended the incident: %s", described)
	}
	n.printed(`console:SkipBatch.*event-source-mapping/` + id + `/\d{56}-\d{56}`)
}

func TestInterruptedSkipFails(t *testing.T) {
	t.Parallel()
	ctx, interrupt := context.WithCancel(t.Context())
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		interrupt()
		<-r.Context().Done()
	}))
	defer server.Close()
	var stderr strings.Builder
	status := run(ctx, []string{"mapping", "skip", "charge", "--yes", "--endpoint", server.URL}, nil, io.Discard, &stderr)
	if status != exitFailure || !strings.Contains(stderr.String(), "interrupted") {
		t.Errorf("status %d: %s", status, &stderr)
	}
}

func TestConsumersLeadToTheirOldestRecord(t *testing.T) {
	t.Parallel()
	n := startNode(t, append(startFunction(t), "--queues-on-provisioned")...)
	cli := n.at(t)
	n.expect("", "POST kinesis/PutRecord", `{"StreamName":"orders","PartitionKey":"k","Data":"e30="}`, "200")
	cli("queue create jobs orders", exitOK)
	cli("mapping create charge orders --paused", exitOK)
	n.expect("", "POST kinesis/PutRecord", putPoison, "200")
	read := printedCommand(t, n.until("queue describe jobs", "read oldest"), "read oldest")
	sequence := regexp.MustCompile(`\d{56}`).FindString(read)
	cli(read, exitOK, `^[^\n]*`+sequence+`[^\n]*poison`)
	cli("consumers describe jobs", exitOK, read)
	cli("consumers describe charge", exitOK, read)
}
