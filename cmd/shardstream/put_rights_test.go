package main

import (
	"fmt"
	"strings"
	"testing"
)

func TestPutWithAProducersKeyAndIntoOneShard(t *testing.T) {
	keys := withKeys(t, "keys: [{access-key: ALL, secret-key: s}, {access-key: PUT, secret-key: s, actions: [PutRecords]}]")
	d := startNode(t, append(keys, "--stream=s:1")...)
	as := func(key, stdin, command string) string {
		t.Helper()
		useKey(t, key)
		status, stdout, stderr := runCLI(t, stdin, strings.Fields(command+" --endpoint "+d.endpoint)...)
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
