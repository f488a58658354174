package main

import (
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/alecthomas/kong"

	"shardstream/cmd/internal/cli"
)

// irreversibleCommands lists the commands that can destroy something permanently.
var irreversibleCommands = []string{
	"archive give-up", "backup", "certs rotate", "channel delete", "cluster recover", "cluster remove", "cluster resume-deliveries", "cluster salvage",
	"cluster upgrade finish", "consumers rewind", "log give-up", "mapping delete", "mapping skip", "mirror create", "mirror promote",
	"mirror release", "mirror update", "queue delete", "stream delete", "stream purge", "stream retention", "stream trim",
	"stream undelete", // the records that --undo-replace hides expire unread
	"bench e2e", "bench get", "bench put", "bench put-batch", "bench queue", "bench subscribe",
	"bench ceiling", // it stores nothing, but shares the flags of the other benchmarks
}

// unconfirmedCommands lists all other commands, by the reason why they need no confirmation.
var unconfirmedCommands = map[string][]string{
	"only reads": {
		"access check", "access explain", "certs list", "channel list", "channel status", "cluster members",
		"cluster status", "cluster upgrade status", "complete", "completion", "consumers describe", "consumers list", "fault list",
		"help", "keyring list", "log verify", "manual", "mapping describe", "mapping list", "mirror list", "mirror status",
		"queue dead-letters", "queue describe", "queue list", "search", "stream describe", "stream list", "tail", "usage", "version",
	},
	"only adds": {
		"archive check", "certs init", "channel create", "keyring add", "keyring init", "keyring rotate", "mapping create", "put",
		"access create-key", "channel redeliver", "queue create", "queue restore", "restore", "stream create", "stream restore", "support-bundle",
	},
	"can be changed back": {
		"certs issue", "certs renew", "channel update", "cluster drain", "cluster maintenance enter", "cluster maintenance leave",
		"cluster undrain", "fault clear", "fault cut-off", "fault expired-iterator", "fault internal-error", "fault kill",
		"fault pause", "fault slow", "fault throttle", "keyring default", "keyring state", "mapping pause", "mapping resume",
		"stream compression", "stream encryption", "stream fence", "stream mode", "stream protect", "stream record-size",
		"fault disconnect", "fault latency", "fault lease-errors", "fault lost-response", "fault redeliver",
		"cluster init", "mapping update", "stream tags", "stream unfence", "stream unprotect",
	},
	"keeps the files that it replaces": {"cluster install"},
	"keeps all records":                {"cluster rebalance", "fault chaos", "stream merge", "stream scale", "stream split"},
	"consumes, as any worker does":     {"queue receive", "work", "work-guard"},
	"is a server":                      {"broker", "dev", "function", "gateway", "playground"},
	"runs as a job of the Helm chart":  {"kubernetes scale-down", "kubernetes secrets"},
}

func TestEachIrreversibleCommandHasAConfirmation(t *testing.T) {
	unlisted := make(map[string]*kong.Node)
	for _, n := range kong.Must(new(commandLine)).Model.Leaves(false) {
		unlisted[cli.CommandPath(n)] = n
	}
	take := func(path string) *kong.Node {
		n := unlisted[path]
		if n == nil {
			t.Fatalf("%s is not a command, or is listed twice", path)
		}
		delete(unlisted, path)
		return n
	}
	for _, path := range irreversibleCommands {
		if !embeds[cli.ConfirmFlag](take(path)) {
			t.Errorf("%s must ask for confirmation with cli.ConfirmFlag", path)
		}
	}
	destructive := strings.Fields("delete discard drop give-up purge remove reset rewind skip trim")
	for reason, paths := range unconfirmedCommands {
		for _, path := range paths {
			hasYes := takesFlag(take(path), "yes")
			if verb := path[strings.LastIndex(path, " ")+1:]; hasYes || slices.Contains(destructive, verb) {
				t.Errorf("%s looks irreversible, but the list says that it %s", path, reason)
			}
		}
	}
	for path := range unlisted {
		t.Errorf("add %q to irreversibleCommands or unconfirmedCommands", path)
	}
}

func TestEachLossIsAcceptedInOneWay(t *testing.T) {
	override := regexp.MustCompile(`^(strict|discard|allow-.*loss|.*-anyway)$`)
	for _, n := range kong.Must(new(commandLine)).Model.Leaves(false) {
		for _, f := range n.Flags {
			if f.Name == "accept-loss" && (f.Target.Type() != reflect.TypeFor[[]string]() || f.Tag.Get("env") != "-") {
				t.Errorf("%s must take --accept-loss as a list of names, and only from the command line", cli.CommandPath(n))
			}
			if override.MatchString(f.Name) {
				t.Errorf("%s has --%s: use cli.LossFlag instead", cli.CommandPath(n), f.Name)
			}
		}
	}
}

func takesFlag(command *kong.Node, name string) bool {
	return slices.ContainsFunc(command.Flags, func(f *kong.Flag) bool { return f.Name == name })
}

// embeds reports whether a command's struct embeds Flags, at any depth.
func embeds[Flags any](command *kong.Node) bool {
	return slices.ContainsFunc(reflect.VisibleFields(command.Target.Type()), func(f reflect.StructField) bool {
		return f.Type == reflect.TypeFor[Flags]()
	})
}
