package realclients

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/test/harness/proctest"
)

// handler is a running `shardstream function` or emulator, and a server that knows it as a function.
type handler struct {
	*server
	process *process

	mu    sync.Mutex
	lines []string
}

func startHandler(t *testing.T, env []string, command ...string) *handler {
	t.Helper()
	h := new(handler)
	h.process = launch(t, "function", clientEnv(env...), h.keep,
		append([]string{program, "function", "--name", "f", "--listen", "127.0.0.1:0", "-j", "2", "--timeout", "5m", "--"}, command...)...)
	h.server = startServer(t, "--function", "f="+h.process.Banner(t, "endpoint"), "--stream", "orders,failed")
	return h
}

func (h *handler) keep(line string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.lines = append(h.lines, line)
}

// printed returns the rest of each line of the handler that begins with prefix.
func (h *handler) printed(prefix string) (lines []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, line := range h.lines {
		if rest, ok := strings.CutPrefix(line, prefix); ok {
			lines = append(lines, rest)
		}
	}
	return lines
}

// command runs a command of the program against the server, and returns its output.
func (h *handler) command(t *testing.T, line string) string {
	t.Helper()
	p := launch(t, "command", clientEnv("AWS_ENDPOINT_URL="+h.endpoint), nil, append([]string{program}, strings.Fields(line)...)...)
	p.await(t)
	return p.Output()
}

func (h *handler) put(t *testing.T, key, data string) (sequenceNumber string) {
	t.Helper()
	out, err := h.client(t).PutRecord(t.Context(), &kinesis.PutRecordInput{StreamName: new("orders"), PartitionKey: &key, Data: []byte(data)})
	must(t, err)
	return *out.SequenceNumber
}

// TestLambdaRuntimes runs a handler in each runtime client. The handler prints "handled KEY HEX" for a
// record, reports the record "poison" in batchItemFailures, and crashes at the first "crash".
func TestLambdaRuntimes(t *testing.T) {
	installed, source := proctest.Repository(".cache", "clients"), proctest.Repository("test", "clients")
	for _, c := range []struct {
		component, client string
		version           func(*testing.T) string
		command           []string
	}{
		{
			"lambda", "awslambdaric (Python), with Powertools " + pythonVersion("lambda", "aws-lambda-powertools")(t),
			versionIn("examples/clicks/requirements.txt", "awslambdaric=="),
			[]string{"env", "PYTHONPATH=" + source + "/lambda", installed + "/lambda/bin/python", "-B", "-m", "awslambdaric", "handler.handler"},
		},
		{"lambda-go", "aws-lambda-go", moduleVersion("github.com/aws/aws-lambda-go"), []string{source + "/go/bin/lambda"}},
		{
			"lambda-node", "aws-lambda-ric (Node.js)", packageVersion("../../../.cache/clients/lambda-node", "aws-lambda-ric"),
			[]string{"env", "LAMBDA_TASK_ROOT=" + source + "/lambda", installed + "/lambda-node/bin/node", installed + "/lambda-node/node_modules/aws-lambda-ric/index.mjs", "index.handler"},
		},
	} {
		t.Run(c.component, func(t *testing.T) {
			r := trial(t, c.client, "Lambda's runtime API", "a mapping with partial failures, bisection, a failure record and a crash")
			r.needs(t, c.component)
			r.version = c.version(t)
			checkRuntime(t, r, startHandler(t, []string{"CRASHED=" + filepath.Join(t.TempDir(), "crashed")}, c.command...))
		})
	}
}

func checkRuntime(t *testing.T, r *row, h *handler) {
	const records, beforePoison = 50, 30
	var want []string
	put := func(key, data string) {
		h.put(t, key, data)
		want = append(want, fmt.Sprintf("%s %x", key, data))
	}
	var poison string
	for i := range records {
		if i == beforePoison {
			poison = h.put(t, "k", "poison")
		}
		put(fmt.Sprintf(`ключ"%d`, i%3), fmt.Sprint("\x00\xff", i))
	}
	h.command(t, "mapping create f orders --from trim-horizon --partial-failures --bisect --retries 1 --on-failure failed")
	failure := h.command(t, "tail failed --from trim-horizon --count 1")
	var record struct {
		KinesisBatchInfo struct{ StartSequenceNumber, EndSequenceNumber string }
	}
	if err := json.Unmarshal([]byte(failure), &record); err != nil || record.KinesisBatchInfo.StartSequenceNumber != poison || record.KinesisBatchInfo.EndSequenceNumber != poison {
		t.Fatalf("want a failure record of only %s, got %s", poison, failure)
	}
	put("k", "crash")
	proctest.Eventually(t, func() error {
		if !slices.Contains(h.printed("handled "), want[len(want)-1]) {
			return fmt.Errorf("the last record is missing in %q", h.printed(""))
		}
		return nil
	})
	var first []string
	for _, line := range h.printed("handled ") {
		if i := slices.Index(first, line); i < 0 {
			first = append(first, line)
		} else if i < beforePoison {
			t.Errorf("record %d came again, although it is before the reported failure", i)
		}
	}
	if r.put, r.processed = len(want), len(first); !slices.Equal(first, want) {
		t.Errorf("the first deliveries are %q, want %q", first, want)
	}
	h.process.Stop(t, syscall.SIGTERM)
	if log := h.process.Output(); strings.Count(log, "replacing a process") != 1 {
		t.Errorf("want one crash:\n%s", log)
	}
}

func TestLambdaWindows(t *testing.T) {
	r := trial(t, "aws-lambda-go", "Lambda's runtime API", "tumbling windows with its types: the sums equal those of the records")
	r.needs(t, "lambda-go")
	r.version = moduleVersion("github.com/aws/aws-lambda-go")(t)
	h := startHandler(t, nil, proctest.Repository("test", "clients", "go", "bin", "lambda"), "windows")
	h.command(t, "mapping create f orders --tumbling-window 1s --batch-size 7")
	// The puts continue until two windows have ended.
	want := 0
	proctest.Eventually(t, func() error {
		r.put++
		want += r.put
		h.put(t, "k", fmt.Sprint(r.put))
		if len(h.printed("window ")) < 2 {
			return fmt.Errorf("the handler has printed %q", h.printed(""))
		}
		return nil
	})
	proctest.Eventually(t, func() error {
		sum := 0
		for _, line := range h.printed("window ") {
			var n int
			_, _ = fmt.Sscan(line, &n) // the sum shows a bad line
			sum += n
		}
		if sum != want {
			return fmt.Errorf("the windows have the sum %d, want %d", sum, want)
		}
		return nil
	})
	r.processed = r.put
	if outside := h.printed("outside its window"); outside != nil {
		t.Errorf("records outside their windows: %q", outside)
	}
}

func TestLambdaAPI(t *testing.T) {
	r := trial(t, "boto3", "REST with JSON, plain and TLS", "event source mappings: create, list with the paginator, update, tags, errors, delete")
	r.needs(t, "lambda")
	r.version = versionIn("examples/clicks/requirements.txt", "boto3==")(t)
	url := "http://" + proctest.Addresses(t, 1)[0] // the stream stays empty, so nothing calls it
	plainAndTLS(t, func(_ *server, env []string) {
		launch(t, "script", env, nil, proctest.Repository(".cache/clients/lambda/bin/python"), proctest.Repository("test/clients/lambda/mappings.py")).await(t)
	}, "--transition-delay", "0", "--stream", "orders", "--function", "a="+url, "--function", "b="+url, "--function", "c="+url)
}
