package main

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
)

func TestPutWithAProducersKeyAndIntoOneShard(t *testing.T) {
	keys := filepath.Join(t.TempDir(), "keys.yaml")
	writeFile(t, keys, "keys: [{access-key: ALL, secret-key: s}, {access-key: PUT, secret-key: s, actions: [PutRecords]}]")
	d := startCommand(t, "dev", "--ephemeral", "--listen", "127.0.0.1:0", "--grpc-listen", "127.0.0.1:0", "--stream", "s:1",
		"--auth", "sigv4", "--credentials", keys)
	endpoint := d.printed(`endpoint: (\S+)`)
	t.Setenv("AWS_SECRET_ACCESS_KEY", "s")
	t.Setenv("AWS_SESSION_TOKEN", "")
	as := func(key, stdin, command string) string {
		t.Helper()
		t.Setenv("AWS_ACCESS_KEY_ID", key)
		status, stdout, stderr := runCLI(t, stdin, strings.Fields(command+" --endpoint "+endpoint)...)
		if status != exitOK {
			t.Errorf("%s: status %d: %s", command, status, stderr)
		}
		return stdout + stderr
	}
	var lines strings.Builder
	for i := range 100 {
		fmt.Fprintln(&lines, i)
	}
	as("ALL", lines.String(), "put s")
	as("PUT", "last\n", "put s")
	if got := as("ALL", "", "tail s --from trim-horizon --no-follow"); got != lines.String()+"last\n" {
		t.Errorf("the shard has %q", got)
	}
	if got := as("PUT", "", "stream list"); !strings.Contains(got, "DescribeStreamSummary") {
		t.Errorf("the empty list does not name the missing right: %q", got)
	}
}
