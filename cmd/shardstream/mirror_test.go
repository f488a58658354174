package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
)

// scriptedGateway gives its answers in order, and then repeats the last one. An answer is a status and a body, or "cut".
// The session and the check of a source are not part of the script.
type scriptedGateway struct {
	*httptest.Server
	mu       sync.Mutex
	requests []string
}

func startScript(t *testing.T, answers ...string) *scriptedGateway {
	g := &scriptedGateway{}
	g.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/_shardstream/api/session" {
			fmt.Fprint(w, `{"unrestricted":true}`)
			return
		}
		if strings.HasSuffix(r.URL.Path, "/mirror/source") {
			fmt.Fprint(w, `{}`)
			return
		}
		body, _ := io.ReadAll(r.Body)
		g.mu.Lock()
		answer := answers[min(len(g.requests), len(answers)-1)]
		g.requests = append(g.requests, strings.TrimSpace(r.Method+" "+strings.TrimPrefix(r.URL.Path, "/_shardstream/api/")+" "+string(body)))
		g.mu.Unlock()
		status, err := strconv.Atoi(answer[:3])
		if err != nil {
			panic(http.ErrAbortHandler)
		}
		if strings.Contains(answer, "AccessDeniedException") { // Lambda's API has the code only in a header
			w.Header().Set("X-Amzn-Errortype", "AccessDeniedException")
		}
		w.WriteHeader(status)
		fmt.Fprint(w, answer[3:])
	}))
	t.Cleanup(g.Close)
	return g
}

func (g *scriptedGateway) expect(t *testing.T, line string, status int, want ...string) *scriptedGateway {
	t.Helper()
	expectCLI(t, line+" --endpoint "+g.URL, status, want...)
	return g
}

func (g *scriptedGateway) got(t *testing.T, want ...string) {
	t.Helper()
	g.mu.Lock()
	defer g.mu.Unlock()
	if !slices.Equal(g.requests, want) {
		t.Errorf("the gateway got\n%q, want\n%q", g.requests, want)
	}
}

const (
	getMirror     = "GET streams/orders/mirror"
	copyingMirror = `200{"stream":"orders","source":"orders","state":"COPYING",`
	failingMirror = `{"stream":"orders","source":"far","state":"COPYING","nowMs":5,"lagSeconds":90.04,"errorSinceMs":1000,"gaps":2,
		"lastGaps":[{"shard":"shardId-000000000001","before":"49","atMs":1}],
		"tables":[{"name":"a","scannedMs":1,"items":4,"ageSeconds":95.5},{"name":"b","error":"refused"},{"name":"c","released":true}],
		"troubles":[{"reason":"failing","what":"fails: down\u001b[2J","do":"repair it"},{"reason":"expired","what":"may lack records"}]}`
)

func TestMirrorCreateSendsItsFlags(t *testing.T) {
	t.Parallel()
	const create, post = "mirror create orders --role r ", "POST streams/orders/mirror "
	startScript(t, `200{"state":"CREATING"}`, copyingMirror+`"nowMs":1}`).
		expect(t, create+"--leases a,b --leases c --poll 0.2s --source far --kms-key k --json", exitOK, `^{(?s).*"COPYING"`).
		got(t, post+`{"role":"r","source":"far","pollMs":200,"leases":["a","b","c"],"kmsKey":"k"}`, getMirror)
	startScript(t, copyingMirror+`"nowMs":1}`).
		expect(t, create+"--from latest --leases a", exitOK, "created mirror orders").
		got(t, post+`{"role":"r","latest":true,"pollMs":1000,"leases":["a"]}`)
	startScript(t, `503{"code":"ServiceUnavailable","message":"No majority."}`).
		expect(t, create+"--since 2026-01-31T12:00:00Z", exitFailure, "No majority").
		got(t, post+`{"role":"r","fromMs":1769860800000,"pollMs":1000}`)
	startScript(t, `200{"state":"CREATING"}`, `403{"code":"AccessDeniedException"}`).expect(t, create, exitOK, "created mirror")
}

func TestMirrorCommandsRefuseBadValuesBeforeAnyCall(t *testing.T) {
	t.Parallel()
	g := startScript(t, "cut")
	for line, want := range map[string]string{
		"create orders":                       "--role",
		"create orders --role r --poll 100ms": "want 200ms to 1m",
		"create orders --role r --poll 61s":   "want 200ms to 1m",
		"create orders --role r --from soon":  "want trim-horizon",
		"create " + ordersARN + " --role r":   "--source takes",
		"status a/b":                          "want a stream's name",
		"status orders --wait --timeout 0":    "more than 0",
	} {
		g.expect(t, "mirror "+line, exitUsage, want)
	}
	g.got(t)
}

func TestMirrorStatusAndListShowTroubles(t *testing.T) {
	t.Parallel()
	startScript(t, "200"+failingMirror).expect(t, "mirror status orders", exitOK,
		`COPYING.*\n +PROBLEM +it fails: down\\x1b\[2J\n +do +repair it\n +PROBLEM +it may lack`, "lag +1m30s", "caught up +not yet",
		"2 places", "shardId-000000000001: after its start, before 49",
		"a: 4 items, copied 1m35s ago", "b: not copied yet: refused", "c: released")
	const unknown = `{"stream":"blind","source":"s","state":"COPYING","problem":"no lease store"}`
	startScript(t, `200{"mirrors":[`+failingMirror+","+unknown+`]}`).expect(t, "mirror list", exitOK,
		`orders +COPYING +far +1m30s +2 +it fails: down\\x1b\[2J; it may lack`, "blind +COPYING +s +unknown +unknown +no lease store")
	startScript(t, "200"+unknown).expect(t, "mirror status blind", exitOK, "lag +unknown\n +no lease store\n$")
	startScript(t, `200{"mirrors":null}`).expect(t, "mirror list --json", exitOK, `"mirrors": \[\]`)
}

func TestMirrorWaitEndsWhenTheMirrorHasCaughtUpWithTheFirstAnswer(t *testing.T) {
	t.Parallel()
	const wait = "mirror status orders --wait"
	startScript(t, copyingMirror+`"nowMs":100,"caughtUpMs":99}`, "502<html>", `503{"code":"ServiceUnavailable"}`,
		copyingMirror+`"nowMs":300,"caughtUpMs":100}`).
		expect(t, wait, exitOK, "mirror orders: COPYING", "warning: .*502.*; retrying").got(t, getMirror, getMirror, getMirror, getMirror)
	startScript(t, `200{"state":"BROKEN","broken":"the source is new","nowMs":1,"caughtUpMs":1}`).
		expect(t, wait, exitFailure, "is broken.*the source is new").got(t, getMirror)
	startScript(t, copyingMirror+`"nowMs":1,"caughtUpMs":1,"gaps":1}`).
		expect(t, wait, exitFailure, "has caught up, but has 1 gap")
	const withTable = copyingMirror + `"nowMs":1,"caughtUpMs":1,"tables":[{"released":true},{`
	startScript(t, withTable+`}]}`, withTable+`"scannedMs":1,"error":"refused"}]}`, withTable+`"scannedMs":1}]}`).
		expect(t, wait, exitOK).got(t, getMirror, getMirror, getMirror)
	startScript(t, copyingMirror+`"nowMs":1}`, `404{"code":"ResourceNotFoundException","message":"Gone."}`).
		expect(t, wait, exitFailure, "Gone")
	startScript(t, "200"+failingMirror).expect(t, wait+" --timeout 1ms", exitFailure, "has not caught up")
	startScript(t, "404not a gateway").expect(t, wait, exitFailure, "serves the console").got(t, getMirror, getMirror, getMirror)
}

func TestPromotionKeepsItsTimeThroughAnOutage(t *testing.T) {
	t.Parallel()
	const undescribed = `403{"code":"AccessDeniedException"}` // the command then leaves all checks to the gateway
	const post = `POST streams/orders/mirror/promote {"force":false,"keepShards":true,"sinceMs":`
	const done = `200{"done":true,"shards":[{"shard":"s0","lastSequenceNumber":"49"},{"shard":"s1"}]}`
	startScript(t, undescribed, `200{"sinceMs":7,"gaps":1,"released":["a","b"]}`, "cut", done).
		expect(t, "mirror promote orders -y", exitOK, "is promoted", `s0 +49\ns1 +-\n`, "released tables: a, b\ngaps: 1 place").
		got(t, getMirror, post+"0}", post+"7}", post+"7}")
	const forced = "mirror promote orders --force -y --json"
	startScript(t, undescribed, `200{"sinceMs":7,"released":[]}`, done).expect(t, "mirror promote orders -y", exitOK, "gaps: unknown")
	startScript(t, undescribed, `200{"sinceMs":7,"released":[],"gaps":0}`, done).
		expect(t, forced, exitOK, `"stream": "orders"`, `"lastSequenceNumber": ""`, `"released": \[\]`, `"gaps": 0`)
	// The command has not seen the promotion begin, and must not claim that there is no gap.
	startScript(t, undescribed, done).expect(t, forced, exitOK, `"gaps": null`).got(t, getMirror, `POST streams/orders/mirror/promote {"force":true,"keepShards":true,"sinceMs":0}`)
	startScript(t, undescribed, done).expect(t, "mirror promote orders -y", exitOK, "an earlier request has promoted it")
	startScript(t, undescribed, "cut", `200{"sinceMs":7}`, done).expect(t, forced, exitOK, `"gaps": null`)
	startScript(t, undescribed, `409{"code":"Conflict","message":"s0 takes records\u001b"}`).
		expect(t, "mirror promote orders -y", exitFailure, `s0 takes records\\x1b`).got(t, getMirror, post+"0}")
	const release = `POST streams/orders/mirror/release {"force":false,"sinceMs":%d,"table":"a"}`
	startScript(t, `200{"sinceMs":7}`, `200{"done":true}`).expect(t, "mirror release orders a", exitOK, "released table a").
		got(t, fmt.Sprintf(release, 0), fmt.Sprintf(release, 7))
}

func TestPromotionNeedsAConfirmation(t *testing.T) {
	t.Parallel()
	startScript(t, "200"+failingMirror, `200{"mirrors":[`+failingMirror+`]}`).
		expect(t, "mirror promote orders --force", exitFailure, "lag is 1m30s.*add --yes").got(t, getMirror, "GET mirrors")
	startScript(t, "cut").expect(t, "mirror release orders a --accept-loss duplicates", exitFailure, "add --yes").got(t)
	startScript(t, `403{"code":"AccessDeniedException"}`).expect(t, "mirror promote orders", exitFailure, "add --yes").got(t, getMirror)
	startScript(t, `409{"code":"NotAMirror"}`, `200{"done":true}`).expect(t, "mirror promote orders", exitOK, "is promoted")
}

// A script moves its clients after status 0, so a stop must not count as success, as it does for other commands.
func TestInterruptedMirrorCommandsFail(t *testing.T) {
	t.Parallel()
	for _, line := range []string{"status orders --wait", "release orders a", "promote orders --yes", "create orders --role r"} {
		ctx, interrupt := context.WithCancel(t.Context())
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			interrupt()
			fmt.Fprint(w, `{"state":"CREATING","nowMs":1}`)
		}))
		var out bytes.Buffer
		if status := run(ctx, strings.Fields("mirror "+line+" --endpoint "+server.URL), nil, &out, &out); status != exitFailure {
			t.Errorf("%s: status %d: %s", line, status, &out)
		}
		server.Close()
	}
}

// startMirrorNode returns a node whose role "far" may mirror the streams of a source.
func startMirrorNode(t *testing.T, source *devNode) *devNode {
	roles := filepath.Join(t.TempDir(), "roles.yaml")
	writeFile(t, roles, `roles: [{arn: "arn:aws:iam::000000000000:role/far", access-key: a, secret-key: s, region: us-east-1,
  kinesis: {endpoint: "`+source.endpoint+`", streams: ["*"]}}]`)
	return startNode(t, "--transition-delay=0s", "--delivery-roles", roles)
}

func TestMirrorBetweenTwoNodes(t *testing.T) {
	t.Parallel()
	source := startNode(t, "--stream=orders:1", "--console=off")
	n := startMirrorNode(t, source)
	cli := n.at(t)
	runCLI(t, "first\nlast\n", "put", "orders", "--partition-key", "k", "--endpoint", source.endpoint)
	last := regexp.MustCompile(`\d{56}`).FindString(source.until("tail orders --last 1 --no-follow --json", "last"))
	cli("mirror create orders --role far --poll 200ms", exitOK, "created mirror orders")
	cli("mirror status orders --wait", exitOK, "COPYING")
	cli("mirror list", exitOK, "orders +COPYING +orders .* none")
	cli("stream describe orders", exitOK, "mirror of orders")
	expectCLI(t, "stream describe orders --json --broker "+n.broker, exitOK, `"mirrorOf": "orders"`)
	cli("tail orders --no-follow --from "+last, exitOK, "^last\n")

	cli("mirror promote orders --force --yes", exitFailure, "--accept-loss unfenced")
	cli("mirror promote orders --force --yes --accept-loss unfenced", exitOK, "shardId-000000000000 +"+last, "gaps: none")
	cli("mirror promote orders", exitOK, last)
	cli("mirror list", exitOK, "no mirrors")
}
