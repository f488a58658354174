// Package e2e tests `shardstream dev` with real clients: the AWS CLI, boto3, the Go and JS SDKs, and
// `shardstream put` and `tail`. It also kills the node, fills its disk and flips bits on it.
//
// The tests control the server only through the command line, the network and files. If a tool is
// missing, its tests are skipped. With CI set, they fail instead.
package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"shardstream/test/harness/form"
	"shardstream/test/harness/proctest"
)

// program is the path of the shardstream program. TestMain builds it, unless the variable names one.
var program = os.Getenv("SHARDSTREAM_PROGRAM")

func TestMain(m *testing.M) {
	form.SlowSuiteWithSmokeTests()
	form.Parallel(4)
	if program != "" {
		os.Exit(m.Run())
	}
	os.Exit(proctest.Run(&program, m.Run))
}

// node is a running `shardstream dev`.
type node struct {
	endpoint string // http://127.0.0.1:PORT
	operator string // HOST:PORT of the gRPC port
	dir      string // "" if ephemeral
	args     []string

	*proctest.Process // the current run
}

// start runs dev with free ports and additional flags, and waits until it serves. The test's
// cleanup kills the process.
func start(t *testing.T, args ...string) *node {
	t.Helper()
	n := &node{args: args}
	n.launch(t, "127.0.0.1:0")
	return n
}

func startIn(t *testing.T, dir string, args ...string) *node {
	t.Helper()
	n := start(t, append([]string{"--data-dir", dir}, args...)...)
	n.dir = dir
	return n
}

// restart runs the node again, on the same port and directory.
func (n *node) restart(t *testing.T) {
	t.Helper()
	n.launch(t, strings.TrimPrefix(n.endpoint, "http://"))
}

func (n *node) launch(t *testing.T, listen string) {
	t.Helper()
	n.spawn(t, listen)
	n.endpoint, n.operator = n.Banner(t, "endpoint"), n.Banner(t, "operator")
}

// spawn starts the process, and does not wait until it serves.
func (n *node) spawn(t *testing.T, listen string) {
	t.Helper()
	args := append([]string{"dev", "--listen", listen, "--grpc-listen", "127.0.0.1:0"}, n.args...)
	p := proctest.Start(t, "dev", filepath.Join(t.TempDir(), "log"), exec.Command(program, args...))
	n.Process = p
	t.Cleanup(func() {
		if t.Failed() && p == n.Process {
			t.Logf("the output of dev:\n%s", p.Output())
		}
	})
}

// succeeds runs a command of the program that must exit with status 0, and returns its stdout.
func succeeds(t *testing.T, args ...string) string {
	t.Helper()
	out, stderr, status := proctest.Command(program, nil, args...)
	if status != 0 {
		t.Fatalf("%v: status %d: %.2000s%s", args, status, out, stderr)
	}
	return out
}

// missing skips a test because a tool is missing. With CI set, it fails the test, because CI must
// have installed the tool.
func missing(t *testing.T, what string) {
	t.Helper()
	if os.Getenv("CI") != "" {
		t.Fatalf("%s is missing, but CI must install it", what)
	}
	t.Skipf("SKIPPED: %s is missing (make test installs it, and needs python3 and node for that)", what)
}

// pythonTool returns the path of a program in the virtual environment.
func pythonTool(t *testing.T, name string) string {
	t.Helper()
	path := proctest.Repository(".cache", "venv", "bin", name)
	if _, err := os.Stat(path); err != nil {
		missing(t, name)
	}
	return path
}

// clientEnv returns the environment for client programs, with dummy credentials.
func clientEnv(more ...string) []string { return proctest.ClientEnv("dev", "s", more...) }
