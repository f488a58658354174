package cli

import (
	"context"
	"io"
	"log/slog"
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"shardstream/admin/support"
	"shardstream/cmd/internal/advice"
	"shardstream/internal/foreign"
	"shardstream/internal/text"
	"shardstream/internal/tracing"
)

// Env is the part of the process that a subcommand may use, so that tests can replace it.
type Env struct {
	Ctx    context.Context // ends when the process is asked to stop
	Stdin  io.Reader
	Stdout io.Writer
	Stderr io.Writer
	Log    *slog.Logger
	Build  BuildInfo

	// DirectStdout bypasses the queue behind a server's Stdout, so writes can block. It is for a writer with its own queue.
	DirectStdout io.Writer

	Metrics *prometheus.Registry
	Support *support.Source
	Tracer  *tracing.Tracer      // nil if traces are off
	target  func() advice.Target // nil if the command calls no cluster
	running sync.WaitGroup
}

// Background runs f until the command ends or is asked to stop.
func (e *Env) Background(f func(context.Context)) { e.running.Go(func() { f(e.Ctx) }) }

// Wait waits for the functions of Background. Ctx must have ended.
func (e *Env) Wait() { e.running.Wait() }

// Progress returns the writer for a progress line: stderr if the line is wanted.
func (e *Env) Progress(wanted bool) io.Writer {
	if wanted {
		return e.Stderr
	}
	return io.Discard
}

// BuildInfo describes the program's build, as 'version --json' prints it.
type BuildInfo struct {
	Version  string `json:"version"`
	Commit   string `json:"commit,omitempty"`
	Time     string `json:"commitTime,omitempty"` // of the commit, RFC 3339
	Modified bool   `json:"modified,omitempty"`   // built from a work tree with uncommitted changes
	Go       string `json:"go"`
	Platform string `json:"platform"`
}

// Short returns the version and the commit as one word.
func (b BuildInfo) Short() string {
	if b.Commit == "" {
		return b.Version
	}
	return b.Version + "-" + b.Commit[:min(7, len(b.Commit))]
}

// NewLogger returns the process's logger. bundle collects the lines for support bundles, so text from other servers stays
// redacted there (see package foreign). The parser has checked format and level.
func NewLogger(stderr, bundle io.Writer, format, level string) *slog.Logger {
	var l slog.Level
	_ = l.UnmarshalText([]byte(level))
	handler := func(w io.Writer, replace func([]string, slog.Attr) slog.Attr) slog.Handler {
		options := &slog.HandlerOptions{Level: l, ReplaceAttr: replace}
		if format == "json" {
			return slog.NewJSONHandler(text.JSONWriter{To: w}, options)
		}
		return slog.NewTextHandler(w, options)
	}
	return slog.New(slog.NewMultiHandler(handler(bundle, nil), handler(stderr, foreign.RevealAttr)))
}
