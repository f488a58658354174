// Package reload keeps the latest valid content of files that change while the process runs, such
// as certificates and keys.
package reload

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"shardstream/internal/values"
	"shardstream/internal/wait"
)

// Files holds a value that is parsed from one or more files. Its exported fields may be nil, and must be set before Watch.
type Files[T any] struct {
	// Sources returns the other files that a value was parsed from. Watch follows them too.
	Sources func(*T) Sources
	// Revoke returns a copy of the latest valid value, without the access that has left the first file. Watch calls it with
	// that file's text if the files are unusable, so that a mistake never keeps a revoked key alive.
	Revoke func(valid *T, text []byte) *T

	paths   []string
	parse   func(contents [][]byte) (*T, error)
	current atomic.Pointer[T]
	failure atomic.Pointer[error] // why the files are unusable; nil if they are usable

	mu      sync.Mutex // held by Refresh; protects the fields below
	valid   *T         // the latest result of parse
	parsed  [][]byte   // the contents that valid was parsed from
	applied state      // the files that current reflects
}

// Open reads and parses the files. parse gets their contents as UTF-8, in the order of paths.
func Open[T any](parse func(contents [][]byte) (*T, error), paths ...string) (*Files[T], error) {
	f := &Files[T]{paths: paths, parse: parse}
	now, err := f.read()
	if err == nil {
		err = f.use(now)
	}
	if err != nil {
		return nil, err
	}
	return f, nil
}

// OpenOptional is like Open for a file that need not exist yet. Until it does, Current returns nil, and Err reports no error.
func OpenOptional[T any](parse func(contents [][]byte) (*T, error), path string) (*Files[T], error) {
	f, err := Open(parse, path)
	if errors.Is(err, fs.ErrNotExist) {
		return &Files[T]{paths: []string{path}, parse: parse}, nil
	}
	return f, err
}

// Current returns the latest valid value, or what Revoke has left of it.
func (f *Files[T]) Current() *T { return f.current.Load() }

// Stale reports whether the files are unusable, so that Current comes from an earlier content.
func (f *Files[T]) Stale() bool { return f.Err() != nil }

// Err returns why the files are unusable, or nil.
func (f *Files[T]) Err() error {
	if failure := f.failure.Load(); failure != nil {
		return *failure
	}
	return nil
}

// Together, these times stay below the second within which the help promises that a change takes effect.
const (
	readInterval = 700 * time.Millisecond
	// settleTime is how long a changed file must stay the same before it is used. A half-written file can parse as valid,
	// although it still lacks a later line that restricts access.
	settleTime = 200 * time.Millisecond
)

// state has contents instead of modification times, because Kubernetes replaces a Secret by swapping a link.
type state struct {
	contents [][]byte // empty for an unreadable file
	sources  Sources
}

func (s state) equal(to state) bool {
	return slices.EqualFunc(s.contents, to.contents, bytes.Equal) && maps.Equal(s.sources, to.sources)
}

// read returns the state of all files, and the first error.
func (f *Files[T]) read() (now state, failure error) {
	for _, path := range f.paths {
		content, err := os.ReadFile(path)
		now.contents, failure = append(now.contents, values.TextOf(content)), cmp.Or(failure, err)
	}
	now.sources = f.validSources().reread()
	return now, failure
}

func (f *Files[T]) validSources() Sources {
	if f.Sources == nil {
		return nil
	}
	return f.Sources(f.valid)
}

func (f *Files[T]) use(now state) error {
	value, err := f.parse(now.contents)
	if err != nil {
		return err
	}
	f.valid, f.parsed, f.applied = value, now.contents, now
	f.current.Store(value)
	return nil
}

// Refresh reads the files now, for a caller that can't wait for Watch. If they have changed, it takes a fraction of a second.
func (f *Files[T]) Refresh(ctx context.Context) {
	f.mu.Lock()
	defer f.mu.Unlock()
	now, err := f.read()
	if notCreatedYet := f.valid == nil && errors.Is(err, fs.ErrNotExist); notCreatedYet {
		f.failure.Store(nil)
		return
	}
	// The files are unchanged, or are back at their last valid content. The latter undoes a Revoke.
	if err == nil && now.equal(state{f.parsed, f.validSources()}) {
		f.applied = now
		f.current.Store(f.valid)
		f.failure.Store(nil)
		return
	}
	if wait.For(ctx, settleTime) != nil {
		return
	}
	if again, _ := f.read(); !now.equal(again) {
		return
	}
	if err == nil {
		err = f.use(now)
	}
	if err == nil {
		f.failure.Store(nil)
		return
	}
	f.failure.Store(&err)
	// The files are unusable. Apply their revocations, once for each content.
	if f.Revoke != nil && !now.equal(f.applied) && !isCutOff(now.contents[0], f.applied.contents[0]) {
		f.applied = now
		f.current.Store(f.Revoke(f.valid, now.contents[0]))
	}
}

// isCutOff reports whether text is empty, or is the previous text up to the middle of a line. A failed writer or a lost
// mount leaves such a file. It shows no edit, and to revoke everything that it lacks would cause an outage.
func isCutOff(text, previous []byte) bool {
	if len(bytes.Trim(text, " \t\r\n\x00")) == 0 {
		return true
	}
	rest, isPrefix := bytes.CutPrefix(previous, text)
	return isPrefix && len(rest) > 0 && rest[0] != '\r' && rest[0] != '\n' && !bytes.HasSuffix(text, []byte("\n"))
}

// Watch reads the files regularly until ctx ends. If they are unusable, for example because only
// one of them has been replaced so far, the previous value stays in use, except for what Revoke removes. Watch logs
// each change and each new error once. It passes each new value to apply, unless apply is nil.
func (f *Files[T]) Watch(ctx context.Context, logger *slog.Logger, apply func(*T)) {
	ticks := time.Tick(readInterval)
	applied, logged := f.Current(), ""
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticks:
		}
		f.Refresh(ctx)
		current, failure := f.Current(), f.Err()
		changed := current != applied
		applied = current
		if changed && apply != nil {
			apply(current)
		}
		switch {
		case failure == nil:
			logged = ""
			if changed {
				logger.Info("a changed file is now in use", "files", f.paths)
			}
		case failure.Error() != logged:
			logged = failure.Error()
			logger.Error("a changed file can't be used; correct it before the next start", "files", f.paths, "error", failure)
		}
	}
}
