package main

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/alecthomas/kong"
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
	for _, n := range kong.Must(new(cli)).Model.Leaves(true) {
		reason, exempt := without[commandPath(n)]
		if has := findFlag(n, "--json") != nil; has && exempt {
			t.Errorf("%s has --json, but is listed as: %s", commandPath(n), reason)
		} else if !has && !exempt {
			t.Errorf("%s lacks --json: embed jsonFlag", commandPath(n))
		}
	}
}

func TestLongHelpIsGrouped(t *testing.T) {
	const mostUngrouped = 10
	unused := maps.Clone(flagGroups)
	for _, n := range kong.Must(new(cli)).Model.Leaves(true) {
		var ungrouped []string
		for _, f := range groupFlags(n) {
			if f.Group == nil {
				ungrouped = append(ungrouped, f.Name)
			}
		}
		path := commandPath(n)
		if flagGroups[path] == nil {
			path = commandPath(n.Parent)
		}
		delete(unused, path)
		if flagGroups[path] != nil && len(ungrouped) > 0 || len(ungrouped) > mostUngrouped {
			t.Errorf("%s: add these flags to flagGroups: %s", commandPath(n), strings.Join(ungrouped, " "))
		}
	}
	if len(unused) > 0 {
		t.Errorf("flagGroups has unknown commands: %q", slices.Collect(maps.Keys(unused)))
	}
}
