package e2e

import (
	"context"
	"os/exec"
	"path/filepath"
	"testing"

	"shardstream/test/harness/proctest"
)

// TestClientScripts runs scripts that use boto3 and the JS SDK. The JS SDK covers HTTP/2 without TLS
// or an upgrade (h2c with prior knowledge).
func TestClientScripts(t *testing.T) {
	t.Parallel()
	for script, flags := range map[string][]string{
		"python/check.py":          {"--transition-delay", "100ms"},
		"python/throttle.py":       {"--transition-delay", "0", "--shard-limits", "aws", "--stream", "s:2"},
		"python/subscribe.py":      {"--transition-delay", "0"},
		"python/checkpoint.py":     nil,
		"python/other_services.py": nil,
		"js/check.mjs":             {"--transition-delay", "100ms"},
		"js/subscribe.mjs":         {"--transition-delay", "0"},
	} {
		t.Run(script, func(t *testing.T) { runClient(t, start(t, append(flags, "--ephemeral")...), script) })
	}
}

// interpreter returns the program that runs a script. It ends the test if that program or its SDK
// is missing.
func interpreter(t *testing.T, script string) string {
	t.Helper()
	if filepath.Ext(script) == ".py" {
		return pythonTool(t, "python")
	}
	node, err := exec.LookPath("node")
	found, _ := filepath.Glob(proctest.Repository("test", "clients", "js", "node_modules", "@aws-sdk", "client-kinesis", "package.json"))
	if err != nil || len(found) == 0 {
		missing(t, "the AWS SDK for JavaScript")
	}
	return node
}

// runClient runs a client's script, which exits with status 0 if all its checks pass. env has
// additional environment variables.
func runClient(t *testing.T, n *node, script string, env ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), proctest.MaxWait)
	defer cancel()
	cmd := exec.CommandContext(ctx, interpreter(t, script), proctest.Repository("test", "clients", script))
	cmd.Env = clientEnv(append(env, "ENDPOINT="+n.endpoint)...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
	t.Logf("%s", out)
}
