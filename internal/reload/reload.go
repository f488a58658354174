// Package reload keeps the latest valid content of files that change while the process runs, such
// as certificates and keys.
package reload

import (
	"bytes"
	"context"
	"log/slog"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"shardstream/internal/values"
)

// Files holds a value that is parsed from one or more files.
type Files[T any] struct {
	// Outdated makes Watch parse unchanged files again while it returns true. It may be nil. Set it before Watch.
	Outdated func(*T) bool

	paths   []string
	parse   func(contents [][]byte) (*T, error)
	current atomic.Pointer[T]
	stale   atomic.Bool
	inUse   [][]byte // the contents that current was parsed from; after Open, only Watch uses them
}

// Open reads and parses the files. parse gets their contents as UTF-8, in the order of paths.
func Open[T any](parse func(contents [][]byte) (*T, error), paths ...string) (*Files[T], error) {
	f := &Files[T]{paths: paths, parse: parse}
	if _, err := f.load(); err != nil {
		return nil, err
	}
	return f, nil
}

// Current returns the latest valid value.
func (f *Files[T]) Current() *T { return f.current.Load() }

// Stale reports whether the files are unusable, so that Current is an earlier content.
func (f *Files[T]) Stale() bool { return f.stale.Load() }

// settleTime is how long a changed file must stay the same. A file that is still being written can
// be valid, and lack a limit.
const settleTime = 200 * time.Millisecond

func (f *Files[T]) read() (contents [][]byte, err error) {
	contents = make([][]byte, len(f.paths))
	for i, path := range f.paths {
		if contents[i], err = os.ReadFile(path); err != nil {
			return nil, err
		}
		contents[i] = values.TextOf(contents[i])
	}
	return contents, nil
}

// load compares contents instead of modification times, because Kubernetes replaces a Secret by
// swapping a link.
func (f *Files[T]) load() (changed bool, err error) {
	contents, err := f.read()
	if err != nil || slices.EqualFunc(contents, f.inUse, bytes.Equal) && (f.Outdated == nil || !f.Outdated(f.Current())) {
		return false, err
	}
	if f.inUse != nil {
		time.Sleep(settleTime)
		if again, err := f.read(); err != nil || !slices.EqualFunc(contents, again, bytes.Equal) {
			return false, err
		}
	}
	value, err := f.parse(contents)
	if err != nil {
		return false, err
	}
	f.inUse = contents
	f.current.Store(value)
	return true, nil
}

// Watch reads the files every second until ctx ends. If they are unusable, for example because only
// one of them has been replaced so far, the previous value stays in use. Watch logs each change and
// each new error once. It passes each new value to apply, unless apply is nil.
func (f *Files[T]) Watch(ctx context.Context, logger *slog.Logger, apply func(*T)) {
	ticks, logged := time.Tick(time.Second), ""
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticks:
		}
		changed, err := f.load()
		if f.stale.Store(err != nil); err != nil {
			if err.Error() != logged {
				logger.Error("a changed file can't be used; its previous content stays in use", "files", f.paths, "error", err)
			}
			logged = err.Error()
			continue
		}
		logged = ""
		if !changed {
			continue
		}
		if apply != nil {
			apply(f.Current())
		}
		logger.Info("a changed file is now in use", "files", f.paths)
	}
}
