package e2e

import (
	"crypto/md5"
	"encoding/hex"
	"encoding/json"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"shardstream/test/harness/form"
	"shardstream/test/harness/proctest"
)

// realLines returns up to want lines from this machine's logs and from Go's own sources.
func realLines(t *testing.T, want int) []string {
	t.Helper()
	var lines []string
	take := func(path string) {
		text, err := os.ReadFile(path)
		if err != nil || !utf8.Valid(text) {
			return
		}
		for line := range strings.Lines(string(text)) {
			line = strings.TrimSuffix(line, "\n")
			if len(lines) < want && hasPlainKey(line) && !strings.HasSuffix(line, "\r") { // put would remove the "\r"
				lines = append(lines, line)
			}
		}
	}
	for _, log := range []string{"/var/log/dpkg.log", "/var/log/alternatives.log", "/var/log/syslog", "/var/log/messages"} {
		take(log)
	}
	root, err := exec.Command("go", "env", "GOROOT").Output()
	must(t, err)
	source := filepath.Join(strings.TrimSpace(string(root)), "src")
	err = filepath.WalkDir(source, func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case len(lines) >= want:
			return fs.SkipAll
		case strings.HasSuffix(path, ".go"):
			take(path)
		}
		return nil
	})
	must(t, err)
	if len(lines) < want/2 {
		t.Skipf("SKIPPED: this machine has only %d lines", len(lines))
	}
	return lines
}

// hasPlainKey reports whether `put --key-field 1` accepts a line.
func hasPlainKey(line string) bool {
	fields := strings.Fields(line)
	return len(fields) > 0 && !strings.Contains(fields[0], `"`)
}

// keyOf returns the partition key that `put --key-field 1` uses for a line.
func keyOf(line string) string {
	key := strings.Fields(line)[0]
	if utf8.RuneCountInString(key) <= 256 {
		return key
	}
	sum := md5.Sum([]byte(key))
	return hex.EncodeToString(sum[:8])
}

// TestLinesKeepTheirOrder puts hundreds of thousands of lines into 8 shards and reads them. Each
// partition key must have the same lines in the same order.
func TestLinesKeepTheirOrder(t *testing.T) {
	lines := realLines(t, proctest.Count(t, "SHARDSTREAM_LOG_LINES", form.Size(50_000, 1_000_000)))
	n := startIn(t, t.TempDir())
	_, stderr, status := proctest.Command(program, strings.NewReader(strings.Join(lines, "\n")+"\n"),
		"put", "lines", "--format", "lines", "--create", "8", "--key-field", "1", "--endpoint", n.endpoint)
	if status != 0 {
		t.Fatalf("put: status %d: %s", status, stderr)
	}
	t.Log(stderr)
	// Restart the node, so that the lines come from the disk.
	n.Kill(t)
	n.restart(t)
	out := succeeds(t, "tail", "lines", "--from", "trim-horizon", "--no-follow", "--format", "json", "--endpoint", n.endpoint)

	sent, got, shards := map[string][]string{}, map[string][]string{}, map[string]int{}
	for _, line := range lines {
		sent[keyOf(line)] = append(sent[keyOf(line)], line)
	}
	for line := range strings.Lines(out) {
		var r struct{ PartitionKey, ShardID, Data string }
		if err := json.Unmarshal([]byte(line), &r); err != nil {
			t.Fatalf("%v in %.200s", err, line)
		}
		got[r.PartitionKey] = append(got[r.PartitionKey], r.Data)
		shards[r.ShardID]++
	}
	if len(shards) != 8 {
		t.Errorf("records in %d shards, want 8: %v", len(shards), shards)
	}
	total := 0
	for key, lines := range sent {
		if !slices.Equal(lines, got[key]) {
			t.Errorf("key %q: %d lines were put, and %d other ones were read", key, len(lines), len(got[key]))
		}
		total += len(got[key])
	}
	if len(got) != len(sent) || total != len(lines) {
		t.Errorf("%d keys and %d lines were put, but %d and %d were read", len(sent), len(lines), len(got), total)
	}
	t.Logf("%d lines of %d keys, the same per key: %v", total, len(got), shards)
}

func TestLinesWithoutKeys(t *testing.T) {
	n := startIn(t, t.TempDir(), "--transition-delay", "0s")
	succeeds(t, "stream", "create", "lines", "--auto", "--endpoint", n.endpoint)
	if _, stderr, status := proctest.Command(program, strings.NewReader(strings.Repeat("same\n", 2000)), "put", "lines", "--endpoint", n.endpoint); status != 0 {
		t.Fatalf("put: status %d: %s", status, stderr)
	}
	out := succeeds(t, "tail", "lines", "--from", "trim-horizon", "--no-follow", "--format", "json", "--endpoint", n.endpoint)
	if strings.Count(out, "same") != 2000 || strings.Contains(out, "partitionKey") || !strings.Contains(out, "shardId-000000000003") {
		t.Errorf("%.500s", out)
	}
}

func TestPutLoadsFiles(t *testing.T) {
	t.Parallel()
	n, dir := startIn(t, t.TempDir(), "--transition-delay", "0s"), t.TempDir()
	table := filepath.Join(dir, "a, b.csv")
	must(t, os.WriteFile(table, []byte("\ufeffuser;n\r\nada;1\r\n;2\r\n"), 0o600))
	put := func(wantStatus int, stdin string, args ...string) string {
		t.Helper()
		stdout, stderr, status := proctest.Command(program, strings.NewReader(stdin), append([]string{"put", "--endpoint", n.endpoint}, args...)...)
		if status != wantStatus {
			t.Fatalf("put %s: status %d: %s", args, status, stderr)
		}
		return stdout + stderr
	}
	expect := func(output string, parts ...string) {
		t.Helper()
		for _, part := range parts {
			if !strings.Contains(output, part) {
				t.Errorf("no %q in:\n%.2000s", part, output)
			}
		}
	}
	expect(put(1, "", "s", table, "missing.csv", "--format", "csv", "--create-stream"), "can't read missing.csv")
	expect(put(1, "", "s"), "no stream s")
	expect(put(1, "n,user\n3,ada\n", "s", table, "-", "--key-column", "user", "--create-stream", "--json"),
		`"records": 2`, `"failed": 1`, "a, b.csv, line 3: not put: no key")
	const arn = "arn:aws:kinesis:us-east-1:000000000000:stream/s"
	expect(put(1, `"`+strings.Repeat("x", 1<<20)+"\"\n"+`{"user": "ada"}`, arn, "--key-json", "user"), "stdin, line 1: not put: longer than", "1 record (")
	out := succeeds(t, "tail", "s", "--from", "trim-horizon", "--no-follow", "--endpoint", n.endpoint)
	if want := `{"user":"ada","n":"1"}` + "\n" + `{"n":"3","user":"ada"}` + "\n" + `{"user": "ada"}` + "\n"; out != want {
		t.Errorf("the stream has:\n%s", out)
	}
	expect(put(1, "a\nb\n", "s", "--key-field", "2"), "stdin, line 1: not put: no key", "2 FAILED")
	expect(put(1, "a\nb\n", "s", "--key-field", "1", "--key-separator", ",", "--quiet"), "no separator", "2 of 2 records")
	expect(put(0, strings.Repeat(strings.Repeat("x", 1<<20)+"\n", 24), "s", "--concurrency", "1"), "24 records (24.0 MiB)")
	succeeds(t, "queue", "create", "q", "s", "--endpoint", n.endpoint) // needs on-demand mode
}
