package main

import (
	"context"
	"os/signal"
	"slices"
	"strings"
	"syscall"

	"shardstream/cmd/internal/cli"
)

// orderly lists the commands, or groups of commands, that serve or have something to finish before they
// exit. The others end at once when their terminal or their output closes, as in `tail | head`.
var orderly = []string{
	"dev", "broker", "gateway", "playground", "function", "work",
	"put", "bench", "backup", "restore", "support-bundle", "queue dead-letters", "queue restore", "fault chaos",
}

// stopInOrder lets an orderly command survive a closed output, and returns a context that ends at SIGHUP.
// A second SIGHUP has no effect, because both the shell and the kernel send one when a terminal closes.
func stopInOrder(ctx context.Context, path string) (_ context.Context, release func()) {
	group, _, _ := strings.Cut(path, " ")
	release = func() {}
	if !slices.Contains(orderly, group) && !slices.Contains(orderly, path) {
		return ctx, release
	}
	// The programs that work runs share its output, and would fail for each record without it. So work handles a closed output
	// itself, by stopping.
	if path != "work" {
		cli.SurviveClosedOutput()
	}
	if signal.Ignored(syscall.SIGHUP) { // as under nohup
		return ctx, release
	}
	return signal.NotifyContext(ctx, syscall.SIGHUP)
}
