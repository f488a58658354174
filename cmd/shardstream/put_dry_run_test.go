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
		{report, "--format csv --shards 2", "would be put into s; 1 line left out", false},
		{report, "--format csv --decimal-comma n", `{"k":"Total","n":"11.5"}`, false},
		{report, "--format csv --skip-lines 0", "2 cells for 1 column", true},
		{report, "--format csv --decimal-comma n --numbers n", `{"k":"b","n":6.5}`, false},
		{report, "--format csv --numbers n", `line 4: not put: --numbers: "6,5" is not`, true},
		{report, "--format csv --numbers m", `no column "m"`, true},
		{"k,n\na,\nb,1\n", "--format csv --numbers n", `{"k":"a","n":null}`, false},
		{`{"log.level":"warn"}`, "--key-json log.level", `write $["log.level"]`, true},
		{strings.Repeat("x", 1<<20+1), "", "stream record-size", false},
		{indented, "--format export --key k", "leave out the key option", true},
		{indented, "--source-stream s", "goes with --format export", true},
		{indented, "", "--format json", true},
		{"", "a.CSV", "--format csv", true},
		{indented, "--format json --json", `"partitionKey"`, false},
		{indented, "--format lines", "3 records", false},
		{indented, "--key-json id", "line 2: not put: no key", true},
	} {
		status, stdout, stderr := runCLI(t, c.stdin, strings.Fields("put s --dry-run "+c.flags)...)
		if (status != exitOK) != c.fails || !strings.Contains(stdout+stderr, c.want) {
			t.Errorf("%s: status %d, want %q in:\n%s%s", c.flags, status, c.want, stdout, stderr)
		}
	}
}
