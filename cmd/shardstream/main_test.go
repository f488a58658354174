package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/alecthomas/kong"

	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/sdk"
	"shardstream/internal/bench/client"
	"shardstream/metadata"
	"shardstream/test/harness/testkit"
)

var must = testkit.Must

const exitOK, exitFailure, exitUsage = 0, 1, 2

// TestMain stands in for the program when 'cluster init' runs its own binary.
func TestMain(m *testing.M) {
	if slices.Contains(os.Args, cli.StartupCheckFlag) || slices.Contains(os.Args, "work-guard") {
		main()
	}
	m.Run()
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
	p, err := cli.NewParser(grammar, append(options, kong.Writers(out, out))...)
	must(t, err)
	return p
}

func runCLI(t *testing.T, stdin string, args ...string) (status int, stdout, stderr string) {
	t.Helper()
	var out, errs bytes.Buffer
	status = run(t.Context(), args, strings.NewReader(stdin), &out, &errs)
	return status, out.String(), errs.String()
}

// expectError runs a command line, and checks its status and that stderr has a text.
func expectError(t *testing.T, line string, status int, want string) {
	t.Helper()
	got, _, stderr := runCLI(t, "", strings.Fields(line)...)
	if got != status || !strings.Contains(stderr, want) {
		t.Errorf("%s: status %d, %q; want %d and %q", line, got, stderr, status, want)
	}
}

func TestUsageErrors(t *testing.T) {
	t.Setenv("SHARDSTREAM_ENDPOINT", "http://127.0.0.1:1")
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
		{[]string{"bench", "put", "--size", "3"}, fmt.Sprintf("--size 3: want %d to %d ", client.StampSize, sdk.MaxRecord)},
		{[]string{"bench", "queue", "--size", "50001"}, fmt.Sprintf("want %d to 50000 ", client.StampSize)},
		{[]string{"queue", "dead-letters", "q", "-n", "0"}, fmt.Sprintf("want 1 to %d ", sdk.MaxScan)},
		{[]string{"bench", "put", "--rate", "fast"}, `--rate`},
		{[]string{"cluster", "status", "--interval", "0s"}, `--interval 0s`},
		{[]string{"stream", "purge"}, `name a deleted stream, or add --all`},
		{[]string{"stream", "undelete", "s", "--as", "a/b"}, `a stream's name is 1 to 128`},
		{[]string{"dev", "--keep-deleted", "9000h"}, fmt.Sprintf("want 0s to %.0fh", metadata.MaxKeep.Hours())},
		{[]string{"broker", "--join", "here"}, `--join here: want HOST:PORT`},
		{[]string{"broker", "--bootstrap-expect=-1"}, `--bootstrap-expect -1`},
		{[]string{"broker", "--data-dir", "no/such"}, `a new node needs --join`},
		{[]string{"gateway", "--brokers", "127.0.0.1:1", "--kms-keyring", "no/such"}, `--kms-keyring: open no/such`},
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

func TestFlagsThatDoNotFitAreRefused(t *testing.T) {
	t.Setenv("SHARDSTREAM_ENDPOINT", "http://127.0.0.1:1")
	const sequence = "49579844037727333356165064238440708846556371693205002242"
	for line, want := range map[string]string{
		"function --name f --listen :0 -- true":           "not authenticated: listen on 127.0.0.1, or accept that with --insecure",
		"function --name f --listen 0.0.0.0:0 -- true":    "not authenticated",
		"function -- true":                                "--name",
		"function --name a:b -- true":                     "want 1 to 64 letters",
		"function --name f --account-id 12 -- true":       "want 12 digits",
		"function --name f -j 0 -- true":                  "want 1 to 1000",
		"function --name f --listen x -- true":            "want HOST:PORT, such as 127.0.0.1:9100",
		"function --name f --listen ::1 -- true":          "such as [::1]:9100",
		"function --name f --timeout 0s -- true":          "want more than 0",
		"function --name f --listen 0 -- no-such-handler": `"no-such-handler": executable file not found`,

		"put s --format csv --key-json id":      "use --key-column",
		"put s --format json --key-column id":   "use --key-json",
		"put s --key-json a..b":                 "like user.id",
		"put s --key-json id --key-random":      "can't be used together",
		"put s --separator ;":                   "go with --format csv",
		"put s --format csv --separator ;;":     "one ASCII character",
		"put s --key-column id --skip-lines=-1": "at least 0",

		"tail s --last 100001":               "use --from with a time",
		"tail s --last 1 --from " + sequence: "can't be used together",
		"tail s --from " + sequence[:50]:     "copy all of its 56 digits",
		"tail s --until -10m":                "add --from or --last",
		"tail s --from 10m --until 1h":       "before --from",
		"tail s --until +soon":               "--until +soon: ",
		"tail s --shard=-1":                  "--shard -1: want a number",
		"tail s --key=":                      "--key is empty",
		"search s --from latest":             "search reads stored records",
		"search s --continue abc":            "copy the whole token",
	} {
		expectError(t, line, exitUsage, want)
	}
}

func TestHelpHasExamples(t *testing.T) {
	for _, args := range [][]string{
		{},
		{"--help"},
		{"put", "--help"},
		{"tail", "--help"},
		{"queue", "--help"},
		{"mirror", "--help"},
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

// TestFlagOverEnvironmentOverFile gives tail a bad value for --endpoint in several places. The error
// names the value that took precedence.
func TestFlagOverEnvironmentOverFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "config.yaml")
	expect := func(want string, args ...string) {
		t.Helper()
		if _, _, stderr := runCLI(t, "", append([]string{"tail", "s"}, args...)...); !strings.Contains(stderr, "--endpoint ftp://"+want+":") {
			t.Errorf("%q, want --endpoint ftp://%s", stderr, want)
		}
	}
	writeFile(t, file, "endpoint: ftp://in-file\n")
	expect("in-file", "--config", file)
	writeFile(t, file, "endpoint: ftp://in-file\ntail:\n  endpoint: ftp://in-section\n")
	expect("in-section", "--config", file)
	t.Setenv("SHARDSTREAM_CONFIG", file)
	expect("in-section")
	t.Setenv("SHARDSTREAM_ENDPOINT", "ftp://in-environment")
	expect("in-environment")
	expect("on-line", "--endpoint", "ftp://on-line")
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
		{"- a\n- b\n", "must have fields"},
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

func TestVersionFlag(t *testing.T) {
	_, want, _ := runCLI(t, "", "version")
	for _, args := range [][]string{{"--version"}, {"put", "--version"}, {"--version", "cluster"}, {"version", "--version"}} {
		if status, stdout, stderr := runCLI(t, "", args...); status != exitOK || stdout != want || stderr != "" {
			t.Errorf("%q: status %d, stdout %q, stderr %q", args, status, stdout, stderr)
		}
	}
}

// Scripts that install the program often set SHARDSTREAM_VERSION.
func TestVersionFlagIsNoSetting(t *testing.T) {
	file := filepath.Join(t.TempDir(), "config.yaml")
	for _, value := range []string{"1.0.0", "true"} {
		t.Setenv("SHARDSTREAM_VERSION", value)
		if status, stdout, stderr := runCLI(t, "", "version", "--json"); status != exitOK || !strings.HasPrefix(stdout, "{") {
			t.Errorf("SHARDSTREAM_VERSION=%s: status %d, stdout %q, stderr %q", value, status, stdout, stderr)
		}
	}
	writeFile(t, file, "version: true\n")
	if status, _, stderr := runCLI(t, "", "version", "--config", file); status != exitUsage ||
		!strings.Contains(stderr, "unknown key version") {
		t.Errorf("status %d, stderr %q", status, stderr)
	}
}
