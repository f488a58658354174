package main

import (
	"regexp"
	"strings"
	"testing"

	"github.com/alecthomas/kong"

	"shardstream/cmd/internal/cli"
)

func helpOf(t *testing.T, words ...string) string {
	t.Helper()
	status, stdout, stderr := runCLI(t, "", append([]string{"help"}, words...)...)
	if status != exitOK || stderr != "" {
		t.Fatalf("help %q: status %d, stderr %q", words, status, stderr)
	}
	return stdout
}

func TestHelpCommandPrintsWhatTheFlagPrints(t *testing.T) {
	for _, line := range []string{"", "dev", "cluster", "cluster describe", "cluster maintenance enter", "work q", "help"} {
		_, want, _ := runCLI(t, "", strings.Fields(line+" --help")...)
		if got := helpOf(t, strings.Fields(line)...); got != want || !strings.HasPrefix(got, "Usage: shardstream") {
			t.Errorf("help %s:\n%s\nwant:\n%s", line, got, want)
		}
	}
}

func TestHelpOmitsMisspeltEnvironmentVariable(t *testing.T) {
	if help := helpOf(t, "restore"); !strings.Contains(help, "($SHARDSTREAM_S3_ENDPOINT)") {
		t.Error(help)
	}
}

func TestMissingSubcommandShowsTheHelpAndFails(t *testing.T) {
	for _, line := range []string{"log", "cluster maintenance", "certs --dir d", "--log-level debug"} {
		_, want, _ := runCLI(t, "", strings.Fields(line+" --help")...)
		if status, stdout, stderr := runCLI(t, "", strings.Fields(line)...); status != exitUsage || stdout != "" || stderr != want {
			t.Errorf("%s: status %d, stdout %q, stderr %q", line, status, stdout, stderr)
		}
	}
}

func TestUnknownCommandGetsASuggestion(t *testing.T) {
	for line, want := range map[string]string{
		"tial s":                   `"tial"; did you mean 'tail'?`,
		"--log-level warn Streams": `"Streams"; did you mean 'stream'?`,
		"help cluster staus":       `mean 'cluster status'?`,
		"queue rm q":               `"rm"; the commands are list, describe, create, delete, `,
		"queue undelete q":         `"undelete"; the commands are `,
		"kubernete":                `unknown command "kubernete"; the commands are dev, `,
		"version 2":                `unexpected argument 2`,
		"cluster --nope":           `unknown flag --nope`,
	} {
		expectError(t, line, exitUsage, want)
	}
}

func TestHelpHasTheCommonThingsFirst(t *testing.T) {
	for command, order := range map[string]string{
		"":    "Run servers:|  dev |Work with streams:|  put |--config",
		"dev": "Flags:|--listen=|For tests:|--ephemeral  |--transition-delay=|Access and TLS:|--archive=|--config=",
	} {
		help := helpOf(t, strings.Fields(command)...)
		if !regexp.MustCompile("(?s)"+strings.ReplaceAll(order, "|", ".*")).MatchString(help) || strings.Contains(help, "\nCommands:") {
			t.Errorf("want %s, and a group for each command:\n%s", order, help)
		}
	}
}

func TestHelpShowsNoGoTypes(t *testing.T) {
	leak := regexp.MustCompile(`--\S+=(U?INT|FLOAT|STRING|BOOL|FRESHNESS|"")\S*`)
	var help strings.Builder
	parser := newParser(t, new(commandLine), &help).Kong
	for _, n := range parser.Model.Leaves(true) {
		command, err := kong.Trace(parser, strings.Fields(cli.CommandPath(n)))
		must(t, err)
		help.Reset()
		must(t, command.PrintUsage(false))
		if found := leak.FindAllString(help.String(), -1); len(found) > 0 {
			t.Errorf("%s: %q", cli.CommandPath(n), found)
		}
	}
}
