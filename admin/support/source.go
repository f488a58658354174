// Package support makes support bundles. Each process has a Source, which describes that process.
// A Bundle asks the processes, and writes their answers into one archive.
//
// A bundle must contain no secret and no record. So a Source reads neither the environment nor the
// files that flags name.
package support

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"runtime/pprof"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/common/expfmt"

	"shardstream/internal/wait"
)

// Part names one file about a process.
type Part string

const (
	Version    Part = "version"
	Metrics    Part = "metrics"
	Settings   Part = "settings"
	Log        Part = "log"
	Goroutines Part = "goroutines"
	Heap       Part = "heap"
	CPU        Part = "cpu"
)

// MaxDuration limits a CPU profile. Callers give up on a process that is silent for 15 s.
const MaxDuration = 10 * time.Second

// Source describes the process that it runs in.
type Source struct {
	Version  any               // encoded as JSON
	Settings map[string]string // the flags in effect
	Log      *Recent
	Metrics  prometheus.Gatherer
}

// ErrUntrusted refuses a part that the admin port does not show either.
var ErrUntrusted = errors.New("without authentication, the process shows this only to callers on its own machine")

// Collect returns a part, compressed with gzip. d is the length of a CPU profile. trusted means that
// the caller is an authenticated operator, or runs on this machine.
func (s *Source) Collect(ctx context.Context, part Part, d time.Duration, trusted bool) ([]byte, error) {
	if !trusted && part != Version && part != Metrics {
		return nil, ErrUntrusted
	}
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	err := errors.Join(s.write(ctx, w, part, d), w.Close())
	return packed.Bytes(), err
}

func (s *Source) write(ctx context.Context, w io.Writer, part Part, d time.Duration) error {
	switch part {
	case Version:
		return writeJSON(w, s.Version)
	case Settings:
		settings := make(map[string]string)
		for name, value := range s.Settings {
			settings[name] = redact(value)
		}
		return writeJSON(w, settings)
	case Log:
		_, err := io.WriteString(w, redact(s.Log.String()))
		return err
	case Metrics:
		families, _ := s.Metrics.Gather() // after an error, families has the valid metrics
		for _, f := range families {
			if _, err := expfmt.MetricFamilyToText(w, f); err != nil {
				return err
			}
		}
		return nil
	case Goroutines:
		return pprof.Lookup("goroutine").WriteTo(w, 1) // level 2 prints arguments, which may be parts of keys
	case Heap:
		return pprof.Lookup("heap").WriteTo(w, 0)
	case CPU:
		return profileCPU(ctx, w, d)
	}
	return fmt.Errorf("this release has no part %.40q", part)
}

// profiling holds a token during a CPU profile, because the runtime makes only one at a time.
var profiling = make(chan struct{}, 1)

func profileCPU(ctx context.Context, w io.Writer, d time.Duration) error {
	select {
	case profiling <- struct{}{}:
		defer func() { <-profiling }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if err := pprof.StartCPUProfile(w); err != nil {
		return err
	}
	defer pprof.StopCPUProfile()
	return wait.For(ctx, min(d, MaxDuration))
}

func writeJSON(w io.Writer, v any) error {
	e := json.NewEncoder(w)
	e.SetIndent("", "  ")
	return e.Encode(v)
}

// No flag takes a secret, but a URL can have one in its user information or its query.
var (
	urlUser  = regexp.MustCompile(`://[^/\s"]*@`)
	urlQuery = regexp.MustCompile(`(://[^?\s"]*\?)[^\s"\\]+`)
)

func redact(text string) string {
	return urlQuery.ReplaceAllString(urlUser.ReplaceAllString(text, "://REDACTED@"), "${1}REDACTED")
}

// recentBytes is how much of the log a process keeps.
const recentBytes = 1 << 20

// Recent keeps the end of a log. Each Write must pass whole lines.
type Recent struct {
	mu    sync.Mutex
	lines []byte // at most twice recentBytes, so that few writes move the bytes
}

func (r *Recent) Write(p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lines = append(r.lines, p...)
	if len(r.lines) > 2*recentBytes {
		_, kept, _ := bytes.Cut(r.lines[len(r.lines)-recentBytes:], []byte("\n"))
		r.lines = append(r.lines[:0], kept...)
	}
	return len(p), nil
}

func (r *Recent) String() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return string(r.lines)
}
