package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/alecthomas/kong"

	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/sdk"
	"shardstream/internal/bench"
)

const exitOK, exitFailure, exitUsage = 0, 1, 2

// must ends the test if err is not nil.
func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// writeFile replaces a file by a rename, as Kubernetes and many editors do.
func writeFile(t *testing.T, path, text string) {
	t.Helper()
	must(t, os.WriteFile(path+"~", []byte(text), 0o600))
	must(t, os.Rename(path+"~", path))
}

// newParser returns the program's parser for a grammar.
func newParser(t *testing.T, grammar any, out io.Writer, options ...kong.Option) *cli.Parser {
	t.Helper()
	p, err := cli.NewParser(grammar, helpGroups, append(options, kong.Writers(out, out))...)
	must(t, err)
	return p
}

func runCLI(t *testing.T, stdin string, args ...string) (status int, stdout, stderr string) {
	t.Helper()
	var out, errs bytes.Buffer
	status = run(t.Context(), args, strings.NewReader(stdin), &out, &errs)
	return status, out.String(), errs.String()
}

func TestUsageErrors(t *testing.T) {
	for _, c := range []struct {
		args []string
		want string
	}{
		{[]string{"putt"}, `unknown command "putt"`},
		{[]string{"put"}, `expected "<stream>"`},
		{[]string{"put", "s", "--no-such-flag"}, `unknown flag --no-such-flag`},
		{[]string{"put", "s", "--batch", "0"}, `--batch 0: want 1 to 500`},
		{[]string{"put", "s", "--key-separator", ","}, `--key-separator goes with --key-field`},
		{[]string{"put", "s", "--endpoint", "ftp://a"}, `--endpoint ftp://a: want http://`},
		{[]string{"put", "s", "--key-random", "--partition-key", "k"}, `can't be used together`},
		{[]string{"tail", "s", "--from", "soon"}, `--from soon: want trim-horizon, latest, or a time`},
		{[]string{"tail", "s", "--format", "xml"}, `--format xml: want lines`},
		{[]string{"consumers", "rewind", "a", "--to", "soon"}, `--to soon: want trim-horizon, latest, or a time`},
		{[]string{"search", "s", "--endpoint", "127.0.0.1:1", "--where", "a = 1", "--where", "b = 2"}, `--where is repeated`},
		{[]string{"tail", "s", "--endpoint", "127.0.0.1:1", "--key", "a", "--key", "b"}, `--key is repeated`},
		{[]string{"work", "q"}, `expected "<command> ..."`},
		{[]string{"work", "q", "--", "cat | wc", "-l"}, `not found in $PATH; for a line of shell, use sh -c`},
		{[]string{"work", "q", "--visibility", "1.5s", "--", "cat"}, `--visibility 1.5s: want whole seconds`},
		{[]string{"channel", "update", "c", "--freshness", "0"}, `--freshness 0s: want whole seconds from 1s`},
		{[]string{"mapping", "create", "f", "s", "--max-age", "8d"}, `to 7d`},
		{[]string{"backup", "d", "--keep", "59m"}, `want at least 1h`},
		{[]string{"kubernetes", "scale-down", "--replicas", "0", "--certs", "d"}, `want at least 1`},
		{[]string{"queue", "restore", "q"}, `give either record ids or --all`},
		{[]string{"--log-level", "loud", "version"}, `--log-level loud: want debug,`},
		{[]string{"bench", "put", "--size", "3"}, fmt.Sprintf("--size 3: want %d to %d ", bench.MinSize, sdk.MaxRecord)},
		{[]string{"bench", "queue", "--size", "50001"}, fmt.Sprintf("want %d to %d ", bench.MinSize, bench.MaxQueueSize)},
		{[]string{"queue", "dead-letters", "q", "-n", "0"}, fmt.Sprintf("want 1 to %d ", sdk.MaxScan)},
		{[]string{"bench", "put", "--rate", "fast"}, `--rate`},
		{[]string{"cluster", "status", "--interval", "0s"}, `--interval 0s`},
		{[]string{"stream", "purge"}, `name a deleted stream, or add --all`},
		{[]string{"stream", "undelete", "s", "--as", "a/b"}, `a stream's name is 1 to 128`},
		{[]string{"dev", "--keep-deleted", "9000h"}, `want a time from 0s to 8760h`},
		{[]string{"broker", "--join", "here"}, `--join here: want HOST:PORT`},
		{[]string{"broker", "--bootstrap-expect=-1"}, `--bootstrap-expect -1`},
		{[]string{"broker", "--data-dir", "no/such"}, `a new node needs --join`},
		{[]string{"gateway", "--brokers", "127.0.0.1:1", "--kms-keyring", "no/such"}, `--kms-keyring: keyring: stat no/such`},
		{[]string{"gateway", "--brokers", "127.0.0.1:1", "--kms-endpoint", "here"}, `--kms-endpoint here: want http://`},
		{[]string{"gateway", "--brokers", "127.0.0.1:1", "--kms-endpoint", "aws", "--kms-keyring", "k"}, `can't be used together`},
		{[]string{"dev", "--kms-region", "eu-west-1"}, `--kms-region goes with --kms-endpoint`},
		{[]string{"keyring", "state", "k", "alias/x", "off"}, `<state> off: want enabled,`},
		{[]string{"keyring", "init", "k", "--alias", "aws/kinesis"}, `an alias is 1 to 250`},
		{[]string{"playground", "--nodes", "0"}, `--nodes 0: want 1 to`},
		{[]string{"playground", "--base-port", "65530"}, `--base-port 65530`},
	} {
		status, stdout, stderr := runCLI(t, "", c.args...)
		if status != exitUsage || stdout != "" || strings.Count(stderr, "\n") != 1 ||
			!strings.Contains(stderr, c.want) || !strings.Contains(stderr, "--help'") {
			t.Errorf("%q: status %d, stdout %q, stderr %q; want status 2 and one line with %q and how to get help",
				c.args, status, stdout, stderr, c.want)
		}
	}
}

func TestHelpHasExamples(t *testing.T) {
	for _, args := range [][]string{
		{},
		{"--help"},
		{"put", "--help"},
		{"tail", "--help"},
		{"queue", "--help"},
		{"work", "--help"},
		{"bench", "--help"},
		{"cluster", "recover", "--help"},
		{"cluster", "status", "--help"},
		{"cluster", "members", "--help"},
		{"cluster", "maintenance", "--help"},
		{"stream", "list", "--help"},
		{"stream", "describe", "--help"},
		{"consumers", "rewind", "--help"},
		{"broker", "--help"},
		{"keyring", "--help"},
		{"gateway", "--help"},
		{"playground", "--help"},
		{"fault", "--help"},
		{"support-bundle", "--help"},
	} {
		status, stdout, stderr := runCLI(t, "", args...)
		if status != exitOK || stderr != "" || !strings.Contains(stdout, "Usage: shardstream") {
			t.Errorf("%q: status %d, stdout %q, stderr %q", args, status, stdout, stderr)
		}
		if len(args) > 1 && !strings.Contains(stdout, "Examples:") {
			t.Errorf("%q: the help has no examples", args)
		}
	}
}

// TestFlagOverEnvironmentOverFile gives tail a bad value for --from in several places. The error
// names the value that took precedence.
func TestFlagOverEnvironmentOverFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "config.yaml")
	expect := func(want string, args ...string) {
		t.Helper()
		if _, _, stderr := runCLI(t, "", append([]string{"tail", "s"}, args...)...); !strings.Contains(stderr, "--from "+want+":") {
			t.Errorf("%q, want --from %s", stderr, want)
		}
	}
	writeFile(t, file, "from: in-file\n")
	expect("in-file", "--config", file)
	writeFile(t, file, "from: in-file\ntail:\n  from: in-section\n")
	expect("in-section", "--config", file)
	t.Setenv("SHARDSTREAM_CONFIG", file)
	expect("in-section")
	t.Setenv("SHARDSTREAM_FROM", "in-environment")
	expect("in-environment")
	expect("on-line", "--from", "on-line")
}

func TestWrongConfigFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "config.yaml")
	for _, c := range []struct{ text, want string }{
		{"nope: 1\n", "unknown key nope"},
		{"log-format: json\ntail:\n  batch: 1\n", "unknown key tail.batch"},
		{"config: other.yaml\n", "unknown key config"},
		{"cluster:\n  recover:\n    yes: true\n", "unknown key cluster.recover.yes"},
		{"tail: 7\n", "unknown key tail"},
		{"from: [\n", "line 1: the YAML"},
		{"- a\n- b\n", "must have members"},
	} {
		writeFile(t, file, c.text)
		status, _, stderr := runCLI(t, "", "version", "--config", file)
		if status != exitUsage || strings.Count(stderr, "\n") != 1 || !strings.Contains(stderr, c.want) || !strings.Contains(stderr, file) {
			t.Errorf("%q: status %d, stderr %q; want one line with %q", c.text, status, stderr, c.want)
		}
	}
	status, _, stderr := runCLI(t, "", "version", "--config", file+".absent")
	if status != exitUsage || !strings.Contains(stderr, "no such file") {
		t.Errorf("absent file: status %d, stderr %q", status, stderr)
	}
}

func TestVersion(t *testing.T) {
	status, stdout, _ := runCLI(t, "", "version")
	if status != exitOK || !strings.HasPrefix(stdout, "shardstream "+strings.TrimSpace(versionFile)+" ") {
		t.Errorf("status %d, stdout %q", status, stdout)
	}
}

func TestStoppedCommandSucceeds(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	var out, errs bytes.Buffer
	if status := run(ctx, []string{"tail", "s", "--endpoint", "http://127.0.0.1:1"}, strings.NewReader(""), &out, &errs); status != exitOK {
		t.Errorf("status %d, stderr %q", status, errs.String())
	}
}
