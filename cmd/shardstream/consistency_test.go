package main

import (
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/alecthomas/kong"

	"shardstream/cmd/internal/cli"
)

func TestEachCommandHasJSON(t *testing.T) {
	without := map[string]string{
		"dev":        "a server; --ready-file has its addresses as JSON",
		"broker":     "a server",
		"gateway":    "a server",
		"function":   "a server",
		"playground": "runs servers",
		"help":       "prints text for people",
		"completion": "prints a shell script",
	}
	for _, n := range kong.Must(new(commandLine)).Model.Leaves(true) {
		reason, exempt := without[cli.CommandPath(n)]
		has := slices.ContainsFunc(slices.Concat(n.AllFlags(true)...), func(f *kong.Flag) bool { return f.Name == "json" })
		if has && exempt {
			t.Errorf("%s has --json, but is listed as: %s", cli.CommandPath(n), reason)
		} else if !has && !exempt {
			t.Errorf("%s lacks --json: embed cli.JSONFlag", cli.CommandPath(n))
		}
	}
}

func TestLongHelpIsGrouped(t *testing.T) {
	const mostUngrouped = 10
	for _, n := range kong.Must(new(commandLine)).Model.Leaves(true) {
		var ungrouped []string
		for _, f := range slices.Concat(n.AllFlags(true)[1:]...) {
			if f.Group == nil {
				ungrouped = append(ungrouped, f.Name)
			}
		}
		if len(ungrouped) > mostUngrouped {
			t.Errorf("%s: give the rarer of these flags the tag group: %s", cli.CommandPath(n), strings.Join(ungrouped, " "))
		}
	}
}

// Kong splits a name at its digits, so a flag with a digit needs the tag env.
func TestEachSettingHasTheDocumentedVariable(t *testing.T) {
	parser := newParser(t, new(commandLine), io.Discard)
	must(t, kong.Visit(parser.Model, func(n kong.Visitable, next kong.Next) error {
		if f, ok := n.(*kong.Flag); ok && len(f.Envs) > 0 {
			if want := "SHARDSTREAM_" + strings.ToUpper(strings.ReplaceAll(f.Name, "-", "_")); !slices.Contains(f.Envs, want) {
				t.Errorf("--%s has the variables %v, and not %s", f.Name, f.Envs, want)
			}
		}
		return next(nil)
	}))
}

func TestLikeFlagsHaveLikeSpellings(t *testing.T) {
	shorts := map[string]rune{"yes": 'y', "quiet": 'q', "follow": 'f'}
	for _, n := range kong.Must(new(commandLine)).Model.Leaves(true) {
		var names []string
		for _, f := range n.Flags {
			names = append(append(names, f.Name), f.Aliases...)
		}
		for _, f := range n.Flags {
			switch short, ok := shorts[f.Name]; {
			case ok && f.Short != short:
				t.Errorf("%s --%s lacks -%c", cli.CommandPath(n), f.Name, short)
			case f.Short == 'n' && !slices.Contains(names, "limit"):
				t.Errorf("%s -n lacks the alias --limit", cli.CommandPath(n))
			case f.Name == "from" && f.PlaceHolder == "POSITION" && !slices.Contains(names, "since"):
				t.Errorf("%s --from lacks the alias --since", cli.CommandPath(n))
			}
		}
	}
}

func TestStreamCommandsAtGatewayAndBrokers(t *testing.T) {
	n := startNode(t, "--stream=orders:1")
	for _, way := range []string{"--endpoint " + n.endpoint, "--broker " + n.broker} {
		expectCLI(t, "stream describe orders --json --region cn-north-1 "+way, exitOK,
			`"arn": "arn:aws-cn:kinesis:cn-north-1:000000000000:stream/orders"`)
	}
	t.Setenv("SHARDSTREAM_BROKER", "127.0.0.1:1")
	expectCLI(t, "stream purge orders -y --endpoint "+n.endpoint, exitFailure, "this command needs the brokers")
}
