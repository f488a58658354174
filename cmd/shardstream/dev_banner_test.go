package main

import (
	"strings"
	"testing"
)

func TestDevOnAllInterfacesPrintsAUsableEndpoint(t *testing.T) {
	node := startCommand(t, "dev", "--listen", ":0", "--insecure", "--grpc-listen", "127.0.0.1:0", "--data-dir", t.TempDir())
	for _, line := range []string{`endpoint: (\S+)`, `--endpoint-url (\S+)`} {
		endpoint := node.printed(line)
		if !strings.HasPrefix(endpoint, "http://127.0.0.1:") {
			t.Fatalf("the banner names %s", endpoint)
		}
		if code, body := callKinesis(t, endpoint, "ListStreams", "{}"); code != 200 {
			t.Errorf("%s: %d %s", endpoint, code, body)
		}
	}
}

func TestStatusOfDevMissesNoGateway(t *testing.T) {
	node := startCommand(t, "dev", "--listen", "127.0.0.1:0", "--grpc-listen", "127.0.0.1:0", "--data-dir", t.TempDir())
	_, stdout, stderr := runCLI(t, "", "cluster", "status", "--broker", node.printed(`operator: (\S+)`))
	if stdout == "" || strings.Contains(stdout, "no gateway") {
		t.Errorf("the status is %s%s", stdout, stderr)
	}
}
