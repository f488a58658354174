package main

import (
	"slices"
	"strings"
	"testing"

	"github.com/alecthomas/kong"

	"shardstream/cmd/internal/cli"
)

// irreversibleCommands lists the commands that can destroy something permanently, each with the flag that replaces its confirmation.
var irreversibleCommands = map[string]string{
	"archive give-up":        "accept-loss",
	"backup":                 "yes",
	"bench ceiling":          "yes", // it stores nothing, but shares the flags of the other benchmarks
	"bench e2e":              "yes",
	"bench get":              "yes",
	"bench put":              "yes",
	"bench put-batch":        "yes",
	"bench queue":            "yes",
	"bench subscribe":        "yes",
	"certs rotate":           "yes",
	"channel delete":         "yes",
	"cluster install":        "overwrite",
	"cluster recover":        "accept-loss",
	"cluster remove":         "yes",
	"cluster salvage":        "yes",
	"cluster upgrade finish": "yes",
	"consumers rewind":       "yes",
	"log give-up":            "yes",
	"mapping delete":         "yes",
	"mapping skip":           "yes",
	"mirror create":          "discard",
	"mirror promote":         "yes",
	"mirror release":         "yes",
	"mirror update":          "yes",
	"queue delete":           "yes",
	"stream delete":          "yes",
	"stream purge":           "yes",
	"stream retention":       "yes",
	"stream trim":            "yes",
	"stream undelete":        "yes", // the records that --undo-replace hides expire unread
}

// unconfirmedCommands lists all other commands, by the reason why they need no confirmation.
var unconfirmedCommands = map[string][]string{
	"only reads": {
		"access check", "access explain", "certs list", "channel list", "channel status", "cluster members",
		"cluster status", "cluster upgrade status", "complete", "completion", "consumers describe", "consumers list", "fault list",
		"help", "keyring list", "log verify", "manual", "mapping describe", "mapping list", "mirror list", "mirror status",
		"queue dead-letters", "queue describe", "queue list", "search", "stream describe", "stream list", "tail", "version",
	},
	"only adds": {
		"archive check", "certs init", "channel create", "keyring add", "keyring init", "keyring rotate", "mapping create", "put",
		"access create-key", "queue create", "queue restore", "restore", "stream create", "support-bundle",
	},
	"can be changed back": {
		"certs issue", "certs renew", "channel update", "cluster drain", "cluster maintenance enter", "cluster maintenance leave",
		"cluster undrain", "fault clear", "fault cut-off", "fault expired-iterator", "fault internal-error", "fault kill",
		"fault pause", "fault slow", "fault throttle", "keyring default", "keyring state", "mapping pause", "mapping resume",
		"stream compression", "stream encryption", "stream fence", "stream mode", "stream protect", "stream record-size",
		"cluster init", "mapping update", "stream tags", "stream unfence", "stream unprotect",
	},
	"keeps all records":               {"cluster rebalance", "stream merge", "stream scale", "stream split"},
	"consumes, as any worker does":    {"queue receive", "work", "work-guard"},
	"is a server":                     {"broker", "dev", "function", "gateway", "playground"},
	"runs as a job of the Helm chart": {"kubernetes scale-down", "kubernetes secrets"},
}

func TestEachIrreversibleCommandHasAConfirmation(t *testing.T) {
	unlisted := make(map[string]*kong.Node)
	for _, n := range kong.Must(new(commandLine)).Model.Leaves(false) {
		unlisted[cli.CommandPath(n)] = n
	}
	takeFlags := func(path string) []*kong.Flag {
		n := unlisted[path]
		if n == nil {
			t.Fatalf("%s is not a command, or is listed twice", path)
		}
		delete(unlisted, path)
		return n.Flags
	}
	for path, name := range irreversibleCommands {
		if !slices.ContainsFunc(takeFlags(path), func(f *kong.Flag) bool { return f.Name == name && f.Tag.Get("env") == "-" }) {
			t.Errorf("%s must ask for confirmation, unless --%s is on the command line", path, name)
		}
	}
	destructive := strings.Fields("delete discard drop give-up purge remove reset rewind skip trim")
	for reason, paths := range unconfirmedCommands {
		for _, path := range paths {
			hasYes := slices.ContainsFunc(takeFlags(path), func(f *kong.Flag) bool { return f.Name == "yes" })
			if verb := path[strings.LastIndex(path, " ")+1:]; hasYes || slices.Contains(destructive, verb) {
				t.Errorf("%s looks irreversible, but the list says that it %s", path, reason)
			}
		}
	}
	for path := range unlisted {
		t.Errorf("add %q to irreversibleCommands or unconfirmedCommands", path)
	}
}
