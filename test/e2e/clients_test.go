package e2e

import (
	"context"
	"os/exec"
	"path/filepath"
	"testing"

	"shardstream/test/proctest"
)

func TestBoto3(t *testing.T) {
	python := pythonTool(t, "python")
	n := start(t, "--ephemeral", "--transition-delay", "100ms")
	runClient(t, n, python, repository("test", "clients", "python", "check.py"))
}

func TestBoto3Throttled(t *testing.T) {
	python := pythonTool(t, "python")
	n := start(t, "--ephemeral", "--transition-delay", "0", "--shard-limits", "aws", "--stream", "s:2")
	runClient(t, n, python, repository("test", "clients", "python", "throttle.py"))
}

func TestBoto3Subscribes(t *testing.T) {
	python := pythonTool(t, "python")
	n := start(t, "--ephemeral", "--transition-delay", "0")
	runClient(t, n, python, repository("test", "clients", "python", "subscribe.py"))
}

// TestJSSDK covers HTTP/2 without TLS or an upgrade (h2c with prior knowledge), which this SDK uses.
func TestJSSDK(t *testing.T) {
	node := nodeTool(t)
	n := start(t, "--ephemeral", "--transition-delay", "100ms")
	runClient(t, n, node, repository("test", "clients", "js", "check.mjs"))
}

func TestJSSDKSubscribes(t *testing.T) {
	node := nodeTool(t)
	n := start(t, "--ephemeral", "--transition-delay", "0")
	runClient(t, n, node, repository("test", "clients", "js", "subscribe.mjs"))
}

// nodeTool returns the path of Node.js. It ends the test if Node.js or the SDK is missing.
func nodeTool(t *testing.T) string {
	t.Helper()
	node, err := exec.LookPath("node")
	if err != nil {
		t.Skip("SKIPPED: node is not installed")
	}
	if found, _ := filepath.Glob(repository("test", "clients", "js", "node_modules", "@aws-sdk", "client-kinesis", "package.json")); len(found) == 0 {
		missing(t, "the AWS SDK for JavaScript")
	}
	return node
}

// runClient runs a client's script, which exits with status 0 if all its checks pass. env has
// additional environment variables.
func runClient(t *testing.T, n *node, interpreter, script string, env ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), proctest.MaxWait)
	defer cancel()
	cmd := exec.CommandContext(ctx, interpreter, script)
	cmd.Env = clientEnv(append(env, "ENDPOINT="+n.endpoint)...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", filepath.Base(script), err, out)
	}
	t.Logf("%s", out)
}
