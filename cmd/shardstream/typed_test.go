package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/alecthomas/kong"
)

// formsOf returns texts that a flag must take, each with its result, and texts that it must refuse.
func formsOf(v *kong.Value) (good map[string]string, bad []string) {
	t := v.Target.Type()
	if t.Kind() == reflect.Pointer || v.IsSlice() {
		t = t.Elem()
	}
	zero, placeholder := reflect.Zero(t), v.Tag.PlaceHolder
	named := func(endings string) bool {
		return v.Flag != nil && regexp.MustCompile(`(^|-)(`+endings+`)$`).MatchString(v.Name)
	}
	switch {
	case v.Enum != "":
		good = make(map[string]string)
		for _, choice := range v.EnumSlice() {
			good[choice], good[strings.ToUpper(strings.ReplaceAll(choice, "-", "_"))] = choice, choice
		}
		return good, []string{"no-such-choice"}
	case t == reflect.TypeFor[time.Duration]():
		return map[string]string{
			"90m": "1h30m0s", "1H": "1h0m0s", "7d": "168h0m0s", "1w": "168h0m0s", "0": "0s",
		}, []string{"", "30", "soon", "1M"}
	case t.Kind() == reflect.Bool:
		return map[string]string{"on": "true", "YES": "true", "1": "true", "Off": "false", "false": "false"}, []string{"", "maybe"}
	case placeholder == "BYTES", zero.CanInt() && named("size|bytes|cache|budget") && v.Name != "batch-size": // Lambda counts records
		return map[string]string{
			"64MiB": "67108864", "1 GB": "1000000000", "1.5Ki": "1536", "1e6": "1000000", "0x10": "16",
		}, []string{"", "1.5", "big"}
	case zero.CanInt() || zero.CanUint():
		return map[string]string{"7": "7", "010": "10", "0x10": "16", "1_000": "1000", "1e3": "1000"}, []string{"1.5", "many", "1e30"}
	case zero.CanFloat():
		return map[string]string{"0.5": "0.5", "0x10": "16", "1_000": "1000"}, []string{"", "0,5x", "NaN", "Inf", "-infinity", "1e999"}
	case placeholder == "HOST:PORT", named("listen|brokers"):
		return map[string]string{":1": ":1", "4567": "127.0.0.1:4567", "http://a:1/": "a:1"}, []string{"a", "a:99999"}
	case placeholder == "URL", named("endpoint"):
		return map[string]string{"https://a/": "https://a/", "localhost:1": "http://localhost:1", "AWS": "aws"}, []string{"ftp://a", "word"}
	case placeholder == "ORIGIN":
		return map[string]string{"https://App.example.com/": "https://app.example.com", "localhost:3000": "http://localhost:3000", "*": "*"}, nil
	case v.Tag.Type == "existingfile":
		return nil, nil // kong expands these
	case placeholder == "DIR", placeholder == "LOCATION", strings.HasPrefix(placeholder, "FILE"), named("dir|file"):
		return map[string]string{"~/a": "/home/ann/a", "a/~": "a/~"}, nil
	case t.Kind() == reflect.String:
		return map[string]string{"010": "010", "~/A ": "~/A "}, nil
	}
	return nil, nil
}

var goType = regexp.MustCompile(`\b(u?int\d*|float\d*|bool|strconv|unmarshal|envar|EOL)\b|time\.|!!|map\[|%!`)

func TestEachFlagTakesEachForm(t *testing.T) {
	t.Setenv("HOME", "/home/ann")
	checked := 0
	must(t, kong.Visit(kong.Must(new(commandLine)).Model, func(n kong.Visitable, next kong.Next) error {
		v, ok := n.(*kong.Value)
		if !ok || v.Flag == nil && v.IsSlice() || v.Name == "help" {
			return next(nil)
		}
		read := func(text string) (got, problem string) { // in a program that has only this flag
			only := *v
			only.Flag, only.Target = &kong.Flag{Value: &only}, reflect.New(v.Target.Type()).Elem()
			parser := newParser(t, new(struct{}), io.Discard, kong.PostBuild(func(k *kong.Kong) error {
				k.Model.Flags = []*kong.Flag{only.Flag}
				return nil
			}))
			if _, err := parser.Parse([]string{"--" + v.Name + "=" + text}); err != nil {
				return "", err.Error()
			}
			return strings.Trim(fmt.Sprint(reflect.Indirect(only.Target)), "[]"), ""
		}
		good, bad := formsOf(v)
		for text, want := range good {
			checked++
			if got, problem := read(text); got != want || problem != "" {
				t.Errorf("%s %q: got %q, want %q; %s (is its placeholder right?)", v.ShortSummary(), text, got, want, problem)
			}
		}
		for _, text := range bad {
			if _, problem := read(text); !strings.HasPrefix(problem, "--"+v.Name+" ") || goType.MatchString(problem) {
				t.Errorf("%s %q: the error is %q", v.ShortSummary(), text, problem)
			}
		}
		return next(nil)
	}))
	if checked < 1000 {
		t.Errorf("only %d forms were checked", checked)
	}
}

// parseDev parses a command line of dev with this config file. It returns the log too.
func parseDev(t *testing.T, config string, args ...string) (c *commandLine, log string, err error) {
	t.Helper()
	writeFile(t, "c.yaml", config)
	var out strings.Builder
	c = new(commandLine)
	if command, _ := newParser(t, c, &out).Command(append([]string{"dev", "--config", "c.yaml"}, args...)); command == nil {
		err = errors.New(out.String())
	}
	return c, out.String(), err
}

func TestFormsWorkInFlagsVariablesAndKeys(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("SHARDSTREAM_ARCHIVE_AFTER", "7D")
	t.Setenv("SHARDSTREAM_LISTEN", "overridden, so never read")
	c, log, err := parseDev(t, "log-level: WARNING\ndev: {tail-cache: 1GiB, console: false, tls: on, disk-reserve: overridden}",
		"--listen", "4567", "--disk-reserve=64B", "--no-deliver", "--stream", `a,b\,c`, "--stream", "d", "--transition-delay", "-1s")
	must(t, err)
	d := c.Dev
	got := fmt.Sprintln(c.LogLevel, d.ArchiveAfter, d.TailCache, d.Console, d.TLS, d.Listen, d.DiskReserve, d.Deliver, d.Stream,
		d.TransitionDelay, log)
	if want := "warn 168h0m0s 1073741824 off true 127.0.0.1:4567 64 false [a b,c d] -1s \n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestErrorsNameWhereAValueIsFrom(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, c := range []struct{ args, variable, config, want string }{
		{args: "dev --listen nowhere", want: "--listen nowhere: want HOST:PORT, such as 127.0.0.1:4567 (see"},
		{args: "dev --tail-cache", want: "--tail-cache: the value is missing"},
		{args: "dev --node-id --tls", want: "if it is --tls, write --node-id=--tls"},
		{args: "dev --kms-endpoint ftp://ann:hush@a", want: "--kms-endpoint ...: want http://HOST:PORT or https://HOST:PORT"},
		{args: "dev --delivery-endpoint /tmp", want: "want http://HOST:PORT"},
		{args: "dev", variable: "SHARDSTREAM_TLS=maybe", want: "--tls maybe: want true or false; the value is from SHARDSTREAM_TLS"},
		{args: "tail s", variable: "AWS_ENDPOINT_URL=a b", want: `--endpoint "a b": want http://`},
		{args: "dev", variable: "SHARDSTREAM_KEEP_DELETED=400d", want: "8760h; the value is from SHARDSTREAM_KEEP_DELETED"},
		{args: "dev", config: "\ndev:\n  auth: maybe", want: "--auth maybe: want none or sigv4; the value is from dev.auth in line 3 of c.yaml"},
		{
			args: "broker", variable: "SHARDSTREAM_ACKNOWLEDGE=2",
			want: "--acknowledge 2: want all or two; the value is from SHARDSTREAM_ACKNOWLEDGE",
		},
		{args: "playground", config: "acknowledge: one", want: "--acknowledge one: want all or two; the value is from acknowledge in line 1"},
		{args: "dev", config: "listen: [a, b]", want: "--listen: want one value, not a list; the value is from listen in line 1"},
		{args: "dev", config: "account-id: 12", want: "111122223333; the value is from account-id in line 1"},
	} {
		t.Run(c.args, func(t *testing.T) {
			if name, value, ok := strings.Cut(c.variable, "="); ok {
				t.Setenv(name, value)
			}
			writeFile(t, "c.yaml", c.config)
			status, _, stderr := runCLI(t, "", strings.Fields("--config c.yaml "+c.args)...)
			if status != exitUsage || !strings.Contains(stderr, c.want) || goType.MatchString(stderr) {
				t.Errorf("status %d, %q; want %q", status, stderr, c.want)
			}
		})
	}
}

func TestSmallSizeWithoutUnitWarns(t *testing.T) {
	t.Chdir(t.TempDir())
	c, log, err := parseDev(t, "", "--tail-cache", "64", "--log-format", "json", "--journal-budget", "1048576", "--disk-reserve", "0")
	if err != nil || c.Dev.TailCache != 64 || strings.Count(log, `"level":"WARN"`) != 1 || !strings.Contains(log, "write 64MiB") {
		t.Errorf("%d bytes, %v, log %q", c.Dev.TailCache, err, log)
	}
	if _, help, _ := runCLI(t, "", "broker", "--help"); !strings.Contains(help, "(64MiB)") || strings.Contains(help, "67108864") {
		t.Errorf("the help shows sizes without units:\n%s", help)
	}
}

func TestDataBelowADirectoryNamedTildeStaysInUse(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("HOME", "/home/ann")
	if c, log, _ := parseDev(t, "data-dir: ~/data"); c.Dev.DataDir != "/home/ann/data" || log != "" {
		t.Errorf("%s, log %q", c.Dev.DataDir, log)
	}
	must(t, os.MkdirAll("~/data", 0o700))
	if c, log, _ := parseDev(t, "data-dir: ~/data"); c.Dev.DataDir != "~/data" || !strings.Contains(log, "using ./~/data") {
		t.Errorf("%s, log %q", c.Dev.DataDir, log)
	}
}

func TestEphemeralRefusesOnlyTheFlagDataDir(t *testing.T) {
	t.Setenv("SHARDSTREAM_DATA_DIR", os.DevNull)
	for flag, want := range map[string]string{"--data-dir=x": "--ephemeral keeps no data", "": "--cors-origin x"} {
		// The last flag ends dev before it opens its data.
		status, _, stderr := runCLI(t, "", strings.Fields("dev --ephemeral --grpc-listen 0 --cors-origin x "+flag)...)
		if status != exitUsage || !strings.Contains(stderr, want) {
			t.Errorf("%q: %s", flag, stderr)
		}
	}
}
