package main

import (
	"maps"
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
		has := slices.ContainsFunc(helpGroups.FlagsOf(n), func(f *kong.Flag) bool { return f.Name == "json" })
		if has && exempt {
			t.Errorf("%s has --json, but is listed as: %s", cli.CommandPath(n), reason)
		} else if !has && !exempt {
			t.Errorf("%s lacks --json: embed cli.JSONFlag", cli.CommandPath(n))
		}
	}
}

func TestLongHelpIsGrouped(t *testing.T) {
	const mostUngrouped = 10
	unused := maps.Clone(flagGroups)
	for _, n := range kong.Must(new(commandLine)).Model.Leaves(true) {
		var ungrouped []string
		for _, f := range helpGroups.FlagsOf(n) {
			if f.Group == nil {
				ungrouped = append(ungrouped, f.Name)
			}
		}
		path := cli.CommandPath(n)
		if flagGroups[path] == nil {
			path = cli.CommandPath(n.Parent)
		}
		delete(unused, path)
		if flagGroups[path] != nil && len(ungrouped) > 0 || len(ungrouped) > mostUngrouped {
			t.Errorf("%s: add these flags to flagGroups: %s", cli.CommandPath(n), strings.Join(ungrouped, " "))
		}
	}
	if len(unused) > 0 {
		t.Errorf("flagGroups has unknown commands: %q", slices.Collect(maps.Keys(unused)))
	}
}

// Kong splits a name at its digits, so a flag with a digit needs the tag env.
func TestEachSettingHasTheDocumentedVariable(t *testing.T) {
	parser, err := kong.New(new(commandLine), kong.DefaultEnvars("SHARDSTREAM"))
	must(t, err)
	must(t, kong.Visit(parser.Model, func(n kong.Visitable, next kong.Next) error {
		if f, ok := n.(*kong.Flag); ok && len(f.Envs) > 0 {
			if want := "SHARDSTREAM_" + strings.ToUpper(strings.ReplaceAll(f.Name, "-", "_")); !slices.Contains(f.Envs, want) {
				t.Errorf("--%s has the variables %v, and not %s", f.Name, f.Envs, want)
			}
		}
		return next(nil)
	}))
}
