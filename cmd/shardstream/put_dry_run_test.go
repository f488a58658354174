package main

import (
	"strings"
	"testing"
)

func TestPutDryRunNeedsNoServer(t *testing.T) {
	const report, indented = "Sales report\nk;n\na;5\nb;6,5\nTotal;11,5\n", "[\n {\"k\": 1}\n]\n"
	for _, c := range []struct {
		stdin, flags, want string
		fails              bool
	}{
		{report, "--key-column k", `5     Total  {"k":"Total","n":"11,5"}`, false},
		{report, "--key-column k --skip-totals", `3     a    {"k":"a","n":"5"}`, false},
		{report, "--format csv --shards 2", "would be put into s; 2 lines left out", false},
		{report, "--format csv --all-rows --decimal-comma n", `{"k":"Total","n":"11.5"}`, false},
		{report, "--format csv --key k -q", `--key-column "k"`, false},
		{report, "--format csv --skip-lines 0", "the first row has no separator", true},
		{indented, "", "stdin: json", false},
		{indented, "--json", `"partitionKey"`, false},
		{indented, "--format lines", "3 records", false},
		{indented, "--key-json id", "line 2: not put: no key", true},
	} {
		status, stdout, stderr := runCLI(t, c.stdin, strings.Fields("put s --dry-run "+c.flags)...)
		if (status != exitOK) != c.fails || !strings.Contains(stdout+stderr, c.want) {
			t.Errorf("%s: status %d, want %q in:\n%s%s", c.flags, status, c.want, stdout, stderr)
		}
	}
}
